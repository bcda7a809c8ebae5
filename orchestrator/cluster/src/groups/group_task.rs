//! A group's background task. It publishes the current leadership, and writes a snapshot when the
//! log has grown enough.
//!
//! Invariant: the task ends when the group stops, and then publishes [`Leadership::Stopped`].
//!
//! Invariant: a failed snapshot does not stop the group. It is retried when the log has grown by
//! another eighth.

use std::io;
use std::sync::Arc;

use openraft::async_runtime::{Select2, WatchReceiver, WatchSender};
use openraft::type_config::alias::WatchSenderOf;
use openraft::{AsyncRuntime, ServerState};

use crate::groups::group::Inner;
use crate::groups::{
    Leadership, LogPosition, RaftNodeId, Replica, Settings, SnapshotFile, SnapshotStore, Types,
    lock,
};

pub(crate) fn spawn<Rt: AsyncRuntime, R: Replica, S: SnapshotStore>(
    inner: &Arc<Inner<Rt, R, S>>,
    settings: Settings,
    leadership: WatchSenderOf<Types<Rt>, Leadership>,
) {
    let inner = Arc::clone(inner);
    // Drop the handle: the task ends with the group.
    drop(Rt::spawn(run(inner, settings, leadership)));
}

async fn run<Rt: AsyncRuntime, R: Replica, S: SnapshotStore>(
    inner: Arc<Inner<Rt, R, S>>,
    settings: Settings,
    leadership: WatchSenderOf<Types<Rt>, Leadership>,
) {
    // This needs the full metrics. The server metrics combine the vote on disk with the known
    // leader, so with a slow disk they would show a new leader under an old term.
    let mut metrics = inner.raft.metrics();
    let mut applied = inner.applied.clone();
    let mut heard = lock(&inner.heard).subscribe();
    let mut due = settings.snapshot_log_bytes.max(latest_size(&inner).await);
    loop {
        let now = {
            let metrics = metrics.borrow_and_update();
            let applied = *applied.borrow_and_update();
            let (term, leader) = *heard.borrow_and_update();
            // openraft reports a new term only after it has stored it, which a full disk prevents.
            // The node's sessions and calls must reach the new leader all the same.
            match term > metrics.current_term {
                true => Leadership::Follower { leader, term },
                false => leadership_of(
                    inner.node,
                    metrics.state,
                    metrics.current_leader,
                    metrics.current_term,
                    applied,
                ),
            }
        };
        leadership.send_if_different(now);
        if lock(&inner.shared.state).log_bytes > due {
            due = match snapshot(&inner).await {
                Ok(()) => settings.snapshot_log_bytes.max(latest_size(&inner).await),
                Err(error) => {
                    tracing::error!(group = %inner.id, %error, "a snapshot could not be written");
                    due + due / 8
                }
            };
        }
        let own = Rt::select2(metrics.changed(), applied.changed());
        match Rt::select2(own, heard.changed()).await {
            Select2::First(Select2::First(Err(_)) | Select2::Second(Err(_))) => break,
            Select2::First(_) | Select2::Second(_) => {}
        }
    }
    leadership.send_if_different(Leadership::Stopped);
}

fn leadership_of(
    me: RaftNodeId,
    state: ServerState,
    leader: Option<RaftNodeId>,
    term: u64,
    applied: Option<LogPosition>,
) -> Leadership {
    if state == ServerState::Leader {
        return match applied {
            Some(at) if at.term == term => Leadership::Leader { term },
            Some(_) | None => Leadership::Preparing { term },
        };
    }
    match leader {
        Some(leader) if leader != me => Leadership::Follower { leader, term },
        Some(_) | None => Leadership::Unknown,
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

async fn latest_size<Rt: AsyncRuntime, R: Replica, S: SnapshotStore>(
    inner: &Inner<Rt, R, S>,
) -> u64 {
    match inner.shared.snapshots.latest::<Rt>().await {
        Ok(latest) => latest.map_or(0, |latest| latest.snapshot.size()),
        Err(error) => {
            tracing::warn!(group = %inner.id, %error, "the latest snapshot cannot be read");
            0
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_leads_once_its_first_entry_is_applied() {
        let at = |term| Some(LogPosition { term, index: 9 });
        let table = [
            (ServerState::Leader, Some(1), at(5), Leadership::Leader { term: 5 }),
            (ServerState::Leader, Some(1), at(4), Leadership::Preparing { term: 5 }),
            (ServerState::Leader, None, None, Leadership::Preparing { term: 5 }),
            (ServerState::Follower, Some(2), at(5), Leadership::Follower { leader: 2, term: 5 }),
            (ServerState::Learner, Some(2), None, Leadership::Follower { leader: 2, term: 5 }),
            (ServerState::Candidate, None, at(4), Leadership::Unknown),
            (ServerState::Follower, Some(1), at(4), Leadership::Unknown),
        ];
        for (state, leader, applied, expected) in table {
            assert_eq!(
                leadership_of(1, state, leader, 5, applied),
                expected,
                "{state:?} {leader:?}"
            );
        }
    }
}
