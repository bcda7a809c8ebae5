//! The metrics that count what happens. The admin listener adds those that describe the current state.

mod limits;

use std::sync::OnceLock;

use metrics::{counter, describe_counter, describe_gauge, gauge};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};

pub use self::limits::{limit_reached, recent_limits};

const SESSIONS: &str = "espalier_orchestrator_sessions";
const SESSIONS_OPENED: &str = "espalier_orchestrator_sessions_opened_total";
const LAGGARDS: &str = "espalier_orchestrator_laggards_dropped_total";
const EVENTS_DROPPED: &str = "espalier_orchestrator_events_dropped_total";
const ENGINES: &str = "espalier_orchestrator_engines_replaced_total";
const REFUSED: &str = "espalier_orchestrator_calls_refused_total";
const BYSTANDERS: &str = "espalier_orchestrator_bystanders_total";

/// Installs the process's metrics recorder on the first call, and returns the handle that renders
/// its metrics.
pub fn install() -> PrometheusHandle {
    static HANDLE: OnceLock<PrometheusHandle> = OnceLock::new();
    let handle = HANDLE.get_or_init(|| {
        let recorder = PrometheusBuilder::new().build_recorder();
        let handle = recorder.handle();
        if metrics::set_global_recorder(recorder).is_err() {
            tracing::warn!("another metrics recorder is installed: /metrics stays empty");
        }
        describe();
        handle
    });
    handle.clone()
}

fn describe() {
    // Autoscalers and alerts need a value before anything has happened.
    gauge!(SESSIONS).increment(0.0);
    for name in [SESSIONS_OPENED, LAGGARDS, EVENTS_DROPPED, ENGINES] {
        counter!(name).increment(0);
    }
    describe_gauge!(SESSIONS, "Open peer sessions");
    describe_counter!(SESSIONS_OPENED, "Peer sessions opened");
    describe_counter!(LAGGARDS, "Sessions dropped because the peer did not read");
    describe_counter!(EVENTS_DROPPED, "Events dropped because each caused a panic in two engines");
    describe_counter!(BYSTANDERS, "Pages that played without the tree, by reason");
    describe_counter!(ENGINES, "Channel engines replaced after a panic");
    describe_counter!(REFUSED, "Calls refused before they reached a service, by reason");
    describe_counter!(limits::REACHED, "How often clients have reached a limit, by its name");
}

/// Counts one open session until it is dropped.
pub(crate) struct SessionGauge(());

impl SessionGauge {
    pub(crate) fn new() -> Self {
        counter!(SESSIONS_OPENED).increment(1);
        gauge!(SESSIONS).increment(1.0);
        Self(())
    }
}

impl Drop for SessionGauge {
    fn drop(&mut self) {
        gauge!(SESSIONS).decrement(1.0);
    }
}

pub(crate) fn laggard_dropped() {
    counter!(LAGGARDS).increment(1);
}

pub(crate) fn event_dropped() {
    counter!(EVENTS_DROPPED).increment(1);
}

pub(crate) fn engine_replaced() {
    counter!(ENGINES).increment(1);
}

/// Counts a page that plays without the tree.
pub fn bystander(reason: &'static str) {
    counter!(BYSTANDERS, "reason" => reason).increment(1);
}

/// Counts a call that was refused before it reached a service.
pub fn call_refused(reason: &'static str) {
    counter!(REFUSED, "reason" => reason).increment(1);
}
