//! Observations for tests.

use espalier_proto::v1::{self, ApiToken, ClusterNodeState, OriginState};
use tonic::Status;

use super::access::{Access, Answers};
use super::channel::ChannelStatus;
use super::observation::{ClusterStatus, Observation};

/// Returns what a caller sees whose token `admin` is the only one and has all scopes.
pub(super) fn observation(channels: Vec<v1::Channel>) -> Observation {
    Observation {
        endpoint: "http://127.0.0.1:7300".to_owned(),
        access: access(&["all"]),
        cluster: Some(cluster(vec![node(1, true)], None)),
        channels: Some(channels.into_iter().map(ChannelStatus::from).collect()),
    }
}

/// Returns what is known about the only API token, which has these scopes.
pub(super) fn access(scopes: &[&str]) -> Access {
    let denied = Status::permission_denied("no");
    let refusal = |scope| {
        let has = scopes.contains(&scope) || scopes.contains(&"all");
        (!has).then_some(&denied)
    };
    let token = ApiToken {
        name: "admin".to_owned(),
        can: scopes.iter().map(|scope| (*scope).to_owned()).collect(),
        ..ApiToken::default()
    };
    Access::new(&Answers {
        channels: refusal("channels:read"),
        cluster: refusal("cluster:read"),
        tokens: refusal("auth:read").map_or(Ok(&[token]), Err),
    })
}

pub(super) fn cluster(nodes: Vec<v1::ClusterNode>, problem: Option<&str>) -> ClusterStatus {
    let wire = v1::Cluster { nodes, answered_by: "nodes/1".to_owned(), ..v1::Cluster::default() };
    ClusterStatus::new(wire, problem.map(str::to_owned))
}

pub(super) fn node(id: u64, reachable: bool) -> v1::ClusterNode {
    v1::ClusterNode {
        name: format!("nodes/{id}"),
        cluster_address: format!("10.0.0.{id}:7301"),
        public_uri: format!("https://10.0.0.{id}:7300"),
        state: ClusterNodeState::Active.into(),
        reachable,
        release: "0.2.0".to_owned(),
        ..v1::ClusterNode::default()
    }
}

/// Returns a live channel with one signed track.
pub(super) fn channel(name: &str, viewers: u32) -> v1::Channel {
    v1::Channel {
        name: format!("channels/{name}"),
        origin_uri: "http://cdn/master.m3u8".to_owned(),
        origin_state: OriginState::Live.into(),
        tracks: vec![v1::TrackStatus {
            track: "video".to_owned(),
            rate_bps: 1_500_000,
            ..v1::TrackStatus::default()
        }],
        audience: Some(v1::Audience { peers: viewers, offload: 0.91, ..v1::Audience::default() }),
        ..v1::Channel::default()
    }
}
