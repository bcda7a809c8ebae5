// Serves a live stream in parts with the sound in a playlist of its own.
import { OriginInParts, SOUND, video } from "./origin_in_parts.mjs";

const KBPS = 700;

export class ApartInParts extends OriginInParts {
  constructor() {
    super([KBPS]);
    this.streams = [video(KBPS), SOUND];
  }

  async master() {
    const read = async (uri) => (await fetch(`${uri}master.m3u8`)).text();
    const masters = await Promise.all(this.upstreams.map(read));
    const codecs = masters.map((text) => /CODECS="([^"]*)"/.exec(text)[1]);
    return (
      "#EXTM3U\n#EXT-X-INDEPENDENT-SEGMENTS\n" +
      '#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="sound",NAME="English",LANGUAGE="en",DEFAULT=YES,AUTOSELECT=YES,URI="1/index.m3u8"\n' +
      `#EXT-X-STREAM-INF:BANDWIDTH=${KBPS * 1_400},CODECS="${codecs.join()}",AUDIO="sound"\n0/index.m3u8\n`
    );
  }
}
