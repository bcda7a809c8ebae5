//! Handles statements: verifies each one once, stores it, publishes it and relays it.

use core::hash::{Hash as _, Hasher as _};
use core::time::Duration;
use std::collections::BTreeSet;
use std::hash::DefaultHasher;

use bytes::Bytes;
use espalier_media::{
    Descriptor, MasterHeader, ObjectKey, ObjectKind, SignedStatement, Statement, StatementError,
    TrackIndex,
};

use espalier_protocol::{LinkState, PeerId};

use crate::command::Publication;
use crate::event::FeedEvent;
use crate::link::Phase;
use crate::ring::{Inserted, Object, Status};
use crate::track::{Bypass, Track};

use super::RelayEngine;

/// The maximum number of verified statements whose hashes are kept to recognise copies.
const MAX_VERIFIED: usize = 4_096;
/// The maximum number of statements from the feed that are kept for tracks that the peer does not
/// receive.
const MAX_SPARE: usize = 1_024;

/// What a statement about a track says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Topic {
    Header,
    Init,
    Media,
}

fn topic_of(statement: &SignedStatement) -> (Option<TrackIndex>, Topic) {
    let statement = statement.statement();
    let topic = match statement.as_object().map(|object| object.key.kind) {
        None => Topic::Header,
        Some(ObjectKind::Init) => Topic::Init,
        Some(ObjectKind::Part | ObjectKind::Segment) => Topic::Media,
    };
    (statement.track(), topic)
}

impl RelayEngine {
    pub(super) fn on_feed(&mut self, event: FeedEvent) {
        self.dirty = true;
        match event {
            FeedEvent::Opened => {
                self.feed.open = true;
                self.feed.caught_up = false;
                self.spare.clear();
            }
            FeedEvent::Lost => {
                self.feed.open = false;
                self.feed.caught_up = false;
            }
            FeedEvent::Statement(encoded) => self.on_statement(encoded, None),
            FeedEvent::Announce { object, uri, byte_range } => {
                self.on_announce(object, uri, byte_range);
            }
            FeedEvent::CaughtUp => {
                self.feed.caught_up = true;
                (0..self.tracks.len()).for_each(|t| self.start_at_newest(t));
            }
        }
    }

    /// Handles an encoded statement from a peer, or from the feed if `from` is `None`.
    pub(super) fn on_statement(&mut self, encoded: Bytes, from: Option<PeerId>) {
        let mut hasher = DefaultHasher::new();
        encoded.hash(&mut hasher);
        let hash = hasher.finish();
        let known = self.verified.iter().find(|(known, _)| *known == hash);
        if let Some((_, about)) = known.copied() {
            self.hear_of(about, from);
            return;
        }
        match SignedStatement::decode(encoded, &self.keys) {
            Ok(statement) => {
                let taken =
                    statement.statement().track().is_none_or(|t| self.track_of(t).is_some());
                let about = statement.statement().as_object().map(|object| object.key);
                if taken {
                    self.remember(hash, about);
                }
                self.take_statement(statement);
                self.hear_of(about, from);
            }
            // During a change of keys, another peer may already use the new one. Ignore such
            // statements without blaming the peer.
            Err(StatementError::UntrustedKey(_)) => {}
            Err(error) => self.on_bad_statement(&error, from),
        }
    }

    fn remember(&mut self, hash: u64, about: Option<ObjectKey>) {
        if self.verified.len() == MAX_VERIFIED {
            self.verified.pop_front();
        }
        self.verified.push_back((hash, about));
    }

    /// Records that a peer sent an object's descriptor. If no chunks of the object are missing, the
    /// peer's subscription also counts as flowing. Either the chunks arrived from elsewhere first
    /// and this peer cancelled them, or the object is so short that none of its chunks belongs to
    /// the stripe.
    fn hear_of(&mut self, object: Option<ObjectKey>, from: Option<PeerId>) {
        let (Some(key), Some(peer)) = (object, from) else {
            return;
        };
        let Some(t) = self.track_of(key.track) else {
            return;
        };
        let object = self.ring.get(&key);
        for (number, stripe) in self.tracks[t].stripes.iter_mut().enumerate() {
            let Some(subscribed) = stripe.subscribed.get_mut(&peer) else {
                continue;
            };
            subscribed.stated = subscribed.stated.max(Some(key));
            if object.is_some_and(|object| lacks_nothing(object, number)) && !subscribed.flowed {
                subscribed.flowed = true;
                self.dirty = true;
            }
        }
    }

    fn on_bad_statement(&mut self, error: &StatementError, from: Option<PeerId>) {
        self.counters.bad_statements += 1;
        let Some(peer) = from else { return };
        let state = match error {
            StatementError::Signature => LinkState::Corrupt,
            StatementError::TooLong(_) | StatementError::Encoding => LinkState::Invalid,
            // The statement has a valid signature, so the signer made the mistake or uses a newer
            // version.
            StatementError::Invalid(_) | StatementError::UntrustedKey(_) => return,
        };
        self.fail_link(peer, state, &error.to_string());
    }

    fn take_statement(&mut self, statement: SignedStatement) {
        self.dirty = true;
        match statement.statement() {
            Statement::Master(master) => {
                let revision = master.revision;
                self.take_master(statement, revision);
            }
            Statement::Track(header) => match self.track_of(header.track) {
                Some(t) => self.take_header(t, statement),
                None => self.keep_spare(statement),
            },
            Statement::Object(descriptor) => match self.track_of(descriptor.key.track) {
                Some(t) => {
                    let key = descriptor.key;
                    self.take_descriptor(t, key, statement);
                }
                None => self.keep_spare(statement),
            },
        }
    }

    pub(super) fn master_header(&self) -> Option<&MasterHeader> {
        match self.master.as_ref()?.statement() {
            Statement::Master(master) => Some(master),
            Statement::Track(_) | Statement::Object(_) => None,
        }
    }

    fn take_master(&mut self, statement: SignedStatement, revision: u32) {
        if self.master_header().is_some_and(|known| known.revision >= revision) {
            return;
        }
        self.publish(Publication::Header(statement.shared_statement()));
        self.master = Some(statement.clone());
        if let Statement::Master(master) = statement.statement() {
            self.tracks.iter_mut().for_each(|track| track.resolve(master));
        }
        // Also send it to peers whose Hello has not arrived yet. This peer has already sent its
        // own.
        let linked: Vec<PeerId> = self
            .links
            .iter()
            .filter(|(_, link)| link.phase == Phase::Up)
            .map(|(peer, _)| *peer)
            .collect();
        for peer in linked {
            self.send_statement(peer, &statement);
        }
        self.take_spare();
    }

    fn keep_spare(&mut self, statement: SignedStatement) {
        // Such statements come from the feed, which serves all tracks. Peers send only subscribed
        // tracks.
        self.spare.push_back(statement);
        if self.spare.len() > MAX_SPARE {
            let replaced = (0..MAX_SPARE).find(|at| self.is_replaced(*at));
            self.spare.remove(replaced.unwrap_or_default());
        }
    }

    /// Keeps the newest statements about a track that the peer leaves, in case it returns to it. The
    /// feed does not repeat them while it is open.
    pub(super) fn keep_statements_of(&mut self, track: &Track) {
        if !self.feed.open {
            return;
        }
        let mut kept: Vec<SignedStatement> = track.header.iter().cloned().collect();
        if let Some(newest) = track.signed {
            let first = self.ring.first_listed(&newest.beginning());
            let objects = self.ring.of_track(newest.track);
            let recent: Vec<&Object> = objects
                .filter(|(key, _)| key.kind != ObjectKind::Init && **key >= first)
                .map(|(_, object)| object)
                .collect();
            let inits: BTreeSet<ObjectKey> =
                recent.iter().filter_map(|it| it.descriptor().init_key()).collect();
            let inits = inits.iter().filter_map(|init| self.ring.get(init));
            let objects = inits.chain(recent.iter().copied());
            kept.extend(objects.map(|object| object.statement().clone()));
        }
        kept.into_iter().for_each(|statement| self.keep_spare(statement));
    }

    /// Returns whether a kept statement is no longer needed, because a later one says the same
    /// about newer media. A header or an init section is needed until another one follows directly:
    /// later segments depend on it.
    fn is_replaced(&self, at: usize) -> bool {
        let (track, topic) = topic_of(&self.spare[at]);
        let mut later = self.spare.range(at + 1..).map(topic_of);
        let next = later.find(|(of, next)| *of == track && [topic, Topic::Media].contains(next));
        next.is_some_and(|(_, next)| next == topic)
    }

    /// Processes the stored statements from the feed again, after a track was added or found its
    /// index.
    pub(super) fn take_spare(&mut self) {
        // These statements are old. Clear `caught_up`, so that playback starts only when the newest
        // of them is known.
        let caught_up = core::mem::take(&mut self.feed.caught_up);
        for statement in core::mem::take(&mut self.spare) {
            self.take_statement(statement);
        }
        self.feed.caught_up = caught_up;
        if caught_up {
            (0..self.tracks.len()).for_each(|t| self.start_at_newest(t));
        }
    }

    fn take_header(&mut self, t: usize, statement: SignedStatement) {
        let track = &mut self.tracks[t];
        let Statement::Track(header) = statement.statement() else {
            return;
        };
        if track.header().is_some_and(|known| !header.supersedes(known)) {
            return;
        }
        track.differs = false;
        track.header = Some(statement.clone());
        track.log.push(statement.clone());
        self.publish(Publication::Header(statement.shared_statement()));
    }

    fn take_descriptor(&mut self, t: usize, key: ObjectKey, statement: SignedStatement) {
        let stripes = self.tracks[t].stripe_count();
        match self.ring.insert(key, statement.clone(), stripes, self.now) {
            Inserted::Known => return,
            Inserted::Conflict => {
                self.counters.conflicting_statements += 1;
                return;
            }
            Inserted::New => {}
        }
        let was_ahead = self.tracks[t].signed < self.tracks[t].newest;
        let now = self.now;
        let track = &mut self.tracks[t];
        track.log.push(statement);
        if key.is_played() && track.signed.is_none_or(|signed| key > signed) {
            track.signed = Some(key);
            track.newest = track.newest.max(Some(key));
            track.bypass = Bypass::default();
            if was_ahead {
                // The peer has read this object in bypass, which is not the fault of its parents.
                let stripes = track.stripes.iter_mut();
                for subscribed in stripes.flat_map(|stripe| stripe.subscribed.values_mut()) {
                    subscribed.resumed = now;
                }
            }
            let duration = self.ring.get(&key).map(|object| object.descriptor().duration);
            track.rhythm.note(duration.unwrap_or_default(), now);
        }
        // A parent may fill a gap that the feed has left, long after the player has passed it.
        let track = &self.tracks[t];
        let is_past =
            key.is_played() && track.signed > Some(key) && track.is_listed(&key) == Some(false);
        if track.is_wanted(&key) && !is_past {
            self.admit(t, key);
        } else if self.feed.caught_up {
            // The first object of a new channel arrives after the feed has sent all its current
            // statements.
            self.start_at_newest(t);
        }
        self.absorb_unsigned(t, key);
        // Children need the statements of all that was played in bypass, so they are awaited first.
        if was_ahead && self.tracks[t].signed == self.tracks[t].newest {
            self.move_on(t);
        }
    }

    /// Lists a wanted object and starts to receive it.
    fn admit(&mut self, t: usize, key: ObjectKey) {
        let Some(object) = self.ring.get_mut(&key) else {
            return;
        };
        let descriptor = object.descriptor();
        let (duration, init) = (descriptor.duration, descriptor.init_key());
        object.published_unverified = self.tracks[t].bypassed.contains(&key);
        let bypassed = object.published_unverified;
        if let Some(init) = init {
            self.list_init(init);
        }
        self.list(key);
        if key.is_played() {
            let track = &mut self.tracks[t];
            track.playout.resume(track.hold_back() / 2, self.now);
            track.playout.append(key, duration);
            if track.is_in_parts() {
                let behind = track.hold_back();
                track.playout.catch_up(behind, self.now);
            }
        }
        if bypassed && !self.tracks[t].unsigned.contains_key(&key) {
            return;
        }
        self.begin(t, key);
        let comes = self.ring.get(&key).map(Object::status) == Some(Status::Wanted);
        if !comes && key.is_played() && !self.tracks[t].unsigned.contains_key(&key) {
            // The object may already be complete because it was read before it was signed.
            self.tracks[t].playout.make_available(&key, self.now);
        }
        if let Some(init) = init {
            self.begin(t, init);
        }
    }

    /// Lists the init section that a segment needs, unless it has been listed. It precedes the
    /// segments with which a track starts if the track started in bypass.
    pub(super) fn list_init(&mut self, init: ObjectKey) {
        if self.ring.get(&init).is_some_and(|object| !object.listed) {
            self.list(init);
        }
    }

    /// Starts to receive an object if it is absent.
    pub(super) fn begin(&mut self, t: usize, key: ObjectKey) {
        if self.ring.want(&key) && self.ring.get(&key).map(|o| o.status()) == Some(Status::Complete)
        {
            self.complete(t, key);
        }
    }

    /// Starts the track at the newest segment, unless it has already started.
    pub(super) fn start_at_newest(&mut self, t: usize) {
        let Some(newest) = self.tracks[t].newest.filter(|_| self.tracks[t].start.is_none()) else {
            return;
        };
        // A player cannot start with a part in the middle of a segment.
        let start = newest.beginning();
        self.start_at(t, start);
        let now = self.now;
        let has_earlier = self.ring.first_listed(&start).sequence + 1 < start.sequence;
        self.tracks[t].offered_at =
            (has_earlier && self.counters.objects_completed == 0).then_some(now);
        let init = self.ring.init_of(&newest);
        let first: Vec<ObjectKey> = self
            .ring
            .of_track(newest.track)
            .map(|(key, _)| *key)
            .filter(|key| (start..=newest).contains(key))
            .collect();
        // Playback must start quickly: the first objects are requested at once unless a
        // subscription already delivers them.
        for key in first.into_iter().chain(init) {
            if let Some(object) = self.ring.get_mut(&key) {
                object.player_waits = Some(now);
            }
        }
    }

    /// Starts to receive everything from a segment on, and also lists a few earlier segments.
    pub(super) fn start_at(&mut self, t: usize, start: ObjectKey) {
        self.tracks[t].start = Some(start);

        let segments: Vec<ObjectKey> = self
            .ring
            .of_track(start.track)
            .map(|(key, _)| *key)
            .filter(|key| key.kind != ObjectKind::Init)
            .collect();
        let first = self.ring.first_listed(&start);
        for key in segments.iter().filter(|key| **key >= first) {
            if let Some(init) = self.ring.init_of(key) {
                self.list(init);
            }
            if *key >= start {
                self.admit(t, *key);
            } else {
                self.list(*key);
            }
        }
        let behind = self.tracks[t].hold_back();
        self.tracks[t].playout.start(behind, self.now);
        self.align(t);
    }

    /// Publishes an object to the player, with all chunks that arrived before. Does nothing if the
    /// player gets it in parts.
    fn list(&mut self, key: ObjectKey) {
        if self.parts_of(key.track).is_some() {
            return;
        }
        let Some(object) = self.ring.get_mut(&key) else {
            return;
        };
        let statement = object.statement().shared_statement();
        let is_new = !core::mem::replace(&mut object.listed, true);
        let mut held = Vec::new();
        if is_new && !object.is_silent() {
            let chunks = (0..object.chunk_count())
                .map(espalier_media::ChunkIndex)
                .filter_map(|index| Some((index, object.chunk(index)?.clone())));
            held.extend(chunks.map(|(index, bytes)| Publication::Chunk {
                object: key,
                index,
                bytes,
            }));
            if object.status() == Status::Complete {
                held.push(Publication::Complete { object: key, at: self.now, from: object.from() });
            }
        }
        self.publish(Publication::Listed(statement));
        held.into_iter().for_each(|publication| self.publish(publication));
    }

    pub(super) fn on_player_wants(&mut self, key: ObjectKey, within: Option<Duration>) {
        let Some(t) = self.track_of(key.track) else {
            return;
        };
        let init = self.ring.init_of(&key);
        let now = self.now;
        if let Some(object) = self.ring.get_mut(&key) {
            (object.is_asked_for, object.needed_at) = (true, within.map(|time| now + time));
        }
        let following = self.start_with_player(t, key);
        for key in init.into_iter().chain([key]).chain(following) {
            // An object that is being received needs no extra request. Players read each object as
            // soon as it is listed, and wait for its bytes.
            let absent = self.ring.get(&key).map(|object| object.status()) == Some(Status::Absent);
            self.begin(t, key);
            if let Some(object) = self.ring.get_mut(&key).filter(|_| absent) {
                object.player_waits.get_or_insert(now);
            }
        }
        self.dirty = true;
    }

    /// Moves the start of a new peer back to the segment with which its player starts. Returns the
    /// segments that this adds.
    fn start_with_player(&mut self, t: usize, key: ObjectKey) -> Vec<ObjectKey> {
        let track = &mut self.tracks[t];
        let is_first = key.is_played() && track.asked.replace(key).is_none() && !track.tree_flowed;
        let is_near = |newest: ObjectKey| key >= self.ring.first_listed(&newest.beginning());
        let Some(start) = track.start.filter(|_| is_first && track.newest.is_some_and(is_near))
        else {
            return Vec::new();
        };
        let objects = self
            .ring
            .of_track(key.track)
            .filter(|(it, _)| it.is_played() && (key..start).contains(it));
        let earlier: Vec<_> =
            objects.map(|(it, object)| (*it, object.descriptor().duration)).collect();
        track.start = Some(start.min(key));
        for stripe in &mut track.stripes {
            stripe.needs_renewal |= key < start;
        }
        track.playout.start_earlier(&earlier, self.now);
        earlier.into_iter().map(|(key, _)| key).collect()
    }

    /// Uses the data that was read before the object's descriptor arrived.
    fn absorb_unsigned(&mut self, t: usize, key: ObjectKey) {
        let Some(mut unsigned) = self.tracks[t].unsigned.remove(&key) else {
            return;
        };
        self.begin(t, key);
        let Some(object) = self.ring.get_mut(&key) else {
            return;
        };
        object.published_unverified = unsigned.published;
        if let Some(id) = unsigned.fetch {
            object.begin_reading(id, 0, object.chunk_count());
        }
        let descriptor = object.descriptor();
        let length = descriptor.length;
        let agrees = unsigned
            .chunks
            .iter()
            .enumerate()
            .all(|(index, (bytes, hash))| agrees(descriptor, index, bytes, hash));
        let count = unsigned.chunks.len();
        if !agrees || (unsigned.whole && count != descriptor.chunk_count() as usize) {
            self.on_mismatch(t, key, unsigned.whole.then(|| core::mem::take(&mut unsigned.chunks)));
            return;
        }
        if let Some(fetch) = unsigned.fetch.and_then(|id| self.fetches.get_mut(&id)) {
            fetch.purpose = crate::cdn::Purpose::Verified;
            fetch.body.limit(length);
        }
        for (index, (bytes, _)) in (0_u32..).zip(unsigned.chunks) {
            self.accept(t, key, espalier_media::ChunkIndex(index), bytes, super::receive::Via::Cdn);
        }
    }
}

/// Returns whether no chunk of a stripe is still to come.
fn lacks_nothing(object: &Object, stripe: usize) -> bool {
    let key = object.descriptor().key;
    // On a track of parts, a segment has no chunks of its own. Its completeness does not imply that
    // its parts have arrived.
    let is_complete = object.status() == Status::Complete && object.chunk_count() > 0;
    is_complete || key.is_played() && object.share(stripe).missing() == 0
}

fn agrees(descriptor: &Descriptor, index: usize, bytes: &Bytes, hash: &[u8; 32]) -> bool {
    let Ok(index) = u32::try_from(index).map(espalier_media::ChunkIndex) else {
        return false;
    };
    descriptor.chunk_len(index) == Some(bytes.len())
        && descriptor.chunk_hashes.get(index) == Some(hash)
}
