//! Shows the result of `espalier channel check` as text and as JSON. Scripts depend on the JSON.

use espalier_process::one_line;
use espalier_proto::v1;
use serde::Serialize;

/// The output of `espalier channel check --format json`.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct CheckRecord<'a> {
    peers_checked: u32,
    findings: Vec<FindingRecord<'a>>,
}

#[derive(Debug, Clone, Serialize)]
struct FindingRecord<'a> {
    invariant: &'a str,
    peer: &'a str,
    track: &'a str,
    detail: &'a str,
}

impl<'a> From<&'a v1::CheckTopologyResponse> for CheckRecord<'a> {
    fn from(wire: &'a v1::CheckTopologyResponse) -> Self {
        let findings = wire
            .findings
            .iter()
            .map(|found| FindingRecord {
                invariant: &found.invariant,
                peer: &found.peer,
                track: &found.track,
                detail: &found.detail,
            })
            .collect();
        Self { peers_checked: wire.peers_checked, findings }
    }
}

/// Formats the findings of a check, one line each.
pub(crate) fn check_text(name: &str, answer: &v1::CheckTopologyResponse) -> String {
    if answer.findings.is_empty() {
        return format!("{name}: every invariant holds ({} peers checked)", answer.peers_checked);
    }
    answer
        .findings
        .iter()
        .map(|found| {
            let place: Vec<&str> = [&found.track, &found.peer]
                .into_iter()
                .map(String::as_str)
                .filter(|word| !word.is_empty())
                .collect();
            let line = format!("{}: {}: {}", found.invariant, place.join("/"), found.detail);
            one_line(&line).into_owned()
        })
        .collect::<Vec<_>>()
        .join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_a_line_each() {
        let finding = v1::Finding {
            invariant: "budget".into(),
            peer: "aa".into(),
            track: "video".into(),
            detail: "3 children, 2 fit".into(),
        };
        let whole = v1::Finding {
            invariant: "acyclic".into(),
            detail: "x".into(),
            ..v1::Finding::default()
        };
        let answer = v1::CheckTopologyResponse { findings: vec![finding, whole], peers_checked: 3 };
        assert_eq!(
            check_text("news", &answer),
            "budget: video/aa: 3 children, 2 fit\nacyclic: : x"
        );
        assert_eq!(
            check_text("news", &v1::CheckTopologyResponse { findings: vec![], peers_checked: 3 }),
            "news: every invariant holds (3 peers checked)"
        );
    }
}
