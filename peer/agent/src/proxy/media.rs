//! Answers a player's request for media: with verified bytes from the tree, or from the viewer's CDN.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use espalier_media::{ByteRange, Descriptor, ObjectKey, ObjectKind, dash};
use espalier_peer_core::Event;
use espalier_process::{RequestedRange, requested_range};
use futures::stream::{self, StreamExt as _};
use tokio::time::{Instant, sleep_until, timeout};

use super::demand::Position;
use super::listing::LOCAL;
use super::matcher::{Evidence, Requested, Verdict};
use super::rate::TELLING;
use super::routes::NOT_FOUND;
use super::transfer::{Source, Transfer, offset, passed_on};
use super::urls::with_query;
use super::{Asked, Proxy, Tree, uploads};
use crate::cdn::{CdnError, read_body};

/// How many bytes are sampled at the start of an object, where its headers are, and at the end.
const SAMPLES: (usize, usize) = (2_048, 256);
/// How long a part may take to be signed after it is complete.
const PART_WAIT: Duration = Duration::from_millis(700);
/// How long the buffer that an app has reported counts.
const FRESH: Duration = Duration::from_secs(2);
/// How long a response waits for all of its bytes. Until it begins, the CDN can still replace it.
const HEAD_WAIT: Duration = Duration::from_secs(5);
/// A probe of the CDN's speed has at most this fraction of a segment.
const PROBE_DIVISOR: u64 = 6;
/// A segment within so many target durations of the end of its playlist may still be on its way to the CDN.
const UPLOADING: u32 = 4;
/// How servers refuse a segment that they do not have yet. Object stores answer 403.
const NOT_YET: [u16; 4] = [403, 404, 412, 425];

/// A request for a segment or a part.
#[derive(Debug, Clone)]
pub(super) struct Wanted {
    pub(super) playlist: String,
    pub(super) request: Requested,
    pub(super) position: Position,
    /// The newest descriptor, if the request has waited in vain for its own.
    pub(super) overdue: Option<Arc<Descriptor>>,
}

impl Proxy {
    pub(super) async fn media(
        self: &Arc<Self>,
        name: &str,
        file: &str,
        asked: &Asked,
        is_played: bool,
    ) -> Result<Response, CdnError> {
        let (key, extension) = ObjectKey::from_file_name(LOCAL, file).ok_or(NOT_FOUND)?;
        let (own, began) = (self.listed(name, key, asked).await?, Instant::now());
        self.client().remember(&own.uri, asked.headers.as_ref());
        let (uri, range) = (with_query(&own.uri, &asked.query), asked.header(&header::RANGE));
        let mut wanted = self.wanted(name, &own).filter(|_| is_played);
        let start = own.byte_range.map_or(0, |it| it.offset);
        let transfer = |source, bytes: Range<u64>, witness| {
            let (position, end) =
                (start.saturating_add(bytes.start), Some(start.saturating_add(bytes.end)));
            Transfer { proxy: Arc::clone(self), uri: uri.clone(), position, end, source, witness }
        };
        if let Some(wanted) = &mut wanted
            && let Some((tree, object)) = self.offer(wanted).await
        {
            let (status, headers, bytes) = head(range, object.length, extension);
            let source = tree.read(object.key, bytes.start, wanted.position.target * 2);
            let source = self.paced(source, wanted, object.length, began);
            return Ok((status, headers, transfer(source, bytes, None).into_body()).into_response());
        }
        if let Some((tree, init)) = self.offer_init(name, &own).await {
            let (status, headers, bytes) = head(range, init.length, extension);
            let source = tree.read(init.key, bytes.start, HEAD_WAIT);
            return Ok((status, headers, transfer(source, bytes, None).into_body()).into_response());
        }
        if let Some(Wanted { position, .. }) = &wanted {
            self.copies.expect(
                position.kind,
                !position.is_shifted && position.behind <= position.target * 3,
            );
        }
        // ffmpeg requests whole files like this.
        let partial = range.filter(|it| *it != "bytes=0-");
        let listed = own.byte_range.map(|it| it.http_value());
        let is_awaited = wanted.as_ref().is_some_and(|wanted| self.may_be_uploading(wanted));
        let until = if is_awaited { began + uploads::PATIENCE } else { began };
        let (response, sent) = self.fetch_until(&uri, listed.as_deref().or(partial), until).await?;
        let (status, mut headers) = (response.status(), passed_on(&response));
        if !status.is_success() {
            // The player does not know an object's range in its file.
            let is_file = own.byte_range.is_none();
            let referral = is_file.then(|| self.referral(&uri, &CdnError::Status(status)));
            return Ok(referral.flatten().unwrap_or_else(|| (status, headers).into_response()));
        }
        let is_redirected = response.url().as_str() != uri;
        let witness =
            wanted.filter(|_| partial.is_none()).map(|it| self.witness(it, is_redirected, sent));
        let whole = response.content_length().filter(|_| status == StatusCode::OK);
        if let Some(length) = own.byte_range.map(|it| it.length).or(whole) {
            let (status, headers, bytes) = head(range, length, extension);
            let source = self.source(response, start.saturating_add(bytes.start));
            return Ok(
                (status, headers, transfer(source, bytes, witness).into_body()).into_response()
            );
        }
        let (position, length) = (offset(&response), response.content_length());
        headers.extend(length.map(|it| (header::CONTENT_LENGTH, it.into())));
        let (source, end) =
            (self.source(response, position), length.map(|it| position.saturating_add(it)));
        let transfer = Transfer { proxy: Arc::clone(self), uri, position, end, source, witness };
        Ok((status, headers, transfer.into_body()).into_response())
    }

    /// Returns whether a segment may have been listed before the CDN has it. An HLS player would get the
    /// same error without the proxy, but the playlists of an MPD are the proxy's own claim.
    fn may_be_uploading(&self, Wanted { playlist, position, .. }: &Wanted) -> bool {
        let state = self.state();
        let rendition = state.catalogue.renditions.get(playlist);
        rendition.is_some_and(|rendition| dash::is_track(&rendition.uri))
            && !position.is_shifted
            && position.behind <= position.target * UPLOADING
    }

    /// Requests media until the CDN has them, at most `until` a time. Also returns when the last request
    /// was sent.
    async fn fetch_until(
        &self,
        uri: &str,
        range: Option<&str>,
        until: Instant,
    ) -> Result<(reqwest::Response, Instant), CdnError> {
        let mut was_missing = false;
        loop {
            let sent = Instant::now();
            let response = self.fetch(uri, range).await?;
            let now = Instant::now();
            if was_missing && response.status().is_success() {
                self.state().uploads.arrived(now);
            }
            was_missing = NOT_YET.contains(&response.status().as_u16());
            if !was_missing || now + uploads::RETRY > until {
                return Ok((response, sent));
            }
            self.state().uploads.missing(now);
            sleep_until(now + uploads::RETRY).await;
        }
    }

    /// Looks an object up in the viewer's playlist, which is reloaded if the object may be new.
    async fn listed(
        &self,
        name: &str,
        key: ObjectKey,
        asked: &Asked,
    ) -> Result<Descriptor, CdnError> {
        let mut query = String::new();
        if let Some(listing) = self.state().catalogue.renditions.get(name).map(|it| &it.listing) {
            if let Some(object) = listing.get(key) {
                return Ok(object.clone());
            } else if listing.hint == Some(key) {
                let sequence = key.sequence.wrapping_add(listing.run.shift);
                query = format!("_HLS_msn={sequence}&_HLS_part={}", key.part);
            }
        }
        self.refresh(name, &Asked { headers: asked.headers.clone(), query }).await?;
        self.state()
            .catalogue
            .renditions
            .get(name)
            .and_then(|it| it.listing.get(key).cloned())
            .ok_or(NOT_FOUND)
    }

    /// Init sections are not matched, because packagers write new ones under the same name.
    fn wanted(&self, name: &str, own: &Descriptor) -> Option<Wanted> {
        let request = Requested {
            url: own.uri.clone(),
            range: own.byte_range,
            has_credentials: self.client().identifies_viewer(&own.uri),
            date_ms: own.program_date_time_ms,
            discontinuity: own.discontinuity_sequence,
        };
        let state = self.state();
        let rendition = state.catalogue.renditions.get(name)?;
        let (listing, behind) = (&rendition.listing, rendition.listing.behind(own.key));
        let position = Position {
            kind: rendition.kind(),
            key: own.key,
            duration: own.duration,
            behind,
            is_shifted: !listing.is_live
                || state.demand.stays_shifted(behind, listing.has_ended, Instant::now()),
            target: rendition.listing.target,
            bandwidth_bps: rendition.bandwidth_bps,
        };
        (own.key.kind != ObjectKind::Init).then(|| Wanted {
            playlist: name.to_owned(),
            request,
            position,
            overdue: None,
        })
    }

    /// Records a request. Returns when the player needs the media.
    fn note(&self, Wanted { playlist, request, position, .. }: &Wanted) -> Instant {
        let (mut state, now) = (self.state(), Instant::now());
        let estimated = state.demand.requested(playlist, *position, now);
        self.requests.send_replace(());
        let is_shifted = !position.is_near_live(Duration::ZERO);
        let has_ended =
            state.catalogue.renditions.get(playlist).is_some_and(|it| it.listing.has_ended);
        state.presence.entered(position.kind, request.discontinuity);
        state.presence.requested(position.target, now);
        state.presence.set_lingering(is_shifted || has_ended, now);
        // An app may have reported its buffer before a seek.
        let reported = state.buffer.filter(|(_, at)| now < *at + FRESH && !is_shifted);
        let needed_at = reported.map_or(estimated, |(buffer, at)| at + buffer);
        let is_starting =
            state.demand.playheads.get(playlist).is_some_and(|it| it.is_starting(now));
        if is_shifted && is_starting { now } else { needed_at }
    }

    /// Returns the tree once it has a live request's track, and how long to wait for the descriptor.
    async fn live_tree(&self, wanted: &Wanted, buffer: Duration) -> Option<(Arc<Tree>, Duration)> {
        let (tree, Position { key, duration, .. }) = (self.state().tree.clone()?, wanted.position);
        // The other half of the buffer is for the download.
        let patience = if key.kind == ObjectKind::Part {
            duration + PART_WAIT
        } else {
            (buffer / 2).min(HEAD_WAIT)
        };
        if !self.is_app {
            tree.opened().await;
        }
        self.await_track(&tree, wanted).await;
        // A descriptor that is a segment late may never come.
        let patience = tree.patience(patience).min(patience.max(duration.min(HEAD_WAIT)));
        Some((tree, patience))
    }

    /// Returns the signed object that a request means, once the tree has begun to deliver it.
    async fn offer(&self, wanted: &mut Wanted) -> Option<(Arc<Tree>, Arc<Descriptor>)> {
        let (needed_at, began) = (self.note(wanted), Instant::now());
        let (is_part, target) =
            (wanted.position.key.kind == ObjectKind::Part, wanted.position.target);
        // A peer that writes the playlist has to stay at the live edge.
        let is_live = wanted.position.is_near_live(Duration::ZERO)
            || self.state().fallback.is_active(&wanted.playlist);
        let (tree, patience) = match is_live {
            true => self.live_tree(wanted, needed_at - began).await?,
            false => (self.seek(wanted, needed_at - began).await?, Duration::ZERO),
        };
        let verdict = self.verdict(&tree, wanted, patience).await?;
        let (object, needs_sample) = match verdict {
            Verdict::Serve(object) => (object, false),
            Verdict::Sample(object) => (object, true),
            Verdict::Cdn(object) => return tree.leave_to_player(object?),
            Verdict::Wait(newest) => {
                wanted.overdue = Some(newest);
                return None;
            }
            Verdict::Past => return None,
        };
        // Parts are too short for an estimate of the buffer.
        let within =
            (!is_part || self.state().buffer.is_some()).then(|| needed_at - Instant::now());
        self.copies.expect(wanted.position.kind, false);
        tree.want(object.key, within);
        let is_usable = if object.length == 0 {
            false
        } else if needs_sample {
            timeout(tree.patience(target * 2), self.sample(&tree, wanted, &object)).await
                == Ok(Some(true))
        } else {
            let complete =
                timeout(HEAD_WAIT.saturating_sub(began.elapsed()), tree.chunks(object.key)).await;
            // With long segments, the engine may still have time.
            complete.map_or(true, |it| it.is_some())
        };
        if !is_usable {
            return tree.leave_to_player(object.key);
        }
        self.state().presence.taken();
        Some((tree, object))
    }

    /// Returns whether both ends of an object, and its length, are the same at the viewer's URL.
    async fn sample(&self, tree: &Tree, wanted: &Wanted, object: &Arc<Descriptor>) -> Option<bool> {
        let length = usize::try_from(object.length).ok()?;
        let (head, tail) = (SAMPLES.0.min(length), length.saturating_sub(SAMPLES.1));
        // A longer file would answer with one more byte.
        let end = object.length + u64::from(wanted.request.range.is_none());
        let (first, last, chunks) = tokio::join!(
            self.excerpt(wanted, 0..head as u64),
            self.excerpt(wanted, tail as u64..end),
            tree.chunks(object.key)
        );
        let signed = chunks?.concat();
        let is_equal =
            first.as_deref() == signed.get(..head) && last.as_deref() == signed.get(tail..);
        self.state().matcher(wanted.position.kind).sampled(
            wanted.request.clone(),
            Arc::clone(object),
            is_equal,
        );
        Some(is_equal)
    }

    /// Downloads some bytes of an object from the viewer's URL, and measures how long that takes.
    async fn excerpt(
        &self,
        Wanted { request, position, .. }: &Wanted,
        bytes: Range<u64>,
    ) -> Option<Vec<u8>> {
        let offset = bytes.start.checked_add(request.range.map_or(0, |it| it.offset))?;
        let range = ByteRange { offset, length: bytes.end - bytes.start };
        let response = self.fetch(&request.url, Some(&range.http_value())).await.ok()?;
        let (status, began) = (response.status(), Instant::now());
        self.state().matcher(position.kind).lacks_ranges |= status == StatusCode::OK;
        let body = (status == StatusCode::PARTIAL_CONTENT)
            .then(|| read_body(response, range.length))?
            .await
            .ok()?;
        let mut state = self.state();
        state.plain_bytes += body.len() as u64;
        state.rate.probed(body.len() as u64, began.elapsed(), Instant::now());
        Some(body)
    }

    /// Slows bytes from the tree down to the CDN's speed, if the player chooses a rendition by it.
    fn paced(
        self: &Arc<Self>,
        source: Source,
        wanted: &Wanted,
        length: u64,
        began: Instant,
    ) -> Source {
        let state = &mut *self.state();
        let Some(top_bps) = state.catalogue.top_bps() else { return source };
        let may_probe = length >= TELLING
            && state.is_fed_by_peers()
            && state.is_programme(&wanted.playlist, &wanted.request.url)
            && !state.matcher(wanted.position.kind).lacks_ranges;
        if may_probe && state.rate.takes_probe(top_bps, began) {
            let (proxy, wanted) = (Arc::clone(self), wanted.clone());
            tokio::spawn(async move {
                proxy.excerpt(&wanted, 0..TELLING.max(length / PROBE_DIVISOR)).await
            });
        }
        let Some(bps) = state.rate.bps() else { return source };
        // Media that are already here must not drain the buffer.
        let longest = wanted.position.duration;
        let total = Duration::from_millis(length * 8_000 / bps).min(longest);
        let paced = stream::unfold((source, 0), move |(mut source, sent)| async move {
            let bytes = source.next().await?;
            let sent = sent + bytes.as_ref().map_or(0, Bytes::len) as u64;
            sleep_until(began + Duration::from_millis(crate::whole_ms(total) * sent / length))
                .await;
            Some((bytes, (source, sent)))
        });
        paced.boxed()
    }

    /// Returns what learns from a whole response of the CDN: its speed, and whether it has the signed bytes.
    fn witness(
        self: &Arc<Self>,
        wanted: Wanted,
        is_redirected: bool,
        sent: Instant,
    ) -> Box<dyn FnOnce(Bytes) + Send> {
        let (proxy, answered) = (Arc::clone(self), Instant::now());
        Box::new(move |body| {
            let (mut state, length, transfer) =
                (proxy.state(), body.len() as u64, answered.elapsed());
            state.rate.measured(length, transfer, Instant::now());
            state.bypassed_objects += u64::from(wanted.overdue.is_some());
            if let Some(tree) = &state.tree {
                tree.record_bypass(&wanted, &body);
                if !wanted.position.is_near_live(Duration::ZERO) {
                    tree.engine.tell(Event::PlayerLoaded(body.clone()));
                }
                tree.identity.milestones.playable.get_or_init(|| tree.identity.started.elapsed());
                if wanted.position.key.kind == ObjectKind::Segment {
                    tree.engine.tell(Event::PlayerMeasured {
                        length,
                        latency: answered - sent,
                        transfer,
                    });
                }
            }
            proxy.copies.add(wanted.position.kind, wanted.request.clone(), body.clone());
            // Without ads, a redirect only chooses a server.
            let own = state.catalogue.renditions.get(&wanted.playlist);
            let is_redirected = is_redirected && own.is_none_or(|it| it.listing.has_breaks);
            state.matcher(wanted.position.kind).observe(Evidence {
                request: wanted.request,
                is_redirected,
                body,
            });
        })
    }

    /// Holds a playlist back until peers have delivered the segment that the player will request next.
    /// The player would otherwise take the wait for a slow download.
    pub(super) async fn await_newest(&self, name: &str) -> Option<()> {
        let (tree, newest, patience) = {
            let state = self.state();
            state.catalogue.top_bps()?;
            let newest = state.catalogue.renditions.get(name)?.listing.newest()?;
            let playhead =
                state.demand.playheads.get(name).filter(|it| it.last.key.behind() == newest.key)?;
            let patience = (playhead.needed_at - Instant::now()).min(playhead.last.target) / 2;
            (state.tree.clone()?, newest.clone(), patience)
        };
        let arrived = async {
            let verdict = self.verdict(&tree, &self.wanted(name, &newest)?, Duration::MAX).await?;
            let (Verdict::Serve(object) | Verdict::Sample(object)) = verdict else { return None };
            let is_pushed = tree.store.borrow().is_fed_by_peers;
            is_pushed.then(|| tree.chunks(object.key))?.await
        };
        timeout(patience, arrived).await.ok()?.map(drop)
    }
}

/// Returns the head of the response to a request with this `Range`, and the bytes that it announces.
fn head(range: Option<&str>, length: u64, extension: &str) -> (StatusCode, HeaderMap, Range<u64>) {
    let (status, stated, bytes) = match requested_range(range, length) {
        RequestedRange::Whole => (StatusCode::OK, None, 0..length),
        RequestedRange::Part(it) => {
            (StatusCode::PARTIAL_CONTENT, Some(format!("{}-{}", it.start, it.end - 1)), it)
        }
        RequestedRange::Unsatisfiable => {
            (StatusCode::RANGE_NOT_SATISFIABLE, Some("*".to_owned()), 0..0)
        }
    };
    let fields = [
        (header::CONTENT_TYPE, content_type(extension).to_owned()),
        (header::CONTENT_LENGTH, (bytes.end - bytes.start).to_string()),
        (header::ACCEPT_RANGES, "bytes".to_owned()),
        // Another session has other bytes at the same URL.
        (header::CACHE_CONTROL, "no-store".to_owned()),
    ];
    let stated = stated.map(|it| (header::CONTENT_RANGE, format!("bytes {it}/{length}")));
    let headers = fields
        .into_iter()
        .chain(stated)
        .filter_map(|(name, value)| Some((name, value.parse().ok()?)));
    (status, headers.collect(), bytes)
}

fn content_type(ext: &str) -> &'static str {
    match ext {
        "ts" | "m2ts" | "mts" => "video/mp2t",
        "mp4" | "m4s" | "m4v" | "cmfv" | "m4f" | "mov" => "video/mp4",
        "m4a" | "cmfa" => "audio/mp4",
        "aac" => "audio/aac",
        "mp3" => "audio/mpeg",
        "ac3" => "audio/ac3",
        "ec3" => "audio/eac3",
        "vtt" | "webvtt" => "text/vtt",
        "ttml" | "cmft" => "application/mp4",
        _ => "application/octet-stream",
    }
}
