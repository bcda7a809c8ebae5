//! A media playlist as the server sends it.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use espalier_media::{Descriptor, MasterHeader, ObjectKey, ObjectKind, Track, TrackIndex, hls};

use super::Served;
use super::numbering::Numbered;
use crate::store::TrackView;

/// How many segments after the last complete one a player may request in advance.
const MAX_AHEAD: u64 = 2;

/// A rendered media playlist.
pub(super) struct Playlist {
    pub(super) text: String,
    pub(super) tag: String,
    /// The numbers of the first and the last segment.
    pub(super) ends: (u64, u64),
    /// `EXT-X-TARGETDURATION`
    pub(super) target_duration: Duration,
    /// The listed segments and parts, with the playlist's numbers.
    listed: Vec<ObjectKey>,
    /// How many parts a player may request in advance, if the playlist lists parts.
    parts_ahead: Option<u32>,
}

impl Playlist {
    /// Renders what a track lists now, or `None` if it lists nothing. If the peer gets another
    /// rendition in place of this one, that rendition's segments are listed, so that any player can
    /// go on. `waited`: the first segment is overdue.
    pub(super) fn of(served: &Served, index: TrackIndex, waited: bool) -> Option<Self> {
        let other = served.store.stand_in(index, waited);
        let folder = other.and_then(|other| {
            let name = |master: &MasterHeader| Some(format!("../{}/", master.track(other)?.name));
            served.store.master(name)?
        });
        let folder = folder.unwrap_or_default();
        let shown = other.unwrap_or(index);
        let whole = served.store.track(shown);
        // Players that do not support parts ignore their tags.
        let (view, before) = match served.store.in_parts(shown) {
            Some(parts) => (parts, whole),
            None => (whole?, None),
        };
        let past = served.past.before(&view);
        let past = past.iter().flat_map(|past| past.beside(&view));
        // Segments that arrived whole before the peer changed to parts are listed too, if they are
        // still available or the player knows them. It then gets them from the CDN.
        let before = before.iter().flat_map(|view| &view.objects).filter(|object| {
            let known = |it: &Descriptor| {
                it.key.kind == ObjectKind::Init || served.numbering.has_sent(index, &it.key)
            };
            object.is_complete() || object.descriptor().is_some_and(known)
        });
        // At the addresses of earlier epochs, the CDN may have other bytes now.
        let (epoch, _) = view.place()?;
        let is_current = |it: &Descriptor| it.key.epoch == epoch;
        let own = before
            .chain(&view.objects)
            .filter(|object| !object.is_gone() || object.descriptor().is_some_and(is_current))
            .filter_map(|object| object.descriptor());
        let numbered = number(served, index, &view, past.chain(own).collect())?;
        let uri = |key: &ObjectKey, ext: &str| {
            format!("{folder}{}", numbered.at_origin(key).file_name(ext))
        };
        let objects = numbered.objects.iter().map(|object| &**object);
        let text = if numbered.header.track.is_parts() {
            hls::render_low_latency(&numbered.header, objects, uri) + &reports(served, index)
        } else {
            hls::render_media_playlist(&numbered.header, objects, uri)
        };
        Self::new(text, &numbered, view.target_duration())
    }

    fn new(text: String, numbered: &Numbered<'_>, target_duration: Duration) -> Option<Self> {
        if !text.contains("#EXTINF:") {
            return None;
        }
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        let keys = numbered.objects.iter().map(|object| object.key);
        let listed: Vec<_> = keys.filter(|key| key.kind != ObjectKind::Init).collect();
        let last = listed.last().map(|last| last.sequence);
        let mut lines = text.lines();
        let first = lines.find_map(|line| line.strip_prefix("#EXT-X-MEDIA-SEQUENCE:"));
        let first = first.and_then(|first| first.parse().ok());
        let header = &numbered.header;
        let parts = header.track.is_parts().then_some(header.target_duration);
        Some(Self {
            // It is weak because it stands for the compressed text as well.
            tag: format!("W/\"{:016x}\"", hasher.finish()),
            ends: (first.unwrap_or_default(), last.unwrap_or_default()),
            target_duration,
            listed,
            parts_ahead: parts.map(parts_ahead),
            text,
        })
    }

    pub(super) fn has_ended(&self) -> bool {
        self.text.contains("\n#EXT-X-ENDLIST\n")
    }

    /// Returns whether the segment is listed, or this part of it. If the segment has no such part,
    /// the first part of the next one is meant.
    pub(super) fn lists(&self, msn: u64, part: Option<u32>) -> bool {
        let own = || self.listed.iter().filter(move |key| key.sequence == msn);
        let is_complete = own().any(|key| key.kind == ObjectKind::Segment);
        let has_parts = own().any(|key| key.kind == ObjectKind::Part);
        self.listed.iter().any(|key| key.sequence > msn)
            || match part.filter(|_| has_parts) {
                Some(part) => own().any(|key| key.kind == ObjectKind::Part && key.part >= part),
                None => is_complete,
            }
    }

    /// Returns whether a segment or part is so far ahead that the request must be a mistake.
    pub(super) fn is_far_ahead(&self, msn: u64, part: Option<u32>) -> bool {
        let last = self.listed.last().map_or(0, |key| key.sequence);
        let mut newest_first = self.listed.iter().rev();
        let complete = newest_first
            .find(|key| key.kind == ObjectKind::Segment)
            .map_or(last, |key| key.sequence);
        let known = self
            .listed
            .iter()
            .filter(|key| key.sequence == msn)
            .filter(|key| key.kind == ObjectKind::Part)
            .count() as u64;
        let is_part_far = || match (part, self.parts_ahead) {
            (Some(part), Some(ahead)) => u64::from(part) >= known + u64::from(ahead),
            (None, _) | (_, None) => false,
        };
        msn > complete.saturating_add(MAX_AHEAD) || msn >= last && is_part_far()
    }
}

/// Returns how many parts of this duration a player may request in advance (RFC 8216bis, section
/// 6.2.5.2: the Advance Part Limit).
fn parts_ahead(part: Duration) -> u32 {
    let millis = part.as_millis().clamp(1, 1_000);
    u32::try_from(3_000_u128.div_ceil(millis)).unwrap_or(u32::MAX)
}

/// Gives the objects of a track the numbers of the playlist `index`.
fn number<'a>(
    served: &Served,
    index: TrackIndex,
    view: &TrackView,
    objects: Vec<&'a Descriptor>,
) -> Option<Numbered<'a>> {
    let others = |master: &MasterHeader| {
        let kind = master.track(index).map(|track| track.kind);
        let mut others: Vec<&Track> = master.tracks.iter().collect();
        others.sort_by_key(|track| Some(track.kind) != kind);
        others.iter().map(|track| track.index).collect::<Vec<_>>()
    };
    let others = || served.store.master(others).unwrap_or_default();
    served.numbering.number(index, view, objects, others)
}

/// Renders a report for each other rendition that the peer receives: its newest segment and part.
/// With these a player can switch to it at once.
fn reports(served: &Served, index: TrackIndex) -> String {
    let others = |master: &MasterHeader| {
        let others = master.tracks.iter().filter(|track| track.index != index);
        let named = others.map(|track| (track.index, track.name.clone()));
        named.collect::<Vec<_>>()
    };
    let others = served.store.master(others).unwrap_or_default();
    let report = |(index, name): (TrackIndex, String)| {
        let view = served.store.current(index).filter(TrackView::is_taken)?;
        let numbered = number(served, index, &view, view.media().collect())?;
        let newest_first = numbered.objects.iter().rev().map(|object| object.key);
        let newest = newest_first.clone().next()?;
        let mut parts = newest_first.filter(|key| key.kind == ObjectKind::Part);
        let line = format!("#EXT-X-RENDITION-REPORT:URI=\"../{name}/index.m3u8\"");
        Some(match parts.next() {
            Some(ObjectKey { sequence, part, .. }) => {
                format!("{line},LAST-MSN={sequence},LAST-PART={part}\n")
            }
            None => format!("{line},LAST-MSN={}\n", newest.sequence),
        })
    };
    others.into_iter().filter_map(report).collect()
}
