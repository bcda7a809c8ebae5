//! Runs production's planner with simulated audiences of up to millions of viewers, on virtual
//! time. The audiences are drawn from published distributions.
//!
//! ```text
//!  scenario ──► arrivals ──► driver ──► planner (or a baseline)
//!               audience       │ ▲             │ edges
//!               network        │ └ event queue ┘ first bytes, silence
//!                              ▼
//!               samples, latency  ÷  bounds  ──► report, plots
//! ```
//!
//! Invariant: the same scenario and seed produce the same planner calls at the same times, and
//! therefore the same report except for timings.
//!
//! This crate does not simulate a cluster with its gateways, Raft log entries and links between
//! nodes; `espalier-sim` does. Except for the baselines, nothing here decides about trees.

mod arrivals;
mod audience;
mod baselines;
mod bounds;
mod cdn_budget;
mod cells;
mod counts;
mod distribution;
mod driver;
mod event_queue;
mod latency;
mod losses;
mod network;
mod overlay;
mod plots;
mod relay;
mod report;
mod run;
mod samples;
mod scenario;
mod stopwatch;
mod table;

pub use baselines::Rule;
pub use distribution::{Distribution, Published};
pub use losses::MassEvent;
pub use plots::{PlotError, draw};
pub use relay::Relayed;
pub use report::{Averages, Latency, Ratios, Replays, Report, Speed};
pub use run::{Engine, PlannerRun, RunError, Subject};
pub use samples::{Crowd, Sample};
pub use scenario::{
    Arrivals, Channel, Day, Flash, Group, MassEventConfig, MassEventScope, Nat, Network, Scenario,
    ScenarioError, Track,
};
pub use table::{missed, overview, rules, targets};
