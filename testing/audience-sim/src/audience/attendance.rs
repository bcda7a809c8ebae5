//! A native peer's check-ins with the origin's engine, and its answer when it is asked to share.

use std::time::Duration;

use espalier_orchestrator_core::origin::{CheckIn, Verdict};

use super::people::Consent;
use crate::planned::Planned;

#[derive(Debug)]
pub(super) struct Attendance {
    pub(super) verdict: Verdict,
    /// What the next check-in will say.
    pub(super) said: CheckIn,
    due: Duration,
    /// How long after the question the viewer will agree, and when that is.
    agrees_after: Option<Duration>,
    agrees_at: Option<Duration>,
}

impl Attendance {
    pub(super) fn new(said: CheckIn, consent: Consent) -> Self {
        Self {
            verdict: Verdict::default(),
            said: CheckIn { has_agreed: consent.is_given, bytes_from_cdn: Some(0), ..said },
            due: Duration::ZERO,
            agrees_after: consent.after_question,
            agrees_at: None,
        }
    }

    pub(super) fn shares(&self) -> bool {
        self.verdict.is_needed && self.verdict.place == 0 && self.said.has_agreed
    }

    /// Checks in if that is due, or if the viewer has just answered.
    pub(super) fn step(&mut self, world: &mut Planned) {
        let now = world.network.now;
        if self.agrees_at.take_if(|at| now >= *at).is_some() {
            self.said.has_agreed = true;
        } else if now < self.due {
            return;
        }
        self.verdict = world.check_in(self.said);
        self.due = now.saturating_add(self.verdict.again);
        self.said.is_admitted |= self.verdict.place == 0;
        self.said.download_bps = 0;
        if let Some(after) = self.agrees_after.take_if(|_| self.verdict.is_needed) {
            self.agrees_at = Some(now + after);
        }
    }

    pub(super) fn downloaded(&mut self, bytes: u64, bps: u64) {
        self.said.bytes_from_cdn = self.said.bytes_from_cdn.map(|before| before + bytes);
        self.said.download_bps = bps;
    }
}
