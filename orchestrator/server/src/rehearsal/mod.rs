//! Rehearsals: channels with a generated stream, which waiting devices watch without a player.
//!
//! Gateways observe the ordinary sessions, and repeat all that they have seen to the channel's owner. A new
//! owner therefore catches up by itself. It stores the result with the channel.
//!
//! Invariant: only the origin makes a channel a rehearsal, so no real stream can avoid the records.

mod attendance;
mod findings;
mod lobby;
mod network;
mod service;
#[cfg(test)]
mod tests;

use core::time::Duration;
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use espalier_orchestrator_core::{Locality, PeerId, SessionOpened, SiteList};
use espalier_proto::cluster::v1::Observation;
use espalier_proto::cluster::v1::cell_service_client::CellServiceClient;
use espalier_proto::v1::peer_message::Kind;
use espalier_proto::v1::{self, LinkState};
use espalier_settings::Run;
use espalier_signer::generated;
use prost::Message as _;
use tonic::Status;

use crate::clock::unix_ms;

pub(crate) use self::attendance::Attendance;
pub(crate) use self::lobby::Lobby;
use self::network::Network;
pub(crate) use self::service::RehearsalApi;
use crate::channels::directory::{Channel, Directory};
use crate::registry::ChannelRecord;

/// The id of the self-test's channel.
pub(crate) const SELF_TEST: &str = "self-test";
/// In the self-test, the bits of a peer id above these name a room, which counts as a site.
const ROOM_SHIFT: u32 = 40;
/// How often a node sends its observations.
const INTERVAL: Duration = Duration::from_secs(2);
/// How long after the end of a run the owner waits for the last ones.
const COLLECTING_MS: i64 = 3_000;

impl ChannelRecord {
    pub(crate) fn generated_bps(&self) -> Option<u64> {
        generated::bitrate_of(&self.origin_uri).filter(|_| self.signer_uri.is_none())
    }

    pub(crate) fn is_rehearsal(&self) -> bool {
        self.generated_bps().is_some()
    }

    pub(crate) fn is_self_test(&self) -> bool {
        self.id.as_str() == SELF_TEST && self.is_rehearsal()
    }

    pub(crate) fn is_rehearsing(&self, now: i64) -> bool {
        self.is_self_test()
            || self.run.as_ref().is_some_and(|it| (it.start_ms..it.end_ms).contains(&now))
    }

    pub(crate) fn stored_result(&self) -> Option<v1::RehearsalResult> {
        let bytes = STANDARD.decode(self.run.as_ref()?.result.as_ref()?).ok()?;
        v1::RehearsalResult::decode(&*bytes).ok()
    }

    /// Refuses a session between two runs, and puts one of the self-test into its room.
    pub(crate) fn admit_to_rehearsal(&self, opened: &mut SessionOpened) -> Result<(), Status> {
        if self.is_self_test() {
            let site = Locality::FIRST_NAMED_SITE | (opened.peer.0 >> ROOM_SHIFT) as u32;
            opened.profile.locality = Locality { site, lan: site.into(), ..Locality::default() };
            opened.is_guest = false;
        } else if self.is_rehearsal() && !self.is_rehearsing(unix_ms()) {
            return Err(Status::unavailable("the rehearsal is not running"));
        }
        Ok(())
    }
}

impl Channel {
    /// Returns who attends, with the observations of the unfinished run.
    pub(crate) fn attendance(&self) -> MutexGuard<'_, Attendance> {
        let start = self
            .record
            .borrow()
            .run
            .as_ref()
            .filter(|it| it.result.is_none())
            .map(|it| it.start_ms);
        let mut attendance = crate::lock(&self.attendance);
        attendance.follow(start);
        attendance
    }

    /// Returns what the observations at this node show.
    pub(crate) async fn evaluate(&self) -> Option<v1::RehearsalResult> {
        let bitrate_bps = self.record.borrow().generated_bps()?;
        let viewers = self.attendance().viewers.clone();
        let (accounts, id) = (self.registry.accounts(), self.id.clone());
        let evaluate = move || {
            Network::new(&viewers, accounts.sites_of(&id).unwrap_or(&SiteList::default()))
                .result(bitrate_bps)
        };
        tokio::task::spawn_blocking(evaluate).await.ok()
    }
}

/// Learns from a message of any session. Returns false if it belongs to a rehearsal that has ended.
pub(crate) fn observe(
    channel: &Channel,
    peer: PeerId,
    (seen, local_ipv4): (Option<IpAddr>, u32),
    message: &Kind,
) -> bool {
    if !channel.record.borrow().is_rehearsal() {
        return true;
    }
    let (mut new, now) = (Observation::default(), unix_ms());
    if let &Kind::Report(v1::Report {
        bytes_from_cdn,
        bytes_from_peers,
        stalls,
        stall_ms,
        // This is a mean. The fastest single download would overrate a thin connection.
        cdn_bps: download_bps,
        ..
    }) = message
    {
        new =
            Observation { bytes_from_cdn, bytes_from_peers, stalls, stall_ms, download_bps, ..new };
        (new.first_ms, new.last_ms, new.local_ipv4) = (Some(now), now, local_ipv4);
        new.address = seen.map(|it| it.to_canonical().to_string()).unwrap_or_default();
    } else if let Kind::LinkEvent(event) = message
        && let (Ok(PeerId(other)), LinkState::Up | LinkState::Failed) =
            (event.neighbour.parse(), event.state())
    {
        new.links.insert(other, event.state() == LinkState::Up);
    }
    let is_running = channel.record.borrow().is_rehearsing(now);
    if is_running {
        channel.attendance().add(peer.0, new);
    }
    is_running
}

/// Takes the observations to the channels' owners, and stores the results. Never returns.
pub(crate) async fn collect(directory: Arc<Directory>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        for channel in directory.all() {
            if !channel.record.borrow().is_rehearsal() {
                continue;
            }
            channel.attendance().expire(unix_ms());
            if channel.actor().is_ok() {
                finish(&directory, &channel).await;
            } else {
                tokio::time::timeout(INTERVAL, send(&channel)).await.unwrap_or_default();
            }
        }
    }
}

async fn send(channel: &Channel) -> Option<()> {
    let owner = (*channel.ownership.owner(channel.shard()).borrow())?;
    let mut client = CellServiceClient::new(channel.ownership.transport(owner)?);
    let requests = channel.attendance().requests(channel.id.as_str(), channel.ownership.this().0);
    for request in requests {
        client.observe(request).await.ok()?;
    }
    Some(())
}

async fn finish(directory: &Arc<Directory>, channel: &Channel) -> Option<()> {
    let is_due = |it: &&Run| it.result.is_none() && unix_ms() >= it.end_ms + COLLECTING_MS;
    let ended = channel.record.borrow().run.as_ref().filter(is_due)?.clone();
    let result = STANDARD.encode(channel.evaluate().await?.encode_to_vec());
    let store = move |record: &mut ChannelRecord| {
        if let Some(run) = record.run.as_mut().filter(|it| **it == ended) {
            run.result = Some(result);
        }
        Ok(())
    };
    directory.update(&channel.id, "", store).await.ok().map(drop)
}
