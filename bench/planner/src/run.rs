//! A run: a scenario, a seed, and the planner or baseline that builds the trees.

use std::time::Duration;

use clap::ValueEnum;
use espalier_orchestrator_core::channel::CellSize;
use espalier_orchestrator_core::standalone::Planner;
use espalier_orchestrator_core::{Policy, PolicyDraft, PolicyError, TrackIndex, TrackInfo};

use super::baselines::{Baseline, Rule};
use super::cells::Cells;
use super::driver::Driver;
use super::overlay::Overlay;
use super::relay::{self, RelayRun};
use super::report::Report;
use super::scenario::Scenario;

/// What builds the trees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// Production's planner.
    Planner,
    /// Production's division into cells of this size, with a planner for each.
    Cells(u32),
    /// A baseline that the planner is compared with.
    Baseline(Rule),
}

impl Subject {
    /// Returns the name that reports use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Planner => "planner",
            Self::Cells(_) => "cells",
            Self::Baseline(Rule::Random) => "random",
            Self::Baseline(Rule::MinimumDepth) => "minimum-depth",
            Self::Baseline(Rule::Rost) => "rost",
            Self::Baseline(Rule::Nobody) => "nobody",
        }
    }
}

/// What carries the stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Engine {
    /// A fluid model of the peers, with production's planner; for up to millions of viewers
    Fluid,
    /// Production's relay engines and channel engine; for up to some thousands of viewers
    Relay,
}

impl Engine {
    /// The maximum number of viewers with real relay engines. More would need more memory than most
    /// machines have.
    pub const MAX_RELAYS: u32 = 10_000;
}

/// Why a run could not start.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The scenario's channel does not have a valid policy.
    #[error("the scenario's channel does not have a valid policy")]
    Policy(#[from] PolicyError),
    /// The scenario has too many viewers for real relay engines.
    #[error(
        "{peers} viewers are too many for real engines, which support up to {}: use the fluid model",
        Engine::MAX_RELAYS
    )]
    TooMany {
        /// The number of viewers in the scenario, including a flash crowd.
        peers: u64,
    },
    /// The requested option needs the fluid model.
    #[error("{what} needs the fluid model")]
    FluidOnly {
        /// The requested option.
        what: &'static str,
    },
}

/// The settings of a run.
#[derive(Debug, Clone)]
pub struct PlannerRun {
    /// The scenario to run.
    pub scenario: Scenario,
    /// The seed of all random numbers.
    pub seed: u64,
    /// What builds the trees.
    pub subject: Subject,
    /// What carries the stream: a model of the peers, or their real relay engines.
    pub engine: Engine,
    /// The number of events between two checks of the planner's invariants; `None` disables the
    /// checks. With the fluid model, they are also checked at the end.
    pub check_every: Option<u64>,
    /// Rebuilds the planner from its snapshot four times during the run, then repeats the whole
    /// run. All states must be equal.
    pub replay_from_snapshot: bool,
}

impl PlannerRun {
    /// Creates a run of production's planner with the fluid model, without checks on the way.
    pub fn new(scenario: Scenario, seed: u64) -> Self {
        Self {
            scenario,
            seed,
            subject: Subject::Planner,
            engine: Engine::Fluid,
            check_every: None,
            replay_from_snapshot: false,
        }
    }

    /// Runs the scenario and returns the report. Calls `progress` with the completed fraction.
    ///
    /// # Errors
    /// If the channel's policy is invalid, or if real relay engines do not support the number of
    /// viewers or a requested option.
    pub fn play(&self, mut progress: impl FnMut(f64)) -> Result<Report, RunError> {
        if self.engine == Engine::Relay {
            return self.play_relays(progress);
        }
        if !self.replay_from_snapshot {
            return self.play_once(progress);
        }
        let mut report = self.play_once(|part| progress(part / 2.0))?;
        let once = Self { replay_from_snapshot: false, ..self.clone() };
        let again = once.play_once(|part| progress(0.5 + part / 2.0))?;
        report.compare_states(&again);
        Ok(report)
    }

    fn play_relays(&self, progress: impl FnMut(f64)) -> Result<Report, RunError> {
        let fluid_only = [
            (self.subject != Subject::Planner, "a run with cells or with another policy"),
            (self.replay_from_snapshot, "a replay from snapshots"),
        ];
        if let Some((_, what)) = fluid_only.into_iter().find(|(asked, _)| *asked) {
            return Err(RunError::FluidOnly { what });
        }
        let crowd = self.scenario.arrivals.flash.map_or(0, |flash| flash.peers);
        let peers = u64::from(self.scenario.peers) + u64::from(crowd);
        if peers > u64::from(Engine::MAX_RELAYS) {
            return Err(RunError::TooMany { peers });
        }
        let counted = self.scenario.channel.overhead_permille;
        let policy = self.policy(counted.max(relay::OVERHEAD_PERMILLE))?;
        let (scenario, tracks) = (&self.scenario, self.tracks());
        let run = RelayRun::new(scenario, self.seed, policy, tracks, self.check_every);
        Ok(run.play(self.seed, progress))
    }

    fn play_once(&self, progress: impl FnMut(f64)) -> Result<Report, RunError> {
        let channel = &self.scenario.channel;
        match self.subject {
            Subject::Planner => {
                let planner = Planner::new(
                    self.policy(channel.overhead_permille)?,
                    &self.tracks(),
                    Duration::ZERO,
                );
                Ok(self.drive(planner, progress))
            }
            Subject::Cells(size) => {
                let policy = self.policy(channel.overhead_permille)?;
                Ok(self.drive(Cells::new(policy, self.tracks(), CellSize(size)), progress))
            }
            Subject::Baseline(rule) => {
                let track = &channel.tracks[0];
                let cost = track.rate_bps * u64::from(channel.overhead_permille) / 1000;
                let most = channel.max_relay_children.unwrap_or(channel.max_children);
                let target = self.scenario.target_roots();
                let baselines = Baseline::new(rule, cost, most, target, self.seed);
                Ok(self.drive(baselines, progress))
            }
        }
    }

    fn drive(&self, overlay: impl Overlay, progress: impl FnMut(f64)) -> Report {
        let mut driver = Driver::new(self, overlay);
        driver.play(progress);
        Report::of(&driver.played(), self.subject.name(), self.seed)
    }

    fn policy(&self, overhead_permille: u32) -> Result<Policy, PolicyError> {
        let channel = &self.scenario.channel;
        let children = channel.max_relay_children.unwrap_or(channel.max_children);
        Policy::validate(&PolicyDraft {
            target_roots: Some(self.scenario.target_roots()),
            max_planned_roots: self.scenario.cdn_budget(),
            max_depth: Some(channel.max_depth),
            overhead_permille: Some(overhead_permille),
            max_children: Some(u32::from(channel.stripes) * children),
            stripes: Some(u32::from(channel.stripes)),
            // Peers do not report here. The audiences of `peer/network` test the learning.
            learn_upload: Some(false),
            ..PolicyDraft::default()
        })
    }

    fn tracks(&self) -> Vec<TrackInfo> {
        let tracks = (0..).zip(&self.scenario.channel.tracks);
        let info = |(index, track): (u32, &super::scenario::Track)| {
            Some(TrackInfo {
                index: TrackIndex(index),
                name: track.name.parse().ok()?,
                rate_bps: track.rate_bps,
                default: index == 0,
                rendition: true,
            })
        };
        tracks.filter_map(info).collect()
    }
}
