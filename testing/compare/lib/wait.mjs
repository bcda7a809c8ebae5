import { setTimeout } from "node:timers/promises";

export const wait = (seconds) => setTimeout(seconds * 1000);
