//! What this node has observed about its links, so that it can tell the operator what is wrong.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::groups::{RaftNodeId, Timing, lock};

/// The observations, by node.
#[derive(Default)]
pub(crate) struct Measurements(Mutex<BTreeMap<RaftNodeId, Link>>);

#[derive(Clone, Copy, Default)]
struct Link {
    /// When this node's connection to the other one opened.
    opened: Option<Instant>,
    /// When the other node was last connected to this one.
    watched: Option<Instant>,
    slow: Option<SlowAnswers>,
}

/// Answers in a row that all took longer than the election timeout.
#[derive(Clone, Copy)]
struct SlowAnswers {
    first: Instant,
    last: Instant,
    fastest: Duration,
}

impl Measurements {
    fn of(&self, node: RaftNodeId) -> Link {
        lock(&self.0).get(&node).copied().unwrap_or_default()
    }

    pub(super) fn forget(&self, node: RaftNodeId) {
        lock(&self.0).remove(&node);
    }

    pub(super) fn note_opened(&self, node: RaftNodeId) {
        lock(&self.0).entry(node).or_default().opened = Some(Instant::now());
    }

    /// Whether a node has only just become reachable, so that others may not have noticed it yet.
    pub(crate) fn is_new(&self, node: RaftNodeId, timing: Timing) -> bool {
        self.of(node).opened.is_some_and(|at| at.elapsed() < timing.silence())
    }

    pub(super) fn note_watched(&self, node: RaftNodeId) {
        lock(&self.0).entry(node).or_default().watched = Some(Instant::now());
    }

    pub(super) fn is_watched_by(&self, node: RaftNodeId, timing: Timing) -> bool {
        self.of(node).watched.is_some_and(|at| at.elapsed() < timing.probe())
    }

    /// Records how long a node took to answer a heartbeat or a vote.
    pub(super) fn note_round_trip(&self, node: RaftNodeId, time: Duration, timing: Timing) {
        let (mut links, last) = (lock(&self.0), Instant::now());
        let slow = &mut links.entry(node).or_default().slow;
        let row = slow.filter(|it| last - it.last < timing.call());
        let (first, fastest) = row.map_or((last, time), |it| (it.first, it.fastest.min(time)));
        *slow = (time > timing.election).then_some(SlowAnswers { first, last, fastest });
    }

    /// Returns the round trip to a node, if it has been too long for some time.
    pub(super) fn slow_round_trip(&self, node: RaftNodeId, timing: Timing) -> Option<Duration> {
        let SlowAnswers { first, last, fastest } = self.of(node).slow?;
        (last - first > timing.silence() && last.elapsed() < timing.operation()).then_some(fastest)
    }
}
