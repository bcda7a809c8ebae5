//! Keeps the relay engine informed of whether there is a player, and of its tracks. Without one, the peer
//! relays the last ones.

use std::collections::BTreeSet;
use std::time::Duration;

use espalier_media::MasterHeader;
use espalier_peer_core::{Event, TrackName};

use crate::state::State;

/// How often demand is reviewed without a request.
const TICK: Duration = Duration::from_millis(500);
/// How long a player may take to begin with all of its tracks.
pub(crate) const STARTING: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct Reception {
    /// When the next review is due, unless one of the next three changes before.
    due_at: Duration,
    requests: u64,
    had_master: bool,
    was_narrow: bool,
    /// What the relay engine was told last.
    has_player: bool,
    tracks: Option<BTreeSet<String>>,
    /// When a player first wanted a track.
    began_at: Option<Duration>,
}

impl Reception {
    pub(crate) fn new(state: &State) -> Self {
        Self {
            due_at: state.now,
            requests: state.player.requests,
            had_master: false,
            was_narrow: false,
            has_player: false,
            tracks: None,
            began_at: None,
        }
    }

    pub(crate) fn review(&mut self, state: &mut State) {
        let Some(store) = &state.store else { return };
        let master = store.master.clone();
        let is_starting = state.now < store.started_at + STARTING;
        let has_news = self.requests != state.player.requests
            || self.had_master != master.is_some()
            || self.was_narrow != state.downlink.is_narrow;
        if !has_news && !state.is_due(self.due_at) {
            return;
        }
        self.requests = state.player.requests;
        self.had_master = master.is_some();
        self.was_narrow = state.downlink.is_narrow;
        // Whole multiples let the shell wake once for all its timers.
        self.due_at =
            TICK * u32::try_from(state.now.as_millis() / TICK.as_millis() + 1).unwrap_or(u32::MAX);
        state.is_due(self.due_at);

        // A new viewer expects its player. Without one, the relay engine downloads the newest segment, which
        // would delay the first frame, and which a player with credentials would download again.
        let is_present = state.config.is_app() || is_starting || state.latency().is_some();
        if std::mem::replace(&mut self.has_player, is_present) != is_present {
            state.tell(Event::Player { is_present });
        }
        if let Some((tracks, master)) = wanted_tracks(state).zip(master) {
            self.want(tracks, &master, state);
        }
    }

    fn want(&mut self, mut tracks: BTreeSet<String>, master: &MasterHeader, state: &mut State) {
        // A player starts its tracks one after the other.
        if !state.config.is_app()
            && !tracks.is_empty()
            && state.now < *self.began_at.get_or_insert(state.now) + STARTING
        {
            let kinds: Vec<_> =
                tracks.iter().filter_map(|name| Some(master.track_named(name)?.kind)).collect();
            let others = master.default_tracks().into_iter();
            let missing = others.filter(|track| !kinds.contains(&track.kind));
            tracks.extend(missing.map(|track| track.name.clone()));
        }
        if self.tracks.as_ref() != Some(&tracks) {
            let none = tracks.is_empty().then(TrackName::none);
            let names = tracks.iter().filter_map(|name| name.parse().ok());
            state.tell(Event::TracksWanted { tracks: names.chain(none).collect() });
            self.tracks = Some(tracks);
        }
    }
}

/// Returns the names of the tracks that are of use to players, or `None` if there is no player.
fn wanted_tracks(state: &mut State) -> Option<BTreeSet<String>> {
    if state.is_spare {
        return Some(BTreeSet::new());
    }
    let now = state.now;
    // An app ends its session instead.
    let is_out =
        state.cannot_share() || !state.config.is_app() && state.player.presence.is_useless(now);
    let needed: Vec<_> = state.playlists.fallback.needed(now).collect();
    let wanted = state.player.demand.wanted(now).or((!needed.is_empty()).then(Vec::new))?;
    let wanted = wanted.into_iter().filter(|_| !state.downlink.is_narrow);
    let names = wanted.chain(needed).filter(|_| !is_out);
    let tracks = names.filter_map(|name| state.playlists.catalogue.track(name));
    Some(tracks.map(|track| track.name.clone()).collect())
}
