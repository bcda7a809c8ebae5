//! The timeouts and limits of a group, with the reason for each value.

use std::time::Duration;

use openraft::{Config, ConfigError, SnapshotPolicy};

use crate::groups::Timing;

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
    /// The time limits.
    pub timing: Timing,
    /// A snapshot is due early when the commands since the last one exceed both this number of bytes
    /// and the size of that snapshot.
    pub snapshot_log_bytes: u64,
    /// The most entries kept before a snapshot, so that a follower that is slightly behind
    /// needs no snapshot.
    pub kept_entries: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Settings { timing: Timing::default(), snapshot_log_bytes: 4 << 20, kept_entries: 1_024 }
    }
}

impl Settings {
    /// Returns the settings for a cluster whose nodes answer a request for a vote within this time.
    /// A silent leader is replaced after three to four times as long.
    #[must_use]
    pub fn with_election_timeout(self, timeout_ms: u64) -> Self {
        Settings { timing: Timing { election: Duration::from_millis(timeout_ms) }, ..self }
    }

    /// Returns openraft's configuration for a group with this name.
    ///
    /// # Errors
    ///
    /// When the election timeout is too short for any heartbeat.
    pub fn config(&self, name: String) -> Result<Config, ConfigError> {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let config = Config {
            cluster_name: name,
            heartbeat_interval: ms(self.timing.heartbeat()),
            election_timeout_min: ms(self.timing.election),
            election_timeout_max: ms(self.timing.lease()),
            // A leader without a majority must fall silent, or the nodes that still hear it elect no other.
            quorum_loss_probe_interval: Some(ms(self.timing.lease() * 2)),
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
        let settings = Settings::default().with_election_timeout(0);
        assert!(settings.config("g1".into()).is_err());
    }
}
