//! What the rest of the node sees of a cell's engine.
//!
//! The actor of a cell 0 is told the figures of the channel's other cells. So its summary and its
//! history are those of the whole channel.

use std::time::{SystemTime, UNIX_EPOCH};

use espalier_orchestrator_core::{Finding, Generation, History, NodeView, Sample, Summary};

use super::actor::CellActor;

/// A cell's trees at one moment.
#[derive(Debug, Clone, Default)]
pub struct Trees {
    /// The generation of the newest committed entry.
    pub generation: Generation,
    /// Every peer's place in every tree.
    pub nodes: Vec<NodeView>,
}

/// The audience's history since the actor started.
#[derive(Debug, Clone)]
pub struct AudienceHistory {
    /// The samples. Their times are relative to `started_at`.
    pub history: History,
    /// When the actor started.
    pub started_at: SystemTime,
}

/// The result of a check of all invariants.
#[derive(Debug, Clone, Default)]
pub struct CheckReport {
    /// The violations. Empty: every invariant holds.
    pub findings: Vec<Finding>,
    /// The number of peers that were checked.
    pub peers: usize,
}

impl CellActor {
    /// Adds the last published summary to the audience's history, for each sample that is due. This
    /// happens before the summary changes, so a channel without changes needs no timer.
    pub(super) fn sample(&mut self) {
        let now = self.now();
        if now < self.sampled + History::INTERVAL || self.cell.number > 0 {
            return;
        }
        let summary = self.published.borrow();
        let sample = Sample {
            at: now,
            audience: summary.audience,
            states: summary.census.states,
            join_ms: summary.census.join_ms,
            latency_ms: summary.census.latency_ms,
        };
        drop(summary);
        while self.sampled + History::INTERVAL <= now {
            self.sampled += History::INTERVAL;
            let at = self.sampled;
            self.history.record(Sample { at, ..sample });
        }
    }

    pub(super) fn history(&mut self) -> Option<AudienceHistory> {
        self.sample();
        Some(AudienceHistory { history: self.history.clone(), started_at: self.started_at })
    }

    /// Checks every invariant. `None`: the engine has panicked.
    pub(super) fn check(&mut self) -> Option<CheckReport> {
        self.owner.ask(|planner| {
            let nodes = planner.topology();
            let mut peers: Vec<_> = nodes.iter().map(|node| node.peer).collect();
            peers.dedup();
            CheckReport { findings: planner.check(), peers: peers.len() }
        })
    }

    /// Returns the cell's trees as they are now. `None`: the engine has panicked.
    pub(super) fn trees(&mut self) -> Option<Trees> {
        self.owner.ask(|engine| Trees { generation: engine.generation(), nodes: engine.topology() })
    }

    /// Returns the figures of this cell alone. `None`: the engine has panicked.
    pub(super) fn own_summary(&mut self) -> Option<Summary> {
        let started = self.started_at.duration_since(UNIX_EPOCH).unwrap_or_default();
        self.owner.summary(self.now(), started)
    }

    /// Returns the figures as they are now. `None`: the engine has panicked.
    pub(super) fn summary(&mut self) -> Option<Summary> {
        let own = self.own_summary()?;
        Some(match &self.other_cells {
            Some(others) => Summary::of_all(&[&own, others]),
            None => own,
        })
    }
}
