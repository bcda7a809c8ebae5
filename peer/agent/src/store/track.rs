//! What the store has of one track, and which of it the track's playlist lists.
//!
//! If the origin restarts its numbering, a new epoch begins. The playlist continues: it lists the
//! newest segments of the earlier epochs until there are enough new ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use espalier_media::limits::MAX_SEGMENTS;
use espalier_media::{ChunkHashes, Descriptor, ObjectKey, ObjectKind, Statement, TrackHeader};

use super::{PlayerObject, unix_ms};

/// How many segments are kept beyond the window that the playlist lists.
const KEPT_BEYOND_WINDOW: usize = 32;
/// The number of epochs whose headers are kept.
const KEPT_EPOCHS: usize = 4;

#[derive(Debug, Default)]
pub(super) struct TrackContents {
    /// The newest header of each epoch.
    headers: BTreeMap<u32, Arc<Statement>>,
    pub(super) objects: BTreeMap<ObjectKey, Arc<PlayerObject>>,
}

/// The contents of a media playlist.
#[derive(Debug)]
pub(crate) struct TrackView {
    /// The header of the newest epoch.
    pub(crate) header: Arc<Statement>,
    /// The headers of the earlier epochs of which segments are listed.
    earlier: Vec<Arc<Statement>>,
    /// The listed segments and parts and the init sections that they need, in the order of their
    /// keys.
    pub(crate) objects: Vec<Arc<PlayerObject>>,
}

impl TrackView {
    pub(crate) fn header(&self) -> Option<&TrackHeader> {
        as_header(&self.header)
    }

    /// Returns the headers of all epochs of which segments are listed.
    pub(crate) fn headers(&self) -> impl Iterator<Item = &TrackHeader> {
        let all = self.earlier.iter().chain([&self.header]);
        all.filter_map(|header| as_header(header))
    }

    /// Returns the longest `EXT-X-TARGETDURATION` of the listed epochs. On a track of parts, the
    /// header's own target duration is that of the parts.
    pub(crate) fn target_duration(&self) -> Duration {
        let stated = |header: &TrackHeader| {
            let mut lines = header.lines.iter();
            let value = lines.find_map(|line| line.strip_prefix("#EXT-X-TARGETDURATION:"))?;
            Duration::try_from_secs_f64(value.trim().parse().ok()?).ok()
        };
        let of = |header: &TrackHeader| stated(header).unwrap_or(header.target_duration);
        // The parser counts on at least one second, too.
        let longest = self.headers().map(of).max().unwrap_or_default();
        longest.max(Duration::from_secs(1))
    }

    pub(super) fn newest_age_ms(&self, at_unix_ms: u64) -> Option<u64> {
        let is_played = |object: &&Arc<PlayerObject>| {
            let descriptor = object.descriptor();
            descriptor.is_some_and(|descriptor| descriptor.key.is_played())
        };
        let newest = self.objects.iter().rev().find(is_played);
        newest.map(|object| object.age_ms(at_unix_ms))
    }

    /// Returns whether the peer still receives this track. When it leaves a track, the engine
    /// evicts all of the track's objects, including the newest one.
    pub(crate) fn is_taken(&self) -> bool {
        let mut objects = self.objects.iter().rev();
        let newest = objects.find(|object| {
            let descriptor = object.descriptor();
            descriptor.is_some_and(|it| it.key.is_played() && (it.length > 0 || it.is_unread))
        });
        newest.is_none_or(|newest| !newest.is_gone())
    }

    /// Returns the epoch and the sequence number of the newest listed segment. It can be an
    /// incomplete segment of which only some parts are listed.
    pub(crate) fn place(&self) -> Option<(u32, u64)> {
        let newest = self.media().next_back();
        newest.map(|newest| (newest.key.epoch, newest.key.sequence))
    }

    /// Returns the newest listed part.
    pub(crate) fn last_part(&self) -> Option<ObjectKey> {
        let mut newest_first = self.media().rev().map(|it| it.key);
        newest_first.find(|key| key.kind == ObjectKind::Part)
    }

    /// Returns the descriptors of the segments and parts.
    pub(crate) fn media(&self) -> impl DoubleEndedIterator<Item = &Descriptor> {
        let descriptors = self.objects.iter().filter_map(|object| object.descriptor());
        descriptors.filter(|it| it.key.kind != ObjectKind::Init)
    }
}

impl TrackContents {
    pub(super) fn header(&mut self, epoch: u32, header: Arc<Statement>) {
        self.headers.insert(epoch, header);
        while self.headers.len() > KEPT_EPOCHS {
            self.headers.pop_first();
        }
    }

    /// Returns how many segments of the newest epoch are listed; `None` if all of them are.
    fn window(&self) -> Option<usize> {
        window_of(self.headers.last_key_value()?.1)
    }

    /// Returns how many segments are listed in all while some are from earlier epochs. The origin's
    /// window is small at first when it has been restarted.
    fn window_of_all(&self) -> usize {
        let windows =
            self.headers.values().map(|header| window_of(header).unwrap_or(KEPT_BEYOND_WINDOW));
        windows.max().unwrap_or(KEPT_BEYOND_WINDOW)
    }

    pub(super) fn view(&self) -> Option<TrackView> {
        let listed = self.listed();
        let epoch = listed.first()?.0.epoch;
        let header = self.headers.get(&epoch).or_else(|| self.headers.values().next_back())?;
        let oldest = listed.last()?.0.epoch;
        let earlier = self.headers.range(oldest..epoch);
        let inits: BTreeSet<ObjectKey> =
            listed.iter().filter_map(|(_, object)| object.descriptor()?.init_key()).collect();
        let inits = inits.iter().filter_map(|key| self.objects.get(key));
        let listed = listed.iter().map(|(_, object)| *object);
        let mut objects: Vec<_> = listed.chain(inits).cloned().collect();
        objects.sort_by_key(|object| object.descriptor().map(|descriptor| descriptor.key));
        Some(TrackView {
            header: Arc::clone(header),
            earlier: earlier.map(|(_, header)| Arc::clone(header)).collect(),
            objects,
        })
    }

    /// Returns the listed segments and parts, newest first. The parts of a segment have the same
    /// sequence number and count as one.
    fn listed(&self) -> Vec<(&ObjectKey, &Arc<PlayerObject>)> {
        let mut listed: Vec<(&ObjectKey, _)> = Vec::new();
        let mut room = self.window().unwrap_or(MAX_SEGMENTS) as u64;
        let mut newest_of_epoch: Option<&ObjectKey> = None;
        let mut newer = 0;
        let media = self.objects.iter().rev();
        for (key, object) in media.filter(|(key, _)| key.kind != ObjectKind::Init) {
            let newest = newest_of_epoch.filter(|newest| newest.epoch == key.epoch);
            if let (None, Some(newest), Some((oldest, _))) =
                (newest, newest_of_epoch, listed.last())
            {
                newer += newest.sequence - oldest.sequence + 1;
                room = (self.window_of_all() as u64).saturating_sub(newer);
            }
            let newest = newest.unwrap_or(key);
            newest_of_epoch = Some(newest);
            // Then the playlist begins with the segment after this one.
            if newest.sequence - key.sequence >= room {
                break;
            }
            listed.push((key, object));
        }
        listed
    }

    /// Completes the last segment of the epoch before that of `key`, if the origin was restarted
    /// while it wrote the segment. Players that have its parts need to know that there are no more.
    pub(super) fn close_before(&mut self, key: &ObjectKey) {
        if !key.track.is_parts() {
            return;
        }
        let begin = ObjectKey::init(key.track, key.epoch, 0);
        let last = self.objects.range(..begin).next_back();
        let Some((last, _)) = last.filter(|(last, _)| last.kind == ObjectKind::Part) else {
            return;
        };
        let (track, epoch, sequence) = (last.track, last.epoch, last.sequence);
        let part = |part| {
            let part = ObjectKey::part(track, epoch, sequence, part);
            self.objects.get(&part)?.descriptor()
        };
        let parts: Vec<&Descriptor> = (0..).map_while(part).collect();
        let Some(closing) = closing(&parts) else {
            return;
        };
        let key = closing.key;
        let statement = Arc::new(Statement::Object(closing));
        let object = PlayerObject::listed(statement, unix_ms());
        self.objects.extend(object.map(|it| (key, Arc::new(it))));
    }

    /// Removes the oldest objects, some time after they left the playlist. Keeps the init sections
    /// that the remaining ones need.
    pub(super) fn prune(&mut self) {
        let window = self.window().unwrap_or(MAX_SEGMENTS);
        let bound = window.max(self.window_of_all()) + KEPT_BEYOND_WINDOW;
        let is_segment = |key: &&ObjectKey| key.kind == ObjectKind::Segment;
        let mut newest_first = self.objects.keys().rev().filter(is_segment);
        let oldest_kept = newest_first.nth(bound - 1).copied();
        let Some(oldest_kept) = oldest_kept.filter(|_| newest_first.next().is_some()) else {
            return;
        };
        let kept = self.objects.split_off(&oldest_kept);
        let gone = std::mem::replace(&mut self.objects, kept);
        let needed: BTreeSet<ObjectKey> =
            self.objects.values().filter_map(|object| object.descriptor()?.init_key()).collect();
        for (key, object) in gone {
            if needed.contains(&key) {
                self.objects.insert(key, object);
            } else {
                object.withdraw();
            }
        }
    }
}

/// Returns the descriptor of a segment that consists of these parts.
fn closing(parts: &[&Descriptor]) -> Option<Descriptor> {
    let first = *parts.first()?;
    let duration: Duration = parts.iter().map(|part| part.duration).sum();
    let (_, before) = first.lines.split_last()?;
    let mut lines = before.to_vec();
    lines.push(format!("#EXTINF:{:.5},", duration.as_secs_f64()));
    Some(Descriptor {
        key: ObjectKey::segment(first.key.track, first.key.epoch, first.key.sequence),
        length: 0,
        chunk_hashes: ChunkHashes::default(),
        duration,
        lines,
        byte_range: None,
        is_unread: false,
        ..first.clone()
    })
}

fn as_header(statement: &Statement) -> Option<&TrackHeader> {
    match statement {
        Statement::Track(header) => Some(header),
        Statement::Master(_) | Statement::Object(_) => None,
    }
}

/// Returns how many segments the origin lists at once; `None` if it never removes any.
fn window_of(header: &Statement) -> Option<usize> {
    let window = usize::try_from(as_header(header)?.window_segments).ok()?;
    (window > 0).then_some(window)
}
