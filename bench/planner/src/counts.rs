//! The counters of a run.

use super::audience::{NO_SOURCE, TreePosition};

/// Counters since the start of the measurement. Only `places` and `fed` are current values.
#[derive(Debug, Clone, Default)]
pub(crate) struct Counts {
    /// Calls that report an event to the planner. Queries are not counted.
    pub(crate) events: u64,
    /// Sources assigned to peers, including each peer's first one.
    pub(crate) edges: u64,
    /// Moves away from a working source.
    pub(crate) planned: u64,
    /// Moves away from a failed source.
    pub(crate) repairs: u64,
    /// How often the path to a viewer broke, summed over all viewers.
    pub(crate) interruptions: u64,
    /// Edges whose source fell silent. `break_ms` is how long they carried no data, in total.
    pub(crate) breaks: u64,
    pub(crate) break_ms: u64,
    pub(crate) longest_break_ms: u32,
    /// The current number of positions in trees. `fed` is the number of those that receive their
    /// data from another peer.
    pub(crate) places: u64,
    pub(crate) fed: u64,
}

impl Counts {
    /// Resets the counters when the measurement begins.
    pub(crate) fn restart(&mut self) {
        *self = Self { places: self.places, fed: self.fed, ..Self::default() };
    }

    /// Counts an edge that carried no data for some time.
    pub(crate) fn broke(&mut self, lasted_ms: u32) {
        self.breaks += 1;
        self.break_ms += u64::from(lasted_ms);
        self.longest_break_ms = self.longest_break_ms.max(lasted_ms);
    }

    /// Counts the change of a position's source from `before` to `source`.
    pub(crate) fn moved(&mut self, before: u32, source: u32, planned: bool) {
        self.places += u64::from(before == NO_SOURCE);
        self.places -= u64::from(source == NO_SOURCE);
        if source != NO_SOURCE {
            let moves = before != NO_SOURCE;
            self.edges += 1;
            self.planned += u64::from(moves && planned);
            self.repairs += u64::from(moves && !planned);
        }
    }

    /// Records whether a position receives its data from another peer.
    pub(crate) fn feed(&mut self, place: &mut TreePosition, fed: bool) {
        let before = core::mem::replace(&mut place.fed, fed);
        self.fed += u64::from(fed);
        self.fed -= u64::from(before);
    }
}
