/** Tests that a page adds no downloads of its own to a full origin. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { AdmissionClient } from "../src/players/admission_client.js";
import { pass, tree, urlOf } from "./tree.js";

beforeEach(() => void vi.stubGlobal("navigator", { userAgent: "" }));
afterEach(() => vi.unstubAllGlobals());

const query = () => ({ channel: "news" });

async function newcomer(answer: object) {
  const [it, join] = [tree(), vi.fn()];
  vi.stubGlobal("fetch", async () => Response.json({ channel: "news", ...answer }));
  vi.spyOn(it.supply.viewer, "hasSession", "get").mockReturnValue(true);
  const visitor = () => ({
    consent: "share" as const,
    fromCdn: 0,
    isKnown: true,
    isWatching: true,
  });
  await it.supply.admission.start(query, visitor, (joins) => joins && join());
  return { ...it, join };
}

test.each([{}, { origin_full: false }])("nothing waits if the node answers %o", async (answer) => {
  const { supply, join } = await newcomer(answer);
  expect(join).not.toHaveBeenCalled();
  expect(supply.proxy.awaits(undefined)).toBe(false);
});

test.each([true, false])(
  "a newcomer waits for its track, but only once in vain",
  async (arrives) => {
    const { supply, join, sign, hold, cdn } = await newcomer({ origin_full: true });
    expect(join).toHaveBeenCalledOnce();
    // The feed has sent descriptors, but the new session has no track yet.
    (supply.viewer as any).options.onJoined();
    const types = new Set<string>();
    const request = { url: urlOf(36), deadline: () => 0, send: cdn.bind(0, urlOf(36)) };
    supply.deliver(
      undefined,
      request,
      ({ type }) => types.add(type),
      ({ tracks }) => tracks[0],
    );
    await pass(2_000);
    if (arrives) hold(sign(36));
    await pass(5_200);
    expect([...types]).toEqual(arrives ? ["wait", "bytes", "end"] : ["wait", "cdn"]);
    expect(supply.proxy.awaits(undefined)).toBe(arrives);
  },
);

test("a late segment stays with the engine until the session is lost", async () => {
  const { supply, ask, received } = tree([250_000, 500_000]);
  const session = vi.spyOn(supply.viewer, "hasSession", "get").mockReturnValue(true);
  vi.spyOn(supply.viewer, "isCdnRationed", "get").mockReturnValue(true);
  const { replies } = ask(urlOf(35, 1), { buffer: 0 });
  await pass(12_000);
  expect([replies, received()]).toEqual([[], "v1"]);
  expect(!supply.proxy.participation.poll(performance.now(), true)).toBe(true);
  session.mockReturnValue(false);
  await pass(100);
  expect(replies).toEqual([{ type: "cdn" }]);
});

test("a viewer follows each answer, and plays when the node falls silent", async () => {
  const { admission } = tree().supply;
  const answers = [
    { needed: false, place: 0, again_ms: 5_000 },
    { needed: true, place: 3, again_ms: 1_000 },
  ];
  const asked: string[] = [];
  vi.stubGlobal("fetch", async (url: string) => {
    asked.push(new URL(url, "http://node").searchParams.get("admitted")!);
    return answers.length > 0 ? Response.json(answers.shift()) : Promise.reject(new Error("down"));
  });
  const seen: boolean[][] = [];
  const look = () => seen.push([admission.isNeeded, admission.engine.isWaiting]);
  look();
  await admission.start(
    query,
    () => ({ consent: "off", fromCdn: 0, isKnown: true, isWatching: true, isSteered: true }),
    look,
  );
  await pass(6_500);
  admission.stop();
  expect(seen.map(String)).toEqual(["false,false", "false,false", "true,true", "true,false"]);
  expect(asked).toEqual(["false", "true", "false"]);
});

test("a channel without a budget is asked once", async () => {
  const { admission } = tree().supply;
  const fetch = vi.fn(async () => Response.json({ needed: true, again_ms: 0 }));
  vi.stubGlobal("fetch", fetch);
  await admission.start(
    query,
    () => ({ consent: "share", fromCdn: 0, isKnown: true, isWatching: true }),
    String,
  );
  await pass(60_000);
  expect([admission.isNeeded, fetch.mock.calls.length]).toEqual([true, 1]);
});

test("a viewer that is not counted checks in again only when it leaves or joins the trees", async () => {
  const { supply } = tree();
  const said: (string | null)[] = [];
  vi.stubGlobal("fetch", async (url: string) => {
    said.push(new URLSearchParams(url.split("?")[1]).get("outside"));
    return Response.json({ channel: "news", again_ms: 0, needed: true });
  });
  const session = vi.spyOn(supply.viewer, "hasSession", "get").mockReturnValue(true);
  await supply.admission.start(
    query,
    () => ({ consent: "share", fromCdn: 0, isKnown: true, isWatching: true }),
    vi.fn(),
  );
  await pass(60_000);
  session.mockReturnValue(false);
  supply.admission.obstacle = "too_late";
  await pass(60_000);
  expect(said).toEqual(["", "too_late"]);
});

test.each([
  ["a desktop", "X11; Linux", undefined, "3000000"],
  ["a desktop with a limit", "X11; Linux", 800_000, "800000"],
  ["a phone on an unknown network", "Android 14; Mobile", 800_000, "0"],
])("%s offers the upload that its session would", async (_, userAgent, uploadBps, offered) => {
  const fetch = vi.fn(async (url: string) => Response.json({ url }));
  vi.stubGlobal("navigator", { userAgent });
  vi.stubGlobal("fetch", fetch);
  const admission = new AdmissionClient({ peer: "1" } as any, { endpoints: [], uploadBps });
  const watcher = { consent: "share", fromCdn: 0, isKnown: false, isWatching: true } as const;
  await admission.start(query, () => watcher, vi.fn());
  admission.stop();
  expect(fetch).toHaveBeenCalledExactlyOnceWith(
    expect.stringContaining(`&upload_bps=${offered}&`),
    expect.anything(),
  );
});
