//! Directs the engine's downloads to the viewer's own URLs, at the CDN that its player has chosen.
//!
//! A wrong guess costs one download and is never played, because the engine verifies the bytes.

use std::collections::BTreeSet;
use std::time::Duration;

use espalier_media::{Descriptor, ObjectKey, ObjectKind};
use espalier_peer_core::{FetchId, FetchRequest};
use tokio::time::{Instant, sleep};

use super::demand::Playhead;
use super::transfer::successful;
use super::urls::{Field, Urls, by_analogy, split};
use super::{Asked, Proxy, State};
use crate::cdn::CdnError;
use crate::error_chain;
use crate::retry_limiter::server;

/// How often, and at what interval, a playlist is searched for an object that the signer has seen first.
const LOOKS: (u32, Duration) = (4, Duration::from_millis(500));
/// How many of the newest URLs show the pattern of a playlist's names.
const COMPARED: usize = 4;

impl Proxy {
    /// Returns the URL from which the engine may download an object. It has none if the viewer's playlist
    /// has something else in that place.
    pub(crate) async fn own_url(&self, request: &FetchRequest) -> Option<String> {
        if let Some(node) = &self.generated_at {
            return Some(format!("{node}{}", request.uri.rsplit('/').next()?));
        }
        let has_player = self.is_app || self.state().latency().is_some();
        // Without a player, nothing proves which URLs are not ads. The signer's is then the last resort.
        let mut may_borrow = !has_player;
        if has_player || self.source.is_some() {
            if self.state().catalogue.master.is_none() {
                drop(self.enter(&Asked::default(), false).await);
            }
            for look in 0..LOOKS.0 {
                let Some(name) = self.state().playlist_of(request.object) else { break };
                let is_fresh = |time: Option<Duration>| {
                    let state = self.state();
                    let own = state.catalogue.renditions.get(&name);
                    own.is_some_and(|it| {
                        time.is_none() && it.listing.has_ended
                            || it.is_fresh(time.unwrap_or(it.listing.target * 2), Instant::now())
                    })
                };
                if look > 0 && is_fresh(Some(LOOKS.1)) {
                    sleep(LOOKS.1).await;
                }
                if !is_fresh((look > 0).then_some(LOOKS.1)) {
                    drop(self.refresh(&name, &Asked::default()).await);
                }
                if let Some(url) = self.state().locate(&name, request) {
                    return Some(url);
                }
                may_borrow &= !(is_fresh(None) && self.state().is_programme(&name, &request.uri));
            }
        }
        (may_borrow || request.object.kind == ObjectKind::Init).then(|| request.uri.clone())
    }

    /// Returns the bytes for one of the engine's downloads, if the player downloads them anyway.
    pub(crate) async fn copy(&self, request: &FetchRequest) -> Option<bytes::Bytes> {
        let name = self.state().playlist_of(request.object)?;
        let playhead = self.state().demand.playheads.get(&name).copied();
        let Playhead { last, requested_at, .. } =
            playhead.filter(|it| it.last.key.kind == request.object.kind)?;
        let patience = requested_at + last.duration * 2 - Instant::now();
        let bytes = self.copies.take(last.kind, request, patience).await?;
        self.state().reused.insert(request.id);
        Some(bytes)
    }

    /// Downloads a whole segment for the disk.
    pub(crate) async fn download(&self, segment: &Descriptor) -> Option<Vec<u8>> {
        let (object, uri, range) = (segment.key, segment.uri.clone(), segment.byte_range);
        let url = self.own_url(&FetchRequest { id: FetchId(0), object, uri, range }).await?;
        let response = self.fetch(&url, range.map(|it| it.http_value()).as_deref()).await.ok()?;
        let body = crate::cdn::read_body(response, segment.length).await.ok()?;
        self.state().plain_bytes += body.len() as u64;
        Some(body)
    }

    /// Fetches the start of one segment if the peer has neither a player nor anyone to share with.
    /// Otherwise it would learn only with its first child that the CDN refuses it.
    pub(super) async fn check_cdn(&self, newest: &Descriptor) {
        if !newest.is_unread || self.state().latency().is_some() {
            return;
        }
        let (object, uri) = (newest.key, newest.uri.clone());
        let request = FetchRequest { id: FetchId(0), object, uri, range: None };
        let Some(url) = self.own_url(&request).await else { return };
        let start = async {
            let mut response = successful(self.fetch(&url, Some("bytes=0-1023")).await?)?;
            Ok::<_, CdnError>(response.chunk().await?)
        };
        match start.await {
            Ok(bytes) => self.state().plain_bytes += bytes.map_or(0, |it| it.len() as u64),
            Err(error) => {
                let error = error_chain(&error);
                tracing::warn!(%error, "cannot fetch media from the CDN; check --source");
            }
        }
    }

    /// Gets new URLs after the CDN has refused one of the engine's downloads.
    pub(crate) async fn expired(&self, key: ObjectKey) {
        let Some(name) = self.state().playlist_of(key) else { return };
        drop(self.refresh(&name, &Asked::default()).await);
    }

    /// Waits until the player gets a track from another CDN than it does now.
    pub(crate) async fn changed_cdn(&self, key: ObjectKey) {
        let current = || {
            let state = self.state();
            let own = state.catalogue.renditions.get(&state.playlist_of(key)?)?;
            Some(server(&own.uri).to_owned())
        };
        let (mut requests, before) = (self.requests.subscribe(), current());
        while requests.changed().await.is_ok() && (before.is_none() || current() == before) {}
    }
}

impl State {
    /// Returns the playlist of an object's track, at the CDN that the player has used last.
    fn playlist_of(&self, key: ObjectKey) -> Option<String> {
        let is_of_track = |name: &&String| {
            self.catalogue.track(name).is_some_and(|it| it.index == key.track.whole())
        };
        let played = self
            .demand
            .playheads
            .iter()
            .filter(|it| is_of_track(&it.0))
            .max_by_key(|it| it.1.requested_at);
        played
            .map(|it| it.0)
            .or_else(|| self.catalogue.renditions.keys().find(is_of_track))
            .cloned()
    }

    /// Returns whether a URL cannot be an ad's, whose every request would count as a view.
    pub(super) fn is_programme(&self, name: &str, url: &str) -> bool {
        self.catalogue.renditions.get(name).is_some_and(|own| {
            let proven = self.matchers.get(&own.kind()).and_then(|it| it.proven_url());
            !own.listing.has_breaks || proven.is_some_and(|it| by_analogy(url, it, it).is_some())
        })
    }

    /// Finds the viewer's URL for one of the engine's downloads.
    fn locate(
        &self,
        name: &str,
        FetchRequest { object, uri, .. }: &FetchRequest,
    ) -> Option<String> {
        let own = self.catalogue.renditions.get(name)?;
        let listed = || own.listing.objects.values().rev().filter(|it| it.key.kind == object.kind);
        let learned = self.matchers.get(&own.kind()).and_then(|it| it.own_url(uri));
        // The signer may have cut parts from segments, so the playlist need not list any.
        let newest = listed().next().or(own.listing.newest())?;
        let path = |url: &str| split(url).0.get(server(url).len()..).unwrap_or_default().to_owned();
        let here = format!("{}{}", server(&newest.uri), &uri[server(uri).len()..]);
        let store = self.tree.as_ref()?.store.borrow();
        let backups = store.master.as_ref()?.elsewhere(uri);
        let guesses =
            || [Some(uri), learned.as_ref(), Some(&here)].into_iter().flatten().chain(&backups);
        // An object that is not listed yet differs from the newest one only where that differs from others.
        let urls = Urls::default();
        let changes = |url: &str| urls.differences(url, &newest.uri).into_iter().map(|it| it.field);
        let counters: BTreeSet<_> = listed()
            .chain(own.listing.segments().rev())
            .take(COMPARED)
            .filter(|it| it.discontinuity_sequence == newest.discontinuity_sequence)
            .flat_map(|it| changes(&it.uri))
            .collect();
        let is_regular = counters.iter().all(|it| matches!(it, Field::Word { .. }));
        let is_next = |url: &str| is_regular && changes(url).all(|it| counters.contains(&it));
        if let Some(url) = guesses().find(|url| listed().any(|it| it.uri == **url) || is_next(url))
        {
            return Some(url.clone());
        }

        let date = store.object(*object).and_then(|it| it.descriptor.program_date_time_ms);
        let is_in_place = |it: &Descriptor| match it.program_date_time_ms.zip(date) {
            _ if object.kind == ObjectKind::Init => true,
            Some((own, signed)) => own.abs_diff(signed) < crate::whole_ms(it.duration) / 2,
            None => (it.key.sequence, it.key.part) == (object.sequence, object.part),
        };
        let named: Vec<_> =
            listed().filter(|it| guesses().any(|url| path(url) == path(&it.uri))).take(2).collect();
        let placed = || listed().find(|it| is_in_place(it) && self.is_programme(name, &it.uri));
        let found = if let [only] = named[..] { Some(only) } else { placed() };
        found.map(|it| it.uri.clone())
    }
}
