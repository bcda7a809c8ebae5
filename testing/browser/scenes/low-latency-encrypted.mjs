// Viewers near live of a stream whose parts are encrypted, with an IV in the playlist or without.
import { EncryptedInParts } from "../encrypted_in_parts.mjs";
import { compareWithPlain, fedBy, player, playOn, takesParts } from "../players.mjs";
import { until } from "../processes.mjs";

/** How far behind live hls.js alone aims to be, in seconds. */
const BEHIND_S = 3;

/**
 * The same for the viewers. The tree carries whole segments, because these do not consist of the
 * bytes of their parts. A segment is complete only two seconds after it began.
 */
const BEHIND_WITH_SEGMENTS_S = 6;
const FURTHER_S = 8;

export default async function lowLatencyEncrypted(stage, say) {
  for (const statesIv of [true, false]) {
    const origin = await stage.serve(new EncryptedInParts(statesIv));
    const name = statesIv ? "with-iv" : "without-iv";
    await stage.channel(`encrypted-${name}`, origin);
    const source = origin.playlist("plain");
    const plain = await player(stage, { fed: "by nobody", alone: "", source, behind: BEHIND_S });
    const tabs = [
      await player(stage, { fed: "by the CDN", behind: BEHIND_WITH_SEGMENTS_S }),
      await player(stage, { behind: BEHIND_WITH_SEGMENTS_S }),
    ];
    // The signer finds out about the parts when it begins to read them, which is for the second viewer.
    await until("whole segments", async () => !(await takesParts(tabs[1])));
    await until("one feeds the other", async () => (await fedBy(tabs[0])) ?? fedBy(tabs[1]), 40);
    if (await fedBy(tabs[0])) tabs.reverse();
    await playOn(tabs, 3);
    say(`${name}:`);
    await compareWithPlain(stage, say, { tabs, plain, origin, count: 12, further: FURTHER_S });
    await stage.tidy();
  }
}
