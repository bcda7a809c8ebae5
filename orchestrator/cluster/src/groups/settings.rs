//! The timeouts and limits of a group, with the reason for each value.

use openraft::{Config, ConfigError, SnapshotPolicy};

/// The size limit of a command in bytes. The network splits messages by size, so this also bounds a
/// message.
pub const MAX_COMMAND: usize = 16 << 20;
/// The maximum number of entries in one append to a follower.
const PAYLOAD_ENTRIES: u64 = 256;

/// The timing and the snapshot sizes of a group.
///
/// The timeouts are long. A killed leader is detected by its connections (see
/// [`crate::groups::leader_replacement`]), so the timeouts only matter for hosts that fall silent. A
/// slow disk must not look like such a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The interval between a leader's heartbeats, in milliseconds.
    pub heartbeat_ms: u64,
    /// The shortest silence after which a follower becomes a candidate, in milliseconds.
    pub election_min_ms: u64,
    /// The longest such silence, and the length of a leader's lease, in milliseconds.
    pub election_max_ms: u64,
    /// A snapshot is due when the commands since the last one exceed both this number of bytes and
    /// the size of that snapshot.
    pub snapshot_log_bytes: u64,
    /// The number of entries kept before a snapshot, so that a follower that is slightly behind
    /// needs no snapshot.
    pub kept_entries: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            heartbeat_ms: 100,
            election_min_ms: 300,
            election_max_ms: 600,
            snapshot_log_bytes: 64 << 20,
            kept_entries: 1_024,
        }
    }
}

impl Settings {
    /// Returns the settings for a cluster whose nodes answer a request for a vote within this time.
    /// Otherwise no leader can be elected. A silent leader is replaced after one to four times as long.
    #[must_use]
    pub fn with_election_timeout(self, timeout_ms: u64) -> Self {
        Settings {
            heartbeat_ms: timeout_ms / 3,
            election_min_ms: timeout_ms,
            election_max_ms: 2 * timeout_ms,
            ..self
        }
    }

    /// Returns openraft's configuration for a group with this name.
    ///
    /// # Errors
    ///
    /// When the timing is inconsistent. The heartbeat must be shorter than the minimum timeout, and
    /// that shorter than the maximum.
    pub fn config(&self, name: String) -> Result<Config, ConfigError> {
        let config = Config {
            cluster_name: name,
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_min_ms,
            election_timeout_max: self.election_max_ms,
            // A node that returns after a partition must not force a new term on the others.
            enable_pre_vote: Some(true),
            // Nor must a leader that was restarted.
            enable_leader_restore: Some(false),
            // A node may run with an older copy of its data, although operators are told not to do
            // that. Otherwise the leaders would never send it the lost entries, and a group that is
            // handed over to it would accept no changes.
            allow_log_reversion: Some(true),
            // The group task triggers snapshots by bytes, which openraft does not count.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: self.kept_entries,
            purge_batch_size: self.kept_entries.clamp(1, 256),
            max_payload_entries: PAYLOAD_ENTRIES,
            // This covers the transfer of a whole snapshot over a slow connection.
            install_snapshot_timeout: 600_000,
            backoff: Some("20ms 50ms 100ms ...500ms".to_owned()),
            ..Config::default()
        };
        config.validate()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restarted_leader_never_resumes_its_term() {
        let config = Settings::default().config("g1".into()).unwrap();
        assert_eq!(config.enable_leader_restore, Some(false));
        assert_eq!(config.enable_pre_vote, Some(true));
    }

    #[test]
    fn timing_out_of_order_is_refused() {
        let settings = Settings { heartbeat_ms: 700, ..Settings::default() };
        assert!(settings.config("g1".into()).is_err());
    }
}
