//! Reduces a stream of topologies to the differences between them. In a large audience, only a
//! small part changes at a time.

use std::collections::HashMap;

use espalier_proto::v1;
use futures::{Stream, StreamExt as _};
use tonic::Status;

/// Returns the first topology in full, and after it only the differences from the previous one.
pub(super) fn only_changes(
    states: impl Stream<Item = Result<v1::Topology, Status>>,
) -> impl Stream<Item = Result<v1::Topology, Status>> {
    let mut last = None::<v1::Topology>;
    states.map(move |state| {
        let state = state?;
        let sent = match &last {
            Some(before) => difference(before, &state),
            None => state.clone(),
        };
        last = Some(state);
        Ok(sent)
    })
}

fn difference(before: &v1::Topology, now: &v1::Topology) -> v1::Topology {
    let mut old: HashMap<_, _> = before.nodes.iter().map(|node| (key(node), node)).collect();
    let mut nodes = Vec::new();
    for node in &now.nodes {
        if old.remove(&key(node)) != Some(node) {
            nodes.push(node.clone());
        }
    }
    let gone = old.into_keys().map(|(peer, track, stripe)| v1::Place {
        peer: peer.to_owned(),
        track: track.to_owned(),
        stripe,
    });
    v1::Topology { generation: now.generation, nodes, partial: true, gone: gone.collect() }
}

fn key(node: &v1::Node) -> (&str, &str, u32) {
    (&node.peer, &node.track, node.stripe)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topology(nodes: &[(&str, u32, u32)]) -> v1::Topology {
        let nodes = nodes.iter().map(|(peer, stripe, depth)| v1::Node {
            peer: (*peer).to_owned(),
            stripe: *stripe,
            depth: *depth,
            ..v1::Node::default()
        });
        v1::Topology { nodes: nodes.collect(), ..v1::Topology::default() }
    }

    #[tokio::test]
    async fn only_the_first_topology_is_complete() {
        let states = [
            topology(&[("a", 0, 1), ("a", 1, 2), ("b", 0, 2)]),
            topology(&[("a", 0, 1), ("a", 1, 3), ("c", 0, 2)]),
            topology(&[("a", 0, 1), ("a", 1, 3), ("c", 0, 2)]),
        ];
        let stream = futures::stream::iter(states.clone().map(Ok));
        let sent: Vec<_> = only_changes(stream).map(Result::unwrap).collect().await;
        assert_eq!(sent[0], states[0]);
        let changed = v1::Topology {
            partial: true,
            gone: vec![v1::Place { peer: "b".to_owned(), ..v1::Place::default() }],
            ..topology(&[("a", 1, 3), ("c", 0, 2)])
        };
        assert_eq!(sent[1], changed);
        let nothing = v1::Topology { partial: true, ..v1::Topology::default() };
        assert_eq!(sent[2], nothing);
    }
}
