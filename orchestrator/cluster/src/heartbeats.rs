//! Sends the heartbeats of all groups at the same moments, and turns their own timers off while all is well.
//!
//! openraft wakes each group fifty times a second, to check whether a heartbeat or an election is due. That
//! would be most of an idle node's work. A group gets its timer back after it has been out of touch for one
//! election timeout. A follower waits for three before it stands, so no election is delayed.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::groups::Leadership;
use crate::leader_contact::LeaderContact;
use crate::managed_group::ManagedGroup;

/// Runs until all groups have stopped.
pub(crate) async fn send_heartbeats(
    groups: Arc<[Arc<dyn ManagedGroup>]>,
    contact: LeaderContact,
    election_timeout: Duration,
) {
    let start = Instant::now();
    let each = groups.iter().map(|group| async {
        let mut moments = interval_at(start, election_timeout / 2);
        moments.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            moments.tick().await;
            let (leads, is_in_touch) = match group.leadership() {
                Leadership::Leader { .. } => (true, group.leads_a_majority(election_timeout)),
                Leadership::Follower { .. } => {
                    (false, contact.is_recent(group.group(), election_timeout))
                }
                Leadership::Preparing { .. } | Leadership::Unknown => (false, false),
                Leadership::Stopped => return,
            };
            group.set_timer(!is_in_touch);
            if leads {
                group.heartbeat().await;
            }
        }
    });
    join_all(each.collect::<Vec<_>>()).await;
}
