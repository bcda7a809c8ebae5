//! Chooses the delivery directives for playlist requests (RFC 8216bis, section 6.2.5). They ask the
//! origin to hold the request until there is something new, and to leave out known segments.
//!
//! Invariant: a playlist from which segments were left out is completed before other modules get
//! it. If that is impossible, the next request is for the whole playlist.

use std::time::Duration;

use espalier_media::hls::{self, MediaPlaylist, PlaylistError, RenditionReport, Update, Variables};

use crate::failures::FailureLimit;

/// If an answer takes longer than this, the origin held the request until there was something new.
const HELD: Duration = Duration::from_millis(40);

/// The requests for one playlist.
#[derive(Debug, Default)]
pub(crate) struct Reload {
    /// Whether the origin is asked to hold requests (a blocking playlist reload).
    holds: bool,
    /// Whether the origin did not hold the last request that it should have held. That counts as a
    /// refusal only if a plain request then succeeds. Otherwise the origin has another problem.
    is_doubted: bool,
    /// The refusals since the origin last held a request.
    refusals: FailureLimit,
    /// Whether the origin has refused too often: it announces that it holds requests, but does not.
    /// The cause may be a cache, or signed URLs that do not permit additional query parameters. The
    /// origin is asked again after a while. The value is reset when it holds a request.
    refuses: bool,
    /// Where the first playlist should end, according to another rendition.
    start: Option<Place>,
    asked: Asked,
    known: Option<Known>,
    /// The failures of delta updates.
    useless: FailureLimit,
    /// Whether the origin ends its playlists with a line break, so that one without it is incomplete.
    ends_lines: bool,
    last_length: usize,
}

/// A segment or a part of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) sequence: u64,
    pub(crate) part: Option<u32>,
}

/// What the last request asked for.
#[derive(Debug, Default)]
struct Asked {
    /// The segment or part that the playlist must list before the origin answers.
    awaited: Option<Place>,
    /// Whether `awaited` comes from another rendition's report.
    is_reported: bool,
    /// Whether known segments may be left out (a delta update).
    skips: bool,
}

/// The last playlist, if the origin can leave out segments of it.
#[derive(Debug)]
struct Known {
    playlist: MediaPlaylist,
    skip_until: Duration,
    read: Duration,
}

impl Place {
    fn is_in(self, playlist: &MediaPlaylist) -> bool {
        let place = (self.sequence, self.part.unwrap_or(u32::MAX));
        let mut parts = playlist.parts.iter();
        playlist.last_sequence() >= Some(self.sequence)
            || parts.any(|part| (part.sequence, part.number) >= place)
    }
}

impl From<&RenditionReport> for Place {
    fn from(report: &RenditionReport) -> Self {
        Self { sequence: report.sequence, part: report.part }
    }
}

impl Reload {
    /// Returns whether the origin is asked to hold requests.
    pub(crate) fn holds(&self) -> bool {
        self.holds
    }

    /// Returns whether the origin was asked to hold the last request.
    pub(crate) fn awaits(&self) -> bool {
        self.asked.awaited.is_some()
    }

    /// Returns whether the origin held the last request, which was sent at `sent` and is answered
    /// now.
    pub(crate) fn was_held(&self, sent: Duration, now: Duration) -> bool {
        self.awaits() && now >= sent + HELD
    }

    /// Returns whether the next request is a plain one, to find out why the origin did not hold the
    /// last request.
    pub(crate) fn is_doubted(&self) -> bool {
        self.is_doubted
    }

    /// Returns whether the origin does not hold requests although it announces that it does.
    pub(crate) fn refuses(&self) -> bool {
        self.refuses
    }

    /// Sets where the first playlist should end, so that no older copy of it is accepted.
    pub(crate) fn start_at(&mut self, place: Place) {
        self.start = Some(place);
    }

    /// Returns the URL of the next request. `next` is what the playlist will list next.
    pub(crate) fn request(&mut self, uri: &str, next: Option<Place>, now: Duration) -> String {
        let start = self.start.take().filter(|_| next.is_none());
        self.asked = Asked {
            awaited: next.filter(|_| self.holds).or(start),
            is_reported: start.is_some(),
            skips: self.can_skip(now),
        };
        self.asked.at(uri)
    }

    /// Returns whether to ask for a delta update. The last playlist must not be older than half of
    /// the skip boundary.
    fn can_skip(&self, now: Duration) -> bool {
        self.known.as_ref().is_some_and(|known| {
            let length: Duration = known.playlist.segments.iter().map(|it| it.duration).sum();
            length > known.skip_until
                && now.saturating_sub(known.read) < known.skip_until / 2
                && self.useless.permits(now)
        })
    }

    /// Parses the answer to the last request.
    pub(crate) fn parse(
        &mut self,
        text: &[u8],
        uri: &str,
        variables: &Variables,
    ) -> Result<Update, PlaylistError> {
        // A cache may send a delta update that was requested by another client.
        let known = self.known.take().map(|known| known.playlist);
        hls::parse_update(self.written(text), uri, variables, known)
    }

    /// Returns a playlist without the line that the packager was still writing. Its beginning would
    /// count as a missing segment, and all later ones would be requested late.
    fn written<'a>(&mut self, text: &'a [u8]) -> &'a [u8] {
        // A playlist that stays as it is was complete.
        let has_changed = std::mem::replace(&mut self.last_length, text.len()) != text.len();
        self.ends_lines = text.ends_with(b"\n") || self.ends_lines && has_changed;
        let may_be_cut = self.ends_lines && !text.ends_with(b"#EXT-X-ENDLIST");
        let last_break = text.iter().rposition(|byte| may_be_cut && *byte == b'\n');
        last_break.map_or(text, |end| &text[..=end])
    }

    /// Returns whether the origin answered with this playlist before it should have.
    fn is_early(&self, playlist: &MediaPlaylist) -> bool {
        let awaited = self.asked.awaited.filter(|_| !self.asked.is_reported);
        !playlist.ended && awaited.is_some_and(|awaited| !awaited.is_in(playlist))
    }

    /// Keeps a playlist, so that the next update can leave out its segments.
    pub(crate) fn keep(
        &mut self,
        playlist: MediaPlaylist,
        skip_until: Option<Duration>,
        now: Duration,
    ) {
        self.known = skip_until.map(|skip_until| Known { playlist, skip_until, read: now });
    }

    /// Records that the last playlist is still the newest.
    pub(crate) fn unchanged(&mut self, now: Duration) {
        if let Some(known) = &mut self.known {
            known.read = now;
        }
    }

    /// Handles an unusable answer. Returns whether it is worth repeating the request without a
    /// delta update and without waiting for a reported position.
    pub(crate) fn retreat(&mut self, now: Duration) -> bool {
        let asked = std::mem::take(&mut self.asked);
        self.known = None;
        if asked.skips {
            self.useless.failed(now);
        }
        asked.skips || asked.is_reported
    }

    /// Handles a playlist that continues the track and was requested at `sent`. Decides whether the
    /// origin is asked to hold the next request.
    pub(crate) fn accepted(&mut self, playlist: &MediaPlaylist, sent: Duration, now: Duration) {
        if self.is_early(playlist) {
            self.pause();
            // If the stream has stopped, an origin may answer after a while although there is
            // nothing new.
            self.is_doubted = now < sent + playlist.target_duration;
            return;
        }
        if self.was_held(sent, now) {
            self.refusals = FailureLimit::default();
            self.refuses = false;
        } else if std::mem::take(&mut self.is_doubted) {
            self.refusals.failed(now);
            self.refuses |= !self.refusals.permits(now);
        }
        let offers = playlist.blocks_reload && !playlist.ended;
        self.holds = offers && self.refusals.permits(now);
    }

    /// Makes the next requests plain ones, until one of them gives a playlist that continues the
    /// track.
    pub(crate) fn pause(&mut self) {
        self.holds = false;
        self.is_doubted = false;
        self.asked = Asked::default();
    }

    /// Records that the origin has restarted. Its earlier refusals no longer count.
    pub(crate) fn start_epoch(&mut self) {
        self.pause();
        self.refusals = FailureLimit::default();
        self.refuses = false;
    }

    /// Records that the origin refused a request that it should have held.
    pub(crate) fn refused(&mut self) {
        self.pause();
        self.is_doubted = true;
    }
}

impl Asked {
    /// Adds the delivery directives to a URL. They are in alphabetical order, so that caches see
    /// the same URL from all clients.
    fn at(&self, uri: &str) -> String {
        let mut directives = Vec::new();
        if let Some(Place { sequence, part }) = self.awaited {
            directives.push(format!("_HLS_msn={sequence}"));
            directives.extend(part.map(|part| format!("_HLS_part={part}")));
        }
        if self.skips {
            directives.push("_HLS_skip=YES".to_owned());
        }
        if directives.is_empty() {
            return uri.to_owned();
        }
        let sign = if uri.contains('?') { '&' } else { '?' };
        format!("{uri}{sign}{}", directives.join("&"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const URI: &str = "http://origin.example/live.m3u8?token=1";

    fn playlist(segments: u64) -> String {
        let lines = (0..segments).map(|number| format!("#EXTINF:2,\n{number}.ts\n"));
        let control = "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,CAN-SKIP-UNTIL=12";
        let head =
            format!("#EXTM3U\n#EXT-X-TARGETDURATION:2\n{control}\n#EXT-X-MEDIA-SEQUENCE:0\n");
        head + &lines.collect::<String>()
    }

    fn read(
        reload: &mut Reload,
        text: &str,
        now: Duration,
    ) -> Result<MediaPlaylist, PlaylistError> {
        let update = reload.parse(text.as_bytes(), URI, &Variables::new())?;
        let playlist = update.playlist.clone();
        reload.keep(update.playlist, update.delivery.skip_until, now);
        Ok(playlist)
    }

    #[test]
    fn segments_are_left_out_only_if_the_last_playlist_is_long_and_recent() {
        let second = Duration::from_secs(1);
        for (segments, age, skips) in [(9, 5, true), (9, 6, false), (6, 1, false)] {
            let mut reload = Reload::default();
            reload.request(URI, None, Duration::ZERO);
            let first = read(&mut reload, &playlist(segments), Duration::ZERO).expect("a playlist");
            reload.accepted(&first, Duration::ZERO, Duration::ZERO);
            let next = Place { sequence: segments, part: Some(0) };
            let expected = format!("{URI}&_HLS_msn={segments}&_HLS_part=0");
            let expected = expected + if skips { "&_HLS_skip=YES" } else { "" };
            let asked = reload.request(URI, Some(next), second * age);
            assert_eq!(asked, expected);
        }
    }

    #[test]
    fn an_early_answer_is_rejected_unless_the_stream_has_stopped() {
        let mut reload = Reload::default();
        let first = read(&mut reload, &playlist(9), Duration::ZERO).expect("a playlist");
        for (seconds, is_doubted) in [(0, true), (1, true), (2, false), (4, false)] {
            reload.accepted(&first, Duration::ZERO, Duration::ZERO);
            let next = Place { sequence: 9, part: None };
            assert_ne!(reload.request(URI, Some(next), Duration::ZERO), URI);
            reload.accepted(&first, Duration::ZERO, Duration::from_secs(seconds));
            assert_eq!(reload.is_doubted(), is_doubted, "after {seconds} s");
            assert!(!reload.holds(), "the next request is a plain one");
            reload.pause();
        }
    }

    #[test]
    fn the_whole_playlist_is_requested_if_an_update_cannot_be_completed() {
        let mut reload = Reload::default();
        reload.request(URI, None, Duration::ZERO);
        read(&mut reload, &playlist(9), Duration::ZERO).expect("a playlist");
        for attempt in 0..4 {
            let asked = reload.request(URI, None, Duration::ZERO);
            assert_eq!(asked.contains("_HLS_skip=YES"), attempt < 3, "{attempt}");
            if attempt == 3 {
                break;
            }
            let other =
                playlist(10).replace("#EXTINF:2,\n0.ts\n", "#EXT-X-SKIP:SKIPPED-SEGMENTS=1\n");
            let other = other.replace(".ts", ".m4s");
            let refused = read(&mut reload, &other, Duration::ZERO);
            assert_eq!(refused, Err(PlaylistError::Skipped));
            assert!(reload.retreat(Duration::ZERO));
            assert_eq!(reload.request(URI, None, Duration::ZERO), URI);
            assert!(!reload.retreat(Duration::ZERO), "it asked for nothing else");
            reload.request(URI, None, Duration::ZERO);
            read(&mut reload, &playlist(9), Duration::ZERO).expect("a playlist");
        }
    }

    #[test]
    fn an_unfinished_line_is_left_out_unless_the_origin_never_finishes_it() {
        for (ends, expected) in [
            (["1.ts\n", "1.", "1.ts\n"], [1, 0, 1]),
            (["1.ts", "1.ts", "10.ts"], [1, 1, 1]),
            (["1.ts\n", "1.ts", "1.ts"], [1, 0, 1]),
        ] {
            let mut reload = Reload::default();
            let newest = ends.map(|end| {
                let text = format!(
                    "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\n0.ts\n#EXTINF:2,\n{end}"
                );
                let update = reload.parse(text.as_bytes(), "http://a.example/", &Variables::new());
                update.expect("a playlist").playlist.last_sequence()
            });
            assert_eq!(newest, expected.map(Some), "{ends:?}");
        }
    }
}
