//! What the rest of the node sees of a channel's engine.

use std::time::SystemTime;

use espalier_orchestrator_core::{
    Audience, Census, ExceededBudget, Finding, Generation, History, NodeView, PeerId,
    PossibleOffload, Sample,
};

use super::actor::ChannelActor;

/// A channel's trees and audience at one moment.
#[derive(Debug, Clone, Default)]
pub(crate) struct ChannelView {
    /// The generation of the newest committed entry.
    pub generation: Generation,
    /// The number of stripes per track; 0 if it is unknown.
    pub stripes: u8,
    /// Every peer's place in every tree.
    pub nodes: Vec<NodeView>,
    /// The audience's totals.
    pub audience: Audience,
    /// The offload that the audience's uplinks allow; `None` without peers.
    pub possible_offload: Option<PossibleOffload>,
    /// Peers that other peers accuse of sending corrupt data.
    pub suspects: Vec<SuspectView>,
    /// CDN budgets that are exceeded.
    pub exceeded_budgets: Vec<ExceededBudget>,
    /// Whether the engine has dropped an event because handling it caused a panic.
    pub degraded: bool,
}

/// A peer that other peers accuse, with wall-clock times.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SuspectView {
    /// The accused peer.
    pub peer: PeerId,
    /// How many different peers accuse it.
    pub accusers: u32,
    /// The number of reports against it.
    pub reports: u64,
    /// The time of the latest report.
    pub last_report: SystemTime,
}

/// The audience's history since the actor started.
#[derive(Debug, Clone)]
pub(crate) struct AudienceHistory {
    /// The samples. Their times are relative to `started_at`.
    pub history: History,
    /// When the actor started.
    pub started_at: SystemTime,
}

/// The result of a check of all invariants.
#[derive(Debug, Clone, Default)]
pub(crate) struct CheckReport {
    /// The violations. Empty: every invariant holds.
    pub findings: Vec<Finding>,
    /// The number of peers that were checked.
    pub peers: usize,
}

impl ChannelActor {
    /// Adds the last published view to the audience's history, for each sample that is due. This
    /// happens before the view changes, so a channel without changes needs no timer.
    pub(super) fn sample(&mut self) {
        let now = self.now();
        if now < self.sampled + History::INTERVAL {
            return;
        }
        let view = self.view.borrow();
        let census = Census::of(&view.nodes);
        let sample = Sample {
            at: now,
            audience: view.audience,
            states: census.states,
            join_ms: census.join_ms,
            latency_ms: census.latency_ms,
        };
        drop(view);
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

    /// Returns the channel's trees and audience as they are now. `None`: the engine has panicked.
    pub(super) fn current_view(&mut self) -> Option<ChannelView> {
        let (now, started_at) = (self.now(), self.started_at);
        let degraded = self.owner.is_degraded();
        self.owner.ask(|planner| {
            let suspects = planner.suspects().into_iter().map(|suspect| SuspectView {
                peer: suspect.peer,
                accusers: suspect.accusers,
                reports: suspect.reports,
                last_report: started_at + suspect.last_report,
            });
            ChannelView {
                generation: planner.generation(),
                stripes: planner.stripes(),
                nodes: planner.topology(),
                audience: planner.audience(now),
                possible_offload: planner.possible_offload(now),
                suspects: suspects.collect(),
                exceeded_budgets: planner.exceeded_budgets(),
                degraded,
            }
        })
    }
}
