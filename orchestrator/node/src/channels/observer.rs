//! Finds the events of a channel at its owner. It compares the channel's conditions with those that
//! the cluster has recorded, and reports a difference that lasts. So a new owner reports what the
//! previous one could not, and repeats nothing.

use core::time::Duration;
use std::sync::Arc;

use espalier_orchestrator_core::state::ConditionChange;
use espalier_orchestrator_core::{ChannelId, Summary};
use espalier_signer::{OriginState, OriginStatus, SignerStatus};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::channels::directory::{Demand, User};
use crate::credentials::Accounts;
use crate::events::Event;
use crate::registry::Registry;

/// The shortest time between two comparisons.
const INTERVAL: Duration = Duration::from_millis(500);
/// An audience whose uplinks allow less offload than this has none that could fall.
const MIN_POSSIBLE_PERMILLE: u32 = 200;

/// The conditions of a channel. The cluster stores them by these numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// 1: the creation was reported.
    Created = 0,
    /// 1: live, 2: down.
    Origin = 1,
    /// 1: the channel has peers.
    Viewers = 2,
    /// 1: the offload has fallen.
    Offload = 3,
    /// 1: a budget is exceeded.
    Budget = 4,
}

impl Condition {
    /// Returns the change of this condition of a channel to a value.
    pub fn to(self, value: u8, (channel, incarnation): (&ChannelId, u64)) -> ConditionChange {
        ConditionChange { channel: channel.clone(), incarnation, condition: self as u8, value }
    }
}

/// A condition as it is now.
#[derive(Debug, PartialEq)]
struct Finding {
    condition: Condition,
    value: u8,
    /// How many seconds the value must last until it is reported.
    lasts: u64,
    /// The type and the text of the event; `None`: the condition changes without one.
    event: Option<(&'static str, String)>,
}

impl Finding {
    fn new(
        (condition, value): (Condition, u8),
        lasts: u64,
        kind: &'static str,
        text: String,
    ) -> Self {
        Self { condition, value, lasts, event: Some((kind, text)) }
    }
}

fn of_origin(origin: &OriginStatus) -> Option<Finding> {
    let (lasts, value, kind, text) = match origin.state {
        OriginState::Starting => return None,
        OriginState::Live => (0, 1, "channel.live", "the origin is live"),
        OriginState::Ended => (0, 2, "channel.down", "the stream has ended"),
        OriginState::Frozen => (5, 2, "channel.down", "the origin is frozen"),
        OriginState::Unreachable => (5, 2, "channel.down", "the origin is unreachable"),
        OriginState::Invalid => (5, 2, "channel.down", "the origin is invalid"),
    };
    let text = match origin.problem.as_str() {
        "" => text.to_owned(),
        problem => format!("{text}: {problem}"),
    };
    Some(Finding::new((Condition::Origin, value), lasts, kind, text))
}

fn of_viewers(view: &Summary) -> Finding {
    let (lasts, value, kind, text) = match view.audience.peers {
        0 => (2, 0, "viewer.last", "the last viewer has left"),
        _ => (0, 1, "viewer.first", "the first viewer has joined"),
    };
    Finding::new((Condition::Viewers, value), lasts, kind, text.to_owned())
}

/// The offload has fallen below half of what is possible, and has recovered at three quarters.
fn of_offload(view: &Summary) -> Option<Finding> {
    let offload = view.audience.offload_permille;
    let possible = view.possible_offload.as_ref().map_or(0, |offload| offload.permille);
    let text =
        format!("the offload is {} %, and the uplinks allow {} %", offload / 10, possible / 10);
    let finding = |value, kind| Finding::new((Condition::Offload, value), 30, kind, text);
    if possible < MIN_POSSIBLE_PERMILLE {
        let event = None;
        Some(Finding { event, ..finding(0, "") })
    } else if offload * 2 < possible {
        Some(finding(1, "offload.fell"))
    } else {
        (offload * 4 >= possible * 3).then(|| finding(0, "offload.recovered"))
    }
}

fn of_budgets(view: &Summary) -> Finding {
    let (value, kind, text) = match view.exceeded_budgets().first() {
        Some(budget) => {
            let roots = budget.roots;
            let limit = budget.limit;
            let text = format!("the CDN feeds {roots} streams, and the policy allows {limit}");
            (1, "budget.exceeded", text)
        }
        None => (0, "budget.kept", "the CDN feeds no more than the policy allows".to_owned()),
    };
    Finding::new((Condition::Budget, value), 10, kind, text)
}

/// Observes one channel.
pub(crate) struct Observer {
    pub registry: Arc<Registry>,
    pub channel: ChannelId,
    pub incarnation: u64,
    pub demand: Demand,
    pub signer: watch::Receiver<SignerStatus>,
    pub view: watch::Receiver<Summary>,
}

/// The values that differ from the recorded ones, and since when.
type Differences = Vec<((Condition, u8), Instant)>;

impl Observer {
    /// Runs until the channel's actor or its signer has ended. A channel without changes costs no
    /// time.
    pub(crate) async fn run(mut self) {
        let mut accounts = self.registry.follow_accounts();
        let mut differences = Differences::new();
        let mut reading = None;
        loop {
            let is_wanted = self.is_origin_wanted(&accounts.borrow_and_update());
            if is_wanted != reading.is_some() {
                reading = is_wanted.then(|| self.demand.count(User::Watcher));
            }
            differences = Box::pin(self.compare(&differences)).await;
            tokio::time::sleep(INTERVAL).await;
            if differences.is_empty() && Box::pin(self.changed(&mut accounts)).await.is_err() {
                return;
            }
        }
    }

    async fn changed(
        &mut self,
        accounts: &mut watch::Receiver<Arc<Accounts>>,
    ) -> Result<(), watch::error::RecvError> {
        tokio::select! {
            changed = self.view.changed() => changed,
            changed = self.signer.changed() => changed,
            changed = accounts.changed() => changed,
        }
    }

    /// Whether a webhook asks for the events of this channel's origin by name.
    fn is_origin_wanted(&self, accounts: &Accounts) -> bool {
        accounts.stored.webhooks.iter().any(|webhook| {
            let mut types = webhook.types.iter();
            types.any(|kind| kind == "channel.live" || kind == "channel.down")
                && webhook.grant.reaches(&self.channel)
        })
    }

    fn findings(&mut self) -> Vec<Finding> {
        let mut findings = Vec::from_iter(of_origin(&self.signer.borrow_and_update().origin));
        let view = self.view.borrow_and_update();
        // Otherwise the actor has not published a view yet.
        if view.stripes > 0 {
            findings.extend([of_viewers(&view), of_budgets(&view)]);
            findings.extend(of_offload(&view));
        }
        findings
    }

    /// Reports the differences that have lasted, and returns all that it has found.
    async fn compare(&mut self, before: &Differences) -> Differences {
        let mut differences = Differences::new();
        let Some(recorded) = self.registry.conditions(&self.channel) else {
            return differences;
        };
        for finding in self.findings() {
            let found = (finding.condition, finding.value);
            if recorded[finding.condition as usize] == finding.value {
                continue;
            }
            let since = before.iter().find(|(known, _)| *known == found);
            let since = since.map_or_else(Instant::now, |(_, since)| *since);
            differences.push((found, since));
            if since.elapsed().as_secs() >= finding.lasts {
                self.report(finding).await;
            }
        }
        differences
    }

    async fn report(&self, finding: Finding) {
        let channel = &self.channel;
        let event = finding.event.map(|(kind, text)| Event::new(kind, &text).of_channel(channel));
        let change = finding.condition.to(finding.value, (channel, self.incarnation));
        if let Err(error) = self.registry.record_change(event, change).await {
            tracing::debug!(%channel, %error, "an event is not stored yet");
        }
    }
}

#[cfg(test)]
mod tests {
    use espalier_orchestrator_core::PossibleOffload;

    use super::*;

    #[test]
    fn the_offload_falls_below_half_of_the_possible_and_recovers_at_three_quarters() {
        for (offload, possible, expect) in [
            (399, 800, Some((1, Some("offload.fell")))),
            (400, 800, None),
            (600, 800, Some((0, Some("offload.recovered")))),
            (0, 199, Some((0, None))),
        ] {
            let mut view = Summary::default();
            view.audience.offload_permille = offload;
            view.possible_offload =
                Some(PossibleOffload { permille: possible, losses: Vec::new() });
            let found = of_offload(&view)
                .map(|finding| (finding.value, finding.event.map(|event| event.0)));
            assert_eq!(found, expect, "{offload} of {possible}");
        }
    }
}
