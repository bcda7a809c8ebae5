//! Loads the viewer's playlists for the player, and replaces the URLs of playlists and media in them.
//!
//! Many players give up after a few errors. So while the origin fails, they get the last good playlist,
//! unless they have another CDN to turn to.

use std::cell::Cell;
use std::time::Duration;

use espalier_media::dash;
use espalier_media::hls::{self, Playlist, Resource};
use reqwest::StatusCode;
use tokio::time::{Instant, timeout, timeout_at};

use super::blocking::awaited;
use super::routes::NOT_FOUND;
use super::urls::{split, with_query};
use super::{Asked, Proxy, delta};
use crate::cdn::{CdnError, read_playlist, read_text};
use crate::retry_limiter::server;

pub(super) const UNAVAILABLE: CdnError = CdnError::Status(StatusCode::SERVICE_UNAVAILABLE);
/// How long a request waits for a node to name the origin, or for the first statements.
pub(super) const FIRST_WAIT: Duration = Duration::from_secs(10);
/// How long the last good playlist stands in for a failing one.
const STALE: Duration = Duration::from_secs(60);
/// After so many target durations a playlist is frozen, and a refusal is final. Blocking reloads take three.
const PATIENCE: u32 = 4;
/// The shortest time between two attempts to get a new session.
const RENEWAL: Duration = Duration::from_secs(4);
/// How long the first steering manifest may delay the master playlist.
const STEERING_WAIT: Duration = Duration::from_millis(500);

impl Proxy {
    /// Returns the playlist with which a player begins.
    pub(super) async fn master(&self, asked: &Asked) -> Result<String, CdnError> {
        self.requests.send_replace(());
        if !(self.is_app && self.state().catalogue.is_bare) {
            let opened = Box::pin(self.open(asked)).await;
            if !(self.is_app && self.state().catalogue.is_bare) {
                return opened;
            }
        }
        let only = self.state().catalogue.renditions.keys().next().cloned();
        self.playlist(&only.unwrap_or_default(), asked).await
    }

    /// Returns the viewer's own URL of the stream, or else the channel's.
    pub(super) async fn source_url(&self) -> Result<String, CdnError> {
        if self.source.is_none() {
            drop(timeout(FIRST_WAIT, self.origin.subscribe().wait_for(Option::is_some)).await);
        }
        self.source.clone().or(self.origin.borrow().clone()).ok_or(UNAVAILABLE)
    }

    /// Loads the source, and returns the master playlist for the player.
    pub(super) async fn enter(&self, asked: &Asked, expired: bool) -> Result<String, CdnError> {
        let source = self.source_url().await?;
        let (mut body, base) = self.load(&source, asked).await?;
        let is_bare = matches!(hls::parse(&body, &base)?, Playlist::Media(_));
        if is_bare {
            body = format!("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\n{source}\n").into();
        }
        self.state().catalogue.is_bare = is_bare;
        self.accept_master(&body, &base, asked, expired).await
    }

    /// Takes a master playlist, and returns the one for the player.
    pub(super) async fn accept_master(
        &self,
        body: &[u8],
        base: &str,
        asked: &Asked,
        expired: bool,
    ) -> Result<String, CdnError> {
        let master = hls::parse_master(body, base)?;
        let names = {
            let catalogue = &mut self.state().catalogue;
            catalogue.variables = master.variables;
            catalogue.enter(&master.tracks, expired, Instant::now())
        };
        let root = self.root.get().map_or("", String::as_str);
        let (mut text, steering) = {
            let steering = Cell::new(None);
            let text = hls::rewrite(body, base, &hls::Variables::new(), None, |resource, uri| {
                if resource == Resource::Steering {
                    steering.set(Some(uri.to_owned()));
                    return Some(uri.to_owned());
                }
                let name = names.get(uri).filter(|_| resource == Resource::Playlist);
                name.map(|it| format!("{root}{it}/index.m3u8"))
                    .or_else(|| self.forwarded(resource, uri))
            })?;
            (text, steering.take())
        };
        if let Some(uri) = steering
            && self.can_steer(&uri, asked).await
        {
            text = text.replace(&format!("\"{uri}\""), "\"steering.json\"");
        }
        let (catalogue, mut pathways) = (&mut self.state().catalogue, hls::pathways(&text));
        for (name, rendition) in &mut catalogue.renditions {
            rendition.pathway =
                pathways.remove(&*format!("{root}{name}/index.m3u8")).unwrap_or_default();
        }
        catalogue.master = Some(text.clone());
        Ok(text)
    }

    /// Returns whether the proxy can use a steering server. Otherwise the player asks it directly.
    async fn can_steer(&self, uri: &str, asked: &Asked) -> bool {
        self.state().steering.uri = Some(uri.to_owned());
        let asked = Asked { headers: asked.headers.clone(), query: String::new() };
        let failure = timeout(STEERING_WAIT, self.steer(&asked)).await.ok().and_then(Result::err);
        failure.is_none_or(|it| it.status().is_some_and(|it| it.is_server_error()))
    }

    /// Returns the steering manifest for the player.
    pub(super) async fn steer(&self, asked: &Asked) -> Result<String, CdnError> {
        let uri = {
            let steering = &self.state().steering;
            with_query(steering.uri.as_ref().ok_or(NOT_FOUND)?, &steering.report(&asked.query))
        };
        self.client().remember(&uri, asked.headers.as_ref());
        let answer = read_text(&self.client(), &uri, None).await?;
        let manifest = self.state().steering.update(&answer.body, &answer.url);
        manifest.ok_or(CdnError::Unusable("the steering manifest is invalid"))
    }

    /// Returns a media playlist for the player.
    pub(super) async fn playlist(&self, name: &str, asked: &Asked) -> Result<String, CdnError> {
        let text = self.held_playlist(name, asked).await?;
        self.await_newest(name).await;
        Ok(text)
    }

    /// Reloads a media playlist for the player. Returns the last good one while the origin fails.
    pub(super) async fn current_playlist(
        &self,
        name: &str,
        asked: &Asked,
    ) -> Result<String, CdnError> {
        if let Some(deltas) = self.state().deltas.get_mut(name) {
            deltas.are_wanted = asked.query.contains("_HLS_skip=");
        }
        let failure = self.refresh(name, asked).await.err();
        let text = {
            let (state, now) = (&mut *self.state(), Instant::now());
            let Some(rendition) = state.catalogue.renditions.get(name) else {
                return Err(failure.unwrap_or(NOT_FOUND));
            };
            let target = rendition.listing.target;
            let grace = |error: &CdnError| match error.status().map(|it| it.as_u16()) {
                _ if rendition.has_backup => Duration::ZERO,
                Some(400) => Duration::ZERO,
                // An app may be able to get another URL.
                Some(401 | 403) if self.is_app => target * PATIENCE,
                _ => STALE,
            };
            if let Some(error) = failure.filter(|it| !rendition.is_fresh(grace(it), now)) {
                return Err(error);
            }
            state.demand.reloaded(name, target, now);
            rendition.loaded.clone().ok_or(UNAVAILABLE)?.0
        };
        self.requests.send_replace(());
        Ok(text)
    }

    /// Reloads a media playlist from the CDN, in a new session if its own has ended.
    pub(super) async fn refresh_own(&self, name: &str, asked: &Asked) -> Result<(), CdnError> {
        let plain = Asked { headers: asked.headers.clone(), query: String::new() };
        let mut outcome = self.reload(name, asked).await;
        let status = outcome.as_ref().err().and_then(CdnError::status).map(|it| it.as_u16());
        // A packager that has restarted refuses to wait for the old numbers.
        if status == Some(400) && self.is_next(name, asked) {
            outcome = self.reload(name, &plain).await;
        }
        if self.takes_renewal(name, outcome.as_ref().is_err_and(CdnError::has_expired)) {
            drop(timeout(RENEWAL, self.enter(&plain, true)).await);
            self.follow_move(name);
            outcome = self.reload(name, &plain).await;
        }
        outcome
    }

    /// Returns whether a blocking reload asks for one of the next two segments.
    fn is_next(&self, name: &str, asked: &Asked) -> bool {
        let state = self.state();
        let listing = state.catalogue.renditions.get(name).map(|it| &it.listing);
        let newest =
            listing.and_then(|it| Some(it.newest()?.key.sequence.wrapping_add(it.run.shift)));
        asked.query.split('&').filter_map(awaited).any(|it| Some(it.saturating_sub(2)) <= newest)
    }

    /// Returns whether to look for a playlist's new URL now.
    fn takes_renewal(&self, name: &str, has_expired: bool) -> bool {
        let (state, now) = (&mut *self.state(), Instant::now());
        let Some(own) = state.catalogue.renditions.get(name).filter(|it| !it.has_backup) else {
            return false;
        };
        let is_frozen =
            own.listing.grown_at.is_none_or(|at| now > at + own.listing.target * PATIENCE);
        let has_moved = self.source.is_none()
            && state.catalogue.track(name).is_some_and(|it| it.uri != own.uri);
        let is_due = (has_expired || is_frozen && has_moved)
            && state.renewed_at.is_none_or(|at| now > at + RENEWAL);
        if is_due {
            state.renewed_at = Some(now);
        }
        is_due
    }

    /// Follows the signer to another origin, if the viewer has no URL of its own and this one has frozen.
    fn follow_move(&self, name: &str) {
        let catalogue = &mut self.state().catalogue;
        let signed =
            catalogue.track(name).filter(|_| self.source.is_none()).map(|it| it.uri.clone());
        if let Some((own, uri)) = catalogue.renditions.get_mut(name).zip(signed)
            && (server(&own.uri) != server(&uri)
                || own
                    .listing
                    .grown_at
                    .is_some_and(|at| at.elapsed() > own.listing.target * PATIENCE))
        {
            own.uri = uri;
        }
    }

    /// Loads a media playlist from the first of its pathway's clones that has it.
    async fn reload(&self, name: &str, asked: &Asked) -> Result<(), CdnError> {
        let (urls, shift, patience, is_cut) = {
            let state = self.state();
            let own = state.catalogue.renditions.get(name).ok_or(NOT_FOUND)?;
            let patience =
                own.loaded.as_ref().map(|_| FIRST_WAIT.max(own.listing.target * PATIENCE));
            (state.steering.urls(&own.uri, &own.pathway), own.listing.shift(), patience, own.is_cut)
        };
        // Whether a delta update is possible depends on what the proxy knows, not the player.
        let dropped = if is_cut { "_HLS_" } else { "_HLS_skip=" };
        let pairs = asked.query.split('&');
        let part = pairs.clone().find_map(|it| it.strip_prefix("_HLS_part=")?.parse().ok());
        let next = pairs.clone().find_map(awaited);
        let next = next.map(|it| (it.wrapping_sub(shift), part.unwrap_or(usize::MAX)));
        let pairs = pairs.filter(|it| !it.starts_with(dropped)).map(|pair| {
            awaited(pair)
                .map_or(pair.to_owned(), |it| format!("_HLS_msn={}", it.wrapping_sub(shift)))
        });
        let asked =
            Asked { headers: asked.headers.clone(), query: pairs.collect::<Vec<_>>().join("&") };
        let mut outcome = Err(NOT_FOUND);
        for url in urls {
            let loaded =
                timeout(patience.unwrap_or(STALE), self.load_media(name, &url, &asked)).await;
            let mut loaded = loaded.unwrap_or(Err(UNAVAILABLE));
            // Only a second look shows whether the first playlist was still being written.
            if patience.is_none() && loaded.as_ref().is_ok_and(|it| !it.0.ends_with(b"\n")) {
                loaded = self.load(&url, &asked).await;
            }
            if let Ok((body, base)) = &mut loaded
                && let Some(text) = self.with_parts(name, body, base, next).await
            {
                *body = text.into();
            }
            outcome = loaded.and_then(|(body, base)| self.accept(name, &url, &body, &base));
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    /// Adds the parts that the signer has cut, once they include the `awaited` one. Only the very playlist
    /// that the signer reads gets them, because any other may continue with an ad of its own.
    async fn with_parts(
        &self,
        name: &str,
        body: &[u8],
        base: &str,
        awaited: Option<(u64, usize)>,
    ) -> Option<String> {
        let (mut store, track, until) = {
            let state = self.state();
            let own = state.catalogue.renditions.get(name)?;
            let is_plain = !self.is_app && !self.client().identifies_viewer(&own.uri);
            let track = state.catalogue.track(name).filter(|it| is_plain && it.uri == own.uri)?;
            (state.tree.as_ref()?.store.clone(), track.index, Instant::now() + own.listing.target)
        };
        loop {
            let listed = store.borrow().listed;
            let cut = hls::with_parts(body, base, &store.borrow().in_parts(track)?)?;
            self.state().catalogue.renditions.get_mut(name)?.is_cut = true;
            let news = timeout_at(until, store.wait_for(|it| it.listed != listed));
            if Some(cut.next) > awaited || !news.await.is_ok_and(|it| it.is_ok()) {
                return Some(cut.text);
            }
        }
    }

    /// Takes a media playlist that was requested from `url`, and came from `base` after redirects.
    pub(super) fn accept(
        &self,
        name: &str,
        url: &str,
        body: &[u8],
        base: &str,
    ) -> Result<(), CdnError> {
        let body = self.state().catalogue.renditions.get_mut(name).ok_or(NOT_FOUND)?.written(body);
        let variables = self.state().catalogue.variables.clone();
        let mut update = hls::parse_update(body, base, &variables, None)?;
        self.state().deltas.entry(name.to_owned()).or_default().keep(url, &update, Instant::now());
        if let Some(own) = self.state().catalogue.renditions.get_mut(name) {
            own.listing.align(&mut update.playlist, Instant::now());
        }
        let (state, now, playlist) = (&mut *self.state(), Instant::now(), &update.playlist);
        // Without sequence numbers, names are stable only if no segment is removed. The signer checks that.
        let is_unsigned =
            !self.is_app && state.tree.as_ref().is_some_and(|it| it.store.borrow().is_empty());
        if is_unsigned && !(playlist.numbered || playlist.lists_all || playlist.ended) {
            return Err(UNAVAILABLE);
        }
        let renditions = &mut state.catalogue.renditions;
        let latest = renditions.values().map(|it| it.listing.run).max_by_key(|it| it.epoch);
        let own = renditions.get_mut(name).ok_or(NOT_FOUND)?;
        let is_empty = playlist.segments.is_empty() && own.loaded.is_some();
        if is_empty || !own.listing.update(&update, base, latest.unwrap_or_default(), now) {
            return Ok(());
        }
        let listing = &renditions[name].listing;
        let root = self.root.get().map_or("../", String::as_str);
        let folder = self.root.get().map(|it| format!("{it}{name}/")).unwrap_or_default();
        let text = hls::rewrite(
            body,
            base,
            &variables,
            listing.renumbering(playlist),
            |resource, uri| {
                if resource == Resource::Playlist {
                    let alike =
                        renditions.iter().filter(|(_, it)| split(&it.uri).0 == split(uri).0);
                    return alike
                        .max_by_key(|(_, it)| it.uri == uri)
                        .map(|(name, _)| format!("{root}{name}/index.m3u8"));
                }
                let file = listing.name(resource, playlist).map(|it| format!("{folder}{it}"));
                file.or_else(|| self.forwarded(resource, uri))
            },
        )?;
        renditions.get_mut(name).ok_or(NOT_FOUND)?.loaded = Some((text, now));
        Ok(())
    }

    /// Loads a whole media playlist, by way of a delta update if possible.
    async fn load_media(
        &self,
        name: &str,
        url: &str,
        asked: &Asked,
    ) -> Result<(Vec<u8>, String), CdnError> {
        let basis =
            self.state().deltas.get(name).and_then(|deltas| deltas.basis(url, Instant::now()));
        if let Some(known) = basis {
            // Caches expect directives last and in lexical order.
            let query = format!("{}&{}", asked.query, delta::DIRECTIVE);
            let query = query.trim_start_matches('&').to_owned();
            let skipping = Asked { headers: asked.headers.clone(), query };
            let (body, base) = self.load(url, &skipping).await?;
            let variables = self.state().catalogue.variables.clone();
            let whole = delta::complete(&body, &base, &variables, &known);
            if let Some(deltas) = self.state().deltas.get_mut(name) {
                deltas.record(whole.is_some(), Instant::now());
            }
            if let Some(whole) = whole {
                return Ok((whole, base));
            }
        }
        self.load(url, asked).await
    }

    /// Loads a playlist with the player's headers and parameters. Returns it and its URL after redirects.
    async fn load(&self, uri: &str, asked: &Asked) -> Result<(Vec<u8>, String), CdnError> {
        self.client().remember(uri, asked.headers.as_ref());
        let uri = &with_query(uri, if dash::is_track(uri) { "" } else { &asked.query });
        let delay = || self.state().uploads.delay(Instant::now());
        self.persist(|client| async move { read_playlist(&client, uri, self.is_app, delay).await })
            .await
    }
}
