//! The bytes of simulated media. Each object is another slice of one repeating pattern, so a mix-up
//! is detected, and a thousand viewers need no more memory for media than one.

use std::sync::LazyLock;

use bytes::Bytes;
use espalier_media::{ChunkError, ChunkIndex, Descriptor, ObjectKey, ObjectKind};

/// The pattern repeats after this many bytes. The number is prime, so all chunks of an object differ.
const PERIOD: usize = 32_749;

/// Enough of the pattern for objects of 16 MB.
static PATTERN: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let byte = |at: usize| at.wrapping_mul(2_654_435_761).to_le_bytes()[2];
    (0..PERIOD).map(byte).collect::<Vec<_>>().repeat(512)
});

/// Returns `length` bytes of an object from `offset` on.
pub(crate) fn payload(key: &ObjectKey, offset: usize, length: usize) -> Bytes {
    let seed = key.sequence * 31 + u64::from(key.track.0) * 1_009 + u64::from(key.part) * 7;
    let seed = seed + u64::from(key.kind == ObjectKind::Init);
    pattern(seed, offset, length)
}

/// Returns `length` bytes from `offset` on, of the file that a number stands for.
pub(crate) fn pattern(seed: u64, offset: usize, length: usize) -> Bytes {
    let start = (usize::try_from(seed % PERIOD as u64).unwrap_or(0) + offset) % PERIOD;
    Bytes::from_static(&PATTERN[start..start + length])
}

/// Returns the shared copy of a correct chunk. Any other chunk is hashed, as in production.
pub(crate) fn verify(
    object: &Descriptor,
    index: ChunkIndex,
    bytes: Bytes,
) -> Result<Bytes, ChunkError> {
    let offset = index.0 as usize * object.key.kind.chunk_size();
    match object.chunk_len(index).map(|length| payload(&object.key, offset, length)) {
        Some(shared) if shared == bytes => Ok(shared),
        Some(_) | None => object.verify_chunk(index, &bytes).map(|()| bytes),
    }
}
