//! Compares simulated viewers with the same viewers on the CDN alone.

mod draws;
mod scenes;
