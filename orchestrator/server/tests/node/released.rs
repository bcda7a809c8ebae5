//! Replays the recorded session of a released peer against the current node.

use espalier_orchestrator::NodeConfig;
use espalier_proto::v1;
use espalier_proto::v1::node_message::Kind;
use espalier_proto::v1::peer_message::Kind as FromPeer;
use prost::Message as _;

use crate::support::{FakePeer, TestNode, open, origin, until};

/// The id of the child in the recording.
const CHILD: u64 = 0x2f59_3f4c_6e31_681e;

/// Returns the messages that the peer sent, in order.
fn recorded(text: &str) -> Vec<FromPeer> {
    let lines = text.lines().filter_map(|line| line.strip_prefix("peer "));
    let messages = lines.map(|line| {
        let bytes: Vec<u8> = (0..line.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&line[at..at + 2], 16).unwrap())
            .collect();
        let message = v1::PeerMessage::decode(&bytes[..]).unwrap();
        message.kind.expect("a kind that is known")
    });
    messages.collect()
}

#[tokio::test]
async fn a_recorded_session_of_a_released_peer_still_works() {
    let mut recorded =
        recorded(include_str!("../../../../proto/released/0.1.0/session.txt")).into_iter();
    let node = TestNode::start(NodeConfig::dev()).await;
    node.create("live", &origin().await).await;
    let token = node.viewer_token("live").await;
    let Some(FromPeer::Open(first)) = recorded.next() else {
        panic!("a session begins with Open");
    };
    let id = first.peer.clone();
    let mut peer = FakePeer::join(&node, &token, first).await.unwrap();
    let mut child = None;
    let (mut assignment, mut signals) = (v1::Assignment::default(), 0);
    for kind in recorded {
        match kind {
            // The recorded peer acknowledges two assignments: the first as a root, the second as
            // the parent of a child.
            FromPeer::Acknowledge(_) if assignment.tracks.is_empty() => {
                assignment = peer.assigned(|it| !it.tracks.is_empty()).await;
            }
            FromPeer::Acknowledge(_) => {
                child = FakePeer::join(&node, &token, open("live", CHILD)).await.ok();
                assignment = peer.assigned(|it| !it.children.is_empty()).await;
            }
            // The recorded generation belongs to another cluster, so it is replaced.
            FromPeer::SourceEvent(event) => {
                let generation = assignment.generation;
                peer.send(FromPeer::SourceEvent(v1::SourceEvent { generation, ..event })).await;
            }
            FromPeer::Leave(leave) => {
                let there = until(async || {
                    let found = node.nodes("live").await.remove(&id)?;
                    (found.state() == v1::NodeState::Active).then_some(found)
                });
                assert!(there.await.session);
                peer.send(FromPeer::Leave(leave)).await;
            }
            kind @ (FromPeer::Open(_)
            | FromPeer::Signal(_)
            | FromPeer::Report(_)
            | FromPeer::WantTracks(_)
            | FromPeer::LinkEvent(_)
            | FromPeer::Profile(_)) => {
                signals += usize::from(matches!(kind, FromPeer::Signal(_)));
                peer.send(kind).await;
            }
        }
    }
    let mut child = child.expect("the session has a child");
    assert!(signals > 0);
    while signals > 0 {
        if let Kind::Signal(signal) = child.receive().await.unwrap() {
            assert_eq!(signal.peer, id);
            signals -= 1;
        }
    }
    until(async || {
        let nodes = node.nodes("live").await;
        (!nodes.contains_key(&id)).then_some(())
    })
    .await;
}
