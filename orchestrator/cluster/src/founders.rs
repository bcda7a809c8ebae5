//! Decides whether a founder with an empty disk may start: it asks the other founders until enough
//! have answered.
//!
//! The rule itself is in `groups::founding`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use openraft::AsyncRuntime;

use crate::cluster_network::{ClusterNetwork, FounderReply};
use crate::error::StartError;
use crate::groups::RaftNodeId;
use crate::groups::founding::{StartDecision, start_decision};
use crate::identity::Identity;
use crate::waiting::Waiting;

/// The pause between two rounds of questions.
const PAUSE: Duration = Duration::from_millis(200);

/// Another founder's `bootstrap` list, which differs from this node's.
#[derive(Debug, Clone)]
pub struct OtherList {
    address: String,
    list: Vec<String>,
}

impl OtherList {
    /// Takes the list of `node`. The node's address is in it at the position that its id names.
    pub(crate) fn of(node: RaftNodeId, list: Vec<String>) -> Self {
        let place = usize::try_from(node).unwrap_or(0).checked_sub(1);
        let address = place.and_then(|place| list.get(place)).cloned();
        Self { address: address.unwrap_or_default(), list }
    }

    fn differs_from(self, own: &[String]) -> StartError {
        StartError::ListsDiffer {
            own: own.join(", "),
            address: self.address,
            other: self.list.join(", "),
        }
    }
}

/// Returns when this node may start. `other_list` returns a list that another founder has sent.
///
/// # Errors
///
/// When the node had data and lost them, was removed, or has a different `bootstrap` list than
/// another founder.
pub async fn may_begin<N: ClusterNetwork>(
    network: &N,
    founders: &BTreeMap<RaftNodeId, String>,
    identity: &Identity,
    waiting: &Waiting,
    other_list: impl Fn() -> Option<OtherList>,
) -> Result<(), StartError> {
    let (me, nodes) = (identity.node, founders.keys().copied().collect());
    let list: Vec<String> = founders.values().cloned().collect();
    loop {
        if let Some(other) = other_list() {
            return Err(other.differs_from(&list));
        }
        let others = founders.iter().filter(|(node, _)| **node != me);
        let asked = others.map(|(node, address)| async {
            let asking = network.ask_founder(identity, &list, *node, address);
            let answer = N::Runtime::timeout(network.timing().silence(), asking).await;
            let answer = answer.unwrap_or_else(|_elapsed| Err("it does not answer".to_owned()));
            (*node, answer)
        });
        let answers: BTreeMap<RaftNodeId, FounderReply> =
            join_all(asked).await.into_iter().collect();
        for (node, answer) in &answers {
            if let Ok((_, other)) = answer
                && !other.is_empty()
                && *other != list
            {
                let other = OtherList { address: founders[node].clone(), list: other.clone() };
                return Err(other.differs_from(&list));
            }
        }
        let replies = answers.iter();
        let known = replies.filter_map(|(node, reply)| Some((*node, reply.as_ref().ok()?.0)));
        match start_decision(&nodes, me, &known.collect()) {
            StartDecision::Start => return Ok(()),
            StartDecision::DataLost => return Err(StartError::DataLost { node: me }),
            StartDecision::Removed => return Err(StartError::Removed { node: me }),
            StartDecision::Wait(missing) => waiting.set(describe(&missing, founders, &answers)),
        }
        N::Runtime::sleep(PAUSE).await;
    }
}

fn describe(
    missing: &BTreeSet<RaftNodeId>,
    founders: &BTreeMap<RaftNodeId, String>,
    answers: &BTreeMap<RaftNodeId, FounderReply>,
) -> String {
    let each = missing.iter().map(|node| {
        let why = match answers.get(node) {
            Some(Err(why)) => why.as_str(),
            _ => "it has data, but needs a majority to find out whether this node had data too",
        };
        format!("node {node} at {} ({why})", founders[node])
    });
    let each: Vec<_> = each.collect();
    format!(
        "to start with an empty disk until it has heard from {}. If most nodes have lost their data, move the data of \
         the others away too, start all of them, and run `espalier cluster restore BACKUP`",
        each.join(" and from ")
    )
}
