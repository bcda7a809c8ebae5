//! Prevents the allocator from returning memory to the kernel between two chunks.
//!
//! glibc returns the free memory at the top of a heap when it exceeds 128 KiB. A chunk and its
//! copies for a few children are larger than that. So without this module the memory for every
//! chunk is paged in again, which causes about 58 page faults for each chunk. Zeroing those pages
//! takes a tenth of a relay's CPU time.
//!
//! glibc adapts the limit to the program: it is twice the size of the largest block that was mapped
//! separately and then freed (mallopt(3), `M_MMAP_THRESHOLD`). So one such block is allocated and
//! freed when the first transport is created.
//!
//! This does not change a limit that was set by an environment variable, and has no effect on other
//! allocators.

use std::hint::black_box;
use std::sync::Once;

/// How much free memory a heap may keep at its top, in bytes: enough for the chunks in flight on a
/// few dozen links.
const KEPT: usize = 8 << 20;

/// Makes each heap of this process keep up to [`KEPT`] bytes of free memory.
pub(super) fn keep_freed() {
    static DONE: Once = Once::new();
    DONE.call_once(|| drop(black_box(Vec::<u8>::with_capacity(KEPT / 2))));
}
