//! Tells the operator which limits clients are reaching: by a metric, the log and the node's status.

use core::time::Duration;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Instant;

use metrics::counter;

use crate::lock;

pub(super) const REACHED: &str = "espalier_orchestrator_limits_reached_total";
/// For how long the status names a limit, and the shortest pause between two warnings about one.
const RECENT: Duration = Duration::from_secs(600);

/// When each limit was last reached, and when it was last logged. Like the metrics, this is shared by
/// the whole process.
static LAST: Mutex<BTreeMap<&str, (Instant, Instant)>> = Mutex::new(BTreeMap::new());

/// Notes that a client has reached a limit. `docs/reference/security.md` lists their names.
pub fn limit_reached(limit: &'static str, client: Option<IpAddr>) {
    counter!(REACHED, "limit" => limit).increment(1);
    let now = Instant::now();
    let mut last = lock(&LAST);
    let logged = last.get(limit).map(|(_, logged)| *logged).filter(|logged| now - *logged < RECENT);
    last.insert(limit, (now, logged.unwrap_or(now)));
    drop(last);
    let from = client.map(tracing::field::display);
    tracing::debug!(limit, from, "a limit is reached");
    if logged.is_none() {
        tracing::warn!(limit, "clients are reaching a limit: `espalier status` explains it");
    }
}

/// Returns the names of the limits that were reached lately.
pub fn recent_limits() -> Vec<String> {
    let last = lock(&LAST);
    let recent = last.iter().filter(|(_, (reached, _))| reached.elapsed() < RECENT);
    recent.map(|(limit, _)| (*limit).to_owned()).collect()
}
