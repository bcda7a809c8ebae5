//! Tests the records with real files in a folder.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cmcd;
mod files;
mod reports;
mod support;
