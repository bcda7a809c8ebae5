//! Renders a peer's playlists: the origin's lines with the peer's URIs.
//!
//! Tags that describe the origin's server and not the media (blocking reloads, parts) are left out,
//! because the player talks to the peer's server. A date is added if the one that the origin wrote
//! is no longer in the window.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use super::date;
use crate::object::{ObjectKey, ObjectKind};
use crate::statement::{Descriptor, MasterHeader, TrackHeader};

/// Renders the master playlist. If the origin has none, the result lists the channel's only track.
#[must_use]
pub fn render_master(master: &MasterHeader) -> String {
    if !master.playlist.is_empty() {
        return master.playlist.clone();
    }
    let mut text = "#EXTM3U\n".to_owned();
    for track in &master.tracks {
        // BANDWIDTH is required. With a single variant, players do not use it to choose.
        let bandwidth = track.bandwidth_bps.max(1);
        text += &format!("#EXT-X-STREAM-INF:BANDWIDTH={bandwidth}\n{}/index.m3u8\n", track.name);
    }
    text
}

/// Renders a media playlist with the newest run of consecutive segments, at most as many as the
/// origin lists at once.
///
/// `descriptors` must be in the order of their keys and belong to one track. They include the init
/// sections. A segment whose init section is missing is not listed, and neither are the segments
/// before it. `uri_for` receives an object's key and file name extension, and returns the object's
/// URI.
#[must_use]
pub fn render_media_playlist<'a>(
    header: &TrackHeader,
    descriptors: impl IntoIterator<Item = &'a Descriptor>,
    uri_for: impl Fn(&ObjectKey, &str) -> String,
) -> String {
    let mut inits = BTreeMap::new();
    let mut segments: Vec<&Descriptor> = Vec::new();
    for descriptor in descriptors {
        match descriptor.key.kind {
            ObjectKind::Segment => segments.push(descriptor),
            ObjectKind::Init => {
                inits.insert(descriptor.key, descriptor);
            }
            ObjectKind::Part => {}
        }
    }
    let run = newest_run(&segments, &inits, header.window_segments);
    let mut writer = Writer::new(uri_for);
    writer.head(header, run.first().copied(), playlist_line);
    for (index, segment) in run.iter().enumerate() {
        let init = segment.init_key().and_then(|key| inits.get(&key).copied());
        writer.segment(segment, init, index == 0);
    }
    let last = run.last().map(|segment| (segment.key.epoch, segment.key.sequence));
    if last.is_some() && last == header.end_sequence.map(|end| (header.epoch, end)) {
        writer.text += "#EXT-X-ENDLIST\n";
    }
    writer.text
}

/// Returns the longest run of consecutive segments of one epoch that ends with the newest segment.
fn newest_run<'s, 'a>(
    segments: &'s [&'a Descriptor],
    inits: &BTreeMap<ObjectKey, &Descriptor>,
    window_segments: u32,
) -> &'s [&'a Descriptor] {
    let usable =
        |segment: &Descriptor| segment.init_key().is_none_or(|init| inits.contains_key(&init));
    let follows = |pair: &[&Descriptor]| {
        pair[0].key.epoch == pair[1].key.epoch
            && pair[0].key.sequence.checked_add(1) == Some(pair[1].key.sequence)
            && usable(pair[0])
    };
    if segments.last().is_none_or(|last| !usable(last)) {
        return &[];
    }
    let run = 1 + segments.windows(2).rev().take_while(|pair| follows(pair)).count();
    let window = match window_segments {
        0 => run,
        window => run.min(usize::try_from(window).unwrap_or(run)),
    };
    &segments[segments.len() - window..]
}

pub(super) struct Writer<'a, F> {
    pub(super) text: String,
    /// The key lines that apply at this point of the playlist.
    keys: &'a [String],
    /// The init section that applies at this point of the playlist.
    init: Option<ObjectKey>,
    pub(super) uri_for: F,
}

impl<'a, F: Fn(&ObjectKey, &str) -> String> Writer<'a, F> {
    pub(super) fn new(uri_for: F) -> Self {
        Self { text: String::new(), keys: &[], init: None, uri_for }
    }

    /// Writes the playlist-wide lines. `line` converts each of them, or returns `None` to leave it
    /// out.
    pub(super) fn head(
        &mut self,
        header: &TrackHeader,
        first: Option<&Descriptor>,
        line: fn(&str) -> Option<String>,
    ) {
        self.line("#EXTM3U");
        let lines = header.lines.iter().filter_map(|text| line(text));
        lines.for_each(|line| self.line(&line));
        let sequence = first.map_or(header.from_sequence, |first| first.key.sequence);
        self.line(&format!("#EXT-X-MEDIA-SEQUENCE:{sequence}"));
        // The discontinuity sequence number of a segment includes the segment's own
        // EXT-X-DISCONTINUITY. That tag is written with the segment, so the playlist's number must
        // not include it.
        let before = first.map_or(0, |first| {
            let own = first.lines.iter().filter(|line| is_discontinuity(line)).count() as u64;
            first.discontinuity_sequence.saturating_sub(own)
        });
        // A playlist may only increase this number, not add it later (RFC 8216bis, section 6.2.1).
        // So a playlist that removes segments always has it.
        if before > 0 || header.window_segments > 0 {
            self.line(&format!("#EXT-X-DISCONTINUITY-SEQUENCE:{before}"));
        }
    }

    pub(super) fn segment(
        &mut self,
        segment: &'a Descriptor,
        init: Option<&'a Descriptor>,
        first: bool,
    ) {
        self.open((segment, &segment.lines), init, first);
        self.uri(segment);
    }

    /// Writes the lines before a segment's URI or first part: its tags, its init section and its
    /// keys.
    pub(super) fn open(
        &mut self,
        (segment, lines): (&'a Descriptor, &'a [String]),
        init: Option<&'a Descriptor>,
        first: bool,
    ) {
        // Keys and init sections are written after the discontinuity, because players apply them to
        // the segments that follow it.
        let opening = lines.iter().rposition(|line| is_discontinuity(line));
        let (opening, own) = lines.split_at(opening.map_or(0, |index| index + 1));
        opening.iter().for_each(|line| self.line(line));
        self.init(init);
        self.keys(&segment.key_lines);
        if let (true, Some(ms)) = (first, segment.program_date_time_ms)
            && !lines.iter().any(|line| line.starts_with(DATE_TAG))
        {
            self.line(&format!("{DATE_TAG}{}", date::format(ms)));
        }
        own.iter().for_each(|line| self.line(line));
    }

    pub(super) fn uri(&mut self, object: &Descriptor) {
        let uri = (self.uri_for)(&object.key, object.ext());
        self.line(&uri);
    }

    fn init(&mut self, init: Option<&'a Descriptor>) {
        let Some(init) = init.filter(|init| self.init != Some(init.key)) else {
            return;
        };
        // An init section can be encrypted too, with the keys that applied at its EXT-X-MAP line.
        self.keys(&init.key_lines);
        let uri = (self.uri_for)(&init.key, init.ext());
        self.line(&format!("#EXT-X-MAP:URI=\"{uri}\""));
        self.init = Some(init.key);
    }

    fn keys(&mut self, keys: &'a [String]) {
        if self.keys == keys {
            return;
        }
        // A key line replaces the previous line of the same key format. If there is no new line for
        // a format, METHOD=NONE must end the old one.
        let formats: BTreeSet<_> = keys.iter().map(|line| key_format(line)).collect();
        if self.keys.iter().any(|line| !formats.contains(key_format(line))) {
            self.line("#EXT-X-KEY:METHOD=NONE");
        }
        keys.iter().for_each(|line| self.line(line));
        self.keys = keys;
    }

    pub(super) fn line(&mut self, line: &str) {
        // Writing to a String cannot fail.
        let _infallible = writeln!(self.text, "{line}");
    }
}

const DATE_TAG: &str = "#EXT-X-PROGRAM-DATE-TIME:";
pub(super) const SERVER_CONTROL: &str = "#EXT-X-SERVER-CONTROL:";

fn is_discontinuity(line: &str) -> bool {
    line == "#EXT-X-DISCONTINUITY"
}

/// Returns the value of the `KEYFORMAT` attribute; empty if the line has none or the default,
/// `identity`.
fn key_format(line: &str) -> &str {
    line.split_once("KEYFORMAT=\"")
        .and_then(|(_, rest)| rest.split('"').next())
        .filter(|format| *format != "identity")
        .unwrap_or_default()
}

/// Returns a playlist-wide line without the features that only the origin's server has, or `None`
/// if nothing remains.
fn playlist_line(line: &str) -> Option<String> {
    if line.starts_with("#EXT-X-PART-INF") {
        return None;
    }
    server_control(line, &["HOLD-BACK="], "")
}

/// Returns a line unchanged, unless it is `EXT-X-SERVER-CONTROL`. Of that tag it returns `own` and
/// the attributes that begin with an entry of `kept`, or `None` if nothing remains.
pub(super) fn server_control(line: &str, kept: &[&str], own: &str) -> Option<String> {
    let Some(attributes) = line.strip_prefix(SERVER_CONTROL) else {
        return Some(line.to_owned());
    };
    let is_kept = |attribute: &&str| kept.iter().any(|name| attribute.starts_with(name));
    let kept = attributes.split(',').map(str::trim).filter(is_kept);
    let list: Vec<&str> = [own].into_iter().filter(|own| !own.is_empty()).chain(kept).collect();
    (!list.is_empty()).then(|| format!("{SERVER_CONTROL}{}", list.join(",")))
}
