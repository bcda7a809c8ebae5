//! Turns errors and panics into results for C, and keeps their texts.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::{ESPALIER_ERROR_ARGUMENT, ESPALIER_ERROR_HANDLE, ESPALIER_ERROR_INTERNAL};

thread_local! {
    static LAST: RefCell<String> = const { RefCell::new(String::new()) };
}

#[derive(Debug)]
pub(crate) struct Failure {
    code: i32,
    text: String,
}

impl Failure {
    pub(crate) fn argument(text: impl Into<String>) -> Self {
        Self { code: ESPALIER_ERROR_ARGUMENT, text: text.into() }
    }

    pub(crate) fn handle() -> Self {
        let text = "the viewer was never started, or has been stopped".to_owned();
        Self { code: ESPALIER_ERROR_HANDLE, text }
    }

    pub(crate) fn of(code: i32, error: &dyn std::error::Error) -> Self {
        Self { code, text: espalier_peer::error_chain(error) }
    }
}

/// Makes a call, and returns its result or the code of its error.
pub(crate) fn guarded(call: impl FnOnce() -> Result<i32, Failure>) -> i32 {
    let result = catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("a panic");
        Err(Failure {
            code: ESPALIER_ERROR_INTERNAL,
            text: format!("libespalier has a bug: {text}"),
        })
    });
    result.unwrap_or_else(|Failure { code, text }| {
        // A thread that is ending has no variables any more.
        drop(LAST.try_with(|last| last.replace(text)));
        code
    })
}

pub(crate) fn last() -> String {
    LAST.try_with(|last| last.borrow().clone()).unwrap_or_default()
}
