//! Tests whole agents with a real signer's feed, real HTTP on both sides, and links on loopback.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use espalier_proto::v1::{self, peer_message::Kind};

use tokio::runtime::Handle;

use crate::support::peer::{Peer, child_of, root_and_child};
use crate::support::{Node, Origin, OwnSigner, own_runtime, wait_for};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_plays_what_the_origin_has_from_its_parent() {
    let origin = Origin::start().await;
    let node = Node::start(&origin).await;
    let (root, child) = root_and_child(&node).await;
    for peer in [&root, &child] {
        origin.expect_own_objects(&peer.stats().await);
    }
    // How much a new peer reads from the CDN depends on how soon its link opens. Once data flows
    // from its parent, reads that have already started may still finish, but no more are started.
    more_objects(&child, 2).await;
    let taken = origin.segments_taken_by(&child.id);
    more_objects(&child, 6).await;
    let taken_since = origin.segments_taken_by(&child.id).split_off(taken.len());
    assert_eq!(taken_since, Vec::<String>::new(), "after {taken:?}");
    assert!(!origin.segments_taken_by(&root.id).is_empty());

    let master = child.get("/demo/master.m3u8").await.text().await.unwrap();
    assert!(master.contains("main/index.m3u8"), "{master}");
    let (sequence, body) = play_newest(&child).await;
    assert_eq!(body, origin.segment(sequence));

    assert!(child.get("/healthz").await.status().is_success());
    for line in child.get("/metrics").await.text().await.unwrap().lines() {
        assert!(line.trim_start_matches("# TYPE ").starts_with("espalier_peer_"), "{line}");
    }

    node.hears(&child.id, "the child reports its source", |kind| {
        matches!(kind, Kind::SourceEvent(event) if event.state() == v1::SourceState::Flowing
            && event.source.as_ref().is_some_and(|source|
                source.kind == Some(v1::source::Kind::Peer(root.id.clone()))))
    })
    .await;
    node.hears(&child.id, "the child acknowledges", |k| matches!(k, Kind::Acknowledge(_))).await;
    node.hears(&root.id, "the root reports its link", |kind| {
        matches!(kind, Kind::LinkEvent(e) if e.state() == v1::LinkState::Up && e.neighbour == child.id)
    })
    .await;
    node.hears(
        &child.id,
        "the child reports its numbers",
        |kind| matches!(kind, Kind::Report(report) if report.bytes_from_peers > 0),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_root_reads_the_cdn_at_addresses_of_its_own_though_they_expire() {
    let origin = Origin::start().await;
    let node = Node::start(&origin).await;
    let entry = origin.uri.replace("live.m3u8", "entry");
    let root = Peer::start_on(&Handle::current(), &node, Some(entry)).await;
    node.assign(&root.id, None, &[]);
    wait_for("ten objects", || async { root.stats().await["objects"].get(9).map(drop) }).await;
    origin.expect_own_objects(&root.stats().await);
    let taken = origin.segments_taken_by(&root.id);
    let own = |path: &&String| path.starts_with("/own/");
    assert_eq!(taken.iter().find(|path| !own(path)), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_players_playlist_continues_when_the_packager_is_restarted() {
    let origin = Origin::start().await;
    let node = Node::start(&origin).await;
    let (_root, child) = root_and_child(&node).await;
    // The number and the name of each segment that the player has seen.
    let seen = std::sync::Mutex::new(BTreeMap::new());
    let reload = async || {
        let text = child.get("/demo/main/index.m3u8").await.text().await.unwrap();
        let tag = "#EXT-X-MEDIA-SEQUENCE:";
        let first: u64 =
            text.lines().find_map(|line| line.strip_prefix(tag)).unwrap().parse().unwrap();
        let mut seen = seen.lock().unwrap();
        let last = seen.last_key_value().map(|(last, _)| *last);
        assert!(last.is_none_or(|last| first <= last + 1), "{last:?}, then {text}");
        let names = text.lines().filter(|line| !line.starts_with('#'));
        for (sequence, name) in (first..).zip(names) {
            let known = seen.entry(sequence).or_insert_with(|| name.to_owned());
            assert_eq!(known, name, "segment {sequence} has changed: {text}");
        }
        seen.values().filter(|name| name.starts_with("1-")).count()
    };
    // The new numbers must be lower than these when the signer sees them first, even on a busy machine.
    wait_for("the player gets the fifteenth segment", || async {
        assert_eq!(reload().await, 0);
        let newest = seen.lock().unwrap().last_key_value().map(|(last, _)| *last);
        (newest >= Some(14)).then_some(())
    })
    .await;
    origin.restart();
    wait_for("the player gets the new segments", || async { (reload().await >= 4).then_some(()) })
        .await;
    let seen = seen.into_inner().unwrap();
    let (_, first) = seen.iter().find(|(_, name)| name.starts_with("1-")).unwrap();
    let sequence = first.trim_start_matches("1-").trim_end_matches(".ts");
    let body = child.get(&format!("/demo/main/{first}")).await.bytes().await;
    assert_eq!(body.unwrap(), origin.segment(sequence.parse().unwrap()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn viewers_play_although_only_the_signer_gets_playlists() {
    let origin = Origin::start().await;
    origin.hides_playlists.store(true, Ordering::Relaxed);
    let node = Node::start(&origin).await;
    let (root, child) = root_and_child(&node).await;
    for peer in [&root, &child] {
        let (first, _) = play_newest(peer).await;
        wait_for("the playlist goes on", || async {
            let (sequence, played) = play_newest(peer).await;
            assert!(played == origin.segment(sequence), "segment {sequence}");
            (sequence >= first + 4).then_some(())
        })
        .await;
    }
}

/// Returns the number and the bytes of the newest segment in a peer's playlist.
#[cfg(test)]
async fn play_newest(peer: &Peer) -> (u64, bytes::Bytes) {
    let media = peer.get("/demo/main/index.m3u8").await.text().await.unwrap();
    let newest = media.lines().rev().find(|line| !line.starts_with('#')).unwrap();
    let sequence = newest.trim_start_matches("0-").trim_end_matches(".ts").parse().unwrap();
    (sequence, peer.get(&format!("/demo/main/{newest}")).await.bytes().await.unwrap())
}

/// Waits until the peer has `many` more objects than now.
async fn more_objects(peer: &Peer, many: u64) {
    let before = peer.newest().await;
    wait_for("the peer goes on", || async { (peer.newest().await >= before + many).then_some(()) })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_goes_on_when_its_parent_is_killed() {
    let origin = Origin::start().await;
    let node = Node::start(&origin).await;
    let process = own_runtime();
    let root = Peer::start_on(process.handle(), &node, None).await;
    let child = child_of(&root, &node).await;
    let before = child.newest().await;
    // The runtime ends without notice, like a killed process.
    process.shutdown_background();
    wait_for("the child goes on", || async { (child.newest().await >= before + 16).then_some(()) })
        .await;
    let stats = child.stats().await;
    origin.expect_own_objects(&stats);
    assert_eq!(stats["playout"]["stalls"], 0, "{stats}");
    node.hears(
        &child.id,
        "the child reports its parent's death",
        |kind| matches!(kind, Kind::LinkEvent(event) if event.state() == v1::LinkState::Dead),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tree_continues_without_its_node_and_its_signer() {
    let origin = Origin::start().await;
    let node = Node::start(&origin).await;
    let (root, child) = root_and_child(&node).await;
    drop(node);
    for peer in [&root, &child] {
        wait_for("bypass", || async {
            let (sequence, played) = play_newest(peer).await;
            assert!(played == origin.segment(sequence), "segment {sequence}");
            let stats = peer.stats().await;
            (stats["counters"]["bypassed_objects"].as_u64()? >= 3
                && stats["tracks"][0]["state"] == "bypass")
                .then_some(())
        })
        .await;
        let stats = peer.stats().await;
        assert_eq!(stats["session"], "detached");

        assert_eq!(stats["playout"]["stalls"], 0, "{stats}");
        origin.expect_own_objects(&stats);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_signer_replaces_one_that_fails() {
    let origin = Origin::start().await;
    let first = OwnSigner::start(&origin).await;
    let signers = vec![first.uri.clone(), String::new()];
    let node = Node::start_with_signers(&origin, signers).await;
    let (root, child) = root_and_child(&node).await;
    let before = child.newest().await;
    drop(first);
    wait_for("the child goes on", || async { (child.newest().await >= before + 16).then_some(()) })
        .await;
    for peer in [&root, &child] {
        let stats = peer.stats().await;
        origin.expect_own_objects(&stats);
        assert_eq!(stats["playout"]["stalls"], 0, "{stats}");
        assert_eq!(stats["counters"]["conflicting_statements"], 0, "{stats}");
        let newest = stats["objects"].as_array().unwrap().last().unwrap();
        assert_eq!(newest["verified"], true, "{newest}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_announces_its_shutdown_and_closes_everything() {
    let origin = Origin::start().await;
    let node = Node::start(&origin).await;
    let (root, child) = root_and_child(&node).await;
    let child_id = child.id.clone();
    let address = child.agent.local_address().unwrap();
    child.agent.shutdown().await;
    node.hears(&child_id, "Leave", |kind| matches!(kind, Kind::Leave(_))).await;
    node.hears(&root.id, "the root hears Bye", |kind| {
        matches!(kind, Kind::LinkEvent(event) if event.neighbour == child_id
            && event.state() == v1::LinkState::Closed)
    })
    .await;
    wait_for("the port is free", || async { std::net::TcpListener::bind(address).ok() }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_viewer_with_a_regional_address_gets_its_own_programme() {
    let origin = Origin::start().await;
    let node = Node::start(&origin).await;
    let own = origin.uri.replace("live.m3u8", "north/live.m3u8");
    let root = Peer::start(&node).await;
    let child = Peer::start_on(&Handle::current(), &node, Some(own)).await;
    node.assign(&root.id, None, &[&child.id]);
    node.assign(&child.id, Some(&root.id), &[]);
    wait_for("a segment comes from the parent", || async { child.taken_from_parent().await.pop() })
        .await;
    let player = wait_for("the viewer is marked", || async {
        let (sequence, played) = play_newest(&child).await;
        assert!(played == origin.regional(sequence), "segment {sequence}");
        None::<()>
    });
    let is_marked = |kind: &Kind| matches!(kind, Kind::Report(report) if report.marked_per_viewer);
    tokio::select! {
        () = player => {}
        () = node.hears(&child.id, "the viewer reports its marks", is_marked) => {}
    }
}

#[tokio::test]
async fn a_relay_serves_no_player() {
    let node = Node::start(&Origin::start().await).await;
    let relay = Peer::configured(&Handle::current(), &node, |config| {
        config.role = espalier_peer_core::PeerRole::Relay
    })
    .await;
    assert_eq!(relay.stats().await["role"], "relay");
    assert_eq!(relay.get("/demo/master.m3u8").await.status(), 404);
}
