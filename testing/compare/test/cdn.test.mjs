// Fetches signed URLs from the real CDN program.
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { Program } from "../../../testing/browser/processes.mjs";
import { signedQuery } from "../lib/signed_urls.mjs";

const live = await mkdtemp(join(tmpdir(), "espalier-cdn-"));
await writeFile(join(live, "list.m3u8"), "#EXTM3U\n#EXTINF:2,\none.ts\n");
await writeFile(join(live, "one.ts"), "media");
const program = join(import.meta.dirname, "../lib/cdn.mjs");
const cdn = new Program(process.execPath, [program, "--live", live, "--pages", live]);
const uri = `http://127.0.0.1:${await cdn.announced("CDN_PORT")}`;
after(() => Promise.all([cdn.end(), rm(live, { recursive: true })]));

const get = (path) => fetch(`${uri}/signed/${path}`);

async function segmentOf(client) {
  const playlist = await get(`list.m3u8${signedQuery(client, "list.m3u8")}`);
  return (await playlist.text()).trim().split("\n").at(-1);
}

test("a URL without its own token is refused", async () => {
  const ofOtherFile = signedQuery("anna", "list.m3u8");
  const ofOtherClient = signedQuery("anna", "one.ts").replace("anna", "ben");
  for (const query of ["", ofOtherFile, ofOtherClient])
    assert.equal((await get(`one.ts${query}`)).status, 403, query);
});

test("clients get different URLs for the same bytes, and are counted", async () => {
  const urls = await Promise.all(["anna", "ben"].map(segmentOf));
  assert.notEqual(urls[0], urls[1]);
  for (const url of urls) assert.equal(await (await get(url)).text(), "media");
  const { unknown } = await (await fetch(`${uri}/counts`)).json();
  assert.deepEqual(
    [unknown.playlistRequests, unknown.mediaRequests, unknown.mediaBytes],
    [2, 2, 10],
  );
});
