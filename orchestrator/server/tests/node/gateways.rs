//! The procedures of the manual while gateways run.

use espalier_proto::v1;

use crate::members::{ClusterDir, loopback};
use crate::support::{FakePeer, create_request, open, origin, until};

#[tokio::test]
async fn a_gateway_is_preferred_has_metrics_and_uses_up_no_id_of_a_node() {
    let (cluster, voters) = ClusterDir::founded::<1>("").await;
    let (voter, gateway) = (&voters[0], cluster.start(&cluster.gateway(3)));
    let metrics = reqwest::get(format!("http://{}/metrics", gateway.place.admin)).await.unwrap();
    assert!(metrics.text().await.unwrap().contains("\nespalier_orchestrator_sessions 0"));
    voter.sees_in_service(2).await;
    voter.channels().create_channel(create_request("news", &origin().await)).await.unwrap();
    let peer = FakePeer::attach(&voter.transport, &voter.viewer_token().await, open("news", 1))
        .await
        .unwrap();
    assert_eq!(peer.welcome.gateway_endpoints, [format!("http://{}", gateway.place.public)]);

    let place = cluster.place(2, loopback(), false);
    let (child, request) =
        (place.spawn(), v1::AddNodeRequest { cluster_address: place.between.to_string() });
    let added = until(|| async { voter.clusters().add_node(request.clone()).await.ok() }).await;
    let _second = cluster.ready(child, place);
    assert_eq!(added.into_inner().name, "nodes/2");
}

#[tokio::test]
async fn a_gateway_ends_when_its_cluster_was_founded_anew() {
    let (cluster, mut voters) = ClusterDir::founded::<1>("").await;
    let mut gateway = cluster.start(&cluster.gateway(2));
    let place = voters.remove(0).place.clone();
    std::fs::remove_dir_all(cluster.data(&place).join("cluster")).unwrap();
    let voter = cluster.start(&place);
    assert_eq!(gateway.ended().await.code(), Some(1));
    let _again = cluster.start(&gateway.place);
    voter.sees_in_service(2).await;
}
