//! Renders a peer's low-latency playlist, which lists the parts of the newest segments.
//!
//! The playlist is rendered from the descriptors of a track of parts. On such a track, the
//! descriptor of a segment has no bytes. It only states that the segment is complete, and how the
//! origin lists it. The segment's bytes are those of its parts. Whole segments from the other track
//! may come before the segments in parts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::render::{SERVER_CONTROL, Writer, server_control};
use crate::object::{ObjectKey, ObjectKind};
use crate::statement::{Descriptor, TrackHeader};

/// The number of complete segments whose parts are listed, in addition to the segment that is still
/// being written.
const IN_PARTS: usize = 4;

/// The descriptors of a segment.
#[derive(Default)]
struct Group<'a> {
    /// The parts from the first one on, without gaps.
    parts: Vec<&'a Descriptor>,
    /// The descriptor of the segment itself, which exists once the segment is complete. If it comes
    /// from a track of whole segments, the segment needs no parts.
    closing: Option<&'a Descriptor>,
}

impl<'a> Group<'a> {
    /// Returns the descriptor with which playback of the segment begins, or `None` if it cannot be
    /// played.
    fn opening(&self) -> Option<&'a Descriptor> {
        let whole = self.closing.filter(|closing| !closing.key.track.is_parts());
        self.parts.first().copied().or(whole)
    }

    /// Returns whether the segment is complete and all of it can be played.
    fn is_whole(&self) -> bool {
        self.closing.is_some_and(|closing| {
            !closing.key.track.is_parts() || are_all_parts(&self.parts, closing)
        })
    }
}

/// Returns whether these are all parts of a segment. `parts` must be consecutive and begin with the
/// first part. They are complete if they last as long as the segment, with a tolerance of half a
/// part.
#[must_use]
pub fn are_all_parts(parts: &[&Descriptor], segment: &Descriptor) -> bool {
    let total: Duration = parts.iter().map(|part| part.duration).sum();
    let longest = parts.iter().map(|part| part.duration).max();
    total + longest.unwrap_or_default() / 2 >= segment.duration
}

/// Returns whether the newest segment probably gets no further part: its parts last as long as the
/// longest complete segment of the run, with a tolerance of a tenth of a part. Until the segment is
/// complete, nobody can know this for certain.
fn is_full(run: &[&Group<'_>]) -> bool {
    let segments = run.iter().filter_map(|group| group.closing);
    let usual = segments.map(|segment| segment.duration).max();
    let parts = || run.last().into_iter().flat_map(|group| &group.parts);
    let total: Duration = parts().map(|part| part.duration).sum();
    let longest = parts().map(|part| part.duration).max();
    usual.is_some_and(|usual| total + longest.unwrap_or_default() / 10 >= usual)
}

/// Returns the `EXT-X-SERVER-CONTROL` of this server, with the distances from the end of the
/// playlist that the origin recommends.
///
/// A playlist with parts must recommend a distance of at least two parts (RFC 8216bis, section
/// 4.4.3.8). If the origin does not, the result recommends three parts.
fn own_server_control(header: &TrackHeader) -> String {
    let value = |name| header.lines.iter().find_map(|line| number(line, name));
    let part_target = value("PART-TARGET").unwrap_or_default();
    let mut own = "CAN-BLOCK-RELOAD=YES".to_owned();
    let mut kept = vec!["HOLD-BACK="];
    // The tolerance is for rounded numbers.
    if value("PART-HOLD-BACK").is_some_and(|given| given >= 1.999 * part_target) {
        kept.push("PART-HOLD-BACK=");
    } else {
        own += &format!(",PART-HOLD-BACK={:.3}", 3.0 * part_target);
    }
    let mut lines = header.lines.iter();
    let origin = lines.find(|line| line.starts_with(SERVER_CONTROL));
    let adapted = origin.and_then(|line| server_control(line, &kept, &own));
    adapted.unwrap_or_else(|| format!("{SERVER_CONTROL}{own}"))
}

/// Returns the value of a line's attribute, if it is a number.
fn number(line: &str, name: &str) -> Option<f64> {
    let mut attributes = line.split([':', ',']).map(str::trim);
    let value = attributes.find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
    value?.trim().parse().ok()
}

/// Renders the playlist of a track of parts, for players that use blocking playlist reloads. It
/// lists the newest run of consecutive segments whose parts are all known, at most as many as the
/// origin lists, and the segment that is still being written.
///
/// `descriptors` must be in the order of their keys, with those of the track of whole segments
/// first. `uri_for` receives an object's key and file name extension, and returns the object's URI.
#[must_use]
pub fn render_low_latency<'a>(
    header: &TrackHeader,
    descriptors: impl IntoIterator<Item = &'a Descriptor>,
    uri_for: impl Fn(&ObjectKey, &str) -> String,
) -> String {
    let mut inits = BTreeMap::new();
    let mut groups: BTreeMap<(u32, u64), Group<'a>> = BTreeMap::new();
    for descriptor in descriptors {
        let key = descriptor.key;
        let place = (key.epoch, key.sequence);
        match key.kind {
            ObjectKind::Init => drop(inits.insert(key, descriptor)),
            ObjectKind::Segment => groups.entry(place).or_default().closing = Some(descriptor),
            ObjectKind::Part => {
                let group = groups.entry(place).or_default();
                if usize::try_from(key.part) == Ok(group.parts.len()) {
                    group.parts.push(descriptor);
                }
            }
        }
    }
    let run = newest_run(&groups, &inits, header.window_segments);
    let first = run.first().and_then(|group| group.opening());
    let mut writer = Writer::new(uri_for);
    writer.head(header, first, |line| (!line.starts_with(SERVER_CONTROL)).then(|| line.to_owned()));
    writer.line(&own_server_control(header));
    let in_parts = run.len().saturating_sub(IN_PARTS + 1);
    for (index, group) in run.iter().enumerate() {
        let init = group
            .opening()
            .and_then(|first| first.init_key())
            .and_then(|key| inits.get(&key).copied());
        writer.group(group, init, (index == 0, index >= in_parts));
    }
    writer.next(header, &run);
    writer.text
}

fn newest_run<'g, 'a>(
    groups: &'g BTreeMap<(u32, u64), Group<'a>>,
    inits: &BTreeMap<ObjectKey, &Descriptor>,
    window_segments: u32,
) -> Vec<&'g Group<'a>> {
    let usable = |group: &Group<'_>| {
        let first = group.opening();
        first.is_some_and(|first| first.init_key().is_none_or(|init| inits.contains_key(&init)))
    };
    let most = match window_segments {
        0 => usize::MAX,
        // One more, for the segment that is still being written.
        window => usize::try_from(window).map_or(usize::MAX, |window| window.saturating_add(1)),
    };
    let mut run: Vec<&Group<'_>> = Vec::new();
    let mut behind: Option<(u32, u64)> = None;
    for (place, group) in groups.iter().rev().take(most) {
        let follows = behind.is_none_or(|(epoch, sequence)| {
            place.0 == epoch && place.1.checked_add(1) == Some(sequence)
        });
        // Only the newest segment may be incomplete.
        if !follows || !usable(group) || behind.is_some() && !group.is_whole() {
            break;
        }
        run.push(group);
        behind = Some(*place);
    }
    run.reverse();
    run
}

impl<'a, F: Fn(&ObjectKey, &str) -> String> Writer<'a, F> {
    fn group(
        &mut self,
        group: &Group<'a>,
        init: Option<&'a Descriptor>,
        (first, in_parts): (bool, bool),
    ) {
        let Some(opening) = group.parts.first() else {
            if let Some(whole) = group.closing {
                self.segment(whole, init, first);
            }
            return;
        };
        let before = before_parts(opening);
        self.open((opening, before), init, first);
        for part in group.parts.iter().filter(|_| in_parts) {
            if let Some(tag) = part.lines.last() {
                let uri = (self.uri_for)(&part.key, part.ext());
                self.line(&format!("{tag},URI=\"{uri}\""));
            }
        }
        let Some(closing) = group.closing else {
            return;
        };
        let before: BTreeSet<_> = before.iter().collect();
        let own = closing.lines.iter().filter(|line| !before.contains(line));
        for line in own.filter(|line| !line.starts_with("#EXT-X-BYTERANGE:")) {
            self.line(line);
        }
        self.uri(closing);
    }

    /// Writes what follows the newest segment or part: the next part, or the end of the stream.
    fn next(&mut self, header: &TrackHeader, run: &[&Group<'a>]) {
        let newest = run.last().and_then(|it| it.closing.or(it.parts.last().copied()));
        let Some(newest) = newest else { return };
        let ObjectKey { track, epoch, sequence, .. } = newest.key;
        let is_complete = newest.key.kind == ObjectKind::Segment;
        let next = if !is_complete && !is_full(run) {
            newest.key.behind()
        } else if (epoch, Some(sequence)) != (header.epoch, header.end_sequence) {
            ObjectKey::part(track, epoch, sequence.saturating_add(1), 0)
        } else {
            // Players stop reloading after EXT-X-ENDLIST, so it is written only if the whole last
            // segment is listed.
            if is_complete {
                self.line("#EXT-X-ENDLIST");
            }
            return;
        };
        let uri = (self.uri_for)(&next, newest.ext());
        self.line(&format!("#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"{uri}\""));
    }
}

/// Returns the tag lines that a segment has before its first part.
fn before_parts(first: &Descriptor) -> &[String] {
    let lines = first.lines.split_last();
    lines.map_or(&[], |(_, before)| before)
}
