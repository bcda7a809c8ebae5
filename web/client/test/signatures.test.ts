/**
 * Tests that WebCrypto verifies statements before they reach the engine, and that
 * all events stay in order.
 */
import { readFileSync } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { encodeFrame } from "../src/engine/frame.js";
import type { Event } from "../src/engine/types.js";
import { decodeSigned, encodeSigned, StatementError, trustedKeys } from "../src/media/statement.js";
import { Signatures } from "../src/shell/signatures.js";

const vectors = JSON.parse(
  readFileSync(new URL("../../../proto/vectors/statements.json", import.meta.url), "utf8"),
);
const unhex = (digits: string) => new Uint8Array(Buffer.from(digits, "hex"));
const encoded = (vector: any) =>
  encodeSigned(unhex(vector.payload), unhex(vector.signature), unhex(vector.key_id));
const good = encoded(vectors.statements.find((one: any) => one.result === "accepted"));
const forged = encoded(vectors.statements.find((one: any) => one.result === "signature"));

const statement = (bytes: Uint8Array, offset = 0, total = bytes.length): Event => ({
  type: "frame",
  peer: "a",
  bytes: encodeFrame({ type: "statement", offset, total, bytes }),
});
const ping: Event = { type: "ping", peer: "a", bytes: new Uint8Array(9) };

/** Records the events that the engine would get, and whether their statements are valid. */
function stage() {
  const told: string[] = [];
  const failed = vi.fn();
  const keys = trustedKeys([unhex(vectors.public_key)], (...words) => signatures.verify(...words));
  const judge = (bytes: Uint8Array) => {
    try {
      return decodeSigned(bytes, keys).statement.type;
    } catch (error) {
      return (error as StatementError).fault;
    }
  };
  const signatures: Signatures = new Signatures(
    () => keys,
    (event) => {
      if (event.type === "feed" && event.event.type === "statement")
        told.push(`feed ${judge(event.event.encoded)}`);
      else if (event.type === "frame") told.push(`frame ${judge(event.bytes.subarray(9))}`);
      else told.push(event.type);
    },
    failed,
  );
  return { signatures, told, judge, failed };
}

test("a signed statement counts as valid only while it is passed to the engine", async () => {
  const { signatures, told, judge } = stage();
  signatures.pass(statement(good));
  expect(told, "it is being checked").toEqual([]);
  await vi.waitFor(() => expect(told.length).toBe(1));
  expect(told[0]).toMatch(/^frame (master|track|object)$/);
  expect(judge(good)).toBe("signature");
});

test("a forged statement is refused, also from the feed", async () => {
  const { signatures, told } = stage();
  signatures.pass(statement(forged));
  signatures.pass({ type: "feed", event: { type: "statement", encoded: forged } });
  await vi.waitFor(() => expect([...told].sort()).toEqual(["feed signature", "frame signature"]));
});

test("events after a statement wait for it, but neither pings nor those of other peers", async () => {
  const { signatures, told } = stage();
  signatures.pass(statement(good));
  signatures.pass({ type: "link_up", peer: "a" });
  signatures.pass(ping);
  signatures.pass({ type: "link_up", peer: "b" });
  expect(told).toEqual(["ping", "link_up"]);
  await vi.waitFor(() => expect(told.length).toBe(4));
  expect(told[3]).toBe("link_up");
});

test("a statement in several frames is verified when it is complete", async () => {
  const { signatures, told, judge } = stage();
  const half = good.length >> 1;
  signatures.pass(statement(good.subarray(0, half), 0, good.length));
  await vi.waitFor(() => expect(told.length).toBe(1));
  let whole = "";
  vi.spyOn(signatures as any, "tell").mockImplementation(() => (whole = judge(good)));
  signatures.pass(statement(good.subarray(half), half, good.length));
  await vi.waitFor(() => expect(whole).toMatch(/^(master|track|object)$/));
});

test("the waiting events of a link that has ended are dropped", async () => {
  const { signatures, told } = stage();
  signatures.pass(statement(good));
  signatures.pass(statement(forged));
  signatures.forget("a");
  signatures.pass({ type: "link_up", peer: "a" });
  signatures.pass(statement(good));
  await vi.waitFor(() => expect(told.length).toBe(2));
  expect(told[0]).toBe("link_up");
});

test("without WebCrypto, other tasks run between the statements", async () => {
  vi.stubGlobal("crypto", {});
  const { signatures, told } = stage();
  for (let count = 0; count < 10; count++) signatures.pass(statement(good));
  const counts = new Set<number>();
  while (told.length < 10) {
    counts.add(told.length);
    await setImmediate();
  }
  vi.unstubAllGlobals();
  expect(counts.size).toBeGreaterThan(2);
  expect(told[9]).toMatch(/^frame (master|track|object)$/);
});

test("if the code for old browsers is missing, no statement counts as forged", async () => {
  vi.stubGlobal("crypto", {});
  vi.doMock("../src/media/noble.js", () => {
    throw new Error("status 404");
  });
  const { signatures, told, failed } = stage();
  signatures.pass(statement(good));
  await vi.waitFor(() => expect(failed).toHaveBeenCalledOnce());
  expect(failed).toHaveBeenCalledWith(expect.stringContaining("signatures is missing"));
  expect(told).toEqual([]);
  vi.doUnmock("../src/media/noble.js");
  vi.unstubAllGlobals();
});
