//! Sends the heartbeats of all groups at the same moments, so that an idle node wakes once for all of them.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::groups::Leadership;
use crate::managed_group::ManagedGroup;

/// Runs until all groups have stopped.
pub(crate) async fn send_heartbeats(groups: Arc<[Arc<dyn ManagedGroup>]>, interval: Duration) {
    let start = Instant::now();
    let each = groups.iter().map(|group| async {
        group.stop_heartbeat_timer();
        let mut moments = interval_at(start, interval);
        moments.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            moments.tick().await;
            match group.leadership() {
                Leadership::Follower { .. } => {}
                Leadership::Stopped => return,
                Leadership::Leader { .. } | Leadership::Preparing { .. } | Leadership::Unknown => {
                    group.heartbeat().await;
                }
            }
        }
    });
    join_all(each.collect::<Vec<_>>()).await;
}
