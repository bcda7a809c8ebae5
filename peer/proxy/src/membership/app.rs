//! Decides whether an app runs an agent.

use std::fmt;
use std::time::Duration;

use super::admission::{Consent, Verdict};
use super::obstacle::{Gates, Obstacle};
use super::participation::Unused;
use super::presence::Presence;
use super::retry::Retry;

/// What an app's shell knows at one moment.
#[derive(Debug, Clone, Copy)]
pub struct App {
    /// What the viewer has agreed to.
    pub consent: Consent,
    /// Whether the app is in the background.
    pub is_paused: bool,
    /// Whether the app has changed its settings since the last review.
    pub is_changed: bool,
    /// Whether an agent runs.
    pub has_agent: bool,
    /// Whether the CDN gives this viewer bytes of its own.
    pub is_watermarked: bool,
    /// The answer to the last check-in.
    pub verdict: Option<Verdict>,
    /// The pause after the last setback.
    pub retry: Retry,
}

/// What the shell does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// It starts an agent.
    Join,
    /// It keeps its agent.
    Stay,
    /// It goes on without one.
    Wait,
    /// It ends its agent if it has one, and tells the app why.
    Leave(Departure),
}

/// Why an app's viewer is outside. Its text is for the app.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Departure {
    /// The viewer has not consented.
    NoConsent,
    /// The app is in the background.
    Paused,
    /// The agent has outdated settings.
    Changed,
    /// A reason that pages have too.
    Obstacle(Obstacle),
}

impl App {
    /// Decides the next step.
    pub fn review(&self, presence: &mut Presence, now: Duration) -> Step {
        let unused = presence.participation.poll(now, self.has_agent);
        let gates = Gates {
            is_absent: self.has_agent && presence.is_absent(now),
            is_watermarked: self.is_watermarked,
            unused: unused.filter(|_| self.has_agent),
            is_waiting: self.verdict.is_some_and(Verdict::is_waiting),
            is_needed: self.verdict.is_none_or(|verdict| verdict.is_needed),
        };
        if let Some(departure) = self.departure(&gates) {
            return Step::Leave(departure);
        }
        if self.has_agent {
            return Step::Stay;
        }
        let is_welcome = self.verdict.is_some() && self.retry.is_due(now);
        let is_of_use = unused.is_none() && presence.has_started(now);
        if is_welcome && is_of_use { Step::Join } else { Step::Wait }
    }

    fn departure(&self, gates: &Gates) -> Option<Departure> {
        if self.consent == Consent::Off {
            Some(Departure::NoConsent)
        } else if self.is_paused {
            Some(Departure::Paused)
        } else {
            let is_outdated = self.has_agent && self.is_changed;
            gates.obstacle().map(Departure::Obstacle).or(is_outdated.then_some(Departure::Changed))
        }
    }
}

impl fmt::Display for Departure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::NoConsent => "the viewer has not consented",
            Self::Paused => "the app has paused sharing",
            Self::Changed => "the app has changed its settings",
            Self::Obstacle(obstacle) => text_of(*obstacle),
        })
    }
}

fn text_of(obstacle: Obstacle) -> &'static str {
    match obstacle {
        Obstacle::Absent | Obstacle::Unused(Unused::Idle) => "the player requests no live segments",
        Obstacle::Watermarked => {
            "the tree does not deliver this viewer's bytes: the stream is marked per viewer"
        }
        Obstacle::Unused(Unused::Useless) => {
            "the tree does not deliver the player's segments; check that `source` is the channel's stream"
        }
        Obstacle::Unused(Unused::Late) => "the tree has its segments too late",
        Obstacle::Waiting => "the origin is full, so the player waits",
        Obstacle::NotNeeded => "the origin does not need viewers to share now",
    }
}
