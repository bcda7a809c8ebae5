//! Whether a viewer is in the tree. `web/client/src/membership` has the same modules for pages, and both
//! run `proto/conformance/membership.json`.
//!
//! ```text
//!   startup ─► presence: somebody watches ──────┐
//!   participation: the tree is of use ──────────┼─► obstacle ─► join, stay or leave
//!   admission: the origin needs the viewer ─────┤
//!   retry: no node has turned it away lately ───┘
//! ```
//!
//! `app` combines them for an app, which ends its session. `espalier-peer play` keeps its session, and asks
//! for no tracks instead. All times are on the engine's clock.

mod admission;
mod app;
mod obstacle;
mod participation;
mod presence;
mod retry;
mod startup;
#[cfg(test)]
mod tests;

pub use admission::{ANSWER_TIMEOUT, Admission, CheckIn, Consent, Offer, Verdict, Visitor};
pub use app::{App, Departure, Step};
pub use obstacle::Obstacle;
pub use participation::{Participation, Unused};
pub use presence::Presence;
pub use retry::{Retry, Setback};
