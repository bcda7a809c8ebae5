/**
 * `@espalier/client/internal`: what the adapter for hls.js and the player page share with the script. It
 * is not for pages, and may change with each release.
 */
// The adapter's bundle compresses better if it begins with the viewer.
export { Viewer } from "./viewer.js";
export * from "./any/question.js";
export type { Reply } from "./any/messages.js";
export * from "./compat/arrays.js";
export * from "./compat/baseline.js";
export * from "./compat/signals.js";
export type { Admission, Watcher } from "./membership/admission.js";
export * from "./membership/obstacle.js";
export type { Participation, Unused } from "./membership/participation.js";
export * from "./membership/presence.js";
export { agreed } from "./options.js";
export * from "./players/figures.js";
export * from "./players/joined.js";
export * from "./players/lookup.js";
export * from "./players/meter.js";
export { sendsCookies } from "./players/requests.js";
export * from "./players/supply.js";
export { REACH_MS } from "./players/time_shift.js";
export { leadsElsewhere } from "./players/urls.js";
export { LEAST_HOLD_BACK } from "./engine/timing.js";
export { SiteMode } from "./rehearsal/attend.js";
export { Attendee } from "./rehearsal/attendee.js";
export { Volunteer } from "./rehearsal/volunteer.js";
export { isIos } from "./shell/browser.js";
export { Device, type Profile } from "./shell/device.js";
export { Kept } from "./shell/kept.js";
export { webrtcProblem } from "./shell/webrtc.js";
export { TWICE_DIVISOR } from "./constants/proxy/downlink.js";
export { STARTING_BUFFER } from "./constants/proxy/time_shift.js";
