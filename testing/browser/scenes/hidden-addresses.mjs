// Browsers that hide their addresses behind mDNS names, as they do by default, must feed each
// other. A browser that no other can reach must report this, and play from the CDN.
import { fedBy, flawless, player, playOn, plays, statistics } from "../players.mjs";
import { until } from "../processes.mjs";

export default async function hiddenAddresses(stage, say) {
  const browser = await stage.launch({ mdns: true });
  const first = await player(stage, { fed: "by the CDN", browser });
  const second = await player(stage, { browser });
  await playOn([first, second], 2);
  say(`hidden addresses: the second takes from ${await fedBy(second)}`);

  const alone = await stage.launch({ mdns: true, unreachable: true });
  const third = await stage.viewer("player", {}, alone);
  await plays(third);
  await until("it reports that it reaches no other viewer", async () => {
    const now = await statistics(third);
    return now?.linksFailed > 0 && now.linksOpened === 0;
  });
  await playOn([third], 3);
  await flawless(stage, [first, second, third]);
  const { bytesFromPeers, linksFailed } = await statistics(third);
  say(`no link to others: ${linksFailed} failed, ${bytesFromPeers} bytes from peers, no stall`);
}
