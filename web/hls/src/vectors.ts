/**
 * Writes initialization vectors into playlists whose segments get other numbers. The default vector
 * of an encrypted segment is its number at the origin (RFC 8216, section 5.2).
 */
import { firstSequence } from "./playlist.js";
import { roomFor } from "./variables.js";

const KEY = "#EXT-X-KEY:";

/** Returns a playlist in which each segment with a default vector has that vector in its key. */
export function withVectors(text: string): string {
  if (!text.includes(KEY)) return text;
  const skipped = /^#EXT-X-SKIP:.*SKIPPED-SEGMENTS=(\d+)/m.exec(text)?.[1] ?? 0;
  let sequence = BigInt(firstSequence(text)) + BigInt(skipped);
  let key: string | undefined;
  let room = roomFor(text);
  const vector = () => `,IV=0x${sequence.toString(16).padStart(32, "0")}`;
  const lines = text.split("\n").flatMap((raw) => {
    const line = raw.trimEnd();
    if (line.startsWith(KEY)) {
      if (!isOfOtherFormat(line)) key = hasDefaultVector(line) ? line : undefined;
      return key === line ? line + vector() : line;
    }
    if (!line || line.startsWith("#")) return line;
    sequence++;
    return key && (room -= key.length) > 0 ? [line, key + vector()] : line;
  });
  return lines.join("\n");
}

/** Whether the key belongs to a system for rights management, beside which another key may apply. */
function isOfOtherFormat(line: string): boolean {
  return /KEYFORMAT="(?!identity")/.test(line) && !isNone(line);
}

function isNone(line: string): boolean {
  return /[:,]METHOD=NONE\b/.test(line);
}

function hasDefaultVector(line: string): boolean {
  return !isNone(line) && !/[:,]IV=/.test(line.replace(/"[^"]*"/g, '""'));
}
