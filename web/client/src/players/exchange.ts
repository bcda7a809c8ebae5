/**
 * What the proxy engine knows of one request of the player. Times are in ms.
 *
 * ```text
 *   hold ─► delivery ─┬─► the tree's bytes
 *     │               ├─► those, and the rest from the CDN
 *     └───────────────┴─► the CDN's response
 * ```
 */
import { STARTING_BUFFER } from "../constants/proxy/time_shift.js";
import type { MasterTrack } from "../media/statement.js";
import type { Context, PlayerRequest } from "./context.js";
import type { Delivery } from "./delivery.js";
import type { Rendition } from "./reception.js";

export interface Exchange {
  readonly request: PlayerRequest;
  readonly rendition: Rendition | undefined;
  readonly beganAt: number;
  /** Whether the viewer received from the tree then. Otherwise the player sees the connection as it is. */
  readonly wasReceiving: boolean;
  /** When the player needs the response. */
  neededAt: number;
  glanceAt: number;
  /** When the delivery ended, and the player's own download began. */
  endedAt: number;
  track: MasterTrack | undefined;
  /** The request is held until it has one. */
  delivery?: Delivery;
  /** Whether the relay engine was moved to the request. */
  isSought?: boolean;
  /** Whether the player had not begun to play when the delivery began. */
  wasStarting?: boolean;
}

export const bufferOf = ({ neededAt }: Exchange, now: number): number =>
  Math.max(0, neededAt - now);

/** How long the player can wait without taking that for a slow connection. */
export const spareOf = (exchange: Exchange, now: number): number =>
  exchange.request.isTimeReported ? bufferOf(exchange, now) : 0;

/** Whether the player may not have begun to play, and the CDN can help it. */
export const isStarting = (exchange: Exchange, { now, admission }: Context): boolean =>
  bufferOf(exchange, now) < STARTING_BUFFER && !admission.sparesCdn;
