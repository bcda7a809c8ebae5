/**
 * Determines what the NAT in front of this browser lets through. Both STUN ports of the node are
 * asked, and the addresses that they see are compared, as native peers do
 * (`peer/agent/src/nat.rs`).
 *
 * A browser only reveals its ICE candidates. If it hides its own address, a viewer without a NAT is
 * classified as one behind a NAT. If only one port answers, the result is `UNSPECIFIED`.
 */
import { NatClass } from "../gen/espalier/v1/peer_pb.js";

/** How long the ports may be silent before UDP counts as blocked. Chromium itself waits 40 s. */
const SILENCE_MS = 3_500;

/**
 * The gathered candidates, and how many of the two ports failed. A port may fail for only one of
 * the browser's addresses.
 */
export interface Gathered {
  readonly candidates: readonly Pick<RTCIceCandidate, "type" | "foundation" | "address" | "port">[];
  readonly failed: number;
}

/** A browser drops an answer that repeats its own address, so a public one may have been answered. */
const isPublic = ({ type, address }: Gathered["candidates"][number]): boolean =>
  type === "srflx" ||
  !/^(10|127|192\.168|172\.(1[6-9]|2\d|3[01]))\.|:|\.local$/.test(address ?? ":");

export function natClass({ candidates, failed }: Gathered): NatClass {
  // Candidates with the same foundation belong to one local address. A machine may have several.
  const seen = new Map<string, Set<string>>();
  for (const { type, foundation, address, port } of candidates) {
    if (type !== "srflx") continue;
    const mappings = seen.get(foundation ?? "") ?? new Set();
    seen.set(foundation ?? "", mappings.add(`${address} ${port}`));
  }
  if ([...seen.values()].some((mappings) => mappings.size > 1)) return NatClass.SYMMETRIC;
  if (failed === 2 && !candidates.some(isPublic)) return NatClass.NO_UDP;
  // If the node lacks an address family, both ports fail for that one and answer for the other.
  const isSure = failed === 0 || (failed === 2 && seen.size > 0);
  if (!isSure || candidates.length === 0) return NatClass.UNSPECIFIED;
  return seen.size > 0 ? NatClass.PORT_RESTRICTED : NatClass.OPEN;
}

/** This computer's own IPv4 address as a number, if the browser has revealed exactly one; else 0. */
export let localIpv4 = 0;

/** Asks both STUN ports. If they are silent, `meanwhile` gets `NO_UDP`, and its retraction if they answer. */
export async function observeNat(
  host: string,
  ports: readonly number[],
  meanwhile: (nat: NatClass) => void,
): Promise<NatClass> {
  const iceServers = ports.map((port) => ({ urls: `stun:${host}:${port}` }));
  const connection = new RTCPeerConnection({ iceServers });
  const candidates: RTCIceCandidate[] = [];
  const failed = new Set<string>();
  const isAnswered = (): boolean => candidates.some(isPublic);
  let isBlocked = false;
  const silence = setTimeout(() => {
    isBlocked = !isAnswered();
    if (isBlocked) meanwhile(NatClass.NO_UDP);
  }, SILENCE_MS);
  const gathered = new Promise<void>((resolve) => {
    // eslint-disable-next-line browsers/supported -- Older versions of Firefox never call it.
    connection.onicecandidateerror = ({ url }) => failed.add(url);
    connection.onicecandidate = ({ candidate }) => {
      if (candidate?.candidate) candidates.push(candidate);
      else if (!candidate) resolve();
      const hosts = candidates.filter(
        ({ type, address }) => type === "host" && /^[\d.]+$/.test(address ?? ""),
      );
      const [own, another] = new Set(hosts.map(({ address }) => address));
      // An IPv6 candidate may come first, which does not mean that the known address is gone.
      if (own || !candidate)
        localIpv4 =
          own && !another ? own.split(".").reduce((sum, byte) => sum * 256 + Number(byte), 0) : 0;
      if (isBlocked && isAnswered()) meanwhile(NatClass.UNSPECIFIED);
    };
  });
  try {
    connection.createDataChannel("nat");
    await connection.setLocalDescription();
    await gathered;
  } finally {
    clearTimeout(silence);
    connection.close();
  }
  // If the browser does not report failures, a missing answer would look like a missing NAT.
  return "onicecandidateerror" in connection
    ? natClass({ candidates, failed: failed.size })
    : NatClass.UNSPECIFIED;
}
