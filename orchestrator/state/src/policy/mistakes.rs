//! Checks a policy as it was configured, and reports all mistakes, each with the key of its field.

use core::fmt;
use std::collections::BTreeSet;

use super::draft::PolicyDraft;

/// The longest regular expression, in bytes. Browsers apply every expression to every address.
const MOST_EXPRESSION: usize = 200;

/// One mistake in a policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyMistake {
    /// The field, as the API names it.
    pub key: &'static str,
    /// The mistake, as the rest of a sentence that begins with the key.
    pub problem: String,
}

/// Every mistake in a policy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct PolicyError {
    /// The mistakes, at least one.
    pub mistakes: Vec<PolicyMistake>,
}

impl fmt::Display for PolicyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mistakes: Vec<_> = self
            .mistakes
            .iter()
            .map(|mistake| format!("{} {}", mistake.key, mistake.problem))
            .collect();
        write!(f, "the policy has mistakes: {}", mistakes.join("; "))
    }
}

/// A value that has limits: a number, or the length of a list.
pub(super) trait Limited {
    /// Returns the problem if the value exceeds the limits.
    fn beyond(&self, low: u64, high: u64) -> Option<String>;
}

impl<T: Copy + Into<u64>> Limited for Option<T> {
    fn beyond(&self, low: u64, high: u64) -> Option<String> {
        let allowed = (low..=high).contains(&(*self)?.into());
        (!allowed).then(|| format!("must be between {low} and {high}"))
    }
}

impl<T> Limited for Vec<T> {
    fn beyond(&self, _low: u64, high: u64) -> Option<String> {
        let entries = self.len();
        (entries as u64 > high).then(|| format!("has {entries} entries, more than {high}"))
    }
}

/// Returns every mistake in a draft.
pub(super) fn find(draft: &PolicyDraft) -> Vec<PolicyMistake> {
    let mut mistakes = Mistakes::default();
    for (name, problem) in draft.beyond_limits() {
        mistakes.add(name, problem);
    }
    let target_roots = draft.target_roots();
    if draft.max_planned_roots.is_some_and(|most| most < target_roots) {
        let problem = format!("must be at least target_roots, {target_roots}");
        mistakes.add("max_planned_roots", problem);
    }
    mistakes.look_at_budgets(draft);
    mistakes.look_at_sites(draft);
    let mut lengths = draft.viewer_address_parts.iter().map(String::len);
    if lengths.any(|bytes| bytes == 0 || bytes > MOST_EXPRESSION) {
        let problem = format!("must be expressions of 1 to {MOST_EXPRESSION} bytes");
        mistakes.add("viewer_address_parts", problem);
    }
    mistakes.found
}

#[derive(Default)]
struct Mistakes {
    found: Vec<PolicyMistake>,
}

impl Mistakes {
    fn add(&mut self, key: &'static str, problem: String) {
        self.found.push(PolicyMistake { key, problem });
    }

    fn look_at_budgets(&mut self, draft: &PolicyDraft) {
        const KEY: &str = "cdn_budget_by_region";
        let mut regions = BTreeSet::new();
        for budget in &draft.cdn_budget_by_region {
            if !regions.insert(budget.region) {
                self.add(KEY, format!("names region {} twice", budget.region));
            }
            if budget.roots == 0 || budget.roots > 1_000_000 {
                let problem = format!("of region {} must be between 1 and 1000000", budget.region);
                self.add(KEY, problem);
            }
        }
    }

    fn look_at_sites(&mut self, draft: &PolicyDraft) {
        const KEY: &str = "sites";
        let mut subnets = BTreeSet::new();
        for rule in &draft.sites {
            if !subnets.insert(rule.subnet.trunc()) {
                self.add(KEY, format!("names {} twice", rule.subnet.trunc()));
            }
            if rule.site == 0 {
                self.add(
                    KEY,
                    format!("gives {} the site 0, but site numbers start at 1", rule.subnet),
                );
            }
        }
    }
}
