// Pages outside the trees measure, and a forecast is made of them. Then the same audience uses the
// trees, and then half of it in an experiment. The records must have the bytes that the CDN counted.
import { flawless, player, playOn, statistics } from "../players.mjs";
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
    const recorded = report.total.bytes_from_cdn;
    const counted = stage.origin.carried.get(stage.watched);
    const words = `${stage.watched}: ${recorded} bytes in the records, ${counted} at the CDN`;
    if (Math.abs(recorded / counted - 1) > 0.001) throw new Error(words);
    if (report.total.sessions !== VIEWERS) throw new Error(JSON.stringify(report.total));
    say(words);
    return report;
  };
  return { report: await until("the records agree with the CDN", agree, 20), inTree };
}

export default async function records(stage, say) {
  await stage.cli("channel", "update", stage.watched, "--rollout", "0");
  await watch(stage, say, SEGMENTS);
  const forecast = await ask(stage, "forecast", "--ideal-lines");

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
