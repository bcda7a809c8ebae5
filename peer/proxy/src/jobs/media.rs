//! Answers a player's request for media: with verified bytes from the tree, or from the viewer's CDN.
//!
//! ```text
//!  Listing ─► Holding ─► Delivering ─┬─► the tree's bytes
//!     │                              ├─► Completing ─► those, and the rest from the CDN
//!     └─► AwaitingInit ──────────────┴─► Requesting ◄─► Pausing
//!                                            └─► the CDN's response
//! ```

use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use espalier_media::{Descriptor, ObjectKey, ObjectKind, dash};
use http::StatusCode;
use http::header::CONTENT_LENGTH;

use super::Asked;
use super::arrival::Arrival;
use super::delivery::{Delivery, HEAD_WAIT, Offered, Outcome, want};
use super::exchange::{Response, referral};
use super::hold::Hold;
use super::refresh::Refresh;
use super::response::media_head;
use super::rest::Rest;
use super::signed::CDN_WAIT;
use super::transfer::{Transfer, Witness};
use super::wanted::Wanted;
use crate::calls::Pending;
use crate::command::Answer;
use crate::event::Head;
use crate::failure::{Failure, NOT_FOUND};
use crate::listing::LOCAL;
use crate::state::State;
use crate::uploads;
use crate::urls::{server, split, with_query};

/// A segment within so many target durations of the end of its playlist may still be on its way to the CDN.
const UPLOADING: u32 = 4;
/// How servers refuse a segment that they do not have yet. Object stores answer 403.
const NOT_YET: [u16; 4] = [403, 404, 412, 425];

#[derive(Debug)]
pub(super) struct Media {
    playlist: String,
    key: ObjectKey,
    extension: String,
    asked: Asked,
    /// A HEAD request plays nothing.
    is_played: bool,
    /// The playlist is reloaded first if the object may be new.
    listing: Option<Refresh>,
    listed: Option<Box<Listed>>,
}

/// A request for an object that the viewer's playlist lists.
#[derive(Debug)]
struct Listed {
    own: Descriptor,
    /// Its URL with the player's parameters.
    uri: String,
    extension: String,
    /// The player's `Range` header.
    range: Option<String>,
    began_at: Duration,
    /// Set once the tree has declined a segment or a part.
    declined: Option<Wanted>,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    Holding(Box<Wanted>, Hold),
    Delivering(Box<Delivery>),
    Completing(Box<Rest>),
    /// The tree has until this time for an init section that its playlist has listed.
    AwaitingInit(Offered, Duration),
    Requesting {
        call: Pending,
        sent_at: Duration,
        was_missing: bool,
    },
    /// The CDN does not have the segment yet, and is asked again at this time.
    Pausing(Duration),
    Declined,
}

impl Media {
    pub(super) fn new(
        state: &mut State,
        playlist: &str,
        file: &str,
        asked: &Asked,
        is_played: bool,
    ) -> Result<Self, Failure> {
        let (key, extension) = ObjectKey::from_file_name(LOCAL, file).ok_or(NOT_FOUND)?;
        let known = state.playlists.catalogue.renditions.get(playlist).map(|own| &own.listing);
        let query = known.filter(|listing| listing.hint == Some(key)).map(|listing| {
            let sequence = key.sequence.wrapping_add(listing.run.shift);
            format!("_HLS_msn={sequence}&_HLS_part={}", key.part)
        });
        let is_new = known.is_none_or(|listing| listing.get(key).is_none());
        let reload = asked.with(
            [state.player.query.clone(), query.unwrap_or_default()].join("&").trim_matches('&'),
        );
        Ok(Self {
            playlist: playlist.to_owned(),
            key,
            extension: extension.to_owned(),
            asked: asked.clone(),
            is_played,
            listing: is_new.then(|| Refresh::new(state, playlist, &reload)),
            listed: None,
        })
    }

    pub(super) fn poll(&mut self, state: &mut State) -> Poll<Result<Response, Failure>> {
        if let Some(listed) = &mut self.listed {
            return listed.poll(state);
        }
        if let Some(refresh) = &mut self.listing {
            ready!(refresh.poll(state))?;
            self.listing = None;
        }
        let listed = self.look_up(state).ok_or(NOT_FOUND)?;
        self.listed.insert(Box::new(listed)).poll(state)
    }

    fn look_up(&self, state: &mut State) -> Option<Listed> {
        let rendition = state.playlists.catalogue.renditions.get(&self.playlist)?;
        let own = rendition.listing.get(self.key)?.clone();
        state.remember(&own.uri, self.asked.headers());
        let phase = match Wanted::new(state, &self.playlist, &own).filter(|_| self.is_played) {
            Some(mut wanted) => {
                wanted.record(state);
                let hold = Hold::new(state, &wanted);
                Phase::Holding(Box::new(wanted), hold)
            }
            None => await_init(state, &self.playlist, &own).unwrap_or(Phase::Declined),
        };
        Some(Listed {
            uri: with_query(&own.uri, &self.asked.query),
            own,
            extension: self.extension.clone(),
            range: self.asked.range().map(str::to_owned),
            began_at: state.now,
            declined: None,
            phase,
        })
    }
}

/// Returns whether a redirect has led to another file, as an ad's reporting URL does. One that keeps the path
/// only chooses a server.
fn leads_elsewhere(requested: &str, answered: &str) -> bool {
    !split(answered).0.ends_with(&split(requested).0[server(requested).len()..])
}

/// Asks the tree for an init section, if the tree's playlist has listed it.
fn await_init(state: &mut State, playlist: &str, own: &Descriptor) -> Option<Phase> {
    let is_signed =
        own.key.kind == ObjectKind::Init && state.playlists.fallback.is_active(playlist);
    let track = state.playlists.catalogue.track(playlist).filter(|_| is_signed)?;
    let inits = state.store.as_ref()?.descriptors(track.index, ObjectKind::Init, None);
    let is_same =
        |init: &Arc<Descriptor>| (&init.uri, init.byte_range) == (&own.uri, own.byte_range);
    let object = inits.into_iter().rfind(is_same)?;
    if object.is_unread || state.identifies_viewer(&own.uri) {
        return None;
    }
    want(state, object.key, Some(Duration::ZERO));
    let offered = Offered { arrival: Arrival::new(state, object.key), object };
    Some(Phase::AwaitingInit(offered, state.now + CDN_WAIT))
}

impl Listed {
    fn poll(&mut self, state: &mut State) -> Poll<Result<Response, Failure>> {
        loop {
            self.phase = match &mut self.phase {
                Phase::Holding(wanted, hold) => {
                    let may_deliver = ready!(hold.poll(state, wanted));
                    let wanted = Wanted::clone(wanted);
                    if may_deliver {
                        Phase::Delivering(Box::new(Delivery::new(state, wanted)))
                    } else {
                        self.decline(state, wanted)
                    }
                }
                Phase::Delivering(delivery) => {
                    let outcome = ready!(delivery.poll(state));
                    let wanted = delivery.wanted.clone();
                    match outcome {
                        Outcome::Tree(offered) => {
                            return Poll::Ready(Ok(self.deliver(state, &wanted, offered)));
                        }
                        Outcome::Late(offered) => {
                            self.declined = Some(wanted);
                            let rest = Rest::new(state, &self.uri, self.start(), offered);
                            Phase::Completing(Box::new(rest))
                        }
                        Outcome::Cdn => self.decline(state, wanted),
                    }
                }
                Phase::Completing(rest) => {
                    if ready!(rest.poll(state)) {
                        return Poll::Ready(Ok(self.complete()));
                    }
                    Phase::Declined
                }
                Phase::AwaitingInit(Offered { object, arrival }, until) => {
                    let is_complete = arrival.poll(state);
                    if ready!(state.by(*until, is_complete)) == Some(true) {
                        let (length, arrival) = (object.length, std::mem::take(arrival));
                        let (head, transfer) = self.serve(length, arrival, HEAD_WAIT);
                        return Poll::Ready(Ok((head, Some(transfer))));
                    }
                    Phase::Declined
                }
                Phase::Declined => self.request(state, false),
                Phase::Pausing(until) => {
                    ready!(state.at(*until));
                    self.request(state, true)
                }
                Phase::Requesting { call, was_missing, .. } => {
                    let head = ready!(state.calls.head(call))?;
                    if *was_missing && head.status.is_success() {
                        state.playlists.uploads.arrived(state.now);
                    }
                    if !self.is_uploading(state, head.status) {
                        return Poll::Ready(Ok(self.pass_on(state, &head)));
                    }
                    state.playlists.uploads.missing(state.now);
                    Phase::Pausing(state.now + uploads::RETRY)
                }
            };
        }
    }

    fn decline(&mut self, state: &mut State, wanted: Wanted) -> Phase {
        let Wanted { playlist, position, .. } = self.declined.insert(wanted);
        let is_newest = !position.is_shifted && position.behind <= position.target * 3;
        state.copies.expect(position.kind, is_newest.then_some(playlist));
        Phase::Declined
    }

    fn deliver(&self, state: &State, wanted: &Wanted, offered: Offered) -> Response {
        let Offered { object, arrival } = offered;
        let watchdog = wanted.patience(state).watchdog(&object);
        let (head, mut transfer) = self.serve(object.length, arrival, watchdog);
        transfer.pace(state, wanted, object.length);
        (head, Some(transfer))
    }

    /// Gives the player the beginning of a late object, and the CDN's rest.
    fn complete(&mut self) -> Response {
        let Phase::Completing(rest) = std::mem::replace(&mut self.phase, Phase::Declined) else {
            unreachable!("invariant: only a late object has a rest");
        };
        let (head, position, end) = self.head(rest.total);
        (head, Some(Transfer::from_both(&self.uri, position..end, self.start(), *rest)))
    }

    /// Returns the object's position in its file.
    fn start(&self) -> u64 {
        self.own.byte_range.map_or(0, |range| range.offset)
    }

    /// Returns the player's range, unless that is the whole object. ffmpeg requests whole files like this.
    fn partial(&self) -> Option<&String> {
        self.range.as_ref().filter(|range| *range != "bytes=0-")
    }

    /// Returns the head for an object of this length, and the positions of its bytes in the file.
    fn head(&self, length: u64) -> (Answer, u64, u64) {
        let (head, bytes) = media_head(self.range.as_deref(), length, &self.extension);
        (head, self.start().saturating_add(bytes.start), self.start().saturating_add(bytes.end))
    }

    fn serve(&self, length: u64, arrival: Arrival, watchdog: Duration) -> (Answer, Transfer) {
        let (head, position, end) = self.head(length);
        (head, Transfer::from_tree(&self.uri, position..end, arrival, self.start(), watchdog))
    }

    fn request(&self, state: &mut State, was_missing: bool) -> Phase {
        let listed = self.own.byte_range.map(|range| range.http_value());
        let call = state.fetch(&self.uri, listed.or(self.partial().cloned()));
        Phase::Requesting { call, sent_at: state.now, was_missing }
    }

    /// Returns whether to wait for a segment that was listed before the CDN has it. An HLS player would get
    /// the same error without the proxy, but the playlists of an MPD are the proxy's own claim.
    fn is_uploading(&self, state: &State, status: StatusCode) -> bool {
        let Some(Wanted { playlist, position, .. }) = &self.declined else { return false };
        let rendition = state.playlists.catalogue.renditions.get(playlist);
        NOT_YET.contains(&status.as_u16())
            && state.now + uploads::RETRY <= self.began_at + uploads::PATIENCE
            && rendition.is_some_and(|rendition| dash::is_track(&rendition.uri))
            && !position.is_shifted
            && position.behind <= position.target * UPLOADING
    }

    /// Gives the player the CDN's response.
    fn pass_on(&mut self, state: &mut State, head: &Head) -> Response {
        let Phase::Requesting { call, sent_at, .. } =
            std::mem::replace(&mut self.phase, Phase::Declined)
        else {
            unreachable!("invariant: only a request has a response");
        };
        let mut headers = head.passed_on();
        if !head.status.is_success() {
            // The player does not know an object's range in its file.
            let is_file = self.own.byte_range.is_none();
            let referral =
                is_file.then(|| referral(state, &self.uri, &Failure::Status(head.status)));
            let error = || Answer::Whole(head.status, headers, Bytes::new());
            return (referral.flatten().unwrap_or_else(error), None);
        }
        let whole = head.length.filter(|_| head.status == StatusCode::OK);
        let (answer, position, end) = match self.own.byte_range.map(|range| range.length).or(whole)
        {
            Some(length) => {
                let (answer, position, end) = self.head(length);
                (answer, position, Some(end))
            }
            None => {
                headers.extend(head.length.map(|length| (CONTENT_LENGTH, length.into())));
                let end = head.length.map(|length| head.offset().saturating_add(length));
                (Answer::Streamed(head.status, headers), head.offset(), end)
            }
        };
        let wanted = self.declined.take().filter(|_| self.partial().is_none());
        let witness = wanted.map(|wanted| {
            Witness::new(wanted, leads_elsewhere(&self.uri, &head.url), sent_at, state.now)
        });
        (answer, Some(Transfer::from_cdn(&self.uri, position, end, call, witness)))
    }
}
