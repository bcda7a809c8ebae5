/** Tests that a page adds no downloads of its own to a full origin. */
import { afterEach, expect, test, vi } from "vitest";
import { pass, tree, urlOf } from "./tree.js";

afterEach(() => vi.unstubAllGlobals());

async function newcomer(answer: object) {
  const [it, join] = [tree(), vi.fn()];
  vi.stubGlobal("fetch", async () => Response.json({ channel: "news", ...answer }));
  vi.spyOn(it.supply.viewer, "hasSession", "get").mockReturnValue(true);
  await it.supply.crowd.ask({ channel: "news" }, join);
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
  expect(supply.proxy.use.isNeeded(performance.now(), true)).toBe(true);
  session.mockReturnValue(false);
  await pass(100);
  expect(replies).toEqual([{ type: "cdn" }]);
});
