//! Gathers the facts from which the [scheduler](crate::scheduler) decides.

use core::time::Duration;
use std::collections::BTreeSet;

use espalier_media::ObjectKey;
use espalier_model::PeerId;

use super::RelayEngine;
use crate::cdn_speed::micros;
use crate::link::Link;
use crate::object::{Claim, Object};
use crate::scheduler::{Cdn, Chunk, Earlier, Interest, Neighbour, Owner, Situation, Timing};

impl RelayEngine {
    pub(super) fn situation<'a>(
        &self,
        t: usize,
        object: &'a Object,
        left: Duration,
    ) -> Situation<'a> {
        let track = &self.tracks[t];
        let key = object.descriptor().key;
        let whole = self.cdn.speed.transfer_time(object.descriptor(), self.now);
        let neighbours =
            self.links.iter().map(|(peer, link)| (*peer, self.neighbour(t, *peer, link)));
        Situation {
            left,
            waited: self.now - object.wanted_at,
            paused: self.now - object.wanted_at.max(object.grown_at),
            is_empty: !object.holds_any(),
            timing: Timing {
                target: track.target(),
                patience: track.patience(),
                margin: track.margin(),
                reserve: track.reserve(),
                lead: track.lead(),
                shifted_for: track.shift.as_ref().map(|_| self.now.saturating_sub(track.since)),
                had_outage: self.line.had_outage,
            },
            interest: self.interest(t, &key),
            cdn: Cdn {
                latency: self.cdn.speed.latency,
                whole,
                rest: self.transfer_time(object),
                interval: whole / object.chunk_count(),
                has_failed: self.now < object.retry_at,
                has_differed: self.now < track.mismatches_until,
                earlier: self.earlier_downloads(t, key),
            },
            neighbours: neighbours.collect(),
            offers: &object.offers,
        }
    }

    pub(super) fn interest(&self, t: usize, key: &ObjectKey) -> Interest {
        let track = &self.tracks[t];
        Interest {
            access: self.assignment.mesh.cdn,
            has_player: self.player.is_present,
            is_asked_for: self.ring.get(key).is_some_and(|object| object.is_asked_for),
            is_served: track.is_served,
            is_in_parts: track.is_in_parts(),
            is_root: track.is_root(),
            forwards: track.forwards(),
            forwards_from_cdn: track
                .stripes
                .iter()
                .any(|stripe| stripe.is_root && stripe.forwards()),
        }
    }

    fn neighbour(&self, t: usize, peer: PeerId, link: &Link) -> Neighbour {
        Neighbour {
            is_alive: self.is_alive(peer),
            opening_for: self.is_opening(peer).then(|| self.now.saturating_sub(link.since)),
            is_near: self.is_in_lan(link),
            is_source: self.tracks[t].is_had_from(peer)
                || self.assignment.mesh.suppliers.contains(&peer),
            is_taker: self.assignment.mesh.takers.contains(&peer),
            rtt: link.liveness.rtt().unwrap_or_default(),
            interval: link.pace.interval,
            silence: link.pace.silence(self.now),
            wasted: link.pace.wasted,
        }
    }

    pub(super) fn missing_chunk(&self, t: usize, object: &Object, index: u32) -> Chunk {
        let stripe = self.tracks[t].stripe_of(index);
        Chunk {
            index,
            owner: self.owner(t, object, index),
            parent: stripe.parent(),
            is_root: stripe.is_root,
            forwards: stripe.forwards(),
        }
    }

    fn owner(&self, t: usize, object: &Object, index: u32) -> Option<Owner> {
        if let Claim::Fetched(id) = object.claims[index as usize] {
            let silence = self.now - self.cdn.fetches.get(&id)?.active.unwrap_or(self.now);
            return Some(Owner::Cdn { silence });
        }
        let peer = self.tracks[t].sender(object, index)?;
        let arriving =
            self.links.get(&peer)?.assembly.as_ref().map(|chunk| (chunk.object, chunk.chunk.0));
        Some(Owner::Peer { peer, is_arriving: arriving == Some((object.descriptor().key, index)) })
    }

    pub(super) fn earlier_downloads(&self, t: usize, key: ObjectKey) -> Option<Earlier> {
        let is_earlier =
            |other: &ObjectKey| other.track == key.track && *other < key && other.is_played();
        let earlier: BTreeSet<ObjectKey> = self.active_reads().filter(is_earlier).collect();
        let first = earlier.first()?;
        let time = |key| {
            self.ring.get(key).map_or(self.tracks[t].target(), |object| self.transfer_time(object))
        };
        Some(Earlier {
            left: self.time_left(t, first),
            is_asked_for: self.ring.get(first).is_some_and(|object| object.is_asked_for),
            transfer: earlier.iter().chain([&key]).map(time).sum(),
        })
    }

    /// Returns how long the CDN would send what an object lacks.
    pub(super) fn transfer_time(&self, object: &Object) -> Duration {
        let whole = self.cdn.speed.transfer_time(object.descriptor(), self.now);
        // Whole milliseconds give the same sums as in the engine for browsers.
        Duration::from_millis(
            micros(whole * object.missing() / object.chunk_count().max(1)) / 1_000,
        )
    }

    /// Returns how long it takes until the player needs an object.
    pub(super) fn time_left(&self, t: usize, key: &ObjectKey) -> Duration {
        let modelled = self.time_to(t, key).unwrap_or(self.tracks[t].target() * 2);
        // Once there is a player, only its own requests are urgent.
        let object = self.ring.get(key).filter(|it| it.is_asked_for || !self.player.is_present);
        let told = object.and_then(|it| it.needed_at);
        // The playhead says nothing about a player that has jumped to before the peer's start.
        let most = if self.tracks[t].is_wanted(key) || !key.is_played() {
            modelled
        } else {
            Duration::MAX
        };
        told.map_or(modelled, |at| at.saturating_sub(self.now).min(most))
    }
}
