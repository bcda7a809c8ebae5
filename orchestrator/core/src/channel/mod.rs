//! Decisions about a channel as a whole. Those about its trees are made in each of its cells.
//!
//! - `division`: which cells the channel has
//! - `placement`: in which cells its offices and relays are, and which viewers move to a cell that lacks upload
//! - `totals`: the figures of all cells together, and each cell's share of the CDN's budgets
//! - `signers`: which nodes sign the channel
//! - `tracks`: the tracks that the cells plan, and which of them a viewer gets by default

mod division;
mod placement;
mod sharing;
mod signers;
mod totals;
mod tracks;

pub use division::{CellMembers, CellSize, Division};
pub use placement::{Resident, place};
pub use sharing::{Shared, Sharing};
pub use signers::{SignerDemand, SignerPlan, SignerWork, Signers};
pub use totals::Totals;
pub use tracks::{ListedTrack, MeasuredTrack, track_changes, tracks_to_plan};

#[cfg(test)]
mod tests;
