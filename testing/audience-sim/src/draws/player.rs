//! A player that shares no code with the proxy but the parser, and compares all that it gets with what its
//! user is meant to see.
//!
//! Like hls.js, it starts three segments behind live, loads one item after the other, and repeats a failed
//! request. After two failures it changes to the other CDN. It finds its place in a playlist by the date.

use std::ops::Range;
use std::time::Duration;

use espalier_media::hls::{self, MediaPlaylist, Variables};
use espalier_peer_core::PeerId;
use espalier_peer_proxy::Event;
use url::Url;

use super::draw::{Draw, Format};
use super::stream::{Content, Item, RATES_BPS, SEGMENT};
use super::viewer::credentials;
use crate::device::Response;
use crate::network::{MS, Network};
use crate::page::{Fragment, Input, Playback, millis};

const MAX_BUFFER: Duration = Duration::from_secs(12);
/// How long a request may take, and the pause after one has failed.
const TIMEOUT: Duration = Duration::from_secs(8);
const RETRY: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Player {
    user: u64,
    /// Its place among its user's players.
    number: usize,
    entry: String,
    pub(super) level: usize,
    cdn: usize,
    /// The URLs of each rendition's playlists, one for each CDN.
    variants: Vec<Vec<String>>,
    /// The current playlist, the URL that it was loaded from, and when to reload it.
    playlist: Option<(MediaPlaylist, String)>,
    reload_at: Duration,
    reloading: Option<Open>,
    loading: Option<(Open, Wanted)>,
    /// The URL of the key that it has.
    key: Option<String>,
    failures: u32,
    retry_at: Duration,
    /// The number of the next item, or else how far before the playlist's end to begin.
    next: Option<u64>,
    rewind: u64,
    /// When the buffer will be empty. `None` before the first frame.
    dry_at: Option<Duration>,
    /// The number of the item after the buffer.
    buffered_until: u64,
    paused_until: Duration,
    pub(super) seen: Seen,
}

/// An open request.
#[derive(Debug)]
struct Open {
    id: u64,
    url: String,
    sent_at: Duration,
}

#[derive(Debug, Clone, Copy)]
enum Wanted {
    Key,
    Item(Item),
}

/// What a player has got.
#[derive(Debug, Default)]
pub(super) struct Seen {
    pub(super) is_preview: bool,
    pub(super) plays: Vec<Play>,
    /// The requests that have failed: when they were open, and their status unless they timed out.
    pub(super) errors: Vec<(Range<Duration>, Option<u16>)>,
    /// Answers that no CDN would have given.
    pub(super) faults: Vec<String>,
    /// The time without a picture after the first frame.
    pub(super) stalled: Duration,
    /// When it has changed the CDN, or has fallen out of the playlist.
    pub(super) upsets: Vec<Duration>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Play {
    pub(super) content: Content,
    pub(super) requested_at: Duration,
    pub(super) loaded_at: Duration,
}

impl Player {
    pub(super) fn new(user: u64, entry: String, level: usize) -> Self {
        Self {
            user,
            number: level,
            entry,
            level,
            seen: Seen { is_preview: level > 0, ..Seen::default() },
            ..Self::default()
        }
    }

    fn peer(&self) -> PeerId {
        PeerId(self.user)
    }

    /// Returns whether it plays within a minute of the live edge.
    pub(super) fn is_live(&self, draw: &Draw, now: Duration) -> bool {
        let behind = |next: u64| draw.published(now).saturating_sub(next) / draw.parts();
        !draw.is_recording && self.next.is_some_and(|next| behind(next) <= 30)
    }

    pub(super) fn switch(&mut self, network: &mut Network) {
        self.level = (self.level + 1) % RATES_BPS.len();
        self.drop_playlist(network);
    }

    /// Jumps to so many seconds before the end of the playlist, or for 0 to where a newcomer starts.
    pub(super) fn seek(&mut self, rewind: u64, network: &mut Network) {
        self.count_stall(network.now);
        self.loading
            .take()
            .into_iter()
            .for_each(|(open, _)| network.abandon(PeerId(self.user), open.id));
        (self.next, self.rewind) = (None, rewind);
        self.dry_at = self.dry_at.map(|_| network.now);
    }

    /// Stops the picture for a time. The player goes on loading, unless its device sleeps.
    pub(super) fn pause(&mut self, time: Duration, now: Duration) {
        self.count_stall(now);
        self.paused_until = now + time;
        self.dry_at = self.dry_at.map(|at| at + time);
    }

    /// Forgets the requests that were open when the device fell asleep.
    pub(super) fn wake(&mut self, network: &mut Network) {
        let open =
            self.reloading.take().into_iter().chain(self.loading.take().map(|(open, _)| open));
        open.for_each(|open| network.abandon(PeerId(self.user), open.id));
        self.playlist = None;
    }

    pub(super) fn count_stall(&mut self, now: Duration) {
        if let Some(dry_at) = self.dry_at.as_mut().filter(|at| **at < now) {
            self.seen.stalled += now - std::mem::replace(dry_at, now);
        }
    }

    fn drop_playlist(&mut self, network: &mut Network) {
        self.reloading
            .take()
            .into_iter()
            .for_each(|open| network.abandon(PeerId(self.user), open.id));
        (self.playlist, self.reload_at) = (None, network.now);
    }

    fn buffer(&self, now: Duration) -> Duration {
        self.dry_at.unwrap_or(now).saturating_sub(now.max(self.paused_until))
    }

    /// Does what is due.
    pub(super) fn step(&mut self, draw: &Draw, reports_buffer: bool, network: &mut Network) {
        let now = network.now;
        if let Some(open) = &self.reloading
            && let Some(response) = self.outcome(open.id, open.sent_at, network)
            && let Some(open) = self.reloading.take()
        {
            response
                .into_iter()
                .for_each(|response| self.on_playlist(draw, &open, &response, network));
        }
        if let Some((open, _)) = &self.loading
            && let Some(response) = self.outcome(open.id, open.sent_at, network)
            && let Some((open, wanted)) = self.loading.take()
        {
            response
                .into_iter()
                .for_each(|response| self.on_media(draw, &open, wanted, &response, now));
        }
        self.show(draw, network);
        let cdns = self.variants.get(self.level).map_or(1, Vec::len);
        if self.failures >= 2 && cdns > 1 {
            (self.cdn, self.failures) = ((self.cdn + 1) % cdns, 0);
            self.seen.upsets.push(now);
            self.drop_playlist(network);
        }
        if now < self.retry_at {
            return;
        }
        let has_ended = self.playlist.as_ref().is_some_and(|(playlist, _)| playlist.ended);
        if self.reloading.is_none() && now >= self.reload_at && !has_ended {
            self.reload(draw, network);
        }
        if self.loading.is_none()
            && self.buffer(now) < MAX_BUFFER
            && let Some((url, wanted)) = self.choose(draw, now)
        {
            if reports_buffer {
                network.tell_proxy(self.peer(), Event::Buffer(Some(self.buffer(now))));
            }
            self.show(draw, network);
            self.loading = Some((self.load(draw, url, wanted, network), wanted));
        }
    }

    /// Shows its state to its page, if it has one.
    pub(super) fn show(&self, draw: &Draw, network: &mut Network) {
        let playback = Playback {
            buffered_until: draw.interval().as_secs_f64() * self.buffered_until as f64,
            dry_at_ms: self.dry_at.map(millis),
            paused_until_ms: millis(self.paused_until),
        };
        network.show_playback((self.peer(), self.number), playback);
    }

    fn fragment(&self, draw: &Draw, number: u64) -> Fragment {
        let sequence = number / draw.parts();
        let duration = draw.interval().as_secs_f64();
        Fragment {
            level: self.cdn * RATES_BPS.len() + self.level,
            sequence,
            start: duration * number as f64,
            duration,
            discontinuity: (0..=sequence).filter(|sequence| draw.is_break(*sequence)).count()
                as u64,
            is_part: draw.format == Format::Parts,
        }
    }

    fn load(&self, draw: &Draw, url: String, wanted: Wanted, network: &mut Network) -> Open {
        let Wanted::Item(item) = wanted else { return self.request(draw, url, "", network) };
        let (target, headers) = credentials(draw, self.user, &url);
        let fragment = self.fragment(draw, item.number);
        let id = network.get_media((self.peer(), self.number), &target, headers, fragment);
        Open { id, url, sent_at: network.now }
    }

    fn request(&self, draw: &Draw, url: String, query: &str, network: &mut Network) -> Open {
        let (mut target, headers) = credentials(draw, self.user, &url);
        if !query.is_empty() {
            target = format!("{target}{}{query}", if target.contains('?') { '&' } else { '?' });
        }
        Open { id: network.get(self.peer(), &target, headers), url, sent_at: network.now }
    }

    /// Returns nothing while a request is open, and no response if it has failed.
    fn outcome(
        &mut self,
        id: u64,
        sent_at: Duration,
        network: &mut Network,
    ) -> Option<Option<Response>> {
        let now = network.now;
        let response = network.take_response(self.peer(), id);
        match &response {
            Some(response) if response.is_success() => return Some(Some(response.clone())),
            Some(response) if response.has_broken_off => {
                self.seen
                    .faults
                    .push(format!("at {now:.1?}, the response for {} broke off", response.url));
            }
            Some(response) => self.seen.errors.push((sent_at..now, Some(response.status.as_u16()))),
            None if now < sent_at + TIMEOUT => return None,
            None => {
                network.abandon(self.peer(), id);
                self.seen.errors.push((sent_at..now, None));
                // hls.js changes the CDN at the first timeout.
                self.failures += 1;
            }
        }
        self.failures += 1;
        self.retry_at = now + RETRY;
        Some(None)
    }

    fn reload(&mut self, draw: &Draw, network: &mut Network) {
        let variant = self.variants.get(self.level).map(|urls| urls[self.cdn].clone());
        let skips = draw.has_deltas && self.playlist.is_some();
        let url = variant.unwrap_or_else(|| self.entry.clone());
        self.reloading =
            Some(self.request(draw, url, if skips { "_HLS_skip=YES" } else { "" }, network));
    }

    fn on_playlist(
        &mut self,
        draw: &Draw,
        open: &Open,
        response: &Response,
        network: &mut Network,
    ) {
        let player = self.number;
        if self.variants.is_empty() {
            let text = response.text();
            let base = Url::parse(&open.url).expect("invariant: the URL is valid");
            let uris = text.lines().filter(|line| !line.starts_with('#'));
            let urls: Vec<String> =
                uris.filter_map(|uri| Some(base.join(uri).ok()?.into())).collect();
            // All renditions at the first CDN come before those at the second.
            let of_level =
                |level| urls.iter().skip(level).step_by(RATES_BPS.len()).cloned().collect();
            self.variants = (0..RATES_BPS.len()).map(of_level).collect();
            return network.tell_page(self.peer(), Input::Master { player, text });
        }
        let known = self.playlist.take().map(|(playlist, _)| playlist);
        let before = known.as_ref().map(|known| (known.last_sequence(), known.parts.len()));
        match hls::parse_update(&response.body(), &open.url, &Variables::new(), known) {
            Ok(hls::Update { playlist, .. }) => {
                let has_grown = before != Some((playlist.last_sequence(), playlist.parts.len()));
                let usual = if draw.format == Format::Parts { 490 * MS } else { SEGMENT };
                self.reload_at = open.sent_at + if has_grown { usual } else { usual / 2 };
                if let Some(last) =
                    listed(&playlist, draw).and_then(|mut listed| listed.next_back())
                {
                    let playlist =
                        self.fragment(draw, last).ends_playlist(SEGMENT, !playlist.ended);
                    network.tell_page(self.peer(), Input::Playlist { player, playlist });
                }
                self.playlist = Some((playlist, open.url.clone()));
            }
            Err(error) => self.seen.faults.push(format!("{} is no playlist: {error}", open.url)),
        }
    }

    /// Returns what to load next.
    fn choose(&mut self, draw: &Draw, now: Duration) -> Option<(String, Wanted)> {
        let (playlist, base) = self.playlist.as_ref()?;
        let parts = draw.parts();
        let first = playlist.segments.first()?;
        let Range { start, end } = listed(playlist, draw)?;
        let count = end - start;
        if self.next.is_some_and(|next| next < start) {
            self.seen.upsets.push(now);
            (self.next, self.rewind) = (None, 0);
        }
        let behind = match self.rewind {
            0 if playlist.ended => count,
            0 => 3 + u64::from(parts > 1),
            seconds => seconds / SEGMENT.as_secs(),
        };
        if self.next.is_none() {
            self.buffered_until = start + count.saturating_sub(behind);
        }
        let number = *self.next.get_or_insert(self.buffered_until);
        let at = usize::try_from(number - start).ok()?;
        let uri =
            if parts > 1 { &playlist.parts.get(at)?.uri } else { &playlist.segments.get(at)?.uri };
        let key = first.key_lines.first().and_then(|line| line.split('"').nth(1));
        let key = key.and_then(|key| Url::parse(base).ok()?.join(key).ok()).map(String::from);
        match key.filter(|key| self.key.as_ref() != Some(key)) {
            Some(key) => Some((key, Wanted::Key)),
            None => Some((uri.clone(), Wanted::Item(Item { level: self.level, number }))),
        }
    }

    fn on_media(
        &mut self,
        draw: &Draw,
        open: &Open,
        wanted: Wanted,
        response: &Response,
        now: Duration,
    ) {
        self.failures = 0;
        let Wanted::Item(item) = wanted else {
            if response.text() != format!("key of user{}", self.user) {
                self.seen.faults.push(format!("{} is the {}", open.url, response.text()));
            }
            self.key = Some(open.url.clone());
            return;
        };
        let content = draw.content(self.user, item);
        if response.body() != draw.bytes(content) {
            self.seen
                .faults
                .push(format!("at {now:.1?}, {} lacks the bytes of {content:?}", open.url));
        }
        self.count_stall(now);
        self.dry_at = Some(self.dry_at.unwrap_or(now.max(self.paused_until)) + draw.interval());
        self.buffered_until = item.number + 1;
        self.next = Some(self.buffered_until);
        self.seen.plays.push(Play { content, requested_at: open.sent_at, loaded_at: now });
    }
}

/// Returns the numbers of a playlist's items.
fn listed(playlist: &MediaPlaylist, draw: &Draw) -> Option<Range<u64>> {
    let date_ms = playlist.segments.first()?.program_date_time_ms?;
    let start = u64::try_from(date_ms / 2_000).ok()? * draw.parts();
    let count = if draw.parts() > 1 { playlist.parts.len() } else { playlist.segments.len() };
    Some(start..start + count as u64)
}
