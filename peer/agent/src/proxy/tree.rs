//! Connects the proxy with a running agent: reads its store, and tells its engine what the player uses.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use espalier_media::{ChunkIndex, Descriptor, ObjectKey, Statement, chunk_hash, dash};
use espalier_peer_core::{Event, Provenance, TrackName};
use futures::stream::{self, StreamExt as _};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::matcher::Verdict;
use super::media::Wanted;
use super::transfer::Source;
use super::{Proxy, State};
use crate::engine_handle::EngineHandle;
use crate::identity::Identity;
use crate::store::Store;

/// How often demand is reviewed without a request.
const TICK: Duration = Duration::from_millis(500);
/// For how long after a peer's start requests wait for the first descriptors.
const OPENING: Duration = Duration::from_secs(1);
/// How long a player may take to begin with all of its tracks.
const STARTING: Duration = Duration::from_secs(3);
/// By how many target durations a signer may be ahead of the viewer's playlist, or behind it.
const SIGNER_LAG: u32 = 2;
/// While the CDN is closed, the engine has the last resort. Timeouts then only guard against its faults.
const WATCHDOG: Duration = Duration::from_secs(20);

/// A running agent, as the local server sees it.
#[derive(Debug)]
pub(crate) struct Tree {
    /// Closes when the agent ends.
    pub(crate) store: watch::Receiver<Store>,
    pub(crate) engine: EngineHandle,
    pub(crate) identity: Identity,
}

impl Tree {
    /// Waits for a new peer's first descriptors. Its player's own downloads could fill a connection that
    /// it shares with other viewers.
    pub(super) async fn opened(&self) {
        let (mut store, until) = (self.store.clone(), self.identity.started + OPENING);
        drop(timeout_at(until, store.wait_for(|it| !it.is_empty())).await);
    }

    /// Returns how long to wait for bytes that the engine has been asked for.
    pub(super) fn patience(&self, usual: Duration) -> Duration {
        if self.store.borrow().is_cdn_closed { usual.max(WATCHDOG) } else { usual }
    }

    pub(super) fn want(&self, key: ObjectKey, within: Option<Duration>) {
        for piece in self.store.borrow().pieces(key) {
            self.engine.tell(Event::PlayerWants { object: piece.descriptor.key, within });
        }
    }

    /// Tells the engine that the player gets an object from the CDN. Always returns `None`.
    pub(super) fn leave_to_player<T>(&self, key: ObjectKey) -> Option<T> {
        for piece in self.store.borrow().pieces(key) {
            self.engine.tell(Event::PlayerFetches { object: piece.descriptor.key });
        }
        None
    }

    /// Lists a response of the CDN in `/stats`, if its descriptor was overdue.
    pub(super) fn record_bypass(&self, wanted: &Wanted, body: &Bytes) {
        let Some(newest) = wanted.overdue.as_deref() else { return };
        let key =
            ObjectKey { track: newest.key.track, epoch: newest.key.epoch, ..wanted.position.key };
        let (uri, length) =
            (super::urls::split(&wanted.request.url).0.to_owned(), body.len() as u64);
        let object = Descriptor { key, uri, length, is_unread: true, ..newest.clone() };
        let from = Provenance { cdn_bytes: length, ..Provenance::default() };
        self.store.borrow().completed.record(object.into(), vec![body.clone()], None, from);
    }

    /// Waits for all chunks of an object. Returns `None` if the engine gives it up.
    pub(crate) async fn chunks(&self, key: ObjectKey) -> Option<Vec<Bytes>> {
        self.stream(key).collect::<Vec<_>>().await.into_iter().collect()
    }

    /// Returns an object's bytes from a position on. They end early if none arrive for `patience`.
    pub(super) fn read(&self, key: ObjectKey, position: u64, patience: Duration) -> Source {
        let mut skipped = usize::try_from(position).unwrap_or(usize::MAX);
        let bytes = tokio_stream::StreamExt::timeout(self.stream(key), self.patience(patience))
            .map(move |chunk| {
                let chunk = chunk?.ok_or(std::io::ErrorKind::NotFound)?;
                let surplus = skipped.min(chunk.len());
                skipped -= surplus;
                Ok(chunk.slice(surplus..))
            });
        bytes.boxed()
    }

    fn stream(&self, key: ObjectKey) -> stream::BoxStream<'static, Option<Bytes>> {
        let (store, mut places) = (self.store.clone(), Vec::new());
        for piece in self.store.borrow().pieces(key) {
            places.extend(
                (0..piece.descriptor.chunk_count())
                    .map(|it| (piece.descriptor.key, ChunkIndex(it))),
            );
        }
        let chunks = stream::iter(places).then(move |(key, index)| {
            let mut store = store.clone();
            let is_settled = move |it: &Store| {
                it.object(key).is_none_or(|it| it.is_lost || it.chunks.contains_key(&index))
            };
            async move {
                store.wait_for(is_settled).await.ok()?.object(key)?.chunks.get(&index).cloned()
            }
        });
        chunks.boxed()
    }
}

/// Selects the objects whose signed hashes a body has.
fn equal(store: &Store, body: &Bytes, objects: &[Arc<Descriptor>]) -> Vec<Arc<Descriptor>> {
    let mut hashes = HashMap::new();
    let alike = objects.iter().filter(|it| it.length > 0 && it.length == body.len() as u64);
    let equal = alike.filter(|object| {
        let mut start = 0;
        let is_signed = store.pieces(object.key).iter().map(|it| &it.descriptor).all(|piece| {
            (0..piece.chunk_count()).map(ChunkIndex).all(|index| {
                let range = start..start + piece.chunk_len(index).unwrap_or(0);
                start = range.end;
                let hash =
                    hashes.entry(range.clone()).or_insert_with(|| body.get(range).map(chunk_hash));
                hash.as_ref() == piece.chunk_hashes.get(index)
            })
        });
        is_signed && start == body.len()
    });
    equal.cloned().collect()
}

impl Proxy {
    /// Learns from a verified statement.
    pub(crate) fn observe(&self, statement: &Statement) {
        self.client().follow(statement);
        if let Statement::Master(master) = statement {
            self.state().catalogue.follow(master);
        }
    }

    /// Waits for the descriptors of a track with which the player begins, while the CDN is closed.
    pub(super) async fn await_track(
        &self,
        tree: &Tree,
        Wanted { playlist, position, .. }: &Wanted,
    ) {
        let (mut store, until) = (tree.store.clone(), Instant::now() + STARTING);
        // The player may only glance at the track, or have waited for it in vain before.
        let may_come = !self.copies.is_expected(position.kind)
            && self.state().demand.played(Instant::now()).any(|it| it.0 == playlist);
        while may_come && store.borrow_and_update().is_cdn_closed {
            let track = self.state().catalogue.track(playlist).map(|it| it.index);
            let newest =
                track.and_then(|it| store.borrow().descriptors(it, position.key.kind, None).pop());
            if newest.is_some_and(|it| !store.borrow().left.contains(&it.key.track))
                || !matches!(timeout_at(until, store.changed()).await, Ok(Ok(())))
            {
                return;
            }
        }
    }

    /// Asks the matcher, and waits up to `patience` for a descriptor that is still to come.
    pub(super) async fn verdict(
        &self,
        tree: &Tree,
        wanted: &Wanted,
        patience: Duration,
    ) -> Option<Verdict> {
        let (mut store, began) = (tree.store.clone(), Instant::now());
        loop {
            let listed = store.borrow().listed;
            let verdict = self.state().verdict(
                tree,
                wanted,
                !self.copies.is_expected(wanted.position.kind),
            )?;
            let Verdict::Wait(newest) = &verdict else { return Some(verdict) };
            // The peer is returning to this track, so the descriptor is not overdue.
            if store.borrow().left.contains(&newest.key.track) {
                return None;
            }
            let is_silent = self.state().is_signer_silent(tree, &wanted.playlist, newest.key);
            let left = patience.saturating_sub(began.elapsed());
            if is_silent
                || !timeout(left, store.wait_for(|it| it.listed != listed))
                    .await
                    .is_ok_and(|it| it.is_ok())
            {
                return Some(verdict);
            }
        }
    }

    /// Checks the CDN once, when a player has had time to start.
    pub(crate) async fn check_when_idle(self: Arc<Self>, tree: Arc<Tree>) {
        let mut store = tree.store.clone();
        drop(store.wait_for(|it| !it.is_empty()).await);
        sleep(STARTING).await;
        let newest = store.borrow().newest();
        if let Some(newest) = newest {
            self.check_cdn(&newest).await;
        }
    }

    /// Keeps the engine informed of whether there is a player, and of its tracks. Without one, the peer
    /// relays the last ones.
    pub(crate) async fn follow(self: Arc<Self>, tree: Arc<Tree>) {
        let (mut requests, mut store) = (self.requests.subscribe(), tree.store.clone());
        let (mut had_player, mut told, mut since) = (false, None, None);
        // Without a player, the engine downloads the newest segment, which would delay the first frame.
        let mut awaits_player = self.source.is_some();
        loop {
            let (master, now) = (store.borrow().master.clone(), Instant::now());
            let mut tracks = self.state().tracks(self.is_app, now);
            let is_expected = awaits_player && now < tree.identity.started + STARTING;
            let is_present = self.is_app || is_expected || self.state().latency().is_some();
            if std::mem::replace(&mut had_player, is_present) != is_present {
                drop(tree.engine.events.send(Event::Player { is_present }).await);
            }
            if let Some((tracks, master)) = tracks.as_mut().zip(master.as_ref()) {
                // A player starts its tracks one after the other.
                if !self.is_app && !tracks.is_empty() && now < *since.get_or_insert(now) + STARTING
                {
                    let kinds: Vec<_> =
                        tracks.iter().filter_map(|it| Some(master.track_named(it)?.kind)).collect();
                    let others =
                        master.default_tracks().into_iter().filter(|it| !kinds.contains(&it.kind));
                    tracks.extend(others.map(|it| it.name.clone()));
                }
                if told.replace(tracks.clone()).as_ref() != Some(tracks) {
                    let none = tracks.is_empty().then(TrackName::none);
                    let tracks =
                        tracks.iter().filter_map(|it| it.parse().ok()).chain(none).collect();
                    drop(tree.engine.events.send(Event::TracksWanted { tracks }).await);
                }
            }
            tokio::select! {
                () = sleep(TICK) => {}
                _ = requests.changed() => awaits_player = true,
                true = async { store.wait_for(|it| it.master.is_some()).await.is_ok() }, if master.is_none() => {}
            }
        }
    }
}

impl State {
    pub(super) fn is_fed_by_peers(&self) -> bool {
        self.tree.as_ref().is_some_and(|it| it.store.borrow().is_fed_by_peers)
    }

    /// Returns whether no descriptor will soon follow the `newest`. The engine cannot tell a failed signer
    /// from an origin that lists nothing new, as behind a cache. But the viewer's own playlist shows it.
    fn is_signer_silent(&self, tree: &Tree, playlist: &str, newest: ObjectKey) -> bool {
        let store = tree.store.borrow();
        let has_origin_resumed = || {
            let listing = &self.catalogue.renditions.get(playlist)?.listing;
            let pause = listing.pause.as_ref()?;
            let lag = listing.target * SIGNER_LAG;
            let had_kept_up = store.object(newest)?.listed_at + lag > pause.start;
            Some(had_kept_up && Instant::now() < pause.end + lag)
        };
        store.is_silent(newest) && has_origin_resumed() != Some(true)
    }

    fn verdict(
        &mut self,
        tree: &Tree,
        Wanted { playlist, request, position, .. }: &Wanted,
        was_served: bool,
    ) -> Option<Verdict> {
        let (store, run) =
            (tree.store.borrow(), self.catalogue.renditions.get(playlist)?.listing.run);
        let track = self.catalogue.track(playlist).filter(|_| position.key.epoch == run.epoch)?;
        // The tree's playlist names the very objects, so there is nothing to match.
        if self.fallback.is_active(playlist) && !request.has_credentials {
            let objects = store.descriptors(track.index, position.key.kind, None);
            let is_listed = |object: &Arc<Descriptor>| {
                object.key.sequence == position.key.sequence && object.uri == request.url
            };
            if let Some(object) =
                objects.into_iter().rfind(is_listed).filter(|object| !object.is_unread)
            {
                return Some(Verdict::Serve(object));
            }
        }
        let objects = store.descriptors(track.index, position.key.kind, run.since);
        let (mut request, newest) = (request.clone(), objects.last());
        // The base URLs of an MPD have the same files, and it is not the player that chooses among them.
        if let Some((master, newest)) =
            store.master.as_ref().zip(newest).filter(|_| dash::is_track(&track.uri))
        {
            let common = |url: &String| {
                url.bytes().zip(newest.uri.bytes()).take_while(|(a, b)| a == b).count()
            };
            request.url = master
                .elsewhere(&request.url)
                .into_iter()
                .chain([request.url])
                .max_by_key(common)?;
        }

        let matcher = self.matcher(position.kind);
        let has_proved = matcher.weigh(&objects, |body, objects| equal(&store, body, objects));
        // The first name of a period or of an ad cannot be foreseen, but it may well be the signer's.
        let is_before = |it: &&Arc<Descriptor>| {
            it.program_date_time_ms.is_some_and(|date| {
                request.date_ms > date.checked_add_unsigned(crate::whole_ms(it.duration) / 2)
            })
        };
        let verdict = match (matcher.decide(&request, &objects), newest.filter(is_before)) {
            (Verdict::Cdn(None), Some(newest)) if was_served && !newest.is_unread => {
                Verdict::Wait(Arc::clone(newest))
            }
            (verdict, _) => verdict,
        };
        let is_free = objects.last().is_none_or(|it| it.is_unread || store.is_silent(it.key));
        // A player that is behind has yet to reach what the tree delivers.
        let received = objects
            .iter()
            .rev()
            .take_while(|it| !it.is_unread)
            .filter(|it| store.has_received(it.key));
        let is_early = position.behind > received.map(|it| it.duration).sum::<Duration>();
        if has_proved && !matcher.lacks_ranges && matcher.proven_url().is_some()
            || is_free
            || is_early
        {
            self.presence.taken();
        }
        Some(verdict)
    }

    /// Returns the names of the tracks that are of use to players, or `None` if there is no player.
    fn tracks(&mut self, is_app: bool, now: Instant) -> Option<BTreeSet<String>> {
        // An app ends its session instead.
        let is_out = self.is_marked() || !is_app && self.presence.is_useless(now);
        let needed: Vec<_> = self.fallback.needed(now).collect();
        let wanted = self.demand.wanted(now).or((!needed.is_empty()).then(Vec::new))?;
        let tracks = wanted.into_iter().chain(needed).filter_map(|name| self.catalogue.track(name));
        Some(tracks.filter(|_| !is_out).map(|it| it.name.clone()).collect())
    }
}
