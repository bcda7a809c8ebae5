//! Tests that playlists are parsed, and that a peer's playlist, rendered from descriptors, matches
//! the origin's.

mod limits;
mod masters;
mod parsing;
mod properties;
mod rendering;
mod support;
