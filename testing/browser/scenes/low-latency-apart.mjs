// Viewers near live of a stream whose sound has a playlist of its own, both in parts.
import { ApartInParts } from "../apart_in_parts.mjs";
import { compareWithPlain, player, takesParts } from "../players.mjs";
import { until } from "../processes.mjs";

/** How far behind live the players aim to be, in seconds. */
const BEHIND_S = 3;

export default async function lowLatencyApart(stage, say) {
  const origin = await stage.serve(new ApartInParts());
  await stage.channel("apart-in-parts", origin);
  const source = origin.playlist("plain");
  const plain = await player(stage, { fed: "by nobody", alone: "", source, behind: BEHIND_S });
  const tabs = [
    await player(stage, { fed: "by the CDN", behind: BEHIND_S }),
    await player(stage, { behind: BEHIND_S }),
  ];
  for (const tab of tabs) await until("it takes parts", () => takesParts(tab));
  await compareWithPlain(stage, say, { tabs, plain, origin, count: 48, further: 2 });
}
