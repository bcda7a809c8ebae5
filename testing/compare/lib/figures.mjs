// Calculates the figures of a run from its record.

export function quantile(numbers, share) {
  const sorted = numbers.filter((number) => Number.isFinite(number)).sort((a, b) => a - b);
  if (sorted.length === 0) return undefined;
  const place = (sorted.length - 1) * share;
  const [below, above] = [sorted[Math.floor(place)], sorted[Math.ceil(place)]];
  return below + (above - below) * (place - Math.floor(place));
}

export const median = (numbers) => quantile(numbers, 0.5);
export const sum = (numbers) => numbers.reduce((total, number) => total + (number ?? 0), 0);

/** Returns how many bytes the audience had received and played until a moment. */
function totals({ viewers, cdn }) {
  const sights = Object.values(viewers).filter(Boolean);
  const ofAudience = Object.entries(cdn).filter(([client]) => client !== "signer");
  return {
    fromCdn: sum(ofAudience.map(([, counts]) => counts.mediaBytes)),
    fromPeers: sum(sights.map(({ system }) => system.fromPeers)),
    played: sum(sights.map(({ fragmentBytes }) => fragmentBytes)),
  };
}

export const percent = (share) => share * 100;
const offload = ({ fromCdn, played }) => percent(1 - fromCdn / played);

const uplinkOf = (line) => (line?.serves === false ? 0 : (line?.up ?? Infinity));

/**
 * Returns the highest offload that the lines allow, in percent. From the CDN must come one copy of
 * each rendition that is watched, or else what the uplinks of its viewers cannot carry.
 */
function possibleOffload({ stream, viewers, natives }, looks) {
  if (!stream) return undefined;
  const everybody = [...viewers, ...natives];
  const needs = looks.flatMap(({ at, viewers: sights }) =>
    stream.rates.map((rate, rendition) => {
      const watching = everybody.filter(
        ({ id, left }) => sights[id]?.rendition === rendition && !(left <= at),
      );
      const all = watching.length * rate;
      const uplinks = sum(watching.map(({ line }) => uplinkOf(line)));
      return { all, fromCdn: all && Math.max(rate, all - uplinks) };
    }),
  );
  return percent(1 - sum(needs.map(({ fromCdn }) => fromCdn)) / sum(needs.map(({ all }) => all)));
}

/** Returns the mean rate in Mbit/s of the renditions that the browsers showed between two looks. */
function meanRendition({ stream, viewers }, first, last) {
  if (!stream) return undefined;
  const shown = stream.rates.map((rate, rendition) => {
    const until = (look) => sum(viewers.map(({ id }) => look.viewers[id]?.secondsOf[rendition]));
    return { rate, seconds: until(last) - until(first) };
  });
  return (
    sum(shown.map(({ rate, seconds }) => rate * seconds)) / sum(shown.map(({ seconds }) => seconds))
  );
}

function uploads(first, last) {
  const stayed = Object.keys(first.viewers).filter((id) => first.viewers[id] && last.viewers[id]);
  return stayed.map((id) => last.viewers[id].system.toPeers - first.viewers[id].system.toPeers);
}

/** Returns the highest upload rate of any home between two samples, in Mbit/s with all headers. */
function peakUpload(looks) {
  const rates = looks.slice(1).flatMap((look, index) => {
    const before = looks[index];
    return Object.entries(look.viewers).map(([id, sight]) => {
      const [sent, earlier] = [sight?.sentByHome, before.viewers[id]?.sentByHome];
      // Ignore samples that are less than two seconds apart: over so short a time, a queue that
      // empties distorts the rate.
      if (!sent || !earlier || sent.at < earlier.at + 2_000) return undefined;
      return ((sent.bytes - earlier.bytes) * 8) / 1000 / (sent.at - earlier.at);
    });
  });
  return quantile(rates, 1);
}

export function figuresOf(record) {
  const { looks, viewers, processor } = record;
  const [steady, end] = ["steady", "end"].map((name) => looks.find((look) => look.name === name));
  const [first, last] = [totals(steady), totals(end)];
  const part = Object.fromEntries(Object.keys(last).map((key) => [key, last[key] - first[key]]));
  const sights = viewers.map((viewer) => viewer.last).filter(Boolean);
  const sent = uploads(steady, end);
  const played = sum(sights.map(({ playedSeconds }) => playedSeconds));
  return {
    offload: offload(last),
    steadyOffload: offload(part),
    possible: possibleOffload(
      record,
      looks.filter(({ at }) => at >= steady.at && at <= end.at),
    ),
    rendition: meanRendition(record, steady, end),
    latency: median(sights.map(({ latencies }) => median(latencies.slice(5)))),
    firstFrame: median(sights.map(({ firstFrame }) => firstFrame)),
    slowestFrame: quantile(
      sights.map(({ firstFrame }) => firstFrame),
      1,
    ),
    withoutFrame: viewers.length - sights.filter(({ firstFrame }) => firstFrame >= 0).length,
    stalls: sum(sights.map(({ stalls }) => stalls)),
    stalledSeconds: sum(sights.map(({ stalledSeconds }) => stalledSeconds)),
    wrongFragments: sum(sights.map(({ wrongFragments }) => wrongFragments)),
    jumps: sum(sights.map(({ jumps }) => jumps)),
    surplus: percent((part.fromCdn + part.fromPeers - part.played) / part.played),
    uploadSpread: Math.max(...sent) / (sum(sent) / sent.length),
    peakUpload: peakUpload(looks),
    processor: percent(processor.browsers / played),
    control:
      record.control && (record.control.upBytes + record.control.downBytes) / viewers.length / 1000,
    others: percent(processor.others / ((record.ended - record.began) / 1000)),
  };
}
