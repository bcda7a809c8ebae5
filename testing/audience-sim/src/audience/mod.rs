//! Simulates an audience on real lines, with Espalier and without it.
//!
//! The relay engines and the planner have their default settings. They know only what they would know
//! in production, and learn the lines from their own traffic. A player that shares no code with them
//! counts what each viewer sees.
//!
//! Invariant: a seed gives both runs the same viewers, lines, outages and stream.

mod attendance;
mod faulty;
mod figures;
mod hardware;
mod native;
mod people;
mod recorded;
mod run;
mod scenes;
mod screen;
mod tab;
mod viewer;

pub use faulty::Fault;
pub use figures::Figures;
pub(crate) use people::Visit;
pub use people::home_uplink;
pub use recorded::RecordedVisit;
pub use run::Delivery;
pub use scenes::{Scene, scenes};

/// Rounds a number that was drawn.
#[expect(clippy::cast_possible_truncation, reason = "the numbers are rates and sizes")]
fn whole(number: f64) -> u64 {
    number.round() as u64
}
