import { expect, test, vi } from "vitest";
import { NatClass } from "../src/gen/espalier/v1/peer_pb.js";
import { localIpv4, natClass, observeNat } from "../src/shell/nat.js";

const candidate = (type: "host" | "srflx", foundation: string, port: number) => ({
  type,
  foundation,
  address: "203.0.113.7",
  port,
});
const host = candidate("host", "h", 9);

test.each([
  ["its own address is what both see", [host], 0, NatClass.OPEN],
  ["both see one other", [host, candidate("srflx", "a", 1)], 0, NatClass.PORT_RESTRICTED],
  [
    "each sees another",
    [host, candidate("srflx", "a", 1), candidate("srflx", "a", 2)],
    0,
    NatClass.SYMMETRIC,
  ],
  [
    "a machine with two lines",
    [candidate("srflx", "a", 1), candidate("srflx", "b", 2)],
    0,
    NatClass.PORT_RESTRICTED,
  ],
  ["one did not answer", [host, candidate("srflx", "a", 1)], 1, NatClass.UNSPECIFIED],
  ["none answered", [host], 2, NatClass.UNSPECIFIED],
  ["none answered behind a NAT", [{ ...host, address: "1f4712db.local" }], 2, NatClass.NO_UDP],
  [
    "both answer by one of two families of addresses",
    [host, candidate("srflx", "a", 1)],
    2,
    NatClass.PORT_RESTRICTED,
  ],
  ["nothing could be asked", [], 0, NatClass.UNSPECIFIED],
] as const)("%s", (_, candidates, failed, expected) => {
  expect(natClass({ candidates, failed })).toBe(expected);
});

test("the local address is kept until a new search has ended without one", async () => {
  const between: number[] = [];
  const search = (...addresses: string[]) => {
    class Connection {
      onicecandidate = vi.fn();
      createDataChannel = vi.fn();
      close = vi.fn();
      setLocalDescription() {
        for (const address of addresses) {
          this.onicecandidate({ candidate: { ...host, candidate: "candidate", address } });
          between.push(localIpv4);
        }
        this.onicecandidate({ candidate: null });
      }
    }
    vi.stubGlobal("RTCPeerConnection", Connection);
    return observeNat("node", [], vi.fn());
  };
  await search("10.0.0.2");
  await search("fd00::2", "10.0.0.3");
  expect(between).toEqual([0x0a000002, 0x0a000002, 0x0a000003]);
  await search("1f4712db.local");
  expect(localIpv4).toBe(0);
});
