//! Streams media to the player. If the source fails or the network changes, the CDN sends the rest.

use std::collections::VecDeque;
use std::ops::Range;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use espalier_media::limits::MAX_OBJECT_LEN;
use espalier_media::{Descriptor, ObjectKey, ObjectKind, TrackKind};
use espalier_peer_core::{Event, Provenance};

use super::arrival::Arrival;
use super::rest::Rest;
use super::wanted::Wanted;
use crate::calls::{Pending, WINDOW, joined};
use crate::command::{Command, CompletedObject, Notice};
use crate::event::{Head, RequestId};
use crate::matcher::Evidence;
use crate::state::State;
use crate::urls::split;
use crate::whole_ms;

/// How often a response is continued.
const MAX_CONTINUED: u32 = 3;

#[derive(Debug)]
pub(super) struct Transfer {
    uri: String,
    /// The position of the player's next byte in the resource, and the end if that is known.
    position: u64,
    end: Option<u64>,
    /// The bytes that come before those of the source.
    beginning: VecDeque<Bytes>,
    source: Source,
    /// The position of the source's next byte; `None` until the head of the CDN's response has arrived.
    offset: Option<u64>,
    continued: u32,
    /// The bytes that wait in the shell for the player.
    unsent: u64,
    pace: Option<Pace>,
    witness: Option<Box<Witness>>,
    /// The length of a late object's rest, and when the CDN was asked for it.
    rest: Option<(u64, Duration)>,
}

#[derive(Debug)]
enum Source {
    /// The tree counts as failed after a silence of this length.
    Tree(Arrival, Duration),
    Cdn(Pending),
}

/// Slows bytes from the tree down to the CDN's speed, for a player that chooses a rendition by it.
#[derive(Debug)]
struct Pace {
    began_at: Duration,
    /// The object's length, how long it takes, and how much of it was sent.
    length: u64,
    time: Duration,
    sent: u64,
}

/// Why a source has no more bytes.
enum Stop {
    Ended,
    Failed,
    /// The CDN does not continue the response.
    Refused,
}

impl Transfer {
    /// `start` is the position of the object's first chunk in the resource.
    pub(super) fn from_tree(
        uri: &str,
        bytes: Range<u64>,
        arrival: Arrival,
        start: u64,
        watchdog: Duration,
    ) -> Self {
        let source = Source::Tree(arrival, watchdog);
        Self { offset: Some(start), ..Self::new(uri, bytes.start, Some(bytes.end), source) }
    }

    pub(super) fn from_cdn(
        uri: &str,
        position: u64,
        end: Option<u64>,
        call: Pending,
        witness: Option<Witness>,
    ) -> Self {
        Self { witness: witness.map(Box::new), ..Self::new(uri, position, end, Source::Cdn(call)) }
    }

    /// `start` is the position of the object's first chunk in the resource.
    pub(super) fn from_both(uri: &str, bytes: Range<u64>, start: u64, rest: Rest) -> Self {
        Self {
            beginning: rest.pieces,
            offset: Some(start),
            rest: Some((rest.length, rest.sent_at)),
            ..Self::new(uri, bytes.start, Some(bytes.end), Source::Cdn(rest.call))
        }
    }

    fn new(uri: &str, position: u64, end: Option<u64>, source: Source) -> Self {
        Self {
            uri: uri.to_owned(),
            position,
            end,
            beginning: VecDeque::new(),
            source,
            offset: None,
            continued: 0,
            unsent: 0,
            pace: None,
            witness: None,
            rest: None,
        }
    }

    /// Lets an object from the tree take as long as from the CDN, if the player has a choice.
    pub(super) fn pace(&mut self, state: &State, wanted: &Wanted, length: u64) {
        if wanted.rung.lower.or(wanted.rung.better).is_some() {
            let duration = wanted.position.duration;
            // Media that are already here must not drain the buffer.
            let time = state.downlink.rate.time_for(length, duration).min(duration);
            self.pace = Some(Pace { began_at: wanted.began_at, length, time, sent: 0 });
        }
    }

    pub(super) fn on_sent(&mut self, length: u64) {
        self.unsent = self.unsent.saturating_sub(length);
    }

    pub(super) fn poll(&mut self, state: &mut State, id: RequestId) -> Poll<()> {
        while self.end != Some(self.position) {
            if self.unsent > WINDOW {
                return Poll::Pending;
            }
            match ready!(self.next(state)) {
                Ok(bytes) => self.send(state, id, bytes),
                Err(Stop::Ended) if self.end.is_none() => break,
                Err(Stop::Ended | Stop::Failed) if self.continued < MAX_CONTINUED => {
                    self.continue_at_cdn(state);
                }
                Err(_) => {
                    state.commands.push_back(Command::BreakOff(id));
                    return Poll::Ready(());
                }
            }
        }
        self.witness.take().into_iter().for_each(|witness| witness.testify(state));
        if let Some((length, sent_at)) = self.rest {
            state.downloaded(length, state.now - sent_at);
        }
        state.commands.push_back(Command::End(id));
        Poll::Ready(())
    }

    /// Sends those of the source's next bytes that the player has requested.
    fn send(&mut self, state: &mut State, id: RequestId, mut bytes: Bytes) {
        let offset = self.offset.unwrap_or(self.position);
        self.offset = Some(offset.saturating_add(bytes.len() as u64));
        let count = |length: u64| usize::try_from(length).unwrap_or(usize::MAX);
        bytes.advance(count(self.position.saturating_sub(offset)).min(bytes.len()));
        bytes.truncate(self.end.map_or(usize::MAX, |end| count(end - self.position)));
        self.position = self.position.saturating_add(bytes.len() as u64);
        self.unsent += bytes.len() as u64;
        self.witness.take_if(|witness| !witness.see(&bytes));
        state.commands.extend((!bytes.is_empty()).then_some(Command::Send(id, bytes)));
    }

    fn next(&mut self, state: &mut State) -> Poll<Result<Bytes, Stop>> {
        if let Some(bytes) = self.beginning.pop_front() {
            return Poll::Ready(Ok(bytes));
        }
        match &mut self.source {
            Source::Tree(arrival, watchdog) => {
                let is_over = arrival.poll(state).is_ready();
                let Some(chunk) = arrival.chunks.front() else {
                    if !is_over {
                        ready!(state.at(arrival.grown_at + *watchdog));
                    }
                    return Poll::Ready(Err(Stop::Failed));
                };
                if let Some(pace) = &mut self.pace {
                    let sent = pace.sent + chunk.len() as u64;
                    let time = Duration::from_millis(whole_ms(pace.time) * sent / pace.length);
                    ready!(state.at(pace.began_at + time));
                    pace.sent = sent;
                }
                Poll::Ready(arrival.chunks.pop_front().ok_or(Stop::Failed))
            }
            Source::Cdn(call) => {
                if self.offset.is_none() {
                    let head = ready!(state.calls.head(call)).and_then(Head::successful);
                    let offset = head.map_err(|_| Stop::Refused)?.offset();
                    if offset > self.position {
                        return Poll::Ready(Err(Stop::Failed));
                    }
                    self.offset = Some(offset);
                }
                let bytes = ready!(state.calls.next(call)).map_err(|_| Stop::Failed)?;
                let bytes = bytes.ok_or(Stop::Ended)?;
                state.plain_bytes += bytes.len() as u64;
                state.player.presence.loaded(state.now);
                Poll::Ready(Ok(bytes))
            }
        }
    }

    fn continue_at_cdn(&mut self, state: &mut State) {
        let last = self.end.map(|end| (end - 1).to_string()).unwrap_or_default();
        let range = format!("bytes={}-{last}", self.position);
        self.source = Source::Cdn(state.fetch(&self.uri, Some(range)));
        self.offset = None;
        self.continued += 1;
    }
}

/// Learns from a whole response of the CDN: its speed, and whether it has the signed bytes.
#[derive(Debug)]
pub(super) struct Witness {
    wanted: Wanted,
    is_redirected: bool,
    sent_at: Duration,
    answered_at: Duration,
    pieces: Vec<Bytes>,
    length: u64,
}

impl Witness {
    pub(super) fn new(
        wanted: Wanted,
        is_redirected: bool,
        sent_at: Duration,
        answered_at: Duration,
    ) -> Self {
        Self { wanted, is_redirected, sent_at, answered_at, pieces: Vec::new(), length: 0 }
    }

    /// Keeps the next bytes. Returns whether the body can still be a signed object.
    fn see(&mut self, bytes: &Bytes) -> bool {
        self.pieces.push(bytes.clone());
        self.length += bytes.len() as u64;
        self.length <= MAX_OBJECT_LEN
    }

    fn testify(self, state: &mut State) {
        let body = joined(&self.pieces);
        state.speeds.measured(self.length, state.now - self.answered_at);
        if self.wanted.position.kind == TrackKind::Variant {
            state.downloaded(self.length, state.now - self.sent_at);
        }
        state.bypassed_objects += u64::from(self.wanted.overdue.is_some());
        if state.store.is_some() {
            self.tell(state, &body);
        }
        let Wanted { playlist, request, position, .. } = self.wanted;
        state.copies.add(position.kind, request.clone(), body.clone());
        // Without ads, a redirect only chooses a server.
        let own = state.playlists.catalogue.renditions.get(&playlist);
        let is_redirected = self.is_redirected && own.is_none_or(|own| own.listing.has_breaks);
        state.matcher(position.kind).observe(Evidence { request, is_redirected, body });
    }

    /// Tells the running agent of the download.
    fn tell(&self, state: &mut State, body: &Bytes) {
        let Self { wanted, length, .. } = self;
        if let Some(newest) = &wanted.overdue {
            state.note(Notice::Bypassed(bypassed(wanted, newest, body)));
        }
        if !wanted.is_near_live() && !state.downlink.is_narrow {
            state.tell(Event::PlayerLoaded(body.clone()));
        }
        state.note(Notice::Played);
        if wanted.position.key.kind == ObjectKind::Segment {
            let latency = self.answered_at - self.sent_at;
            let transfer = state.now - self.answered_at;
            let measured = Event::PlayerMeasured { length: *length, latency, transfer };
            state.player.measured = Some(measured.clone());
            state.tell(measured);
        }
    }
}

/// Describes a response whose descriptor was overdue, for `/stats`.
fn bypassed(wanted: &Wanted, newest: &Descriptor, body: &Bytes) -> CompletedObject {
    let key = ObjectKey { track: newest.key.track, epoch: newest.key.epoch, ..wanted.position.key };
    let uri = split(&wanted.request.url).0.to_owned();
    let length = body.len() as u64;
    CompletedObject {
        descriptor: Descriptor { key, uri, length, is_unread: true, ..newest.clone() }.into(),
        chunks: vec![body.clone()],
        transfer: Duration::ZERO,
        age_of_newest: None,
        from: Provenance { cdn_bytes: length, ..Provenance::default() },
    }
}
