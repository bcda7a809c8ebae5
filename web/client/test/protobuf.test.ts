/** Compares the messages with those of `@bufbuild/protobuf`, made from the same `.proto` files. */
import * as reference from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import * as common from "../src/gen/espalier/v1/common_pb.js";
import * as peer from "../src/gen/espalier/v1/peer_pb.js";
import * as signer from "../src/gen/espalier/v1/signer_pb.js";
import * as wire from "../src/gen/espalier/wire/v1/wire_pb.js";
import { create, fromBinary, toBinary, type DescMessage } from "../src/media/protobuf.js";
import { file_espalier_v1_common } from "./gen/espalier/v1/common_pb.js";
import { file_espalier_v1_peer } from "./gen/espalier/v1/peer_pb.js";
import { file_espalier_v1_signer } from "./gen/espalier/v1/signer_pb.js";
import { file_espalier_wire_v1_wire } from "./gen/espalier/wire/v1/wire_pb.js";

const FILES = [
  [common, file_espalier_v1_common],
  [peer, file_espalier_v1_peer],
  [signer, file_espalier_v1_signer],
  [wire, file_espalier_wire_v1_wire],
] as const;

/** The name of each message, its table, and its description for the reference. */
const MESSAGES = FILES.flatMap(([tables, { messages }]) =>
  messages.map((desc) => {
    const table = (tables as Record<string, unknown>)[`${desc.name}Schema`];
    return [desc.typeName, table as DescMessage, desc] as const;
  }),
);

const { ScalarType } = reference;
const SCALARS: Partial<Record<reference.ScalarType, fc.Arbitrary<unknown>>> = {
  [ScalarType.BOOL]: fc.boolean(),
  [ScalarType.BYTES]: fc.uint8Array({ maxLength: 200 }),
  [ScalarType.STRING]: fc.string({ unit: "grapheme", maxLength: 200 }),
  [ScalarType.INT64]: fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
  [ScalarType.UINT32]: fc.integer({ min: 0, max: 2 ** 32 - 1 }),
  [ScalarType.UINT64]: fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }),
};

function valueOf(field: reference.DescField): fc.Arbitrary<unknown> {
  if (field.message) return messageOf(field.message);
  // Newer programs may send enum values that this one does not know.
  return field.enum ? fc.integer() : SCALARS[field.scalar!]!;
}

/** Makes messages in which each field may be missing or have its default value. */
function messageOf(desc: reference.DescMessage): fc.Arbitrary<any> {
  const members = desc.members.map((member) => {
    const values =
      member.kind === "oneof"
        ? fc.oneof(
            ...member.fields.map((field) =>
              fc.record({ case: fc.constant(field.localName), value: valueOf(field) }),
            ),
          )
        : member.fieldKind === "list"
          ? fc.array(valueOf(member), { maxLength: 3 })
          : valueOf(member);
    return [member.localName, values] as const;
  });
  return fc.record(Object.fromEntries(members), { requiredKeys: [] });
}

/** Removes what only the messages of the reference have. */
function plain(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(plain);
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return value;
  const own = Object.entries(value).filter(([name]) => !name.startsWith("$"));
  return Object.fromEntries(own.map(([name, part]) => [name, plain(part)]));
}

describe.each(MESSAGES)("%s", (_, table, desc) => {
  test("is encoded, decoded and completed as by the reference", () => {
    fc.assert(
      fc.property(messageOf(desc), (init) => {
        const whole = reference.create(desc, init);
        const bytes = reference.toBinary(desc, whole);
        expect(toBinary(table, init)).toEqual(bytes);
        expect(fromBinary(table, bytes)).toEqual(plain(whole));
        expect(create(table, init)).toEqual(plain(whole));
      }),
    );
  });

  test("if it is damaged, it is refused or read as by the reference", () => {
    const damaged = fc
      .tuple(messageOf(desc), fc.nat(), fc.uint8Array({ maxLength: 3 }), fc.nat({ max: 2 }))
      .map(([init, at, other, cut]) => {
        const bytes = [...reference.toBinary(desc, reference.create(desc, init))];
        bytes.splice(at % (bytes.length + 1), cut, ...other);
        return new Uint8Array(bytes);
      });
    fc.assert(
      fc.property(damaged, (bytes) => {
        let read: unknown;
        try {
          read = fromBinary(table, bytes);
        } catch {
          return;
        }
        expect(read).toEqual(plain(reference.fromBinary(desc, bytes)));
      }),
    );
  });
});

test("numbers are read whether they are packed or not", () => {
  const list: DescMessage<{ ports: number[] }> = [[1, "ports", "uint32", "repeated"]];
  expect(fromBinary(list, new Uint8Array([8, 1, 10, 2, 2, 3, 8, 4]))).toEqual({
    ports: [1, 2, 3, 4],
  });
});

test.each([
  ["a number out of its range", () => toBinary(wire.ChunkRangeSchema, { first: -1 })],
  ["a field of another type", () => fromBinary(wire.ChunkRangeSchema, new Uint8Array([10, 0]))],
  ["a truncated field", () => fromBinary(wire.SignedSchema, new Uint8Array([10, 2, 0]))],
  [
    "a field that is longer than its message",
    () => fromBinary(signer.AnnounceSchema, new Uint8Array([10, 1, 8, 1])),
  ],
])("%s is refused", (_, act) => {
  expect(act).toThrow();
});
