// What the scenes of rehearsals and of the self-test share.
import { join } from "node:path";
import { PROGRAMS, until } from "./processes.mjs";

export const pageText = () => document.body.innerText.replace(/\s+/g, " ");

/** Waits until a tab shows a text, and returns all that it shows. */
export const shows = (tab, pattern) =>
  until(`the page shows ${pattern}`, async () => {
    const text = await tab.evaluate(pageText);
    if (!pattern.test(text)) throw new Error(text);
    return text;
  });

export const rehearse = async (stage, words) =>
  JSON.parse(await stage.cli("rehearse", ...words.split(" "), "--format", "json"));

export const nativeAttendee = (stage, link) =>
  stage.start(join(PROGRAMS, "espalier-peer"), ["rehearse", link]);
