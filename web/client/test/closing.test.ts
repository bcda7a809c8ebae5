/** Tests pages that close the viewer, also in a callback. */
import { beforeEach, expect, test, vi } from "vitest";
import { RelayEngine } from "../src/engine/relay_engine.js";
import { Espalier } from "../src/espalier.js";
import { Viewer } from "../src/viewer.js";

const connections = vi.fn(function (this: object) {
  Object.assign(this, { createDataChannel: () => undefined, close: () => undefined });
});
const page = new EventTarget();
const fetched = vi.fn(() => new Promise(() => undefined));
const options = { endpoints: ["https://node.example"], channel: "news", token: "t" } as const;

beforeEach(() => {
  vi.restoreAllMocks();
  connections.mockClear();
  fetched.mockClear();
  vi.useFakeTimers();
  vi.stubGlobal("document", new EventTarget());
  vi.stubGlobal("navigator", { userAgent: "" });
  vi.stubGlobal("RTCPeerConnection", connections);
  vi.stubGlobal("fetch", fetched);
  vi.stubGlobal("addEventListener", page.addEventListener.bind(page));
  vi.stubGlobal("removeEventListener", page.removeEventListener.bind(page));
});

test("after a callback has closed the viewer, nothing more is opened", () => {
  vi.spyOn(RelayEngine.prototype, "handle").mockImplementation(function (this: RelayEngine) {
    const publication = { type: "bypass", track: "v0", active: true } as const;
    this.commands.push({ type: "publish", publication });
    this.commands.push({ type: "connect", peer: "00000000000000bb", side: "offer" });
  });
  const viewer = new Viewer({
    ...options,
    consent: "share",
    onPublication: () => {
      viewer.close();
    },
  });
  const timers = vi.getTimerCount();
  connections.mockClear();
  viewer.want({ track: 0, epoch: 0, kind: "segment", sequence: 1n, part: 0 });
  expect(connections).not.toHaveBeenCalled();
  expect(vi.getTimerCount()).toBeLessThanOrEqual(timers);
});

test("each session's relay engine learns how fast the player's last download was", () => {
  const handle = vi.spyOn(RelayEngine.prototype, "handle");
  const viewer = new Viewer({ ...options, consent: "off" });
  viewer.playerMeasured(100_000, 30, 90);
  viewer.playerMeasured(200_000, 10, 50);
  for (const consent of ["share", "off", "share"] as const) viewer.setConsent(consent);
  viewer.close();
  const told = handle.mock.calls.flatMap(([event]) =>
    event.type === "player_measured" ? [[event.length, event.latency, event.transfer]] : [],
  );
  expect(told).toEqual([
    [200_000, 10, 50],
    [200_000, 10, 50],
  ]);
});

test("a closed viewer never returns, and leaves no timer behind", async () => {
  const timers = vi.getTimerCount();
  const viewer = new Viewer({ ...options, consent: "share" });
  await vi.advanceTimersByTimeAsync(10);
  expect(fetched).toHaveBeenCalledOnce();
  viewer.close();
  // The viewer may answer the page's question after the page has removed the player.
  viewer.setConsent("off");
  viewer.setConsent("share");
  page.dispatchEvent(Object.assign(new Event("pageshow"), { persisted: true }));
  await vi.advanceTimersByTimeAsync(10_000);
  expect(fetched).toHaveBeenCalledOnce();
  expect(vi.getTimerCount()).toBe(timers);
});

test("a battery that answers after the viewer has left gets no listener", async () => {
  const battery = Object.assign(new EventTarget(), { charging: true });
  const listens = vi.spyOn(battery, "addEventListener");
  vi.stubGlobal("navigator", { userAgent: "", getBattery: () => Promise.resolve(battery) });
  new Viewer({ ...options, consent: "share" }).close();
  await vi.advanceTimersByTimeAsync(10);
  expect(listens).not.toHaveBeenCalled();
});

test("the totals include the sessions that have ended", () => {
  vi.spyOn(RelayEngine.prototype, "handle").mockImplementation(function (this: RelayEngine) {
    this.counters.bytesFromPeers += 5;
  });
  const viewer = new Viewer({ ...options, consent: "share" });
  const plays = () => viewer.want({ track: 0, epoch: 0, kind: "segment", sequence: 1n, part: 0 });
  plays();
  page.dispatchEvent(new Event("pagehide"));
  expect([viewer.counters, viewer.totals.bytesFromPeers]).toEqual([undefined, 5]);
  page.dispatchEvent(Object.assign(new Event("pageshow"), { persisted: true }));
  plays();
  expect([viewer.counters?.bytesFromPeers, viewer.totals.bytesFromPeers]).toEqual([5, 10]);
  viewer.close();
});

test("a page without `onSession` finds each reason for a missing session in the console", async () => {
  const warn = vi.spyOn(console, "warn").mockReturnValue();
  fetched.mockImplementation(() => Promise.reject(new TypeError("Failed to fetch")));
  const viewer = new Viewer({ ...options, consent: "share" });
  await vi.advanceTimersByTimeAsync(60_000);
  expect(fetched.mock.calls.length).toBeGreaterThan(3);
  expect(warn).toHaveBeenCalledExactlyOnceWith(
    expect.stringContaining(
      "https://node.example cannot be reached (Failed to fetch): does it run",
    ),
  );
  viewer.close();
});

test("if WebRTC throws, the viewer stays out, and the page learns the reason", async () => {
  connections.mockImplementationOnce(function () {
    throw new Error("disabled by your administrator");
  });
  const onSession = vi.fn();
  const viewer = new Viewer({ ...options, consent: "share", onSession });
  await vi.advanceTimersByTimeAsync(10);
  expect(fetched).not.toHaveBeenCalled();
  const reason = expect.stringContaining("WebRTC (disabled by your administrator)");
  expect(onSession).toHaveBeenCalledExactlyOnceWith(reason);
  viewer.close();
});

test.each([
  [false, ["lost", "unverified"]],
  [true, ["lost"]],
])("the CDN's other bytes are published unless a player fetches them: %s", async (has, types) => {
  const object = { track: 0, epoch: 0, kind: "segment", sequence: 1n, part: 0 } as const;
  vi.spyOn(RelayEngine.prototype, "handle").mockImplementationOnce(function (this: any) {
    this.counters.originMismatches += 1;
    const descriptor = { key: object, uri: "https://cdn.example/1.ts" };
    this.spare.ofTrack = () => [{ descriptor }];
    this.commands.push({ type: "publish", publication: { type: "lost", object } });
  });
  const [onPublication, request] = [vi.fn(), async () => new Response("own")];
  const viewer = new (has ? Viewer : Espalier)({
    ...options,
    consent: "share",
    onPublication,
    request,
  });
  viewer.want(object);
  await vi.advanceTimersByTimeAsync(0);
  expect(onPublication.mock.calls.map(([{ type }]) => type)).toEqual(types);
  viewer.close();
});
