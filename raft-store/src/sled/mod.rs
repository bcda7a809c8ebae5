//! The default storage engine: sled with a directory of its own, and the acknowledgement file.

pub(crate) mod ack_file;
pub(crate) mod engine;
pub(crate) mod open;
mod rewrite;
