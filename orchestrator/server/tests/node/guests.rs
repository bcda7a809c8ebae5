//! Public channels, whose viewers need no token.

use espalier_orchestrator::NodeConfig;
use espalier_proto::v1;
use espalier_proto::v1::cluster_service_client::ClusterServiceClient;
use tonic::{Code, Status};

use crate::browsers::Page;
use crate::members::ClusterDir;
use crate::records::{measure, report};
use crate::support::{
    Bearer, FakePeer, TestNode, assert_refused, create_request, hex, open, origin, until,
};

const GUEST: &str = "public";

pub(crate) fn change(id: &str, public: bool) -> v1::UpdateChannelRequest {
    let policy = Some(v1::Policy { public: Some(public), ..Default::default() });
    v1::UpdateChannelRequest {
        channel: Some(v1::Channel { name: format!("channels/{id}"), policy, ..Default::default() }),
        update_mask: Some(prost_types::FieldMask { paths: vec!["policy.public".to_owned()] }),
    }
}

async fn with_public_channel(guests_per_address: u32) -> TestNode {
    let mut config = NodeConfig::dev();
    config.limits.guests_per_address = guests_per_address;
    let node = TestNode::start(config).await;
    node.create("news", &origin().await).await;
    node.channels().update_channel(change("news", true)).await.unwrap();
    node
}

async fn refused(node: &TestNode, open: v1::Open) -> Status {
    FakePeer::join(node, GUEST, open).await.err().unwrap()
}

#[tokio::test]
async fn guests_may_only_watch_and_only_while_a_channel_is_public() {
    let node = with_public_channel(32).await;
    node.create("board", &origin().await).await;
    for name in ["board", "unknown"] {
        assert_refused(
            &refused(&node, open(name, 1)).await,
            Code::Unauthenticated,
            "TOKEN_MISSING",
        );
        let request = v1::WatchStatementsRequest { channel: name.to_owned(), ..Default::default() };
        let feed = node.signer_as(Bearer::new(GUEST)).watch_statements(request).await;
        assert_refused(&feed.unwrap_err(), Code::Unauthenticated, "TOKEN_MISSING");
    }
    let changed = node.channels_as(Bearer::new(GUEST)).update_channel(change("news", false)).await;
    assert_eq!(changed.unwrap_err().code(), Code::Unauthenticated);
    let relay = v1::Open { role: v1::PeerRole::Relay.into(), ..open("news", 2) };
    let _relay = FakePeer::join(&node, GUEST, relay).await.unwrap();
    assert_eq!(node.node_when("news", 2, |_| true).await.role(), v1::PeerRole::Contributor);

    let mut guest = FakePeer::join(&node, GUEST, open("news", 1)).await.unwrap();
    guest.assigned(|it| !it.tracks.is_empty()).await;
    node.channels().update_channel(change("news", false)).await.unwrap();
    assert_refused(&guest.end().await, Code::Unauthenticated, "TOKEN_MISSING");
    node.node.shutdown().await;
}

#[tokio::test]
async fn the_limit_and_a_removal_apply_to_the_guests_of_an_address() {
    let node = with_public_channel(1).await;
    let first = FakePeer::join(&node, GUEST, open("news", 1)).await.unwrap();
    assert_refused(&refused(&node, open("news", 2)).await, Code::ResourceExhausted, "GUEST_LIMIT");
    drop(first);
    let mut second =
        until(|| async { FakePeer::join(&node, GUEST, open("news", 2)).await.ok() }).await;
    node.node_when("news", 2, |_| true).await;
    let request = v1::RemoveViewerRequest { channel: "channels/news".to_owned(), peer: hex(2) };
    node.channels().remove_viewer(request).await.unwrap();
    assert_eq!(second.end().await.code(), Code::PermissionDenied);
    until(|| async {
        let again = FakePeer::join(&node, GUEST, open("news", 3)).await;
        again.err().filter(|it| it.code() == Code::PermissionDenied)
    })
    .await;
    node.peer(open("news", 4)).await;
    node.node.shutdown().await;
}

#[tokio::test]
async fn a_school_gets_in_with_the_default_limits() {
    let node = with_public_channel(NodeConfig::dev().limits.guests_per_address).await;
    let mut guests = Vec::new();
    for id in 1..=300 {
        guests.push(FakePeer::join(&node, GUEST, open("news", id)).await.unwrap());
    }
    until(|| async { (node.nodes("news").await.len() == guests.len()).then_some(()) }).await;
    node.node.shutdown().await;
}

#[tokio::test]
async fn pages_have_a_limit_and_the_status_names_it() {
    let mut config = NodeConfig::dev();
    config.limits.calls_per_second_per_address = 1;
    let node = TestNode::start(config).await;
    let (client, page) = (reqwest::Client::new(), format!("{}/watch/news", node.node.endpoint()));
    let mut statuses = Vec::new();
    for _ in 0..100 {
        statuses.push(client.get(&page).send().await.unwrap().status().as_u16());
    }
    assert!(statuses[..10] == [200; 10] && statuses.contains(&429), "{statuses:?}");
    let mut cluster =
        ClusterServiceClient::with_interceptor(node.transport.clone(), Bearer::new(&node.token));
    let deadline = std::time::Instant::now() + crate::support::TIMEOUT;
    while !cluster.get_cluster(v1::GetClusterRequest::default()).await.unwrap().into_inner().nodes
        [0]
    .limits_reached
    .contains(&"calls_per_second_per_address".to_owned())
    {
        assert!(std::time::Instant::now() < deadline, "the status does not name the limit");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    node.node.shutdown().await;
}

#[tokio::test]
async fn an_address_reports_no_more_than_its_guests_can_have_watched() {
    let node = with_public_channel(1).await;
    let page = Page::of(&node, GUEST);
    let minute = v1::PlaybackTotals {
        age_ms: 60_000,
        watched_ms: 60_000,
        bytes_from_cdn: 1_000,
        ..Default::default()
    };
    let impossible = [
        v1::PlaybackTotals { bytes_from_cdn: 1 << 40, ..minute },
        v1::PlaybackTotals { bytes_from_cdn: 7, stalls: 1_000, ..minute },
        v1::PlaybackTotals { bytes_from_cdn: 70, stall_ms: 60_000, ..minute },
    ];
    for (peer, totals) in (1..).zip(impossible.into_iter().chain([minute; 10])) {
        measure(&page, peer, totals).await.unwrap();
    }
    assert_eq!(report(&node).await.total.unwrap().bytes_from_cdn, 3_000);
    node.node.shutdown().await;
}

#[tokio::test]
async fn guests_at_a_gateway_fill_cells_and_go_when_the_channel_becomes_private() {
    let (cluster, voters) =
        ClusterDir::founded::<3>("cell_size = 12\norigin_capacity_mbps = 1").await;
    let gateway = cluster.start(&cluster.gateway(4));
    let request = create_request("news", &origin().await);
    until(|| async { voters[0].channels().create_channel(request.clone()).await.ok() }).await;
    until(|| async { voters[1].channels().update_channel(change("news", true)).await.ok() }).await;
    let mut guests = Vec::new();
    for id in 1..=28 {
        guests.push(
            until(|| async {
                FakePeer::attach(&gateway.transport, GUEST, open("news", id)).await.ok()
            })
            .await,
        );
    }
    // The gateway owns nothing, and still tells pages that these downloads fill the origin.
    let (lookup, downloaded) =
        (format!("http://{}/stream?channel=news", gateway.place.public), std::cell::Cell::new(0));
    until(|| async {
        downloaded.update(|it| it + 100_000);
        for guest in &guests {
            let report = v1::Report { bytes_from_cdn: downloaded.get(), ..Default::default() };
            let kind = Some(v1::peer_message::Kind::Report(report));
            // A merge of cells may have ended the session.
            drop(guest.outgoing.try_send(v1::PeerMessage { kind }));
        }
        let answer = reqwest::Client::new().post(&lookup).send().await.ok()?;
        answer.text().await.ok()?.contains(r#""origin_full":true"#).then_some(())
    })
    .await;
    until(|| async { voters[2].channels().update_channel(change("news", false)).await.ok() }).await;
    assert_eq!(guests.pop().unwrap().end().await.code(), Code::Unauthenticated);
}
