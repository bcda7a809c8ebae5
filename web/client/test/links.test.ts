/** Tests links whose channels open and receive messages in different orders, as browsers do. */
import { expect, onTestFinished, test, vi } from "vitest";
import type { Event } from "../src/engine/types.js";
import { SignalSchema } from "../src/gen/espalier/v1/peer_pb.js";
import { create } from "../src/media/protobuf.js";
import { Links } from "../src/shell/links.js";

class Channel {
  readyState = "connecting";
  bufferedAmount = 0;
  onopen: () => void = () => undefined;
  onmessage: (event: { data: ArrayBuffer }) => void = () => undefined;
  onclose: () => void = () => undefined;
  sent: number[][] = [];
  send(bytes: Uint8Array) {
    if (bytes.length > 0) this.sent.push([...bytes]);
  }
  opens() {
    this.readyState = "open";
    this.onopen();
  }
  hears(...bytes: number[]) {
    this.onmessage({ data: new Uint8Array(bytes).buffer });
  }
}

/** The channels of each connection. */
const made: Record<string, Channel>[] = [];

class Connection {
  localDescription = { sdp: "" };
  channels: Record<string, Channel> = {};
  constructor() {
    made.push(this.channels);
  }
  createOffer = () => Promise.resolve({});
  createDataChannel(name: string) {
    return (this.channels[name] = new Channel());
  }
  createAnswer = () => Promise.resolve({});
  setLocalDescription = () => Promise.resolve();
  setRemoteDescription = () => Promise.resolve();
  close() {}
}

/** Returns the links of a peer that has got an offer from the peer "b". */
function offered(self: string) {
  vi.stubGlobal("RTCPeerConnection", Connection);
  made.length = 0;
  const [told, said]: [Event[], string[]] = [[], []];
  const links = new Links(
    self,
    (event) => told.push(event),
    ({ attempt, kind }) => said.push(`${kind?.case} ${attempt}`),
  );
  onTestFinished(() => links.close());
  const offer = (attempt: bigint) =>
    links.signal(
      create(SignalSchema, { peer: "b", attempt, kind: { case: "offerSdp", value: "" } }),
    );
  links.connect("b", "await");
  offer(10n);
  const seen = () =>
    told
      .filter(({ type }) => type !== "buffered")
      .map((event) => (event.type === "frame" ? [...event.bytes] : event.type));
  return { links, offer, seen, said };
}

function opened(number: number): Channel {
  const { data, ping } = made[number]!;
  data!.opens();
  ping!.opens();
  data!.hears();
  return data!;
}

test("messages from before both channels are open reach the engine after `link_up`", () => {
  const { seen } = offered("a");
  const { data, ping } = made[0]!;
  data?.opens();
  // In Firefox, the neighbour's first messages can arrive before `ping` is open.
  data?.hears();
  data?.hears(1, 2);
  data?.hears(3);
  expect(seen()).toEqual([]);
  ping?.opens();
  data?.hears(4);
  expect(seen()).toEqual(["link_up", [1, 2], [3], [4]]);
});

test("frames take the emptiest connection, and reach the engine in order", () => {
  const { links, seen } = offered("a");
  const first = opened(0);
  links.addConnections("b");
  links.frame("b", Uint8Array.of(7));
  const second = opened(1);
  first.bufferedAmount = 1;
  links.frame("b", Uint8Array.of(8));
  expect([first.sent, second.sent]).toEqual([[[7]], [[11, 0, 0, 0, 1, 8]]]);
  second.hears(11, 0, 0, 0, 1, 6);
  first.hears(5);
  made[2]!.data!.onclose();
  expect(seen(), "one that never opened is left out").toEqual(["link_up", [5], [6]]);
  second.onclose();
  expect(seen().at(-1)).toBe("link_down");
});

test.each([
  ["a", 14n, ["answerSdp 10", "offerSdp 11", "offerSdp 12", "offerSdp 13"]],
  ["c", 11n, ["answerSdp 10", "answerSdp 11", "offerSdp 15", "offerSdp 16"]],
])(
  "if %s and b offer the same further connection, the lower id wins",
  async (self, attempt, expected) => {
    const { links, offer, said, seen } = offered(self);
    opened(0);
    links.addConnections("b");
    offer(attempt);
    await vi.waitFor(() => expect(said.sort()).toEqual(expected));
    expect(seen()).toEqual(["link_up"]);
  },
);

test("a link ends if too many frames wait for one that is missing", () => {
  const { seen } = offered("a");
  const data = opened(0);
  for (let number = 1; number <= 8_193; number++) data.hears(11, 0, 0, number >> 8, number, 3);
  expect(seen()).toEqual(["link_up", "link_down"]);
});
