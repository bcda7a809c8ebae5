/** Tests a root whose player keeps downloading by itself, as it does to prove its bytes. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { RelayEngine } from "../src/engine/relay_engine.js";
import { browserConfig, type Event } from "../src/engine/types.js";
import { verify } from "../src/media/noble.js";
import { segmentKey } from "../src/media/object.js";
import { trustedKeys } from "../src/media/statement.js";

const suite = JSON.parse(
  readFileSync(new URL("../../../proto/conformance/relay.json", import.meta.url), "utf8"),
);
const unhex = (digits: string) => new Uint8Array(Buffer.from(digits, "hex"));
const LENGTH = 150_000;
const bytesOf = (sequence: number) =>
  Uint8Array.from({ length: LENGTH }, (_, at) => (sequence * 13 + at) % 251);

/** A root with a child. It knows three segments, and its player has downloaded this one by itself. */
function root(fetched: bigint, lag = 0) {
  const engine = new RelayEngine(browserConfig("0000000000000010", "demo", false));
  const tell = (event: Event) => {
    engine.handle(event, engine.now);
  };
  const sign = (name: string) => {
    tell({ type: "feed", event: { type: "statement", encoded: unhex(suite.statements[name]) } });
  };
  const pass = (ms: number) => {
    for (const end = engine.now + ms; engine.now < end;)
      engine.handle({ type: "timeout" }, Math.min(end, engine.timeout()));
  };
  const downloads = () =>
    engine.commands.flatMap((it) => (it.type === "fetch" ? it.object.sequence : []));
  tell({ type: "welcome", incarnation: 1n, keys: trustedKeys([unhex(suite.public_key)], verify) });
  tell({ type: "player", isPresent: true });
  tell({
    type: "assignment",
    assignment: {
      generation: { incarnation: 1n, term: 1n, index: 1n },
      tracks: [{ track: "main", stripe: 0, stripes: 1, source: "cdn", makeBeforeBreak: true }],
      children: [{ track: "main", stripe: 0, peer: "0000000000000020" }],
      cdnLease: undefined,
      uploadBps: 20_000_000,
    },
  });
  ["master", "header", "s1", "s2", "s3"].forEach(sign);
  tell({ type: "feed", event: { type: "caught_up" } });
  tell({ type: "player_fetches", object: segmentKey(0, 0, fetched) });
  pass(2_000);
  engine.overload.lag.usual = lag;
  sign("s4");
  return { engine, tell, pass, downloads };
}

test.each([
  [0, LENGTH],
  [1, 0],
])("of its player's download with %i wrong bits, a root shares %i bytes", (wrong, shared) => {
  const { engine, tell, pass, downloads } = root(3n);
  const body = bytesOf(4);
  body[LENGTH - 1]! ^= wrong;
  pass(500);
  tell({ type: "player_fetches", object: segmentKey(0, 0, 4n) });
  tell({ type: "player_loaded", body });
  expect([engine.ring.bytes, engine.loaded, downloads()]).toEqual([shared, [], []]);
});

test("a root downloads for its children once its player has paused", () => {
  const { pass, downloads } = root(3n);
  pass(1_900);
  expect(downloads()).toEqual([]);
  pass(700);
  expect(downloads()).toEqual([4n]);
});

test("children do not wait for a player that is behind", () => {
  expect(root(1n).downloads()).toEqual([4n]);
});

test("a loaded root downloads nothing ahead of a player that is behind, until that asks", () => {
  const { tell, downloads } = root(1n, 20);
  expect(downloads()).toEqual([]);
  tell({ type: "player_wants", object: segmentKey(0, 0, 4n), within: 0 });
  expect(downloads()).toEqual([4n]);
});
