//! A run: a scenario, a seed, and the checks to make.

use espalier_orchestrator_core::channel::CellSize;
use espalier_orchestrator_core::{Policy, PolicyDraft, PolicyError, TrackIndex, TrackInfo};

use super::cells::Cells;
use super::driver::Driver;
use super::report::Report;
use super::scenario::Scenario;

/// The settings of a run.
#[derive(Debug, Clone)]
pub struct PlannerRun {
    /// The scenario to run.
    pub scenario: Scenario,
    /// The seed of all random numbers.
    pub seed: u64,
    /// Divides the audience into cells of this size. With `None`, one planner has all viewers.
    pub cell_size: Option<u32>,
    /// The number of events between two checks of the planner's invariants. They are always
    /// checked at the end.
    pub check_every: Option<u64>,
    /// Rebuilds the planner from its snapshot four times during the run, then repeats the whole
    /// run. All states must be equal.
    pub replay_from_snapshot: bool,
}

impl PlannerRun {
    /// Creates a run with one cell and without checks on the way.
    pub fn new(scenario: Scenario, seed: u64) -> Self {
        Self { scenario, seed, cell_size: None, check_every: None, replay_from_snapshot: false }
    }

    /// Runs the scenario and returns the report. Calls `progress` with the completed fraction.
    ///
    /// # Errors
    /// If the channel's policy is invalid.
    pub fn play(&self, mut progress: impl FnMut(f64)) -> Result<Report, PolicyError> {
        if !self.replay_from_snapshot {
            return self.play_once(progress);
        }
        let mut report = self.play_once(|part| progress(part / 2.0))?;
        let once = Self { replay_from_snapshot: false, ..self.clone() };
        let again = once.play_once(|part| progress(0.5 + part / 2.0))?;
        report.compare_states(&again);
        Ok(report)
    }

    fn play_once(&self, progress: impl FnMut(f64)) -> Result<Report, PolicyError> {
        let cells = Cells::new(self.policy()?, self.tracks(), self.cell_size.map(CellSize));
        let mut driver = Driver::new(self, cells);
        driver.play(progress);
        Ok(Report::of(&driver, self.seed))
    }

    fn policy(&self) -> Result<Policy, PolicyError> {
        let channel = &self.scenario.channel;
        let children = channel.max_relay_children.unwrap_or(channel.max_children);
        Policy::validate(&PolicyDraft {
            target_roots: Some(self.scenario.target_roots()),
            max_planned_roots: self.scenario.cdn_budget(),
            max_depth: Some(64),
            overhead_permille: Some(channel.overhead_permille),
            max_children: Some(u32::from(channel.stripes) * children),
            stripes: Some(u32::from(channel.stripes)),
            // Peers do not report here. The audiences of `testing/audience-sim` test the learning.
            learn_upload: Some(false),
            ..PolicyDraft::default()
        })
    }

    fn tracks(&self) -> Vec<TrackInfo> {
        let tracks = (0..).zip(&self.scenario.channel.tracks);
        let info = |(index, track): (u32, &super::scenario::Track)| TrackInfo {
            index: TrackIndex(index),
            name: track.name.clone(),
            rate_bps: track.rate_bps,
            default: index == 0,
            rendition: true,
        };
        tracks.map(info).collect()
    }
}
