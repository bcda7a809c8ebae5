//! Sends the heartbeats of all groups at the same moments, so that an idle node wakes once for all of them.
//! At those moments, a follower also checks whether its leader has fallen silent.

use std::sync::Arc;

use futures::future::join_all;
use openraft::{AsyncRuntime, Instant as _};

use crate::groups::{Leadership, Timing};
use crate::managed_group::ManagedGroup;

/// Runs until all groups have stopped.
pub async fn send_heartbeats<Rt: AsyncRuntime>(
    groups: Arc<[Arc<dyn ManagedGroup>]>,
    timing: Timing,
) {
    let (start, interval) = (Rt::Instant::now(), timing.heartbeat());
    let just_expired = timing.lease()..timing.lease() + interval;
    let each = groups.iter().map(|group| async {
        group.stop_heartbeat_timer();
        let mut next = start;
        loop {
            match group.leadership() {
                // openraft would wait for up to another lease. The nodes' moments differ, which spreads
                // their attempts just as well.
                Leadership::Follower { .. } if just_expired.contains(&group.leader_silence()) => {
                    let _stopped = group.elect().await;
                }
                Leadership::Follower { .. } => {}
                Leadership::Stopped => return,
                Leadership::Leader { .. } | Leadership::Preparing { .. } | Leadership::Unknown => {
                    group.heartbeat().await;
                }
            }
            while next <= Rt::Instant::now() {
                next += interval;
            }
            Rt::sleep_until(next).await;
        }
    });
    join_all(each.collect::<Vec<_>>()).await;
}
