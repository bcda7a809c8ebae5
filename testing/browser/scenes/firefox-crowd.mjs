// Several tabs of Firefox join at the same time, with a native peer that could feed them all. None
// may refuse another, and each must get the stream.
import { until } from "../processes.mjs";

/** The tabs share two processors. A dozen would be too many for a busy machine. */
const CROWD = 8;

export default async function firefoxCrowd(stage, say) {
  const native = await stage.native({ upload: "100mbit" });
  const browser = await stage.firefox();
  const tabs = [];
  while (tabs.length < CROWD) tabs.push(await stage.tab("about:blank", {}, browser));
  await Promise.all(tabs.map((tab) => tab.goto(stage.viewerUri("viewer"))));
  const statistics = (tab) => tab.evaluate(() => window.espalier.statistics());
  for (const [index, tab] of tabs.entries())
    await until(`viewer ${index} has segments`, async () => {
      return (await statistics(tab))?.objectsCompleted > 3;
    });
  const total = { linksOpened: 0, linksFailed: 0, corruptChunks: 0, bytesFromPeers: 0 };
  for (const [index, tab] of tabs.entries()) {
    const refused = await tab.evaluate(() => window.state.refused);
    if (refused.length > 0) throw new Error(`viewer ${index} refused another: ${refused}`);
    await stage.compare(await tab.evaluate(() => window.complete()));
    const now = await statistics(tab);
    for (const name of Object.keys(total)) total[name] += now[name];
  }
  if (/state=Invalid/.test(native.log)) throw new Error("the native peer refused a viewer");
  say(`${CROWD} joined at once, none was refused:`, JSON.stringify(total));
  if (total.corruptChunks > 0 || total.bytesFromPeers < 1e6)
    throw new Error("they did not feed each other");
}
