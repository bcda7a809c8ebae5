/** Tests the loaders with a simulated tree and a simulated CDN. */
import { expect, test, vi } from "vitest";
import { CDN, LENGTH, pass, tree, urlOf } from "../../client/test/tree.js";
import { loaders } from "../src/loaders.js";

/** Stands for hls.js's own loader, and answers at once. */
class Plain {
  stats = { aborted: false, loaded: 0, total: 0, loading: { start: 0, first: 0, end: 0 } };
  load(context: any, _: unknown, callbacks: any) {
    if (this.stats.loading.start) throw new Error("Loader can only be used once.");
    const data = `${this.constructor.name} ${context.url}`;
    callbacks.onSuccess({ url: context.url, data }, this.stats, context, null);
  }
  abort() {}
  destroy() {}
}

const POLICY = { maxTimeToFirstByteMs: 10_000, maxLoadTimeMs: 120_000 };

async function load(url: string, settings: any = {}) {
  const { resolve, config = {}, bps = LENGTH * 40, loadPolicy = POLICY, ...plain } = settings;
  const it = tree([500_000, 250_000]);
  it.measure(bps);
  await pass(1_000);
  const media = { currentTime: 10, buffered: { length: 1 } };
  const hls: any = { config, media, levels: [{ url: [`${CDN}/v0.m3u8`] }] };
  const player = {
    hls,
    supply: () => it.supply,
    resolve,
    request: it.cdn,
    last: {},
    count: vi.fn(),
  };
  const { fLoader: Fragments, pLoader } = loaders(player, { loader: Plain, ...plain }) as any;
  const [loader, ends] = [new Fragments({}), [] as unknown[]];
  const callbacks = {
    onSuccess: ({ data }: any) => ends.push(data.byteLength ?? data),
    onError: ({ text }: any) => ends.push(text),
    onAbort: () => ends.push("abort"),
  };
  loader.load(
    { url, frag: { type: "main", level: 0, sn: 5, start: 14, duration: 2 } },
    { loadPolicy },
    callbacks,
  );
  await pass(0);
  return { ...it, loader, ends, pLoader, hls };
}

test("unknown fragments and all playlists go to the page's own loaders", async () => {
  class Own extends Plain {}
  const { ends, pLoader } = await load(`${CDN}/ad.ts`, { fLoader: Own, pLoader: Own });
  const onSuccess = ({ data }: any) => ends.push(data);
  new pLoader({}).load({ url: `${CDN}/v0.m3u8?_HLS_msn=9` }, {}, { onSuccess });
  expect(ends).toEqual([`Own ${CDN}/ad.ts`, `Own ${CDN}/v0.m3u8?_HLS_msn=9`]);
});

test("hls.js sees the progress, and the time that the CDN would have taken", async () => {
  const { loader, ends, sign, hold } = await load(urlOf(36));
  await pass(800);
  const key = sign(36);
  hold(key, LENGTH / 2);
  await pass(300);
  expect([loader.stats.loaded, loader.stats.total, ends]).toEqual([LENGTH / 2, LENGTH, []]);
  hold(key);
  await pass(0);
  const { start, end } = loader.stats.loading;
  expect([ends, end - start]).toEqual([[LENGTH], 200]);
});

test("a fragment that makes no progress comes from the CDN", async () => {
  const { ends } = await load(urlOf(35));
  expect(ends).toEqual([]);
  await pass(3_000);
  expect(ends).toEqual([`Plain ${urlOf(35)}`]);
});

test.each([
  ["its first byte", { maxTimeToFirstByteMs: 500 }],
  ["all of it", { maxLoadTimeMs: 500 }],
])(
  "a fragment waits for the tree no longer than `fragLoadPolicy` allows for %s",
  async (_, own) => {
    const { ends } = await load(urlOf(36), { loadPolicy: { ...POLICY, ...own } });
    await pass(450);
    expect(ends).toEqual([]);
    await pass(200);
    expect(ends).toEqual([`Plain ${urlOf(36)}`]);
  },
);

test("a page with a request hook must first show that its bytes are the channel's", async () => {
  const { ends } = await load(urlOf(35), { config: { xhrSetup: vi.fn() } });
  expect(ends).toEqual([`Plain ${urlOf(35)}`]);
});

test.each([
  ["abort", ["abort"]],
  ["destroy", []],
])("%s ends a request that waits for the tree or for its URL", async (end, expected) => {
  const slow = (uri: string) => new Promise((done) => setTimeout(done, 500, uri));
  for (const resolve of [undefined, slow]) {
    const { loader, ends } = await load(urlOf(35), { resolve });
    loader[end]();
    await pass(10_000);
    expect(ends).toEqual(expected);
  }
});

test.each([
  [(uri: string) => `${uri}?signed`, `Plain ${urlOf(35)}?signed`],
  [async (uri: string) => `${uri}?signed`, `Plain ${urlOf(35)}?signed`],
  [() => Promise.reject(new Error("no token")), "no token"],
])("`resolve` chooses the URL, or fails the request (%#)", async (resolve, expected) => {
  expect((await load(urlOf(35), { resolve })).ends).toEqual([expected]);
});

test.each([
  [true, LENGTH * 40, ["abort"]],
  [false, LENGTH * 40, []],
  // The viewer received nothing before the request, so hls.js decides.
  [true, 600_000, []],
])(
  "a fragment that the CDN is slow with too is abandoned, with ABR: %s, after %i bit/s",
  async (auto, bps, expected) => {
    class Slow extends Plain {
      override load(_: unknown, __: unknown, callbacks: any) {
        this.abort = callbacks.onAbort;
      }
    }
    const { hls, ends } = await load(urlOf(35), { fLoader: Slow, bps });
    const levels = [{ bitrate: 500_000 }, { bitrate: 250_000 }];
    Object.assign(hls, { levels, minAutoLevel: 1, autoLevelEnabled: auto });
    await pass(2_000);
    expect(ends).toEqual([]);
    await pass(2_000);
    expect(ends).toEqual(expected);
  },
);
