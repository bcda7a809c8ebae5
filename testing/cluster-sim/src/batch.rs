//! Runs many simulations in parallel, until all are done or the time is up.

use std::ops::Range;
use std::sync::Mutex;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use serde::Serialize;

use crate::cluster::{Kind, Outcome, Run};

/// A set of runs and its limits.
#[derive(Debug, Clone)]
pub struct Batch {
    /// The seeds.
    pub seeds: Range<u64>,
    /// The kinds of run to play with each seed.
    pub kinds: Vec<Kind>,
    /// The settings that all runs share.
    pub run: Run,
    /// The number of parallel runs.
    pub jobs: usize,
    /// No run starts after this time.
    pub limit: Option<Duration>,
}

/// The results of a batch.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Summary {
    /// The number of completed runs.
    pub runs: u64,
    /// The runs that violated a rule, ordered by seed.
    pub failures: Vec<FoundViolation>,
    /// The number of applied log entries.
    pub entries: u64,
    /// The number of API calls whose outcomes were checked.
    pub operations: u64,
    /// The virtual time of all runs, in seconds.
    pub virtual_seconds: f64,
    /// The real time of the batch, in seconds.
    pub seconds: f64,
}

/// A run that violated a rule.
#[derive(Debug, Clone, Serialize, PartialEq, Eq)]
pub struct FoundViolation {
    /// The seed of the run.
    pub seed: u64,
    /// The kind of the run.
    pub kind: Kind,
    /// The short name of the rule.
    pub rule: String,
    /// The observation that breaks the rule.
    pub detail: String,
}

impl Batch {
    /// Plays the runs. Calls `done` after each of them with the results so far. With a planted bug, it
    /// stops after the first failure.
    pub fn play(&self, done: impl Fn(&Summary) + Sync) -> Summary {
        let begun = Instant::now();
        let runs = self.seeds.clone().flat_map(|seed| {
            let run = Run { seed, ..self.run };
            self.kinds.iter().map(move |&kind| Run { kind, ..run })
        });
        let shared = Mutex::new((runs, Summary::default()));
        let lock = || shared.lock().unwrap_or_else(PoisonError::into_inner);
        let next = || {
            let (runs, summary) = &mut *lock();
            let late = self.limit.is_some_and(|limit| begun.elapsed() >= limit);
            let found = self.run.bug.is_some() && !summary.failures.is_empty();
            runs.next().filter(|_| !late && !found)
        };
        let work = || {
            while let Some(run) = next() {
                let outcome = run.play();
                let (_, summary) = &mut *lock();
                summary.add(run, outcome);
                done(summary);
            }
        };
        std::thread::scope(|scope| {
            for _ in 0..self.jobs.max(1) {
                scope.spawn(work);
            }
        });
        let (_, mut summary) = shared.into_inner().unwrap_or_else(PoisonError::into_inner);
        summary.seconds = begun.elapsed().as_secs_f64();
        summary.failures.sort_by_key(|failure| failure.seed);
        summary
    }
}

impl Summary {
    fn add(&mut self, run: Run, outcome: Outcome) {
        self.runs += 1;
        self.entries += outcome.applied;
        self.operations += outcome.operations as u64;
        self.virtual_seconds += outcome.virtual_time.as_secs_f64();
        if let Some(violation) = outcome.violation {
            self.failures.push(FoundViolation {
                seed: run.seed,
                kind: run.kind,
                rule: violation.rule.to_owned(),
                detail: violation.detail,
            });
        }
    }
}
