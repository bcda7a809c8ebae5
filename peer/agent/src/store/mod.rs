//! The media for the local player: the newest headers, the listed objects, and their bytes as they
//! arrive.
//!
//! Only the engine's task adds media. The requests of players read them. The lock is held for a
//! lookup or an insertion, never across an `.await`. Chunks are added to an object without the
//! lock.
//!
//! Invariants:
//! - The number of segments per track is bounded.
//! - A [`PlayerObject`] never contains both verified and unverified bytes.
//!
//! This module does not request or verify media, and does not decide which bytes are evicted. The
//! engine does, and publishes the results.

mod completed_objects;
mod object;
mod track;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use espalier_media::hls::{self, Variables};
use espalier_media::{
    Descriptor, MasterHeader, ObjectKey, Statement, Track, TrackIndex, TrackKind,
};
use espalier_peer_core::{Provenance, Publication};
use tokio::sync::watch;

pub(crate) use self::completed_objects::{CompletedObject, CompletedObjects};
pub(crate) use self::object::PlayerObject;
use self::track::TrackContents;
pub(crate) use self::track::TrackView;

/// The published media that a player may still request.
#[derive(Debug)]
pub(crate) struct Store {
    contents: RwLock<Contents>,
    changes: watch::Sender<u64>,
    completed_objects: CompletedObjects,
    latency: Mutex<Option<Latency>>,
    /// Bytes of media that were read from the CDN for the player without the engine.
    plain: AtomicU64,
}

/// The age of the newest complete segment or part at the time when it was completed.
#[derive(Debug, Clone, Copy)]
struct Latency {
    /// The epoch, the segment's sequence number, and the part's number (0 for a segment).
    place: (u32, u64, u32),
    ms: u64,
}

#[derive(Debug, Default)]
struct Contents {
    master: Option<Arc<Statement>>,
    tracks: BTreeMap<TrackIndex, TrackContents>,
}

impl Store {
    pub(crate) fn new(completed_objects: CompletedObjects) -> Self {
        Self {
            contents: RwLock::default(),
            changes: watch::Sender::new(0),
            completed_objects,
            latency: Mutex::default(),
            plain: AtomicU64::new(0),
        }
    }

    /// Applies a publication of the engine.
    pub(crate) fn apply(&self, publication: Publication) {
        match publication {
            Publication::Header(statement) => self.header(statement),
            Publication::Listed(statement) => self.listed(statement),
            Publication::Chunk { object, index, bytes } => {
                if let Some(object) = self.object(&object) {
                    object.add(index, bytes, unix_ms());
                }
            }
            Publication::Complete { object, at: _, from } => self.complete(&object, from),
            Publication::Unverified { object, descriptor, body } => {
                self.unverified(object, descriptor, body);
            }
            Publication::Evicted { object } => self.evicted(&object),
            Publication::Lost { object } => {
                if let Some(object) = self.object(&object) {
                    object.lose();
                }
            }
        }
    }

    /// Records that the engine does not have an object's descriptor any more: the peer has left the
    /// object's track since, or the object is too old.
    pub(crate) fn forgotten(&self, key: &ObjectKey) {
        if let Some(object) = self.object(key) {
            object.set_forgotten(true);
        }
    }

    /// Counts media that were read from the CDN for the player without the engine.
    pub(crate) fn count_plain(&self, bytes: u64) {
        self.plain.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Returns how many bytes [`Self::count_plain`] has counted.
    pub(crate) fn plain_bytes(&self) -> u64 {
        self.plain.load(Ordering::Relaxed)
    }

    /// Returns a counter that increases with each new header and each listed object.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Returns the age of the newest complete segment or part when its last chunk arrived, in
    /// milliseconds; 0 if none is complete. [`PlayerObject::age_ms`] defines the age.
    pub(crate) fn latency_ms(&self) -> u64 {
        let latency = self.latency.lock().unwrap_or_else(PoisonError::into_inner);
        latency.map_or(0, |latency| latency.ms)
    }

    pub(crate) fn completed_objects(&self) -> &CompletedObjects {
        &self.completed_objects
    }

    pub(crate) fn object(&self, key: &ObjectKey) -> Option<Arc<PlayerObject>> {
        self.read().tracks.get(&key.track)?.objects.get(key).cloned()
    }

    /// Calls `read` with the master header, if it has arrived.
    pub(crate) fn master<T>(&self, read: impl FnOnce(&MasterHeader) -> T) -> Option<T> {
        match self.read().master.as_deref()? {
            Statement::Master(master) => Some(read(master)),
            Statement::Track(_) | Statement::Object(_) => None,
        }
    }

    /// Returns the variables that media playlists may import from the master playlist.
    pub(crate) fn variables(&self) -> Variables {
        let text = self.master(|master| master.playlist.clone());
        // Nothing is requested from this base URL.
        let master = hls::parse_master(text.unwrap_or_default().as_bytes(), "http://tree.invalid/");
        master.map(|master| master.variables).unwrap_or_default()
    }

    /// Returns the index of a track: `None` if the master header has not arrived yet, and
    /// `Some(None)` if it contains no such track.
    pub(crate) fn track_named(&self, name: &str) -> Option<Option<TrackIndex>> {
        self.master(|master| master.track_named(name).map(|track| track.index))
    }

    /// Returns what the playlist of a track lists now; `None` if its header or its first segment
    /// has not arrived yet.
    pub(crate) fn track(&self, index: TrackIndex) -> Option<TrackView> {
        self.read().tracks.get(&index)?.view()
    }

    /// Returns the track that has this one's segments in parts, if the peer currently receives it
    /// instead of the whole segments.
    pub(crate) fn in_parts(&self, index: TrackIndex) -> Option<TrackView> {
        // While the peer changes from one track to the other, it may receive neither. The one with
        // the newer segment is then the better choice.
        let rank = |view: &TrackView| (view.is_taken(), view.place());
        let parts = self.track(index.parts())?;
        let whole = self.track(index);
        (Some(rank(&parts)) >= whole.as_ref().map(rank)).then_some(parts)
    }

    /// Returns whether the peer has left this track and now receives the same segments from the
    /// other one: in parts instead of whole, or whole instead of in parts.
    pub(crate) fn has_left(&self, index: TrackIndex) -> bool {
        let instead = match index.is_parts() {
            true => index.whole(),
            false => index.parts(),
        };
        let is_taken = |index| self.track(index).map(|view| view.is_taken());
        is_taken(index) == Some(false) && is_taken(instead) == Some(true)
    }

    /// Returns whether the origin has restarted its numbering since it listed an object. Its
    /// address may then have other bytes.
    pub(crate) fn is_outdated(&self, key: &ObjectKey) -> bool {
        let contents = self.read();
        let tracks = [key.track.whole(), key.track.parts()];
        let mut newest = tracks.iter().filter_map(|track| {
            let (newest, _) = contents.tracks.get(track)?.objects.last_key_value()?;
            Some(newest.epoch)
        });
        newest.any(|epoch| epoch > key.epoch)
    }

    /// Returns a track in the form in which the peer receives it now or received it last, in parts
    /// or whole.
    pub(crate) fn current(&self, index: TrackIndex) -> Option<TrackView> {
        let parts = self.in_parts(index);
        let last = || self.track(index).or_else(|| self.track(index.parts()));
        parts.or_else(last)
    }

    /// Returns the variant that the peer receives instead of this one, if there is one. A variant that
    /// the peer still receives is never replaced, however late it is.
    pub(crate) fn stand_in(&self, index: TrackIndex, waited: bool) -> Option<TrackIndex> {
        // Unverified objects are not evicted, so they do not show whether the peer has left a track.
        let is_received = self.current(index).is_some_and(|view| {
            view.is_taken() && view.objects.last().is_some_and(|newest| newest.is_verified())
        });
        self.ahead_of(index, waited).filter(|_| !is_received)
    }

    /// Returns the other variant with the newest segment, if this variant is two target durations
    /// behind it. If this variant has no segment yet, `waited` says whether it counts as behind.
    pub(crate) fn ahead_of(&self, index: TrackIndex, waited: bool) -> Option<TrackIndex> {
        let others = self.master(|master| {
            let of = |track: &&Track| track.kind == TrackKind::Variant;
            let renditions = master.tracks.iter().filter(of).map(|track| track.index);
            renditions.collect::<Vec<_>>()
        })?;
        let now = unix_ms();
        let age = |index| self.current(index)?.newest_age_ms(now);
        let (newest, other) = others
            .iter()
            .filter(|other| **other != index && others.contains(&index))
            .filter_map(|other| Some((age(*other)?, *other)))
            .min()?;
        let behind = match age(index) {
            None => waited,
            Some(own) => {
                let late = self.current(other)?.target_duration() * 2;
                u128::from(own.saturating_sub(newest)) >= late.as_millis()
            }
        };
        behind.then_some(other)
    }

    fn header(&self, statement: Arc<Statement>) {
        let mut contents = self.write();
        match &*statement {
            Statement::Master(_) => contents.master = Some(Arc::clone(&statement)),
            Statement::Track(header) => {
                let track = contents.tracks.entry(header.track).or_default();
                track.header(header.epoch, Arc::clone(&statement));
            }
            Statement::Object(_) => return,
        }
        drop(contents);
        self.changed();
    }

    fn listed(&self, statement: Arc<Statement>) {
        let Some(key) = statement.as_object().map(|descriptor| descriptor.key) else {
            return;
        };
        let mut contents = self.write();
        let track = contents.tracks.entry(key.track).or_default();
        match track.objects.get(&key) {
            // A second statement about an object never replaces the first.
            Some(known) if known.is_verified() => {
                known.set_forgotten(false);
                return;
            }
            // The object was played unverified. It keeps these bytes, which the hashes in the new
            // statement do not cover.
            Some(known) => {
                let object = known.redescribed(statement);
                track.objects.insert(key, Arc::new(object));
            }
            None => {
                let Some(object) = PlayerObject::listed(statement, unix_ms()) else {
                    return;
                };
                track.objects.insert(key, Arc::new(object));
                track.close_before(&key);
                track.prune();
            }
        }
        drop(contents);
        self.changed();
    }

    fn unverified(&self, key: ObjectKey, descriptor: Option<Arc<Descriptor>>, body: Vec<Bytes>) {
        let body = joined(body);
        let (length, now) = (u64::try_from(body.len()).unwrap_or(u64::MAX), unix_ms());
        let mut contents = self.write();
        let track = contents.tracks.entry(key.track).or_default();
        let known = track.objects.get(&key).map(|object| Arc::clone(object.statement()));
        let statement = match (known, descriptor) {
            (Some(statement), _) => statement,
            (None, Some(descriptor)) => {
                Arc::new(Statement::Object(Arc::unwrap_or_clone(descriptor)))
            }
            (None, None) => return,
        };
        let object = Arc::new(PlayerObject::unverified(statement, body, now));
        if let Some(old) = track.objects.insert(key, Arc::clone(&object)) {
            old.withdraw();
        }
        track.prune();
        drop(contents);
        let from = Provenance { cdn_bytes: length, ..Provenance::default() };
        self.record(key, object, from);
        self.changed();
    }

    fn complete(&self, key: &ObjectKey, from: Provenance) {
        if let Some(object) = self.object(key) {
            self.record(*key, object, from);
        }
    }

    fn record(&self, key: ObjectKey, object: Arc<PlayerObject>, from: Provenance) {
        let now = unix_ms();
        if key.is_played() {
            let place = (key.epoch, key.sequence, key.part);
            let ms = object.age_ms(now);
            let mut latency = self.latency.lock().unwrap_or_else(PoisonError::into_inner);
            // Segments to which a player has rewound are old and do not show the current latency.
            if latency.is_none_or(|newest| place >= newest.place) {
                *latency = Some(Latency { place, ms });
            }
        }
        if !object.statement().is_unread() {
            self.completed_objects.record(key, object, from, now);
        }
    }

    /// Drops an object's bytes but keeps it listed, so that the engine can fetch it again if a
    /// player requests it.
    fn evicted(&self, key: &ObjectKey) {
        let mut contents = self.write();
        let Some(track) = contents.tracks.get_mut(&key.track) else {
            return;
        };
        let Some(old) = track.objects.get_mut(key).filter(|object| object.is_verified()) else {
            return;
        };
        if let Some(empty) = old.without_bytes(unix_ms()) {
            let old = std::mem::replace(old, Arc::new(empty));
            drop(contents);
            old.withdraw();
        }
    }

    fn changed(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    // Only a broken invariant can cause a panic while the lock is held. The maps remain usable.
    fn read(&self) -> RwLockReadGuard<'_, Contents> {
        self.contents.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Contents> {
        self.contents.write().unwrap_or_else(PoisonError::into_inner)
    }
}

fn joined(mut body: Vec<Bytes>) -> Bytes {
    if body.len() == 1
        && let Some(only) = body.pop()
    {
        return only;
    }
    let mut whole = BytesMut::with_capacity(body.iter().map(Bytes::len).sum());
    for part in &body {
        whole.extend_from_slice(part);
    }
    whole.freeze()
}

/// Returns the system clock's time, in milliseconds since the Unix epoch. It is used for statistics
/// and for the ages of segments.
pub(crate) fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
