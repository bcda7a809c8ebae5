//! Hands a node's leaderships over before it stops.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::groups::RaftNodeId;
use crate::groups::balance::{led_groups, plan_moves};
use tokio::time::{Instant, sleep};

use crate::groups::Leadership;
use crate::handle::ClusterHandle;

/// The pause before the groups are checked again.
const PAUSE: Duration = Duration::from_millis(50);

impl ClusterHandle {
    /// Announces that this node is about to stop, and transfers its leaderships to other nodes, if
    /// any can take them. Meanwhile this node accepts no new leadership.
    pub async fn hand_over(&self) {
        self.status.send_modify(|own| own.stopping = true);
        let until = Instant::now() + self.timing().answer();
        let runs = || self.groups.iter().any(|group| group.leadership() != Leadership::Stopped);
        while runs() && !self.others_lead_all() {
            let eligible = self.may_lead(&self.meta_client.state());
            if eligible.is_empty() {
                tracing::info!("no other node can take over this node's leaderships");
                return;
            }
            self.move_all(&eligible).await;
            if Instant::now() > until {
                tracing::warn!("some leaderships were not handed over in time");
                return;
            }
            sleep(PAUSE).await;
        }
    }

    /// Returns the number of groups that this node leads.
    #[must_use]
    pub fn leads(&self) -> usize {
        let me = Some(self.identity.node);
        let groups = self.groups.iter();
        groups.filter(|group| group.status().leader == me).count()
    }

    fn others_lead_all(&self) -> bool {
        let me = self.identity.node;
        let mut groups = self.groups.iter();
        groups.all(|group| group.status().leader.is_some_and(|leader| leader != me))
    }

    async fn move_all(&self, eligible: &BTreeSet<RaftNodeId>) {
        // This node cannot move a leader that runs elsewhere.
        let led = led_groups(self.identity.node, &self.statuses(), |_| BTreeSet::new());
        for step in plan_moves(&led, eligible, led.len()) {
            if let Some(group) = self.group(step.group) {
                group.transfer(step.to).await;
            }
        }
    }
}
