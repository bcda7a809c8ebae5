//! What the engine has published for players: descriptors, and verified chunks as they arrive.
//!
//! Only the engine's task writes here. The engine also decides which bytes are evicted.

mod completed_objects;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use espalier_media::{
    ByteRange, ChunkIndex, Descriptor, MasterHeader, ObjectKey, ObjectKind, Place, Statement,
    TrackHeader, TrackIndex, hls, parts_name,
};
use espalier_peer_core::{Provenance, Publication, TrackName};
use tokio::time::Instant;

pub(crate) use self::completed_objects::{CompletedObject, CompletedObjects};

/// How many objects of a track are kept.
const MAX_OBJECTS: usize = 512;

#[derive(Debug, Default)]
pub(crate) struct Store {
    pub(crate) master: Option<Arc<MasterHeader>>,
    headers: BTreeMap<TrackIndex, TrackHeader>,
    tracks: BTreeMap<TrackIndex, BTreeMap<ObjectKey, Object>>,
    /// The tracks whose descriptors are overdue.
    bypassed: BTreeSet<TrackName>,
    /// The tracks whose newest object the engine has evicted, as it does when it leaves them.
    pub(crate) left: BTreeSet<TrackIndex>,
    /// The number of descriptors so far.
    pub(crate) listed: u64,
    pub(crate) completed: CompletedObjects,
    /// Whether peers delivered the last complete object.
    pub(crate) is_fed_by_peers: bool,
    /// Whether admission control has closed the CDN to this viewer.
    pub(crate) is_cdn_closed: bool,
    /// The age of the newest segment or part when its last chunk arrived.
    pub(crate) latency_ms: u64,
    newest: (u32, u64, u32),
}

#[derive(Debug)]
pub(crate) struct Object {
    pub(crate) descriptor: Arc<Descriptor>,
    pub(crate) chunks: BTreeMap<ChunkIndex, Bytes>,
    /// Whether the engine has given it up.
    pub(crate) is_lost: bool,
    pub(crate) listed_at: Instant,
    first_chunk_unix_ms: Option<u64>,
}

impl Store {
    pub(crate) fn apply(&mut self, publication: Publication) {
        match publication {
            Publication::Header(statement) | Publication::Listed(statement) => match &*statement {
                Statement::Master(master) => self.master = Some(Arc::new(master.clone())),
                Statement::Object(descriptor) => self.list(descriptor.clone()),
                Statement::Track(header) => drop(self.headers.insert(header.track, header.clone())),
            },
            Publication::Chunk { object, index, bytes } => self.change(object, |it| {
                it.first_chunk_unix_ms.get_or_insert_with(unix_ms);
                it.chunks.insert(index, bytes);
                it.is_lost = false;
            }),
            Publication::Complete { object, from, .. } => self.complete(object, from),
            Publication::Lost { object } => self.lose(object),
            Publication::Bypass { track, active: true } => drop(self.bypassed.insert(track)),
            Publication::Bypass { track, active: false } => drop(self.bypassed.remove(&track)),
            Publication::Evicted { object } => self.evict(object),
        }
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
    pub(crate) fn newest(&self) -> Option<Arc<Descriptor>> {
        Some(Arc::clone(&self.tracks.values().next()?.values().next_back()?.descriptor))
    }

    pub(crate) fn is_empty(&self) -> bool {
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
        since: Option<Instant>,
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
    pub(crate) fn has_received(&self, key: ObjectKey) -> bool {
        self.pieces(key).iter().any(|it| it.first_chunk_unix_ms.is_some())
    }

    /// Returns whether an object or a later one has begun to arrive, or never will.
    pub(crate) fn has_reached(&self, key: ObjectKey) -> bool {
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

    fn list(&mut self, mut descriptor: Descriptor) {
        let key = descriptor.key;
        self.listed += 1;
        self.left.remove(&key.track);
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
            listed_at: Instant::now(),
            first_chunk_unix_ms: None,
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

    fn complete(&mut self, key: ObjectKey, from: Provenance) {
        let Some(object) = self.tracks.get(&key.track).and_then(|it| it.get(&key)) else { return };
        if !object.descriptor.is_unread {
            let (descriptor, chunks) =
                (Arc::clone(&object.descriptor), object.chunks.values().cloned());
            self.completed.record(descriptor, chunks.collect(), object.first_chunk_unix_ms, from);
        }
        let place = (key.epoch, key.sequence, key.part);
        if key.is_played() && place >= self.newest {
            self.latency_ms = match object.descriptor.program_date_time_ms {
                Some(date) => unix_ms().saturating_sub_signed(date),
                None => crate::whole_ms(object.listed_at.elapsed()),
            };
            (self.newest, self.is_fed_by_peers) = (place, from.cdn_bytes < from.total());
        }
    }
}

/// Returns a track's oldest object, apart from the init section that the next one needs.
fn oldest(track: &BTreeMap<ObjectKey, Object>) -> Option<ObjectKey> {
    let mut descriptors = track.values().map(|object| &object.descriptor);
    let first = descriptors.next()?;
    let dependent = descriptors.next().filter(|next| next.init_key() == Some(first.key));
    Some(dependent.unwrap_or(first).key)
}

/// Returns the system clock's time, in milliseconds since the Unix epoch.
pub(crate) fn unix_ms() -> u64 {
    crate::whole_ms(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}
