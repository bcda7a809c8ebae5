// Formats the figures of many runs as a Markdown table, with the median and the range of the runs.
import { figuresOf, median, quantile } from "./figures.mjs";
import { figuresOfVisits } from "./visits/figures.mjs";

const COLUMNS = {
  offload: ["offload, whole run, %", 1],
  steadyOffload: ["offload, steady, %", 1],
  possible: ["possible, %", 1],
  rendition: ["rendition, Mbit/s", 2],
  latency: ["latency, s", 1],
  firstFrame: ["first frame, ms", 0],
  stalls: ["stalls", 0],
  stalledSeconds: ["stalled, s", 1],
  wrongFragments: ["fragments other than the origin's", 0],
  surplus: ["fetched beyond played, %", 1],
  uploadSpread: ["upload, max ÷ mean", 2],
  peakUpload: ["highest upload, Mbit/s", 2],
  processor: ["CPU a viewer, % of a core", 1],
  control: ["control, kB a viewer", 0],
  others: ["others' load, % of a core", 0],
};

const VISITS_COLUMNS = {
  offload: ["offload, %", 1],
  bytesRatio: ["CDN bytes, ratio", 2],
  requestsRatio: ["CDN requests, ratio", 2],
  requests: ["CDN requests a minute", 0],
  latency: COLUMNS.latency,
  firstFrame: COLUMNS.firstFrame,
  stalls: COLUMNS.stalls,
  stalledSeconds: COLUMNS.stalledSeconds,
  processor: COLUMNS.processor,
  quota: ["CPU limit, % of a core", 1],
  linksMade: ["links tried a visit", 1],
  linksOpened: ["links opened a visit", 1],
  coresBusy: ["cores busy", 2],
  others: COLUMNS.others,
};

/** Returns the median of some numbers, and their range. */
export function cell(numbers, digits) {
  const [least, middle, most] = [quantile(numbers, 0), median(numbers), quantile(numbers, 1)];
  if (middle === undefined) return "–";
  // A small negative number would be rounded to "-0.0".
  const text = (number) => number.toFixed(digits).replace(/^-(?=[0.]+$)/, "");
  return text(least) === text(most)
    ? text(middle)
    : `${text(middle)} (${text(least)}–${text(most)})`;
}

/** Runs with different limits of CPU time, or crowds of different sizes, get rows of their own. */
function sceneOf({ scene, wishes, visits }) {
  const size = visits && `${wishes.viewers} browsers`;
  return [scene, size, wishes?.cpu && `CPU × ${wishes.cpu}`].filter(Boolean).join(", ");
}

/** Returns a table with the `columns` of the figures that `calculate` finds in each record. */
function tableOf(records, columns, calculate) {
  const titles = ["scene", "system", "runs", ...Object.values(columns).map(([title]) => title)];
  const groups = Map.groupBy(records, (record) => `${sceneOf(record)} | ${record.system}`);
  const rows = [...groups.keys()].sort().map((name) => {
    const runs = groups.get(name).map(calculate);
    const cells = Object.entries(columns).map(([key, [, digits]]) => {
      const numbers = runs.map((figures) => figures[key]);
      return cell(numbers, digits);
    });
    return [name, runs.length, ...cells];
  });
  const line = (cells) => `| ${cells.join(" | ")} |`;
  return [titles, titles.map(() => "---"), ...rows].map(line).join("\n");
}

/**
 * Returns a table for the scenes with visits, and one for the others. Ratios refer to the runs of
 * p2p-media-loader among `all`.
 */
export function table(records, all = records) {
  const { crowds, others } = Object.groupBy(records, ({ visits }) =>
    visits ? "crowds" : "others",
  );
  const tables = [
    others && tableOf(others, COLUMNS, (record) => figuresOf(record)),
    crowds && tableOf(crowds, VISITS_COLUMNS, (record) => figuresOfVisits(record, all)),
  ];
  return tables.filter(Boolean).join("\n\n");
}

/** Returns how long the viewers that joined during or after the outage took to find a peer. */
function newcomers(records) {
  const runs = records.filter(({ scene }) => scene === "control-kill");
  return runs.flatMap(({ system, viewers, looks }) => {
    const restarted = looks.find(({ name }) => name === "restarted").at;
    return viewers
      .filter(({ group }) => group !== "first")
      .map(({ id, group, joined, last }) => {
        const opened = last?.connections.firstOpened;
        const since = group === "during" ? restarted : joined;
        const found =
          opened === undefined ? "never" : ((joined + opened - since) / 1000).toFixed(1);
        return `${system} ${id}, joined ${group} the outage: first peer after ${found} s`;
      });
  });
}

/** Returns what others in a viewer's house noticed. */
function houses(records) {
  return records
    .filter(({ found }) => found?.upload)
    .map(({ scene, system, found: { idle, busy, sent, upload } }) => {
      const [median, most] = [busy.median - idle.median, busy.most - idle.most];
      const share = `${upload.share * 100} % of the line`;
      const reached =
        upload.after === undefined
          ? `never had ${share}, but`
          : `had ${share} after ${upload.after.toFixed(1)} s, and from then on`;
      return [
        `${scene} ${system}: while the home sent ${sent.toFixed(1)} Mbit/s, a ping took longer by`,
        `${median.toFixed(1)} ms in the median and ${most.toFixed(1)} ms in the 95th percentile,`,
        `and the uplink's queue took ${busy.queue.median.toFixed(1)} and ${busy.queue.most.toFixed(1)} ms;`,
        `an upload ${reached} ${upload.rate.toFixed(1)} Mbit/s`,
      ].join(" ");
    });
}

/** Returns which renditions each browser showed, and since when, if there were several. */
function renditions(records) {
  const runs = records.filter(({ stream }) => stream?.rates.length > 1);
  return runs.flatMap(({ scene, system, stream, viewers }) =>
    viewers.map(({ id, line, last }) => {
      const changes = (last?.changes ?? []).map(
        ({ at, level }) => `${stream.rates[level]} from ${at.toFixed(1)} s on`,
      );
      return `${scene} ${system} ${id}, ${line.up} Mbit/s up, ${line.down} down: ${changes.join(", ")}`;
    }),
  );
}

/** Returns the table, and below it what only some scenes measure. */
export function report(records) {
  const more = [newcomers, houses, renditions].flatMap((lines) => lines(records));
  return [table(records), ...more].join("\n");
}
