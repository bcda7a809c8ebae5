//! The metrics of the records.

use metrics::{counter, describe_counter, describe_gauge, gauge};

const MEASUREMENTS_DROPPED: &str = "espalier_orchestrator_measurements_dropped_total";
const RECORDS_FAILING: &str = "espalier_orchestrator_records_failing";

pub(crate) fn describe() {
    // Alerts need a value before anything has happened.
    counter!(MEASUREMENTS_DROPPED).increment(0);
    describe_counter!(MEASUREMENTS_DROPPED, "Measurements discarded as implausible or late");
    describe_gauge!(RECORDS_FAILING, "1 while the records of viewers cannot be stored");
}

pub(crate) fn measurement_dropped() {
    counter!(MEASUREMENTS_DROPPED).increment(1);
}

pub(crate) fn records_failing(is_failing: bool) {
    gauge!(RECORDS_FAILING).set(u8::from(is_failing));
}
