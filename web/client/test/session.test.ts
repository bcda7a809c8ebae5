/** Tests the session with nodes that answer and with nodes that are silent. */
import { beforeEach, expect, test, vi } from "vitest";
import { NodeMessageSchema } from "../src/gen/espalier/v1/peer_pb.js";
import { create, toBinary } from "../src/media/protobuf.js";
import { Session } from "../src/shell/session.js";

const asked: string[] = [];
/** Whether the node answers the stream, and whether it answers other calls. */
let answers: { stream: boolean; calls: boolean };
/** The gRPC status with which the node refuses the stream, or other calls. */
let refuses: { stream?: number; calls?: number };

/** The nodes that a Welcome names. */
let named: string[];

const welcome = () => {
  const value = {
    session: new Uint8Array([1]),
    endpoints: named,
    isGateway: asked.at(-1) === "gateways.example",
    gatewayEndpoints: named.filter((uri) => uri.includes("gateways")),
  };
  const message = toBinary(
    NodeMessageSchema,
    create(NodeMessageSchema, { kind: { case: "welcome", value } }),
  );
  const frame = new Uint8Array(message.length + 5);
  new DataView(frame.buffer).setUint32(1, message.length);
  frame.set(message, 5);
  return frame;
};

/** Never answers, but rejects when the request is aborted, as a browser does. */
const silence = (signal: AbortSignal) =>
  new Promise<Response>((_, reject) => {
    signal.addEventListener("abort", () => reject(signal.reason));
  });

function node(uri: string, { signal }: { signal: AbortSignal }): Promise<Response> {
  const isStream = uri.endsWith("/Attach");
  if (isStream) asked.push(new URL(uri).host);
  if (!(isStream ? answers.stream : answers.calls)) return silence(signal);
  const status = isStream ? refuses.stream : refuses.calls;
  const headers = { "grpc-status": String(status), "grpc-message": "it says why" };
  if (status !== undefined) return Promise.resolve(new Response(null, { headers }));
  const body = new ReadableStream({
    start(controller) {
      controller.enqueue(welcome());
      signal.addEventListener("abort", () => controller.error(signal.reason));
    },
  });
  return Promise.resolve(new Response(body));
}

beforeEach(() => {
  asked.length = 0;
  refuses = {};
  named = [];
  vi.useFakeTimers();
  vi.stubGlobal("fetch", node);
  vi.spyOn(AbortSignal, "timeout").mockImplementation((after) => {
    const controller = new AbortController();
    setTimeout(() => controller.abort(new DOMException("late", "TimeoutError")), after);
    return controller.signal;
  });
});

const open = (events = {}, endpoints = ["https://one.example", "https://two.example"]) =>
  new Session(
    {
      endpoints,
      token: "t",
      peer: "00000000000000aa",
      channel: "news",
      role: "contributor",
      uploadBps: 0,
      wanted: { tracks: [], parts: false },
      profile: {},
    } as any,
    {
      held: () => ({ generation: {}, edges: [] }),
      message: () => undefined,
      state: () => undefined,
      turnedAway: () => undefined,
      ...events,
    } as any,
  );

test("if a node never answers, the session moves to the next one", async () => {
  answers = { stream: false, calls: false };
  const session = open();
  await vi.advanceTimersByTimeAsync(7_000);
  expect(asked).toEqual(["one.example"]);
  await vi.advanceTimersByTimeAsync(2_000);
  expect(asked).toEqual(["one.example", "two.example"]);
  session.close();
});

test("the reason names the node, and what to check if it was never reached", async () => {
  const problems: string[] = [];
  const says = (state: string) => problems.push(state);
  const failing = () => Promise.reject(new TypeError("Failed to fetch"));
  vi.stubGlobal("fetch", failing);
  vi.stubGlobal("location", { protocol: "https:", origin: "https://www.example" });
  const session = open({ state: says });
  await vi.waitUntil(() => problems.length > 0);
  const unreachable = "https://one.example cannot be reached (Failed to fetch)";
  expect(problems[0]).toContain(`${unreachable}: does it run`);
  expect(problems[0]).toContain("`web.origins` contain https://www.example");
  session.close();
  const page = new Response("<!doctype html>", { headers: { "content-type": "text/html" } });
  vi.stubGlobal("fetch", () => Promise.resolve(page));
  const other = open({ state: says });
  await vi.waitUntil(() => problems.length > 1);
  expect(problems[1]).toBe("the node answers with 200: is https://one.example a node's URL?");
  other.close();
});

test("in a sandboxed frame, the reason says where the origin `null` comes from", async () => {
  const state = vi.fn();
  vi.stubGlobal("fetch", () => Promise.reject(new TypeError("Failed to fetch")));
  vi.stubGlobal("location", { protocol: "https:", origin: "null" });
  const session = open({ state });
  await vi.waitUntil(() => state.mock.calls.length > 0);
  expect(state).toHaveBeenCalledWith(expect.stringMatching(/contain null \(.*sandbox\)/));
  session.close();
});

test("over plain HTTP, a page's third viewer says why it cannot join, until another one leaves", async () => {
  answers = { stream: true, calls: true };
  const states = [vi.fn(), vi.fn(), vi.fn()];
  const sessions = states.map((state) => open({ state }, ["http://one.example"]));
  await vi.advanceTimersByTimeAsync(1_000);
  expect(states.map((state) => state.mock.calls[0]?.[0])).toEqual([
    undefined,
    undefined,
    expect.stringContaining("A node with HTTPS has no such limit"),
  ]);
  sessions[0]!.close();
  await vi.advanceTimersByTimeAsync(6_000);
  expect(states[2]).toHaveBeenLastCalledWith(undefined);
  for (const session of sessions) session.close();
});

test("if a node does not answer over plain HTTP, other tabs may be the reason", async () => {
  answers = { stream: false, calls: false };
  const state = vi.fn();
  const session = open({ state }, ["http://one.example"]);
  await vi.advanceTimersByTimeAsync(9_000);
  expect(state).toHaveBeenCalledWith(expect.stringMatching(/does not answer: .*other tabs/));
  session.close();
});

test("if a node stops answering with its connections open, the session moves to the next one", async () => {
  answers = { stream: true, calls: false };
  const session = open();
  await vi.advanceTimersByTimeAsync(60_000);
  expect(asked).toEqual(["one.example"]);
  session.want({ tracks: ["v0"], parts: false });
  await vi.advanceTimersByTimeAsync(6_000);
  expect(asked).toEqual(["one.example", "two.example"]);
  session.close();
});

test.each([5, 11])(
  "if a node refuses messages with status %i, a new session is opened",
  async (calls) => {
    answers = { stream: true, calls: true };
    refuses = { calls };
    const session = open();
    await vi.advanceTimersByTimeAsync(1_000);
    session.want({ tracks: ["v0"], parts: false });
    await vi.advanceTimersByTimeAsync(1_000);
    expect(asked).toEqual(["one.example", "two.example"]);
    session.close();
  },
);

test("a cluster that does not accept the viewer is not asked again", async () => {
  answers = { stream: true, calls: true };
  const state = vi.fn();
  const turnedAway = vi.fn();
  refuses = { stream: 14 };
  const session = open({ state, turnedAway });
  await vi.advanceTimersByTimeAsync(10);
  expect(state).toHaveBeenCalledWith("it says why");
  refuses = { stream: 9 };
  await vi.advanceTimersByTimeAsync(60_000);
  expect(turnedAway).toHaveBeenCalledExactlyOnceWith("it says why");
  expect(asked).toHaveLength(2);
  session.close();
});

test("a session stays at its node when it learns of others", async () => {
  answers = { stream: true, calls: true };
  named = ["https://three.example", "https://four.example"];
  refuses = { stream: 14 };
  const session = open();
  await vi.waitUntil(() => asked.length === 2);
  refuses = {};
  await vi.advanceTimersByTimeAsync(5_000);
  expect(asked).toEqual(["one.example", "two.example", "one.example"]);
  expect(session.endpoint).toBe("https://one.example");
  session.close();
});

test("the nodes that are tried are those of the page and those that were named last", async () => {
  answers = { stream: true, calls: true };
  const session = open();
  for (const [turn, name] of ["three", "four", "five"].entries()) {
    named = [`https://${name}.example`];
    refuses = { calls: 5 };
    await vi.advanceTimersByTimeAsync(1_000);
    session.want({ tracks: [`v${turn}`], parts: false });
    await vi.advanceTimersByTimeAsync(1_000);
  }
  asked.length = 0;
  refuses = { stream: 14, calls: 5 };
  session.want({ tracks: [], parts: false });
  await vi.advanceTimersByTimeAsync(60_000);
  // The last session was at the fourth node, which knew neither itself nor the third one.
  const tried = [...new Set(asked)].sort();
  expect(tried).toEqual(["five.example", "four.example", "one.example", "two.example"]);
  session.close();
});

test.each([
  [3_000, 1],
  [15_000, 0],
])("a stream that a proxy ends after %i ms is reported %i times", async (lasts, reports) => {
  const states: (string | undefined)[] = [];
  answers = { stream: true, calls: true };
  vi.stubGlobal("fetch", (uri: string, options: { signal: AbortSignal }) => {
    if (!uri.endsWith("/Attach") || asked.length > 0) return node(uri, options);
    return node(uri, { signal: AbortSignal.timeout(lasts) });
  });
  const session = open({ state: (state?: string) => states.push(state) });
  await vi.advanceTimersByTimeAsync(lasts + 2_000);
  expect(asked).toHaveLength(2);
  expect(states.filter(Boolean)).toHaveLength(reports);
  session.close();
});

test("voting nodes come after the address of the gateways", async () => {
  answers = { stream: true, calls: true };
  named = ["https://voter.example", "https://gateways.example"];
  const session = open({}, ["https://gateways.example"]);
  await vi.advanceTimersByTimeAsync(1_000);
  refuses = { stream: 14, calls: 5 };
  session.want({ tracks: ["v1"], parts: false });
  await vi.advanceTimersByTimeAsync(20_000);
  expect(asked.slice(1, 4)).toEqual(["gateways.example", "gateways.example", "voter.example"]);
  session.close();
});

test("a viewer that has reached a voting node returns to the gateways, and stays there", async () => {
  answers = { stream: true, calls: true };
  named = ["https://voter.example", "https://gateways.example"];
  const session = open({}, ["https://gateways.example"]);
  await vi.advanceTimersByTimeAsync(1_000);
  refuses = { stream: 14, calls: 5 };
  session.want({ tracks: ["v1"], parts: false });
  while (asked.length < 3) await vi.advanceTimersByTimeAsync(5);
  refuses = {};
  await vi.advanceTimersByTimeAsync(40_000);
  expect(asked.slice(3)).toEqual(["voter.example", "gateways.example"]);
  session.close();
});

test("the stream stays open while the Leave is on its way, but not for long", async () => {
  answers = { stream: true, calls: true };
  const fetched = vi.fn(node);
  vi.stubGlobal("fetch", fetched);
  const session = open({});
  await vi.advanceTimersByTimeAsync(100);
  const { signal } = fetched.mock.calls[0]![1];
  fetched.mockReturnValue(new Promise(() => undefined));
  session.close();
  await vi.advanceTimersByTimeAsync(500);
  expect(signal.aborted).toBe(false);
  await vi.advanceTimersByTimeAsync(10_000);
  expect([signal.aborted, fetched.mock.calls.length]).toEqual([true, 2]);
});
