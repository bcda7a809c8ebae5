// Pages outside the trees measure, and a forecast is made of them. Then the same audience uses the
// trees, and then half of it in an experiment. The records must have the bytes that the CDN counted.
import { anyPlayer } from "../any_player.mjs";
import { flawless, player, playOn, plays, statistics } from "../players.mjs";
import { until } from "../processes.mjs";

const VIEWERS = 4;
const SEGMENTS = 35;

const ask = async (stage, ...words) =>
  JSON.parse(await stage.cli(...words, stage.watched, "--format", "json"));

/** Lets an audience watch and leave. Returns the report, and who was in a tree. */
async function watch(stage, say, segments, options = () => ({})) {
  const tabs = [];
  for (let index = 0; index < VIEWERS; index++)
    tabs.push(await player(stage, { fed: "as it comes", ...options(index) }));
  await playOn(tabs, segments);
  await flawless(stage, tabs);
  const inTree = (await Promise.all(tabs.map(statistics))).filter(Boolean).length;
  // They leave between two segments, so that no request is under way.
  await playOn(tabs, 1);
  await Promise.all(tabs.map((tab) => tab.goto("about:blank")));
  const agree = async () => {
    const report = await ask(stage, "report");
    const [recorded, counted] = [
      report.total.bytes_from_cdn,
      stage.origin.carried.get(stage.watched),
    ];
    const words = `${stage.watched}: ${recorded} bytes in the records, ${counted} at the CDN`;
    if (Math.abs(recorded / counted - 1) > 0.001) throw new Error(words);
    if (report.total.sessions !== VIEWERS) throw new Error(JSON.stringify(report.total));
    say(words);
    return report;
  };
  return { report: await until("the records agree with the CDN", agree, 20), inTree };
}

async function sendsCmcd(stage, say) {
  await stage.channel("records-cmcd");
  const tab = await stage.viewer("cmcd");
  await plays(tab);
  const { total, by } = await until(
    "a minute of CMCD",
    async () => {
      const report = await ask(stage, "report");
      return report.total.watched_ms > 50_000 && report;
    },
    120,
  );
  if (total.sessions !== 1 || by.device[0].key !== "desktop") throw new Error(JSON.stringify(by));
  say(`CMCD: ${JSON.stringify(total)}`);
}

/** The script sees no requests outside the tree, so it estimates them. */
async function estimates(stage, say) {
  await stage.channel("records-script");
  const tab = await anyPlayer(stage, "shaka", { consent: "off" });
  await playOn([tab], 20);
  await tab.goto("about:blank");
  const recorded = await until(
    "its row",
    async () => (await ask(stage, "report")).total.bytes_from_cdn,
  );
  const share = recorded / stage.origin.carried.get(stage.watched);
  say(`the script has estimated ${(share * 100).toFixed(0)} % of the CDN's bytes`);
  if (share < 0.6 || share > 1) throw new Error("the estimate is far off");
}

export default async function records(stage, say) {
  const beside = (part) => part(stage.forScene({ tabs: stage.tabs }), say);
  const others = Promise.all([sendsCmcd, estimates].map(beside));
  others.catch(() => undefined);
  await stage.cli("channel", "update", stage.watched, "--rollout", "0");
  await watch(stage, say, SEGMENTS);
  const forecast = await ask(stage, "forecast");
  await others;

  await stage.channel("records-trees");
  const { offload } = (await watch(stage, say, SEGMENTS)).report.total;
  say(`offload: ${forecast.offload.toFixed(3)} forecast, ${offload.toFixed(3)} reached`);
  if (Math.abs(forecast.offload - offload) > 0.05) throw new Error("the forecast is wrong");

  await stage.channel("records-without-consent");
  await watch(stage, say, 3, () => ({ consent: "off" }));

  await stage.channel("records-experiment");
  await stage.cli("experiment", "start", stage.watched);
  const { report, inTree } = await watch(stage, say, 8);
  const { tree_size: tree, cdn_size: cdn } = report.experiment;
  if (tree !== inTree || tree + cdn !== VIEWERS) throw new Error(JSON.stringify(report.experiment));
  say(await stage.cli("experiment", "report", stage.watched));
}
