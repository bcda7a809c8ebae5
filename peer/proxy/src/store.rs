//! What the relay engine has published for players: descriptors, and verified chunks as they arrive.
//!
//! The relay engine also decides which bytes are evicted.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use espalier_media::{
    ByteRange, ChunkIndex, Descriptor, MasterHeader, ObjectKey, ObjectKind, Place, Statement,
    TrackHeader, TrackIndex, chunk_hash, hls, parts_name,
};
use espalier_peer_core::{Provenance, Publication, TrackName};

use crate::command::CompletedObject;

/// How many objects of a track are kept.
const MAX_OBJECTS: usize = 512;
const MAX_OVERHEARD: usize = 64;

/// The publications of one relay engine.
#[derive(Debug, Default)]
pub struct Store {
    /// When the relay engine started.
    pub(crate) started_at: Duration,
    pub(crate) master: Option<Arc<MasterHeader>>,
    headers: BTreeMap<TrackIndex, TrackHeader>,
    tracks: BTreeMap<TrackIndex, BTreeMap<ObjectKey, Object>>,
    /// The newest descriptors of the tracks that the relay engine does not receive.
    overheard: BTreeMap<TrackIndex, VecDeque<Arc<Descriptor>>>,
    /// The tracks whose descriptors are overdue.
    bypassed: BTreeSet<TrackName>,
    /// The tracks whose newest object the engine has evicted, as it does when it leaves them.
    left: BTreeSet<TrackIndex>,
    /// Rises with each publication that may change what a request means.
    pub(crate) revision: u64,
    /// Whether peers delivered the last complete object.
    pub(crate) is_fed_by_peers: bool,
    /// Whether admission control has closed the CDN to this viewer.
    pub(crate) is_cdn_closed: bool,
    /// When the last chunk of any object arrived.
    pub(crate) chunk_at: Duration,
    newest: (u32, u64, u32),
}

#[derive(Debug)]
pub(crate) struct Object {
    pub(crate) descriptor: Arc<Descriptor>,
    pub(crate) chunks: BTreeMap<ChunkIndex, Bytes>,
    /// Whether the engine has given it up.
    pub(crate) is_lost: bool,
    /// Whether its download has failed, and nothing has arrived since.
    pub(crate) has_failed: bool,
    pub(crate) listed_at: Duration,
    first_chunk_at: Option<Duration>,
}

impl Store {
    pub(crate) fn new(started_at: Duration) -> Self {
        Self { started_at, ..Self::default() }
    }

    /// Takes a publication. Returns the object that it completes.
    pub(crate) fn apply(
        &mut self,
        publication: Publication,
        now: Duration,
    ) -> Option<CompletedObject> {
        self.revision +=
            u64::from(matches!(publication, Publication::Listed(_) | Publication::Bypass { .. }));
        match publication {
            Publication::Header(statement) | Publication::Listed(statement) => match &*statement {
                Statement::Master(master) => self.master = Some(Arc::new(master.clone())),
                Statement::Object(descriptor) => self.list(descriptor.clone(), now),
                Statement::Track(header) => drop(self.headers.insert(header.track, header.clone())),
            },
            Publication::Overheard(statement) => {
                statement.as_object().into_iter().for_each(|object| self.overhear(object));
            }
            Publication::Chunk { object, index, bytes } => {
                self.chunk_at = now;
                self.change(object, |object| {
                    object.first_chunk_at.get_or_insert(now);
                    object.chunks.insert(index, bytes);
                    object.is_lost = false;
                    object.has_failed = false;
                });
            }
            Publication::Complete { object, from, .. } => return self.complete(object, from, now),
            Publication::Lost { object } => self.lose(object),
            Publication::Bypass { track, active: true } => drop(self.bypassed.insert(track)),
            Publication::Bypass { track, active: false } => drop(self.bypassed.remove(&track)),
            Publication::Evicted { object } => self.evict(object),
        }
        None
    }

    /// Returns the channel's tracks, once they are known.
    #[must_use]
    pub fn master(&self) -> Option<Arc<MasterHeader>> {
        self.master.clone()
    }

    /// Returns whether the relay engine has evicted a track's newest object, as it does when it leaves it.
    pub(crate) fn has_left(&self, track: TrackIndex) -> bool {
        self.left.contains(&track)
    }

    /// Returns an object's chunks once all have arrived, or nothing if the relay engine has given it up.
    pub fn chunks(&self, key: ObjectKey) -> Poll<Option<Vec<Bytes>>> {
        let pieces = self.pieces(key);
        if pieces.iter().any(|piece| piece.is_lost) {
            return Poll::Ready(None);
        }
        let is_whole =
            |piece: &&Object| piece.chunks.len() >= piece.descriptor.chunk_count() as usize;
        let chunks = pieces.iter().flat_map(|piece| piece.chunks.values().cloned());
        if pieces.iter().all(is_whole) {
            Poll::Ready(Some(chunks.collect()))
        } else {
            Poll::Pending
        }
    }

    /// Returns how many of an object's chunks have arrived.
    pub(crate) fn loaded(&self, key: ObjectKey) -> usize {
        self.pieces(key).iter().map(|piece| piece.chunks.len()).sum()
    }

    /// Returns whether the relay engine has described parts of any track.
    pub(crate) fn has_parts(&self) -> bool {
        self.tracks.keys().any(|track| track.is_parts())
    }

    /// Selects the objects whose signed hashes a body has.
    pub(crate) fn equal(&self, body: &Bytes, objects: &[Arc<Descriptor>]) -> Vec<Arc<Descriptor>> {
        let mut hashes = BTreeMap::new();
        let alike =
            objects.iter().filter(|object| object.length > 0 && object.length == body.len() as u64);
        let equal = alike.filter(|object| {
            let mut start = 0;
            let parts = self.pieces(object.key).into_iter().map(|piece| &piece.descriptor);
            let pieces: Vec<_> =
                if object.key.is_played() { vec![*object] } else { parts.collect() };
            let is_signed = pieces.into_iter().all(|piece| {
                (0..piece.chunk_count()).map(ChunkIndex).all(|index| {
                    let range = start..start + piece.chunk_len(index).unwrap_or(0);
                    start = range.end;
                    let known = hashes.entry((range.start, range.end));
                    let hash = known.or_insert_with(|| body.get(range).map(chunk_hash));
                    hash.as_ref() == piece.chunk_hashes.get(index)
                })
            });
            is_signed && start == body.len()
        });
        equal.cloned().collect()
    }

    pub(crate) fn object(&self, key: ObjectKey) -> Option<&Object> {
        self.tracks.get(&key.track)?.get(&key)
    }

    pub(crate) fn header(&self, track: TrackIndex) -> Option<&TrackHeader> {
        self.headers.get(&track)
    }

    /// Returns whether the engine has described a track's segments, and has not left it since.
    pub(crate) fn receives(&self, track: TrackIndex) -> bool {
        let newest = self.descriptors(track, ObjectKind::Segment, None).pop();
        newest.is_some_and(|segment| !self.left.contains(&segment.key.track))
    }

    /// Returns whether the engine has the descriptor at a place.
    pub(crate) fn describes(&self, place: &Place) -> bool {
        let mut objects = self.tracks.get(&place.track).into_iter().flat_map(BTreeMap::values);
        objects.any(|it| !it.is_lost && place.fits(&it.descriptor))
    }

    /// Returns the newest descriptor of the first track.
    #[must_use]
    pub fn newest(&self) -> Option<Arc<Descriptor>> {
        Some(Arc::clone(&self.tracks.values().next()?.values().next_back()?.descriptor))
    }

    /// Returns whether no descriptor has arrived yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.tracks.is_empty()
    }

    /// Returns whether no descriptor will soon follow a track's newest one.
    pub(crate) fn is_silent(&self, newest: ObjectKey) -> bool {
        let track = self.master.as_ref().and_then(|it| it.track(newest.track.whole()));
        let name = track
            .map(|it| if newest.track.is_parts() { parts_name(&it.name) } else { it.name.clone() });
        self.left.contains(&newest.track)
            || self.bypassed.iter().any(|it| Some(it.as_str()) == name.as_deref())
    }

    /// Returns a track's descriptors of one kind that have arrived `since`. They are from its track of
    /// parts, unless that is behind or has been left.
    pub(crate) fn descriptors(
        &self,
        track: TrackIndex,
        kind: ObjectKind,
        since: Option<Duration>,
    ) -> Vec<Arc<Descriptor>> {
        let forms = [track, track.parts()].into_iter().filter_map(|it| self.tracks.get(&it));
        let rank = |it: &ObjectKey| (!self.left.contains(&it.track), it.epoch, it.sequence);
        let newest = forms.max_by_key(|it| it.keys().next_back().map(rank));
        let objects = newest.into_iter().flat_map(BTreeMap::values);
        objects
            .filter(|it| it.descriptor.key.kind == kind && Some(it.listed_at) > since)
            .map(|it| Arc::clone(&it.descriptor))
            .collect()
    }

    /// Returns all descriptors of a track's parts and their segments, while new ones arrive.
    pub(crate) fn in_parts(&self, track: TrackIndex) -> Option<Vec<&Descriptor>> {
        let objects = self.tracks.get(&track.parts())?;
        let flows = !self.is_silent(*objects.keys().next_back()?);
        flows.then(|| objects.values().map(|it| &*it.descriptor).collect())
    }

    /// Returns whether any of an object's bytes have ever arrived.
    #[must_use]
    pub fn has_received(&self, key: ObjectKey) -> bool {
        self.pieces(key).iter().any(|it| it.first_chunk_at.is_some())
    }

    /// Returns whether an object or a later one has begun to arrive, or never will.
    #[must_use]
    pub fn has_reached(&self, key: ObjectKey) -> bool {
        let mut later = self.tracks.get(&key.track).into_iter().flat_map(|it| it.range(key..));
        let has_begun = |key: ObjectKey| key.kind != ObjectKind::Init && self.has_received(key);
        later.any(|(key, object)| object.descriptor.is_unread || has_begun(*key))
    }

    /// Returns the objects that hold an object's bytes: its parts, or the object itself.
    pub(crate) fn pieces(&self, key: ObjectKey) -> Vec<&Object> {
        if key.is_played() || key.kind == ObjectKind::Init {
            return self.object(key).into_iter().collect();
        }
        (0..)
            .map_while(|part| self.object(ObjectKey { kind: ObjectKind::Part, part, ..key }))
            .collect()
    }

    fn change(&mut self, key: ObjectKey, change: impl FnOnce(&mut Object)) {
        if let Some(object) = self.tracks.get_mut(&key.track).and_then(|it| it.get_mut(&key)) {
            change(object);
        }
    }

    /// Records that the CDN has not sent an object to the relay engine.
    pub(crate) fn fail(&mut self, key: ObjectKey) {
        self.change(key, |object| object.has_failed = true);
    }

    fn overhear(&mut self, object: &Descriptor) {
        let known = self.overheard.entry(object.key.track).or_default();
        if object.key.is_played() && known.back().is_none_or(|last| last.key < object.key) {
            known.push_back(Arc::new(object.clone()));
            known.drain(..known.len().saturating_sub(MAX_OVERHEARD));
        }
    }

    /// Returns the newest descriptors of one kind about a track that the relay engine does not receive.
    pub(crate) fn overheard(&self, track: TrackIndex, kind: ObjectKind) -> Vec<Arc<Descriptor>> {
        let form = if kind == ObjectKind::Part { track.parts() } else { track };
        self.overheard.get(&form).into_iter().flatten().cloned().collect()
    }

    fn lose(&mut self, key: ObjectKey) {
        self.change(key, |it| (it.chunks, it.is_lost) = (BTreeMap::new(), true));
    }

    fn evict(&mut self, key: ObjectKey) {
        self.lose(key);
        if self.tracks.get(&key.track).and_then(|it| it.keys().rfind(|it| it.is_played()))
            == Some(&key)
        {
            self.left.insert(key.track);
        }
    }

    fn list(&mut self, mut descriptor: Descriptor, now: Duration) {
        let key = descriptor.key;
        self.left.remove(&key.track);
        self.overheard.remove(&key.track);
        if key.track.is_parts() && key.kind == ObjectKind::Segment && !descriptor.is_unread {
            self.assemble(&mut descriptor);
        }
        let track = self.tracks.entry(key.track).or_default();
        if track.get(&key).is_some_and(|it| it.is_lost || it.descriptor.is_unread) {
            track.remove(&key);
        }
        let object = track.entry(key).or_insert_with(|| Object {
            descriptor: Arc::new(descriptor),
            chunks: BTreeMap::new(),
            is_lost: false,
            has_failed: false,
            listed_at: now,
            first_chunk_at: None,
        });
        object.is_lost = false;
        if track.len() > MAX_OBJECTS {
            // After a long jump back, the newest objects are the useless ones.
            let is_rewound = track.range(key..).nth(MAX_OBJECTS / 2).is_some();
            let useless =
                if is_rewound { track.keys().next_back().copied() } else { oldest(track) };
            drop(useless.map(|key| track.remove(&key)));
        }
    }

    /// Gives a segment the length and the range of its parts, if all of them have bytes.
    fn assemble(&self, segment: &mut Descriptor) {
        let parts: Vec<_> = self.pieces(segment.key).iter().map(|it| &*it.descriptor).collect();
        if hls::are_all_parts(&parts, segment) && parts.iter().all(|it| it.length > 0) {
            segment.length = parts.iter().map(|it| it.length).sum();
        }
        segment.byte_range = segment.lines.iter().find_map(|line| {
            let (length, offset) = line.strip_prefix("#EXT-X-BYTERANGE:")?.split_once('@')?;
            Some(ByteRange { offset: offset.parse().ok()?, length: length.parse().ok()? })
        });
    }

    fn complete(
        &mut self,
        key: ObjectKey,
        from: Provenance,
        now: Duration,
    ) -> Option<CompletedObject> {
        let object = self.tracks.get(&key.track)?.get(&key)?;
        let place = (key.epoch, key.sequence, key.part);
        let is_newest = key.is_played() && place >= self.newest;
        if is_newest {
            self.newest = place;
            self.is_fed_by_peers = from.cdn_bytes < from.total();
        }
        Some(CompletedObject {
            descriptor: Arc::clone(&object.descriptor),
            chunks: object.chunks.values().cloned().collect(),
            transfer: object.first_chunk_at.map_or(Duration::ZERO, |at| now - at),
            age_of_newest: is_newest.then(|| now - object.listed_at),
            from,
        })
    }
}

/// Returns a track's oldest object, apart from the init section that the next one needs.
fn oldest(track: &BTreeMap<ObjectKey, Object>) -> Option<ObjectKey> {
    let mut descriptors = track.values().map(|object| &object.descriptor);
    let first = descriptors.next()?;
    let dependent = descriptors.next().filter(|next| next.init_key() == Some(first.key));
    Some(dependent.unwrap_or(first).key)
}
