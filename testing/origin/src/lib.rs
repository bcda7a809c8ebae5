//! The HTTP origin of all Rust tests.

#![expect(clippy::expect_used, clippy::missing_panics_doc, reason = "a test fails by panicking")]

mod origin;
mod playlists;
mod resource;
mod server;

use espalier_unified_dependencies as _;

pub use origin::{Hit, Origin};
pub use playlists::REFUSES;
pub use resource::Resource;
pub use server::{file, serve};
