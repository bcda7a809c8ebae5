// Twelve tabs of one browser use one node over TLS, where HTTP/2 carries all of their streams. Over
// HTTP/1.1, a browser would open only the first six. The scene also checks what a browser learns
// about its NAT from a node's STUN ports.
import { until } from "../processes.mjs";

const TABS = 12;

export default async function tls(stage, say) {
  const secured = await stage.secured();
  await secured.channel("secured");
  const first = await secured.tab("about:blank", { ignoreHTTPSErrors: true });
  const tabs = [first];
  while (tabs.length < TABS) tabs.push(await first.context().newPage());
  const protocols = new Set();
  for (const tab of tabs) {
    const session = await tab.context().newCDPSession(tab);
    await session.send("Network.enable");
    session.on("Network.responseReceived", ({ response }) => {
      if (response.url.startsWith(secured.endpoint)) protocols.add(response.protocol);
    });
    await tab.goto(secured.viewerUri("viewer", { consent: "receive" }));
  }
  // A tab with a session and statements has a stream for each of them.
  for (const [index, tab] of tabs.entries())
    await until(`tab ${index} has a segment`, async () => {
      const problem = await tab.evaluate(() => window.state.problem);
      return problem === undefined && (await tab.evaluate(() => window.complete())).length > 0;
    });
  // There is no NAT here, but a browser that hides its own address cannot know that.
  await until("it knows what its line lets through", async () => {
    const nat = await first.evaluate(() => window.espalier.statistics().nat);
    return nat === 1 || nat === 2;
  });
  say(`${TABS} tabs of one browser have sessions and segments over ${[...protocols]}`);
  if (protocols.size !== 1 || !protocols.has("h2")) throw new Error("not all over HTTP/2");
}
