//! Loads each playlist from the viewer's CDN, or takes it from the tree where `fallback` allows that.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use espalier_media::{Descriptor, ObjectKind};
use tokio::time::{Instant, sleep, timeout};

use super::fallback::{Obstacle, Phase};
use super::playlists::{FIRST_WAIT, UNAVAILABLE};
use super::{Asked, Proxy, Tree, signed_playlist};
use crate::cdn::CdnError;
use crate::store::Store;

/// How long the CDN may take for the first master playlist, or for the start of a segment.
const CDN_WAIT: Duration = Duration::from_secs(4);
/// How long another try of the CDN may delay a playlist.
const RETRY_WAIT: Duration = Duration::from_secs(1);
/// A playlist that has failed for fewer target durations keeps its window and its parts.
const BLIP: u32 = 2;
/// The target duration of a playlist that has yet to be read.
const SHORTEST_TARGET: Duration = Duration::from_secs(1);
/// For how many target durations after a player's reload its track is still needed.
const NEEDED: u32 = 2;

impl Proxy {
    /// Only a viewer that plays the channel's own URL may get the channel's playlists.
    fn may_fall_back(&self) -> bool {
        self.source.is_none()
    }

    /// Returns the master playlist for the player: from the source, or else the last one or the tree's.
    pub(super) async fn open(&self, asked: &Asked) -> Result<String, CdnError> {
        let source = self.source_url().await?;
        let own = pin!(async {
            match self.enter(asked, false).await {
                // Few players repeat their first request.
                Err(error) if error.status().is_none_or(|status| status.is_server_error()) => {
                    self.enter(asked, false).await
                }
                entered => entered,
            }
        });
        let overdue = async {
            sleep(CDN_WAIT).await;
            self.substitute_master(&source, Some(Obstacle::Unreachable), asked).await
        };
        let entered = tokio::select! {
            entered = own => entered,
            Some(text) = Box::pin(overdue), if self.may_fall_back() => return Ok(text),
        };
        let Err(error) = entered else { return entered };
        self.substitute_master(&source, Obstacle::of(&error), asked).await.ok_or(error)
    }

    async fn substitute_master(
        &self,
        source: &str,
        obstacle: Option<Obstacle>,
        asked: &Asked,
    ) -> Option<String> {
        if let Some(last) = self.state().catalogue.master.clone() {
            return Some(last);
        }
        let obstacle = obstacle.filter(|_| self.may_fall_back())?;
        self.may_pass(obstacle, asked).await.then_some(())?;
        let master = self.state().tree.as_ref()?.store.borrow().master.clone()?;
        let body = signed_playlist::master(&master, source).ok()?;
        self.state().catalogue.is_bare = master.playlist.is_empty();
        let text = self.accept_master(body.as_bytes(), source, asked, false).await.ok()?;
        tracing::info!(?obstacle, "the origin's playlists cannot be loaded; using the tree's");
        let state = &mut *self.state();
        for name in state.catalogue.renditions.keys() {
            state.fallback.doubt(name, Instant::now());
        }
        Some(text)
    }

    /// Reloads a media playlist.
    pub(super) async fn refresh(&self, name: &str, asked: &Asked) -> Result<(), CdnError> {
        if self.state().catalogue.master.is_none() {
            let plain = Asked { headers: asked.headers.clone(), query: String::new() };
            Box::pin(self.open(&plain)).await?;
        }
        let phase = self.state().fallback.phase(name, Instant::now());
        if phase == Phase::Tree && self.reload_signed(name, asked).await.is_some() {
            return Ok(());
        }
        let own = Box::pin(self.refresh_own(name, asked));
        let outcome = match phase {
            Phase::Retry => timeout(RETRY_WAIT, own).await.unwrap_or(Err(UNAVAILABLE)),
            Phase::Cdn | Phase::Tree => own.await,
        };
        if let Some(obstacle) = outcome.as_ref().err().and_then(Obstacle::of)
            && self.needs_substitute(name)
            && self.may_pass(obstacle, asked).await
            && self.reload_signed(name, asked).await.is_some()
        {
            self.state().fallback.begin(name, Instant::now());
            return Ok(());
        }
        self.state().fallback.end(name);
        outcome
    }

    /// Returns whether a failing playlist leaves the player without an alternative.
    fn needs_substitute(&self, name: &str) -> bool {
        let state = self.state();
        let Some(own) = state.catalogue.renditions.get(name) else { return false };
        let is_blip = own.is_fresh(own.listing.target * BLIP, Instant::now());
        self.may_fall_back() && !own.has_backup && (state.fallback.is_active(name) || !is_blip)
    }

    /// Returns whether the viewer may have the tree's playlists. After a refusal, its CDN has to show that.
    async fn may_pass(&self, obstacle: Obstacle, asked: &Asked) -> bool {
        // A player that has yet to start may be quicker than the first statements.
        if self.state().catalogue.renditions.values().all(|own| own.loaded.is_none()) {
            self.await_store(|store| store.master.is_some() && !store.is_empty()).await;
        }
        if obstacle == Obstacle::Unreachable {
            return true;
        }
        let newest = self.state().tree.as_ref().and_then(|tree| tree.store.borrow().newest());
        let Some(newest) = newest else { return false };
        self.client().remember(&newest.uri, asked.headers.as_ref());
        let sample = timeout(CDN_WAIT, self.fetch(&newest.uri, Some("bytes=0-0"))).await;
        sample.is_ok_and(|answer| answer.is_ok_and(|response| response.status().is_success()))
    }

    /// Reloads a media playlist from the tree, unless that has no more than the CDN's last one.
    async fn reload_signed(&self, name: &str, asked: &Asked) -> Option<()> {
        let track = self.state().catalogue.track(name)?.clone();
        // The engine's own reloads must not keep a track alive.
        if asked.headers.is_some() {
            self.state().fallback.need(name, Instant::now() + FIRST_WAIT);
            self.requests.send_replace(());
            self.await_store(|store| store.receives(track.index)).await;
            let state = &mut *self.state();
            let target = state.catalogue.renditions.get(name)?.listing.target;
            state.fallback.need(name, Instant::now() + target.max(SHORTEST_TARGET) * NEEDED);
        }
        let text = {
            let state = self.state();
            let (text, last) =
                signed_playlist::media(&state.tree.as_ref()?.store.borrow(), track.index)?;
            let known = state.catalogue.renditions.get(name)?.listing.newest();
            let is_news = known.is_none_or(|known| known.key.sequence < last);
            (is_news || state.fallback.is_active(name)).then_some(text)?
        };
        self.accept(name, &track.uri, text.as_bytes(), &track.uri).ok()
    }

    async fn await_store(&self, is_ready: impl Fn(&Store) -> bool) {
        let store = self.state().tree.as_ref().map(|tree| tree.store.clone());
        if let Some(mut store) = store {
            drop(timeout(FIRST_WAIT, store.wait_for(is_ready)).await);
        }
    }

    /// Returns an init section once the tree has delivered it, if the tree's playlist has listed it.
    pub(super) async fn offer_init(
        &self,
        name: &str,
        own: &Descriptor,
    ) -> Option<(Arc<Tree>, Arc<Descriptor>)> {
        let (tree, track) = {
            let state = self.state();
            let is_signed = state.fallback.is_active(name) && own.key.kind == ObjectKind::Init;
            (state.tree.clone().filter(|_| is_signed)?, state.catalogue.track(name)?.index)
        };
        let inits = tree.store.borrow().descriptors(track, ObjectKind::Init, None);
        let init = inits
            .into_iter()
            .rfind(|init| (&init.uri, init.byte_range) == (&own.uri, own.byte_range))?;
        if init.is_unread || self.client().identifies_viewer(&own.uri) {
            return None;
        }
        tree.want(init.key, Some(Duration::ZERO));
        timeout(CDN_WAIT, tree.chunks(init.key)).await.ok()??;
        Some((tree, init))
    }
}
