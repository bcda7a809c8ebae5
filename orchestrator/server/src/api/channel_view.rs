//! Creates the `Channel` messages of the API.

use espalier_orchestrator_core::Census;
use espalier_proto::v1;
use espalier_signer::OriginState;
use tonic::Status;

use crate::api::{policies, statistics, topology_view};
use crate::channels::directory::Channel;
use crate::channels::registry::{HeaderRecord, public_etag};
use crate::owner::channel::ChannelView;

pub(super) async fn describe_now(channel: &Channel) -> Result<v1::Channel, Status> {
    let view = channel.actor()?.view().await?;
    Ok(describe_with_census(channel, &view))
}

/// Also describes the composition of the audience (`census`). This examines every peer, which is
/// too expensive for each channel of a list.
pub(super) fn describe_with_census(channel: &Channel, view: &ChannelView) -> v1::Channel {
    v1::Channel {
        census: Some(statistics::census_out(&Census::of(&view.nodes))),
        ..describe(channel, view)
    }
}

pub(super) fn describe(channel: &Channel, view: &ChannelView) -> v1::Channel {
    let record = channel.record.borrow();
    let signer = channel.signer.status();
    let state = match signer.origin.state {
        // Nobody has needed the origin lately, so it is not read.
        OriginState::Starting if !channel.demand.is_there() => v1::OriginState::Unspecified,
        OriginState::Starting => v1::OriginState::Starting,
        OriginState::Live => v1::OriginState::Live,
        OriginState::Frozen => v1::OriginState::Frozen,
        OriginState::Unreachable => v1::OriginState::Unreachable,
        OriginState::Invalid => v1::OriginState::Invalid,
        OriginState::Ended => v1::OriginState::Ended,
    };
    let suspects = view.suspects.iter().map(topology_view::suspect_out);
    let exceeded = view.exceeded_budgets.iter().map(topology_view::exceeded_budget_out);
    v1::Channel {
        name: format!("channels/{}", record.id),
        origin_uri: record.origin_uri.clone(),
        signer_uri: record.signer_uri.clone().unwrap_or_default(),
        policy: Some(policies::policy_out(&record.policy)),
        create_time: Some(topology_view::timestamp_ms(record.create_time_ms)),
        etag: public_etag(&record.etag).to_owned(),
        public_keys: channel.public_keys(&[]),
        origin_state: state.into(),
        origin_problem: signer.origin.problem,
        tracks: signer.tracks.iter().map(track_status).collect(),
        audience: Some(statistics::audience_out(view.audience)),
        suspects: suspects.collect(),
        degraded: view.degraded,
        census: None,
        exceeded_budgets: exceeded.collect(),
        origin_headers: record.origin_headers.iter().map(header_out).collect(),
        labels: record.labels.clone(),
        experiment: record.experiment.as_ref().map(Into::into),
        prices: record.prices.clone().map(Into::into),
        stripes: view.stripes.into(),
        possible_offload: view.possible_offload.as_ref().map(statistics::possible_offload_out),
    }
}

/// Omits the value, because it is secret.
fn header_out(header: &HeaderRecord) -> v1::OriginHeader {
    v1::OriginHeader { name: header.name.clone(), value: String::new() }
}

fn track_status(track: &espalier_signer::TrackStatus) -> v1::TrackStatus {
    v1::TrackStatus {
        index: track.index.0,
        track: track.name.clone(),
        epoch: track.epoch,
        newest_sequence: track.newest_sequence.unwrap_or(0),
        rate_bps: track.rate_bps,
        target_duration: prost_types::Duration::try_from(track.target_duration).ok(),
    }
}
