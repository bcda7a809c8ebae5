// The tree relays ciphertext, and an unchanged player gets its key as before.
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { anyPlayer, fedByPeers, ownOrigin } from "../any_player.mjs";
import { SINGLE } from "../origin.mjs";
import { flawless } from "../players.mjs";

export default async function anyEncrypted(stage, say) {
  const [key, info] = ["any.bin", "any.txt"].map((name) => join(stage.directory, name));
  await writeFile(key, randomBytes(16));
  await writeFile(info, `${stage.origin.uri}/live/key/any.bin\n${key}\n`);
  const words = SINGLE.words.replace("-hls_flags", `-hls_key_info_file ${info} -hls_flags`);
  const origin = await ownOrigin(stage, { ...SINGLE, words });
  await stage.channel("ciphertext", origin);
  await stage.native();
  const tab = await anyPlayer(stage, "videojs");
  say(`${await fedByPeers(tab)} % from other viewers`);
  await flawless(stage, [tab], origin);
}
