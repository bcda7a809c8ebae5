// One tree of browsers and native peers: each kind is fed by the other.
import { segmentsOf } from "../native.mjs";
import { until } from "../processes.mjs";

export default async function mixed(stage, say, browser = undefined) {
  // The native root and the browser can feed one child each, so the browser feeds the last peer.
  const root = await stage.native({ upload: "3mbit" });
  const tab = await stage.viewer("viewer", { upload: 3_000_000 }, browser);
  const fedBy = () =>
    tab.evaluate(() => window.espalier.statistics()?.sources[0]?.source?.peer ?? "");
  await until("the browser is fed by the native peer", async () => (await fedBy()) === root.id);
  await until("it knows how far it is from the CDN", async () => {
    return (await tab.evaluate(() => window.espalier.statistics().sources[0].depth)) === 2;
  });
  const leaf = await stage.native({ consumer: true });
  await until("the browser feeds the other native peer", async () => {
    const { children, bytesToPeers } = await tab.evaluate(() => window.espalier.statistics());
    return children.includes(leaf.id) && bytesToPeers > 1e6;
  });
  await until("a megabyte from the native peer", async () => {
    return (await tab.evaluate(() => window.espalier.statistics().bytesFromPeers)) > 1e6;
  });
  if ((await fedBy()) !== root.id)
    throw new Error("the browser is no longer under the native peer");
  const complete = await tab.evaluate(() => window.complete());
  await stage.compare(complete);
  const { bytesFromPeers, bytesFromCdn, bytesToPeers, corruptChunks } = await tab.evaluate(() =>
    window.espalier.statistics(),
  );
  say(`browser: ${complete.length} segments, ${bytesFromPeers} bytes from the native peer above,`);
  say(`  ${bytesFromCdn} from the CDN, ${bytesToPeers} to the one below`);
  if (corruptChunks > 0) throw new Error("a chunk was corrupt");
  const segments = await segmentsOf(leaf, 4);
  say(`native: ${segments.size} segments`);
  await stage.compare([...segments].map(([number, hash]) => ({ uri: `seg-${number}.ts`, hash })));
}
