//! Assertions about refused calls.

use espalier_orchestrator_node::status::ERROR_DOMAIN;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// Returns the code, the reason and the invalid fields of a status.
pub fn parts(status: &Status) -> (Code, String, Vec<String>) {
    let details = status.get_error_details();
    let reason = details.error_info().map(|info| {
        assert_eq!(info.domain, ERROR_DOMAIN);
        info.reason.clone()
    });
    let fields = details
        .bad_request()
        .map(|bad| bad.field_violations.iter().map(|violation| violation.field.clone()).collect());
    (status.code(), reason.unwrap_or_default(), fields.unwrap_or_default())
}

/// Asserts the code and the reason of a status.
pub fn assert_refused(status: &Status, code: Code, reason: &str) {
    let (found_code, found_reason, _) = parts(status);
    assert_eq!((found_code, found_reason.as_str()), (code, reason), "{status:?}");
}

/// Asserts that exactly these fields were invalid.
pub fn assert_invalid(status: &Status, fields: &[&str]) {
    let (code, _, found) = parts(status);
    assert_eq!(code, Code::InvalidArgument, "{status:?}");
    assert_eq!(found, fields, "{status:?}");
}
