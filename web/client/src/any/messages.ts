/**
 * What a page and its service worker tell each other. The two may be of different releases, so
 * messages only get new fields, and unknown ones are ignored.
 */

/** Marks the page's own requests, which are left alone. Browsers do not send it. */
export const OWN = "#espalier";

/** The requests that the page wants to be asked about. It repeats this, with a new port. */
export interface Interest {
  readonly espalier: "interest";
  /** The endings of paths, and the beginnings of URLs for paths without an ending. */
  readonly endings: readonly string[];
  readonly folders: readonly string[];
}

/** Whether a URL may be that of a segment. */
export function isOfInterest(
  { endings, folders }: Omit<Interest, "espalier">,
  url: string,
): boolean {
  const { pathname } = new URL(url);
  return (
    endings.some((ending) => pathname.endsWith(ending)) ||
    folders.some((folder) => url.startsWith(folder))
  );
}

/** Asks a new worker to take the pages that are open. */
export interface Claim {
  readonly espalier: "claim";
}

/** A request of the player. It comes with a port for the {@link Reply}s and {@link Report}s. */
export interface Asked {
  readonly type: "asked";
  readonly url: string;
  readonly headers: [string, string][];
  readonly credentials: RequestCredentials;
}

/** The worker confirms each {@link Interest}. */
export type FromWorker = Asked | { readonly type: "here" };

export interface Bytes {
  readonly type: "bytes";
  readonly body: ArrayBuffer;
  /** How long the network would take for them. */
  readonly ms: number;
  /** The length of the whole response, if it is known. */
  readonly total: number | undefined;
}

/** `cdn`: the worker reads from the CDN what it has not got yet. It reports nothing unrelated. */
export type Reply = Bytes | { readonly type: "wait" | "end" | "cdn"; readonly isUnrelated?: true };

/** `read`: what the CDN has sent, and in how much time. `abort`: no more replies are needed. Both end the exchange. */
export type Report =
  | {
      readonly type: "read";
      readonly body: ArrayBuffer;
      readonly ms: number;
      readonly isRedirected?: boolean;
    }
  | { readonly type: "abort" };
