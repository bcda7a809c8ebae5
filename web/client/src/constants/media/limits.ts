// Generated from libs/media/src/limits.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/**
 * The size of a chunk in bytes. Objects are hashed, verified and relayed in chunks. The last chunk
 * of an object may be shorter.
 */
export const CHUNK_SIZE = 61440;

/**
 * The size of the chunks of a part, in bytes. Parts are short, so they need smaller chunks to be
 * relayed while they are still being received.
 */
export const PART_CHUNK_SIZE = 16384;

/**
 * The maximum length of an object, in bytes. A part is limited further: to [`MAX_CHUNKS`] chunks
 * of [`PART_CHUNK_SIZE`] bytes.
 */
export const MAX_OBJECT_LEN = 67108864;

/** The maximum number of chunks of an object. */
export const MAX_CHUNKS = 1093;

/** The maximum length of an encoded statement, in bytes. */
export const MAX_STATEMENT_LEN = 131072;

/**
 * The maximum length of an encoded `Signed`, in bytes: a statement, its signature, its key id and
 * their protobuf tags.
 */
export const MAX_SIGNED_LEN = 131200;

/** The highest track index. */
export const MAX_TRACK_INDEX = 65535;

/** The maximum length of a track name, in characters. */
export const MAX_TRACK_NAME_LEN = 32;

/** The maximum length of a URI, in bytes. */
export const MAX_URI_LEN = 8192;

/** The maximum number of tag lines of a header or a descriptor. */
export const MAX_LINES = 2048;

/** The maximum length of a tag line, in bytes. */
export const MAX_LINE_LEN = 16384;

/** The maximum length of a master playlist, in bytes. */
export const MAX_MASTER_LEN = 98304;

/** The maximum duration of a segment, in milliseconds: 15 minutes. */
export const MAX_SEGMENT_MS = 900000;
