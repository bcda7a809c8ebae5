//! Hashes this node's replicas, sends the hashes to the other nodes, and runs a [`Comparison`] for
//! each group.

use std::path::{Path, PathBuf};
use std::time::Duration;

use espalier_proto::cluster::v1::StateDigest;
use tokio::time::Instant;

use crate::cluster::NodeGroup;
use crate::error::{Fault, StartError};
use crate::groups::comparison::{Comparison, Difference, Digest, Verdict};
use crate::groups::{LogPosition, Replica, lock};
use crate::handle::ClusterHandle;
use crate::json_file;
use crate::node_status::replace;

/// The file that keeps a node with wrong data from starting again.
const FILE: &str = "difference.json";
/// The shortest pause between two rounds.
const PAUSE: Duration = Duration::from_secs(2);
/// A pause is also this many times as long as the hashing, which takes long with large states.
const REST: u32 = 50;

/// Fails if a majority has differed from this node's data in an earlier run.
pub(crate) fn expect_no_difference(dir: &Path) -> Result<(), StartError> {
    let found = json_file::read::<Difference>(&dir.join(FILE))?;
    found.map_or(Ok(()), |difference| Err(Fault::Outvoted(difference).into()))
}

/// Returns when one of this node's replicas must stop.
pub(crate) async fn compare_states(dir: PathBuf, cluster: ClusterHandle) -> Fault {
    let mut comparisons: Vec<_> =
        cluster.groups.iter().map(|group| Comparison::new(group.group())).collect();
    loop {
        let mut spent = hash(cluster.meta(), &mut comparisons[0]).await;
        for (shard, comparison) in cluster.shards().iter().zip(&mut comparisons[1..]) {
            spent += hash(shard, comparison).await;
        }
        publish(&cluster, &comparisons);
        tokio::time::sleep(PAUSE.max(spent * REST)).await;
        match compare(&cluster, &mut comparisons) {
            Some(Verdict::Outvoted(difference)) => {
                if let Err(error) = json_file::write(&dir.join(FILE), &difference) {
                    tracing::warn!(%error, "the difference cannot be noted for the next start");
                }
                return Fault::Outvoted(difference);
            }
            Some(Verdict::Disputed(difference)) => return Fault::Disputed(difference),
            None => {}
        }
    }
}

/// Hashes a sample of a replica's states on another thread. Returns how long that took.
async fn hash<R: Replica>(group: &NodeGroup<R>, comparison: &mut Comparison) -> Duration {
    let mut states = lock(&group.inner.shared.state).sample();
    states.dedup_by_key(|(at, _)| *at);
    let mut spent = Duration::ZERO;
    for (at, state) in states {
        if comparison.has(at) {
            continue;
        }
        let hashing = tokio::task::spawn_blocking(move || {
            let began = Instant::now();
            (state.hash(), began.elapsed())
        });
        if let Ok((hash, took)) = hashing.await {
            comparison.handle_own(Digest { at, hash: (hash >> 64) as u64 });
            spent += took;
        }
    }
    spent
}

fn publish(cluster: &ClusterHandle, comparisons: &[Comparison]) {
    let digests = cluster.groups.iter().zip(comparisons).flat_map(|(group, comparison)| {
        let group = group.group().0;
        comparison.newest().map(move |Digest { at, hash }| StateDigest {
            group,
            term: at.term,
            index: at.index,
            hash: *hash,
        })
    });
    cluster.status.send_if_modified(|own| replace(&mut own.digests, digests.collect()));
}

fn compare(cluster: &ClusterHandle, comparisons: &mut [Comparison]) -> Option<Verdict> {
    let statuses = cluster.statuses();
    let neighbours = cluster.neighbours.borrow();
    statuses.iter().zip(comparisons).find_map(|(status, comparison)| {
        for (node, neighbour) in neighbours.iter() {
            let sent = neighbour.status.digests.iter().filter(|it| it.group == status.group.0);
            let digests = sent.map(|it| Digest {
                at: LogPosition { term: it.term, index: it.index },
                hash: it.hash,
            });
            comparison.handle_other(*node, digests);
        }
        comparison.poll_verdict(cluster.identity.node, &status.voters)
    })
}
