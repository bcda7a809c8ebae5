// Calculates the figures of a run of short visits from its record.
import { isDeepStrictEqual } from "node:util";
import { median, percent, sum } from "../figures.mjs";

/** Ratios refer to this system. */
const BASELINE = "p2p-media-loader:tuned";

/** Returns what the audience cost the CDN. The signer's one copy is left out. */
function cdnLoad({ cdn, visits }) {
  const clients = Object.keys(cdn).filter((client) => client !== "signer");
  const total = (key) => sum(clients.map((client) => cdn[client][key]));
  const received = sum(visits.map(({ last }) => last.fragmentBytes));
  const minutes = sum(visits.map(({ seconds }) => seconds)) / 60;
  return {
    offload: percent(1 - total("mediaBytes") / received),
    bytes: (total("mediaBytes") + total("playlistBytes")) / received,
    requests: (total("mediaRequests") + total("playlistRequests")) / minutes,
  };
}

const conditionsOf = ({ scene, run, wishes, stream }) => ({ scene, run, wishes, stream });

/** Returns the baseline's load with the same visits. Without such a run, its fields are undefined. */
function baselineLoad(record, all) {
  const loads = all
    .filter(({ system }) => system === BASELINE)
    .filter((other) => isDeepStrictEqual(conditionsOf(other), conditionsOf(record)))
    .map(cdnLoad);
  return {
    bytes: median(loads.map(({ bytes }) => bytes)),
    requests: median(loads.map(({ requests }) => requests)),
  };
}

/** Returns a run's figures. The baseline's run for the ratios is looked up among `all` records. */
export function figuresOfVisits(record, all) {
  const { visits, cores, began, ended } = record;
  const { others, ...ours } = record.processor;
  const load = cdnLoad(record);
  const baseline = baselineLoad(record, all);
  const sights = visits.map(({ last }) => last);
  const runSeconds = (ended - began) / 1000;
  return {
    offload: load.offload,
    bytesRatio: load.bytes / baseline.bytes,
    requestsRatio: load.requests / baseline.requests,
    requests: load.requests,
    latency: median(sights.map(({ latencies }) => median(latencies.slice(5)))),
    firstFrame: median(sights.map(({ firstFrame }) => firstFrame)),
    stalls: sum(sights.map(({ stalls }) => stalls)),
    stalledSeconds: sum(sights.map(({ stalledSeconds }) => stalledSeconds)),
    processor: percent(ours.browsers / sum(visits.map(({ seconds }) => seconds))),
    quota: cores && percent(cores),
    linksMade: sum(sights.map(({ connections }) => connections.made)) / visits.length,
    linksOpened: sum(sights.map(({ connections }) => connections.opened)) / visits.length,
    coresBusy: sum(Object.values(ours)) / runSeconds,
    others: percent(others / runSeconds),
  };
}
