// Real media servers, and ffmpeg in the place of OBS.
import { chmod, mkdir, mkdtemp, writeFile } from "node:fs/promises";
import { run } from "./namespaces.mjs";
import { HUB } from "./network.mjs";
import { freePorts, until } from "./processes.mjs";

const folderIn = (stage) => mkdtemp(`${stage.directory}/media-`);

/**
 * Returns a function that starts to send 2.5 Mbit/s to an address. The pictures are small, to spare the processor.
 * `options` replace those of ffmpeg's output.
 */
export async function encoder(stage, size = "320x180", options = "-g 50") {
  const clip = `${await folderIn(stage)}/clip.mp4`;
  await run(
    `ffmpeg -v error -f lavfi -i testsrc2=s=${size}:r=25 -f lavfi -i sine=r=48000 -t 16 -pix_fmt yuv420p -c:v libx264 ` +
      `-preset ultrafast -b:v 2500k -maxrate 2500k -bufsize 250k -x264-params filler=1 -c:a aac ${options} ${clip}`,
  );
  return (address) => {
    const format = address.startsWith("srt") ? "mpegts" : "flv";
    return stage.start(
      "ffmpeg",
      `-v error -re -stream_loop 40 -i ${clip} -map 0 -c copy -f ${format} ${address}`.split(" "),
    );
  };
}

async function addresses(rtmp, http, path) {
  await until("the media server answers", () => fetch(`http://${HUB}:${http}/`));
  return { ingest: `rtmp://${HUB}:${rtmp}/live/show`, source: `http://${HUB}:${http}${path}` };
}

/** Starts MediaMTX with its default settings for HLS. */
export async function mediamtx(stage) {
  const [[rtmp, http, srt], cwd] = [await freePorts(3), await folderIn(stage)];
  const settings = {
    rtmpAddress: `${HUB}:${rtmp}`,
    hlsAddress: `${HUB}:${http}`,
    srtAddress: `${HUB}:${srt}`,
    rtsp: false,
    webrtc: false,
    paths: { all_others: {} },
  };
  await writeFile(`${cwd}/mediamtx.yml`, JSON.stringify(settings));
  stage.start(process.env.ESPALIER_MEDIAMTX, [], { cwd });
  return {
    ...(await addresses(rtmp, http, "/live/show/index.m3u8")),
    srt: `srt://${HUB}:${srt}?streamid=publish:live/show&pkt_size=1316`,
  };
}

/** Starts nginx with the settings of its guide. */
export async function nginxRtmp(stage) {
  const [[rtmp, http], cwd] = [await freePorts(2), await folderIn(stage)];
  await mkdir(`${cwd}/hls`);
  await chmod(`${cwd}/hls`, 0o777);
  await writeFile(
    `${cwd}/nginx.conf`,
    `load_module /usr/lib/nginx/modules/ngx_rtmp_module.so; user root; daemon off; master_process off; pid pid; events {}
    rtmp { access_log off; server { listen ${HUB}:${rtmp}; application live {
      live on; hls on; hls_path ${cwd}/hls; hls_fragment 2s; hls_playlist_length 20s; hls_fragment_naming system; } } }
    http { access_log off; server { listen ${HUB}:${http}; root ${cwd};
      add_header Cache-Control no-cache always; add_header Access-Control-Allow-Origin * always; } }`,
  );
  stage.start("/usr/sbin/nginx", ["-e", "stderr", "-p", cwd, "-c", "nginx.conf"]);
  return addresses(rtmp, http, "/hls/show.m3u8");
}
