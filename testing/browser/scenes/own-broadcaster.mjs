// What broadcasters do for each viewer, with hls.js through the adapter and through the script. A native
// peer has the channel's stream. Each viewer must get its own bytes, from the tree where they are equal.
import assert from "node:assert/strict";
import { anyPlayer } from "../any_player.mjs";
import { serve } from "../http.mjs";
import { PersonalOrigin } from "../personal_origin.mjs";
import { flawless, player, playOn } from "../players.mjs";
import { until } from "../processes.mjs";

/** Each session numbers its segments itself. Ads are the same for all, behind reporting URLs. */
class Stitcher extends PersonalOrigin {
  reports = [];
  fileOf = (_, sequence) => super.fileOf("signer", sequence);

  list(channel, viewer) {
    const shifted = (number) => Number(number) + 100 * viewer.replace(/\D/g, "");
    return super
      .list(channel, viewer)
      .replace(/(?<=MEDIA-SEQUENCE:)\d+/, shifted)
      .replace(/^ad.*/gm, "$&&report");
  }

  answer(request, response) {
    const { url, headers } = request;
    if (!url.endsWith("&report")) return super.answer(request, response);
    if (headers.origin) this.reports.push(url.split("?")[0]);
    return response.writeHead(302, { Location: url.replace("?", "/file?").slice(0, -7) }).end();
  }
}

/** All viewers have the same URLs, and browsers need the playlist's cookie. It may select a mark. */
class Cookies extends PersonalOrigin {
  playlist = (channel) => super.playlist(channel, "all");

  async answer(request, response) {
    const { url, headers } = request;
    if (!headers.origin) return super.answer(request, response);
    response.setHeader("Access-Control-Allow-Origin", headers.origin);
    response.setHeader("Access-Control-Allow-Credentials", "true");
    if (url.endsWith(".m3u8")) response.setHeader("Set-Cookie", "pass=1");
    else if (!headers.cookie) return response.writeHead(403).end();
    else if (this.marks) return response.end(await this.file(this.uri + url));
    return super.answer(request, response);
  }

  /** Every third segment has another mark than the channel's. */
  file(uri) {
    const [file, number] = /news-(\d+)\.ts/.exec(uri);
    return this.bytes(number % 3 === 0 ? "browser" : "all", file);
  }
}

/** Two CDNs, and a steering server that chooses between them. */
class Steered extends PersonalOrigin {
  priority = ["A", "B"];
  playlist = (channel) => `${this.uri}/live/${channel}/all/master.m3u8`;

  async start() {
    await super.start();
    this.second = await serve(this.answer.bind(this));
  }

  answer(request, response) {
    const { url } = request;
    if (url.startsWith("/steer"))
      return response.end(
        JSON.stringify({ VERSION: 1, TTL: 2, "PATHWAY-PRIORITY": this.priority }),
      );
    if (!url.endsWith("master.m3u8")) return super.answer(request, response);
    const variant = (id, { uri }) =>
      `#EXT-X-STREAM-INF:BANDWIDTH=900000,PATHWAY-ID="${id}"\n${uri}${url.replace("master", "live")}\n`;
    const head = '#EXTM3U\n#EXT-X-CONTENT-STEERING:SERVER-URI="/steer",PATHWAY-ID="A"\n';
    return response.end(head + variant("A", this) + variant("B", this.second));
  }

  end() {
    super.end();
    this.second?.end();
  }
}

export default async function broadcaster(stage, say) {
  const trial = async (name, Origin, settings, check) => {
    const origin = await stage.serve(new Origin(await stage.folder(), { length: 90, ...settings }));
    await stage.channel(name, origin);
    await stage.native();
    const page = {
      consent: "receive",
      fed: "by anyone",
      ...(Origin === Cookies && { cookies: "" }),
    };
    const tabs = [
      await player(stage, { ...page, source: origin.playlist(name, "viewer-1") }),
      await anyPlayer(stage, "hlsjs", { ...page, source: origin.playlist(name, "viewer-2") }),
    ];
    const shares = () =>
      until(`${name}: the CDN sends only samples for three segments`, async () => {
        const before = origin.carried.get(name);
        await playOn(tabs, 3);
        return origin.carried.get(name) - before < 30_000;
      });
    const bothGet = async (part) => {
      const has = (part) => window.state.fragments.at(-1).uri.includes(part);
      for (const tab of tabs) await until(`it gets ${part}`, () => tab.evaluate(has, part));
    };
    await check({ origin, tabs, shares, bothGet });
    await flawless(stage, tabs, origin);
    say(`${name}: right`);
    await stage.tidy();
  };
  await trial("ads", Stitcher, { ads: { every: 32, length: 3 } }, async (trial) => {
    await trial.shares();
    await trial.bothGet("/ad0-");
    await trial.shares();
    assert.deepEqual([trial.origin.reports.length, new Set(trial.origin.reports).size], [6, 6]);
  });
  await trial("cookies", Cookies, {}, ({ shares }) => shares());
  await trial("marks", Cookies, { marks: true }, async ({ tabs }) => {
    await until("the script says why", () =>
      tabs[1].evaluate("/marked/.test(espalier.diagnose())"),
    );
    await until("the adapter leaves", () => tabs[0].evaluate("!espalier.hasSession"));
    // The text has only five findings, and the origins of earlier scenes are gone.
    const status = () => stage.cli("status", "--format", "json").catch(({ stdout }) => stdout);
    await until("the status says so", async () =>
      /marks: .*marked per viewer/.test(await status()),
    );
    await playOn(tabs, 3);
  });
  await trial("steered", Steered, {}, async ({ origin, shares, bothGet }) => {
    await shares();
    origin.priority.reverse();
    await bothGet(origin.second.uri);
    await shares();
  });
}
