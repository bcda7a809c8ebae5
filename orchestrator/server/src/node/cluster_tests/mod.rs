//! Tests with several nodes in one process. They use real connections and a cluster whose
//! leadership the test controls.

mod changes;
mod cluster;
mod streams;

#[path = "../../../tests/node/support.rs"]
#[expect(dead_code, reason = "the tests from outside use the rest")]
mod support;
