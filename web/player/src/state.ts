/** Says whether this viewer is in the tree, and if not, why and what happens instead. Pure. */
import type { Consent } from "@espalier/client";

export interface Known {
  consent: Consent;
  /** Why no picture moves. */
  notice: string | undefined;
  /** Whether the browser's own player plays the stream. */
  isNative: boolean;
  isInTree: boolean;
  /** Why there is no session with a node, if one was tried. */
  problem: string | undefined;
}

export function stateOf({ consent, notice, isNative, isInTree, problem }: Known): string {
  if (notice !== undefined) return notice;
  if (isNative) return "alone, from the CDN: this browser cannot share what it plays";
  if (consent === "off") return "alone, from the CDN";
  if (problem !== undefined) return `no session with a node (${problem}); playback continues`;
  return isInTree ? "in the tree" : "from the CDN, and not in the tree now";
}
