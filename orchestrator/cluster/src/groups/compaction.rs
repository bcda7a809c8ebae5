//! Keeps a group's log short.
//!
//! Each round writes a snapshot, and purges what the snapshot before it covers. So a follower that
//! is slightly behind still gets entries, the log holds two rounds at most, and an idle group ends up
//! with no log at all. openraft's own policy counts entries, which range from a few bytes to megabytes.
//!
//! A round lasts for [`ROUND`], or until the log has grown by [`Settings::snapshot_log_bytes`].
//!
//! Invariant: a failed snapshot does not stop the group. The next round tries again.

use std::io;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::WatchReceiver;

use crate::groups::group::Inner;
use crate::groups::{Replica, Settings, SnapshotFile, SnapshotStore, lock};

/// The longest round for each started MiB of the snapshot. A large state is written less often.
const ROUND: Duration = Duration::from_secs(30);

/// Runs until the group stops.
pub(super) async fn run<Rt: AsyncRuntime, R: Replica, S: SnapshotStore>(
    inner: &Inner<Rt, R, S>,
    settings: Settings,
) {
    let log_bytes = || lock(&inner.shared.state).log_bytes;
    let mut applied = inner.applied.clone();
    let (mut purged, mut failed_at) = (None, 0);
    while applied.wait_until(|at| at.map(|at| at.index) > purged).await.is_ok() {
        let (covered, size) = latest(inner).await;
        let due = failed_at + settings.snapshot_log_bytes.max(size);
        let grown = async {
            while log_bytes() <= due {
                applied.changed().await.ok()?;
            }
            Some(())
        };
        let round = ROUND * u32::try_from(1 + (size >> 20)).unwrap_or(u32::MAX);
        if matches!(Rt::timeout(round, grown).await, Ok(None)) {
            return;
        }
        failed_at = match snapshot(inner).await {
            Ok(()) => 0,
            Err(error) => {
                tracing::error!(group = %inner.id, %error, "a snapshot could not be written");
                log_bytes()
            }
        };
        if let Some(upto) = covered
            && inner.raft.trigger().purge_log(upto).await.is_err()
        {
            return;
        }
        purged = covered;
    }
}

/// Writes and publishes a snapshot of the current state, then notifies openraft.
pub(crate) async fn snapshot<Rt: AsyncRuntime, R: Replica, S: SnapshotStore>(
    inner: &Inner<Rt, R, S>,
) -> io::Result<()> {
    let (meta, frozen, covered) = {
        let state = lock(&inner.shared.state);
        let (meta, frozen) = state.freeze();
        (meta, frozen, state.log_bytes)
    };
    if meta.last_log_id.is_none() {
        return Ok(());
    }
    inner.shared.snapshots.write::<Rt, R>(meta, frozen).await?;
    {
        let mut state = lock(&inner.shared.state);
        state.log_bytes = state.log_bytes.saturating_sub(covered);
    }
    inner.raft.trigger().snapshot().await.map_err(|error| io::Error::other(error.to_string()))
}

/// Returns the last index that the latest snapshot covers, and its size in bytes.
async fn latest<Rt: AsyncRuntime, R: Replica, S: SnapshotStore>(
    inner: &Inner<Rt, R, S>,
) -> (Option<u64>, u64) {
    match inner.shared.snapshots.latest::<Rt>().await {
        Ok(Some(latest)) => (latest.meta.last_log_id.map(|id| id.index), latest.snapshot.size()),
        Ok(None) => (None, 0),
        Err(error) => {
            tracing::warn!(group = %inner.id, %error, "the latest snapshot cannot be read");
            (None, 0)
        }
    }
}
