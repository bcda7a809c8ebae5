// Unchanged players near live get parts from the tree: hls.js each under its own URL, and dash.js as
// a segment that grows.
import { anyPlayer, fedByPeers } from "../any_player.mjs";
import { GrowingOrigin } from "../growing_origin.mjs";
import { OriginInParts } from "../origin_in_parts.mjs";
import { flawless } from "../players.mjs";

/** The most seconds behind live. */
const BEHIND = 3;

/** Adds an MPD for low latency to the playlist. */
class WithMpd extends GrowingOrigin {
  async answer(request, response) {
    if (!request.url.endsWith(".mpd")) return super.answer(request, response);
    const text = (await this.read("index.m3u8")).toString();
    const [first, date, init] = [/SEQUENCE:(\d+)/, /DATE-TIME:(.*)/, /MAP:URI="(.*?)"/].map(
      (expression) => expression.exec(text)[1],
    );
    this.began ??= Date.parse(date) - first * 2_000;
    response.writeHead(200, { "Access-Control-Allow-Origin": "*" });
    return response.end(`<?xml version="1.0"?>
      <MPD xmlns="urn:mpeg:dash:schema:mpd:2011" type="dynamic" minBufferTime="PT1S"
        availabilityStartTime="${new Date(this.began).toISOString()}" timeShiftBufferDepth="PT10S">
        <ServiceDescription><Latency target="2500"/><PlaybackRate min="0.9" max="1.2"/></ServiceDescription>
        <Period id="0" start="PT0S"><AdaptationSet contentType="video" mimeType="video/mp4">
          <SegmentTemplate media="$Number$.m4s" initialization="${init}" startNumber="0" duration="2"
            availabilityTimeOffset="1.5" availabilityTimeComplete="false"/>
          <Representation id="0" bandwidth="700000" codecs="avc1.42c00d"/>
        </AdaptationSet></Period>
      </MPD>`);
  }
}

export default async function lowLatencyAny(stage, say) {
  const cutting = await stage.withNode("cut_segments = true");
  const mute = new WithMpd();
  mute.streams = mute.streams.map((words) => words.replace(/ -map 1:a.*/, ""));
  for (const [player, origin] of [
    ["hlsjs", new OriginInParts()],
    ["dashjs", mute],
  ]) {
    await stage.serve(origin);
    await cutting.channel(player, origin);
    const source = origin === mute ? `${origin.uri}/${player}/live.mpd` : cutting.source;
    const tabs = [];
    for (const consent of ["share", "receive"])
      tabs.push(await anyPlayer(cutting, player, { source, consent }));
    const share = await fedByPeers(tabs[1]);
    const behind = await tabs[1].evaluate(() => window.behind());
    say(`${player}: ${share} % from the other viewer, ${behind.toFixed(1)} s behind live`);
    if (!(behind <= BEHIND)) throw new Error(`${player} is too far behind live`);
    await flawless(stage, tabs, origin);
    await Promise.all(tabs.map((tab) => tab.context().close()));
    await origin.end();
  }
}
