//! The result of one check.

use std::fmt;

use espalier_process::one_line;
use serde::Serialize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Ok,
    /// It works, but with less offload or more delay than it could.
    Advice,
    Problem,
}

#[derive(Debug, Serialize)]
pub(super) struct Finding {
    topic: &'static str,
    pub(super) verdict: Verdict,
    seen: String,
    /// The setting to change.
    change: Option<String>,
}

impl Finding {
    pub(super) fn ok(topic: &'static str, seen: impl Into<String>) -> Self {
        Self { topic, verdict: Verdict::Ok, seen: seen.into(), change: None }
    }

    pub(super) fn advice(
        topic: &'static str,
        seen: impl Into<String>,
        change: impl Into<String>,
    ) -> Self {
        Self { verdict: Verdict::Advice, change: Some(change.into()), ..Self::ok(topic, seen) }
    }

    pub(super) fn problem(
        topic: &'static str,
        seen: impl Into<String>,
        change: impl Into<String>,
    ) -> Self {
        Self { verdict: Verdict::Problem, ..Self::advice(topic, seen, change) }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = match self.verdict {
            Verdict::Ok => "ok",
            Verdict::Advice => "advice",
            Verdict::Problem => "PROBLEM",
        };
        write!(out, "{verdict:9}{:11}{}", self.topic, one_line(&self.seen))?;
        self.change.iter().try_for_each(|change| write!(out, "\n{:20}-> {}", "", one_line(change)))
    }
}
