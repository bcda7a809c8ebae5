//! The state of a track that a peer receives: its name, headers, timing, stripes and position.
//!
//! This module only holds state and answers simple questions about it.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use espalier_media::{
    MasterHeader, ObjectKey, Place, SignedStatement, Statement, TrackHeader, TrackIndex, whole_name,
};

use espalier_model::{PeerId, TrackName};

use crate::ids::FetchId;
use crate::liveness::SILENT_AFTER;
use crate::log::StatementLog;
use crate::object::{Claim, Object};
use crate::playout::Playout;
use crate::rhythm::Rhythm;
use crate::stripe::{Assigned, Stripe};

/// The number of target durations between a player and the live edge.
const TARGETS_BEHIND: u32 = 3;
/// The target duration that applies until a header defines it.
const DEFAULT_TARGET: Duration = Duration::from_secs(4);

/// The minimum grace period for late statements on a track of parts. A delay at the signer lasts
/// equally long whether or not segments are divided into parts.
const PARTS_GRACE: Duration = Duration::from_millis(1_500);

/// How long a player may need from the arrival of an object until it can show it.
const HANDOVER: Duration = Duration::from_millis(200);

/// An object that a root reads from the CDN before its descriptor arrives.
#[derive(Debug)]
pub(crate) struct Unsigned {
    pub(crate) chunks: Vec<Bytes>,
    /// `None` once the object is whole.
    pub(crate) fetch: Option<FetchId>,
}

/// The position of a player that does not watch live.
#[derive(Debug)]
pub(crate) struct Shift {
    /// The player's last request.
    pub(crate) place: Place,
    /// The sequence number at which the feed is, and that at which the player last began.
    pub(crate) located: Option<(u64, u64)>,
    /// The player's buffer at its last request.
    pub(crate) buffer: Duration,
}

/// The state of one track.
#[derive(Debug)]
pub(crate) struct Track {
    pub(crate) name: TrackName,
    /// The track's index; `None` until the master header has arrived.
    pub(crate) index: Option<TrackIndex>,
    /// At least one stripe.
    pub(crate) stripes: Vec<Stripe>,
    pub(crate) header: Option<SignedStatement>,
    pub(crate) log: StatementLog,
    /// The first object that the peer wants to receive. It also wants all later ones.
    pub(crate) start: Option<ObjectKey>,
    /// The newest segment that was signed.
    pub(crate) newest: Option<ObjectKey>,
    pub(crate) rhythm: Rhythm,
    pub(crate) unsigned: BTreeMap<ObjectKey, Unsigned>,
    pub(crate) bypass: bool,
    /// With which object the bypass ends and when, unless a newer descriptor arrives first.
    pub(crate) resumes_at: Option<(ObjectKey, Duration)>,
    /// Until when the CDN is expected to have other bytes than the signed ones.
    pub(crate) mismatches_until: Duration,
    pub(crate) playout: Playout,
    /// Set for a track outside the trees, which has neither a start nor a playhead.
    pub(crate) shift: Option<Shift>,
    /// When this peer was assigned the track, or its time-shifted player last jumped.
    pub(crate) since: Duration,
    /// The object that the player has asked for last.
    pub(crate) asked: Option<ObjectKey>,
    /// Whether it has asked the engine for that object, rather than its CDN.
    pub(crate) is_served: bool,
    /// Whether an object from the CDN needs the whole downlink, so that later ones must wait.
    pub(crate) is_pressed: bool,
    /// Whether the peer or its player has received any media since a stripe last became a root.
    pub(crate) has_flowed: bool,
    /// Whether any chunk ever arrived from a peer.
    pub(crate) tree_flowed: bool,
    /// On a track of parts: whether a whole segment had other bytes than its parts, since the last
    /// header.
    pub(crate) differs: bool,
    /// The upload for one child of all stripes, with a margin for headers and peaks.
    pub(crate) copy_bps: u64,
}

impl Track {
    pub(crate) fn new(name: TrackName, stripes: Vec<Assigned>, now: Duration) -> Self {
        let stripes = stripes.into_iter();
        Self {
            name,
            index: None,
            stripes: stripes.map(|assigned| Stripe { assigned, ..Stripe::default() }).collect(),
            header: None,
            log: StatementLog::default(),
            start: None,
            newest: None,
            rhythm: Rhythm::default(),
            unsigned: BTreeMap::new(),
            bypass: false,
            resumes_at: None,
            mismatches_until: Duration::ZERO,
            playout: Playout::default(),
            shift: None,
            since: now,
            asked: None,
            is_served: false,
            is_pressed: false,
            has_flowed: false,
            tree_flowed: false,
            differs: false,
            copy_bps: 0,
        }
    }

    /// Returns how much media the player has.
    pub(crate) fn buffer(&self, now: Duration) -> Duration {
        self.shift.as_ref().map_or(self.playout.buffer(now), |it| it.buffer)
    }

    /// Returns the number of stripes.
    pub(crate) fn stripe_count(&self) -> u8 {
        u8::try_from(self.stripes.len()).unwrap_or(u8::MAX)
    }

    /// Returns the stripe to which a chunk belongs.
    pub(crate) fn stripe_of(&self, chunk: u32) -> &Stripe {
        &self.stripes[chunk as usize % self.stripes.len()]
    }

    /// Returns the peer that is to send a missing chunk.
    pub(crate) fn sender(&self, object: &Object, chunk: u32) -> Option<PeerId> {
        match object.claims[chunk as usize] {
            Claim::Pushed => self.stripe_of(chunk).pusher(object.descriptor().key),
            Claim::Requested(peer) => Some(peer),
            Claim::Fetched(_) | Claim::Open => None,
        }
    }

    /// Records that a peer has sent a descriptor or a chunk. Returns whether it is a parent's first.
    pub(crate) fn hear(&mut self, peer: PeerId) -> bool {
        let all = self.stripes.iter_mut().filter_map(|it| it.subscribed.as_mut());
        all.filter(|it| it.peer == peer)
            .fold(false, |is_new, it| is_new | !core::mem::replace(&mut it.flowed, true))
    }

    /// Returns whether the CDN is the source of all stripes.
    pub(crate) fn is_root(&self) -> bool {
        self.stripes.iter().all(|stripe| stripe.is_root)
    }

    /// Takes the track's index from the master header.
    pub(crate) fn resolve(&mut self, master: &MasterHeader) {
        let name = self.name.as_str();
        let whole = whole_name(name);
        if let Some(found) = master.track_named(whole.unwrap_or(name)) {
            let index = found.index;
            self.index = Some(whole.map_or(index, |_| index.parts()));
        }
    }

    /// Returns whether this is a track of parts.
    pub(crate) fn is_in_parts(&self) -> bool {
        self.index.is_some_and(TrackIndex::is_parts)
    }

    /// Returns how late a statement may be before it counts as missing.
    pub(crate) fn grace(&self) -> Duration {
        if self.is_in_parts() { self.target().max(PARTS_GRACE) } else { self.target() }
    }

    pub(crate) fn header(&self) -> Option<&TrackHeader> {
        match self.header.as_ref()?.statement() {
            Statement::Track(header) => Some(header),
            Statement::Master(_) | Statement::Object(_) => None,
        }
    }

    pub(crate) fn target(&self) -> Duration {
        let announced = self.header().map(|header| header.target_duration);
        announced.filter(|target| !target.is_zero()).unwrap_or(DEFAULT_TARGET)
    }

    /// Returns how far players stay behind the end of the newest segment or part. For parts, the
    /// origin says it in `PART-HOLD-BACK`, which is at least two parts (RFC 8216bis, section
    /// 4.4.3.8).
    pub(crate) fn hold_back(&self) -> Duration {
        let usual = self.target() * TARGETS_BEHIND;
        let Some(header) = self.header().filter(|_| self.is_in_parts()) else {
            return usual;
        };
        let mut attributes = header.lines.iter().flat_map(|line| line.split([':', ',']));
        let value = attributes.find_map(|text| text.trim().strip_prefix("PART-HOLD-BACK="));
        let seconds = value.and_then(|value| value.trim().parse().ok());
        let seconds = seconds.filter(|seconds| *seconds > 0.0);
        let said = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        said.map_or(usual, |said| said.max(self.target() * 2))
    }

    /// Returns how long players can wait for a segment or part after it was listed.
    pub(crate) fn reserve(&self) -> Duration {
        self.hold_back().saturating_sub(self.target())
    }

    /// Returns how long a source may deliver nothing before another one is asked.
    pub(crate) fn patience(&self) -> Duration {
        (self.reserve() / 4).min(SILENT_AFTER)
    }

    /// Returns how long after its descriptor a segment should have reached the children. They begin to
    /// ask the CDN about then.
    pub(crate) fn relay_time(&self) -> Duration {
        self.reserve() * 5 / 8
    }

    /// Returns how long before its deadline an object should be complete. Each forecast can be wrong.
    pub(crate) fn margin(&self) -> Duration {
        HANDOVER + self.reserve() / 8
    }

    /// Returns whether the origin ended the track and the newest segment is its last.
    pub(crate) fn has_ended(&self) -> bool {
        let end = self.header().and_then(|h| h.end_sequence.map(|end| (h.epoch, end)));
        match (end, self.newest) {
            (Some((epoch, end)), Some(newest)) => newest.epoch == epoch && newest.sequence >= end,
            (_, _) => false,
        }
    }

    /// Returns when the next statement is due.
    pub(crate) fn due(&self) -> Option<Duration> {
        self.rhythm.due().filter(|_| !self.has_ended())
    }

    /// Returns whether the next statement is late by more than half of the grace period. The peer
    /// then looks for statements elsewhere.
    pub(crate) fn is_overdue(&self, now: Duration) -> bool {
        self.due().is_some_and(|due| now > due + self.grace() / 2)
    }

    /// Returns whether a peer is the assigned or the current parent of any stripe.
    pub(crate) fn is_had_from(&self, peer: PeerId) -> bool {
        self.stripes.iter().flat_map(Stripe::peers).any(|it| it == peer)
    }

    pub(crate) fn forwards(&self) -> bool {
        self.stripes.iter().any(Stripe::forwards)
    }

    /// Returns how much earlier the children need an object than this peer's own player.
    pub(crate) fn lead(&self) -> Duration {
        if self.forwards() { self.playout.lag } else { Duration::ZERO }
    }

    /// Returns whether an object is still in the origin's playlist; `None` if that is not known.
    pub(crate) fn is_listed(&self, key: &ObjectKey) -> Option<bool> {
        let window = u64::from(self.header()?.window_segments);
        let newest = self.newest.filter(|newest| newest.epoch == key.epoch && window > 0)?;
        Some(key.sequence + window > newest.sequence)
    }

    pub(crate) fn is_wanted(&self, key: &ObjectKey) -> bool {
        self.start.is_some_and(|start| *key >= start)
    }
}
