//! The counters of a run.

/// Counters since the start of the measurement.
#[derive(Debug, Clone, Default)]
pub(crate) struct Counts {
    /// Calls that report an event to the planner. Queries are not counted.
    pub(crate) events: u64,
    /// Sources assigned to peers, including each peer's first one.
    pub(crate) edges: u64,
    /// Moves away from a working source.
    pub(crate) planned: u64,
    /// How often the path to a viewer broke, summed over all viewers.
    pub(crate) interruptions: u64,
}
