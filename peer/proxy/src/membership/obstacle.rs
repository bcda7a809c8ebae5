//! Finds the first reason why a viewer that has consented is outside the tree.

use super::participation::Unused;

/// Why a viewer plays without the tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// Nobody watches.
    Absent,
    /// The CDN gives this viewer bytes of its own.
    Watermarked,
    /// The tree is of no use.
    Unused(Unused),
    /// The viewer is in the waiting room.
    Waiting,
    /// The origin has spare capacity.
    NotNeeded,
}

/// What the other modules have decided.
#[derive(Debug)]
pub(super) struct Gates {
    pub(super) is_absent: bool,
    pub(super) is_watermarked: bool,
    pub(super) unused: Option<Unused>,
    pub(super) is_waiting: bool,
    pub(super) is_needed: bool,
}

impl Gates {
    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        if self.is_absent {
            Some(Obstacle::Absent)
        } else if self.is_watermarked {
            Some(Obstacle::Watermarked)
        } else if let Some(unused) = self.unused {
            Some(Obstacle::Unused(unused))
        } else if self.is_waiting {
            Some(Obstacle::Waiting)
        } else {
            (!self.is_needed).then_some(Obstacle::NotNeeded)
        }
    }
}
