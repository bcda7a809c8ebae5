//! Checks a policy before a channel gets it.

use espalier_orchestrator_core::{Policy, PolicyDraft};
use espalier_proto::convert::{Faults, Violation};

use super::ChannelError;

/// Checks a policy. Violations name the fields as the API's `Channel` does.
pub fn check_policy(draft: &PolicyDraft) -> Result<Policy, ChannelError> {
    let mut faults = Faults::default();
    let policy = Policy::validate(draft).map_err(|error| {
        let violations = error.mistakes.into_iter().map(|mistake| Violation {
            field: format!("channel.policy.{}", mistake.key),
            problem: mistake.problem,
        });
        ChannelError::Invalid(violations.collect())
    })?;
    for (row, part) in draft.viewer_address_parts.iter().enumerate() {
        if regex::Regex::new(part).is_err() {
            let field = format_args!("channel.policy.viewer_address_parts[{row}]");
            faults.add(field, "is not a valid regular expression");
        }
    }
    faults.result(Some(policy)).map_err(ChannelError::Invalid)
}
