//! Continues the numbers of playlists if the origin restarts its numbering.
//!
//! Many players stop for good if the numbers of a playlist fall. So the segments of a new epoch get
//! the numbers that follow those of the epoch before it, after a discontinuity. Only the playlists
//! have these numbers: addresses contain the epoch and the origin's number, so they stay valid.
//!
//! Invariant: the numbers of a segment and of its discontinuity never change in one playlist. Other
//! renditions can have other numbers (RFC 8216bis, section 4.4.3.2). They have the same ones if
//! all of them ended with the same segment.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use espalier_media::{Descriptor, ObjectKey, ObjectKind, TrackHeader, TrackIndex};

use crate::store::TrackView;

const DISCONTINUITY: &str = "#EXT-X-DISCONTINUITY";
/// The number of epochs that are remembered for each playlist.
const MAX_RUNS: usize = 8;

/// The numbers of all playlists.
#[derive(Debug, Default)]
pub(super) struct Numbering(Mutex<BTreeMap<TrackIndex, Numbers>>);

/// The numbers of one playlist.
#[derive(Debug, Clone, Default)]
struct Numbers {
    /// The newest epochs, oldest first.
    runs: Vec<Run>,
    /// The first and the last number in the playlists that the player has got.
    sent: Option<(u64, u64)>,
}

/// The segments of one epoch in a playlist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Run {
    epoch: u32,
    /// The origin's number of the first segment that can be listed.
    from: u64,
    /// The number that this segment has in the playlist.
    number: u64,
    /// What is added to the origin's discontinuity sequence numbers. It wraps around.
    discontinuities: u64,
    /// Whether the run begins with a discontinuity, because another epoch came before it.
    follows: bool,
    /// The number and the discontinuity sequence number of the newest segment so far.
    last: (u64, u64),
}

/// The contents of a playlist, with the playlist's numbers.
#[derive(Debug)]
pub(super) struct Numbered<'a> {
    pub(super) header: TrackHeader,
    /// The objects in the order of their numbers. All of them have the header's epoch.
    pub(super) objects: Vec<Cow<'a, Descriptor>>,
    numbers: Numbers,
    /// The epochs and the origin's numbers of the init sections.
    inits: Vec<(u32, u64)>,
}

impl Numbering {
    /// Numbers the objects of the playlist of `track`. `view` contains the newest ones. `others`
    /// returns the other playlists, the most similar ones first. It is called if this playlist is
    /// new, which then gets the same numbers.
    pub(super) fn number<'a>(
        &self,
        track: TrackIndex,
        view: &TrackView,
        mut objects: Vec<&'a Descriptor>,
        others: impl FnOnce() -> Vec<TrackIndex>,
    ) -> Option<Numbered<'a>> {
        let header = view.header()?;
        objects.sort_by_key(|it| {
            let ObjectKey { track, epoch, kind, sequence, part } = it.key;
            (epoch, sequence, kind, part, track)
        });
        let media: Vec<&Descriptor> =
            objects.iter().filter(|it| it.key.kind != ObjectKind::Init).copied().collect();
        let mut all = self.lock();
        let is_new = all.get(&track).is_none_or(|known| known.runs.is_empty());
        let models = if is_new { others() } else { Vec::new() };
        let models: Vec<Run> = models
            .iter()
            .filter_map(|other| all.get(other))
            .flat_map(|other| other.runs.clone())
            .collect();
        let numbers = all.entry(track).or_default();
        learn(&mut numbers.runs, &models, &media);
        let numbers = numbers.clone();
        drop(all);
        Some(Numbered::new(numbers, header, view, &objects))
    }

    /// Records that a player that had no playlist of this track requests one.
    pub(super) fn begins(&self, track: TrackIndex) {
        self.lock().entry(track).or_default().sent = None;
    }

    /// Records the numbers of the first and the last segment in a playlist that is sent.
    pub(super) fn sends(&self, track: TrackIndex, (first, last): (u64, u64)) {
        let mut all = self.lock();
        let sent = &mut all.entry(track).or_default().sent;
        let (begin, end) = sent.unwrap_or((first, last));
        *sent = Some((begin.max(first), end.max(last)));
    }

    /// Returns whether the player has got a playlist with this segment, and may still need it.
    pub(super) fn has_sent(&self, track: TrackIndex, key: &ObjectKey) -> bool {
        let all = self.lock();
        let numbers = all.get(&track);
        let number = numbers.and_then(|numbers| {
            let run = numbers.runs.iter().find(|run| run.epoch == key.epoch)?;
            run.number_of(key.sequence)
        });
        let sent = numbers.and_then(|numbers| numbers.sent);
        sent.zip(number).is_some_and(|((first, last), number)| (first..=last).contains(&number))
    }

    /// No code panics while it holds the lock, so the data behind a poisoned lock is consistent.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<TrackIndex, Numbers>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Adds the epochs that are new to a playlist. `media` are in the order of their epochs and numbers.
fn learn(runs: &mut Vec<Run>, models: &[Run], media: &[&Descriptor]) {
    for own in media.chunk_by(|a, b| a.key.epoch == b.key.epoch) {
        let (Some(first), Some(last)) = (own.first(), own.last()) else {
            continue;
        };
        let epoch = first.key.epoch;
        if runs.last().is_none_or(|run| run.epoch < epoch) {
            let model = models.iter().find(|model| model.epoch == epoch);
            let run = match (model, runs.last()) {
                (Some(model), _) => Run { last: (0, 0), ..*model },
                (None, Some(before)) => before.next(first),
                (None, None) => Run::first(epoch),
            };
            runs.push(run);
        }
        let run = runs.iter_mut().find(|run| run.epoch == epoch);
        run.into_iter().for_each(|run| run.extend(last));
    }
    let surplus = runs.len().saturating_sub(MAX_RUNS);
    drop(runs.drain(..surplus));
}

impl Numbers {
    /// Returns the lowest number that can be listed. Earlier segments may become known later, but a
    /// playlist cannot begin to list them.
    fn floor(&self) -> u64 {
        self.sent.map_or(0, |(first, _)| first)
    }

    /// Returns the only epoch of a playlist that has the origin's numbers.
    fn only_epoch(&self) -> Option<u32> {
        match self.runs[..] {
            [run] if !run.follows => Some(run.epoch),
            _ => None,
        }
    }
}

impl Run {
    /// Returns the first run of a playlist, which has the origin's numbers.
    const fn first(epoch: u32) -> Self {
        Self { epoch, from: 0, number: 0, discontinuities: 0, follows: false, last: (0, 0) }
    }

    /// Returns the run that begins with the segment `first`.
    fn next(&self, first: &Descriptor) -> Self {
        let (number, discontinuities) = self.last;
        let own = first.lines.iter().filter(|line| *line == DISCONTINUITY);
        let begun = discontinuities.wrapping_add(own.count().max(1) as u64);
        Self {
            epoch: first.key.epoch,
            from: first.key.sequence,
            number: number.saturating_add(1),
            discontinuities: begun.wrapping_sub(first.discontinuity_sequence),
            follows: true,
            last: (0, 0),
        }
    }

    fn extend(&mut self, last: &Descriptor) {
        let number = self.number_of(last.key.sequence);
        let discontinuities = self.discontinuities_of(last);
        let reached = number.map(|number| (number, discontinuities));
        self.last = self.last.max(reached.unwrap_or_default());
    }

    /// Returns the playlist's number for one of the origin, or `None` if the segment came before
    /// the run.
    fn number_of(&self, sequence: u64) -> Option<u64> {
        self.number.checked_add(sequence.checked_sub(self.from)?)
    }

    fn discontinuities_of(&self, object: &Descriptor) -> u64 {
        let own = object.discontinuity_sequence;
        own.wrapping_add(self.discontinuities)
    }
}

impl<'a> Numbered<'a> {
    fn new(
        numbers: Numbers,
        header: &TrackHeader,
        view: &TrackView,
        objects: &[&'a Descriptor],
    ) -> Self {
        let mut numbered = Self {
            header: header.clone(),
            objects: Vec::with_capacity(objects.len()),
            numbers,
            inits: Vec::new(),
        };
        if let Some(epoch) = numbered.numbers.only_epoch() {
            let own = objects.iter().filter(|it| it.key.epoch == epoch);
            let floor = numbered.numbers.floor();
            let own = own.filter(|it| it.key.kind == ObjectKind::Init || it.key.sequence >= floor);
            numbered.objects = own.copied().map(Cow::Borrowed).collect();
            return numbered;
        }
        numbered.head(view);
        for object in objects {
            let object = numbered.renumbered(object);
            numbered.objects.extend(object.map(Cow::Owned));
        }
        numbered
    }

    /// Adapts the header to the playlist's numbers and to the earlier epochs that it lists.
    fn head(&mut self, view: &TrackView) {
        let newest = self.numbers.runs.iter().find(|run| run.epoch == self.header.epoch);
        let end = self.header.end_sequence;
        self.header.end_sequence = end.and_then(|end| newest?.number_of(end));
        // Segments are removed from the playlist, so it is no longer that of an event.
        let is_event = |line: &String| line.starts_with("#EXT-X-PLAYLIST-TYPE:");
        self.header.lines.retain(|line| !is_event(line));
        if view.headers().count() > 1 {
            // The view has as many segments as may be listed.
            self.header.window_segments = u32::MAX;
            for (tag, value) in
                [("#EXT-X-TARGETDURATION:", ""), ("#EXT-X-PART-INF:", "PART-TARGET=")]
            {
                let lines = view
                    .headers()
                    .flat_map(|header| &header.lines)
                    .filter(|line| line.starts_with(tag));
                let longest = lines.max_by(|a, b| {
                    let value = |line: &str| seconds(&line[tag.len()..], value);
                    value(a).total_cmp(&value(b))
                });
                let own = self.header.lines.iter_mut().filter(|line| line.starts_with(tag));
                own.zip(longest).for_each(|(own, longest)| own.clone_from(longest));
            }
        }
    }

    /// Returns an object with the playlist's numbers, or `None` if the playlist cannot list it.
    fn renumbered(&mut self, object: &Descriptor) -> Option<Descriptor> {
        let at = self.numbers.runs.iter().position(|run| run.epoch == object.key.epoch)?;
        let (run, next) = (self.numbers.runs[at], self.numbers.runs.get(at + 1));
        let mut renumbered = object.clone();
        let key = &mut renumbered.key;
        key.epoch = self.header.epoch;
        if key.kind == ObjectKind::Init {
            key.sequence = self.init(run.epoch, object.key.sequence);
            return Some(renumbered);
        }
        key.sequence = run.number_of(key.sequence)?;
        let is_over = next.is_some_and(|next| next.number <= key.sequence);
        if is_over || key.sequence < self.numbers.floor() {
            return None;
        }
        let is_first = run.follows && object.key.sequence == run.from && object.key.part == 0;
        if is_first && !object.lines.iter().any(|line| line == DISCONTINUITY) {
            renumbered.lines.insert(0, DISCONTINUITY.to_owned());
        }
        renumbered.discontinuity_sequence = run.discontinuities_of(object);
        let init = object.init_sequence;
        renumbered.init_sequence = init.map(|init| self.init(run.epoch, init));
        for line in &mut renumbered.key_lines {
            state_vector(line, object.key.sequence);
        }
        Some(renumbered)
    }

    /// Returns the number by which the playlist's objects name an init section.
    fn init(&mut self, epoch: u32, sequence: u64) -> u64 {
        let init = (epoch, sequence);
        let known = self.inits.iter().position(|known| *known == init);
        let index = known.unwrap_or_else(|| {
            self.inits.push(init);
            self.inits.len() - 1
        });
        index as u64
    }

    /// Returns the key by which the peer serves an object.
    pub(super) fn at_origin(&self, key: &ObjectKey) -> ObjectKey {
        if self.numbers.only_epoch().is_some() {
            return *key;
        }
        let (epoch, sequence) = if key.kind == ObjectKind::Init {
            let index = usize::try_from(key.sequence).unwrap_or(usize::MAX);
            self.inits.get(index).copied().unwrap_or_default()
        } else {
            let mut newest_first = self.numbers.runs.iter().rev();
            let run = newest_first.find(|run| run.number <= key.sequence);
            run.map_or((key.epoch, key.sequence), |run| {
                (run.epoch, run.from + (key.sequence - run.number))
            })
        };
        ObjectKey { epoch, sequence, ..*key }
    }
}

/// Returns the number of seconds after `name`, or 0 if there is none.
fn seconds(attributes: &str, name: &str) -> f64 {
    let mut values = attributes.split(',').map(str::trim);
    let value = values.find_map(|it| it.strip_prefix(name));
    value.and_then(|it| it.parse().ok()).unwrap_or_default()
}

/// Adds the initialization vector to an `EXT-X-KEY` line without one. Players would use the
/// playlist's number of the segment, but it was encrypted with the origin's (RFC 8216bis, section
/// 5.2).
fn state_vector(line: &mut String, sequence: u64) {
    let Some((_, list)) = line.split_once(':') else {
        return;
    };
    let mut attributes = list.split(',').map(str::trim);
    let has = |name: &str| list.split(',').any(|it| it.trim().starts_with(name));
    let is_implied = attributes.any(|it| it == "METHOD=AES-128" || it == "METHOD=SAMPLE-AES")
        && !has("IV=")
        && (!has("KEYFORMAT=") || has("KEYFORMAT=\"identity\""));
    if is_implied {
        line.push_str(&format!(",IV=0x{sequence:032X}"));
    }
}
