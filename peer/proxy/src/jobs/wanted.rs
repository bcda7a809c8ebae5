//! A player's request for a segment or a part, and what it shows about the player.

use std::sync::Arc;
use std::time::Duration;

use espalier_media::{Descriptor, ObjectKind};

use crate::demand::{Demand, Position};
use crate::matcher::Requested;
use crate::patience::Patience;
use crate::rate::Rung;
use crate::state::State;
use crate::time_shift::{STARTING_BUFFER, TimeShift};

/// How long the buffer that an app has reported counts.
const FRESH: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
pub(super) struct Wanted {
    pub(super) playlist: String,
    pub(super) request: Requested,
    pub(super) position: Position,
    pub(super) rung: Rung,
    pub(super) began_at: Duration,
    /// When the player needs the media, once the request is recorded.
    needed_at: Duration,
    /// The newest descriptor, if the request has waited in vain for its own.
    pub(super) overdue: Option<Arc<Descriptor>>,
}

impl Wanted {
    /// Returns nothing for an init section, because packagers write new ones under the same name.
    pub(super) fn new(state: &State, name: &str, own: &Descriptor) -> Option<Self> {
        let rendition = state.playlists.catalogue.renditions.get(name);
        let rendition = rendition.filter(|_| own.key.kind != ObjectKind::Init)?;
        let listing = &rendition.listing;
        let request = Requested {
            url: own.uri.clone(),
            range: own.byte_range,
            has_credentials: state.identifies_viewer(&own.uri) || !state.player.query.is_empty(),
            date_ms: own.program_date_time_ms,
            discontinuity: own.discontinuity_sequence,
        };
        let mut position = Position {
            kind: rendition.kind(),
            key: own.key,
            duration: own.duration,
            behind: listing.behind(own.key),
            is_shifted: !listing.is_live,
            target: listing.target,
            bandwidth_bps: rendition.bandwidth_bps,
        };
        position.is_shifted |=
            state.player.demand.stays_shifted(&position, listing.has_ended, state.now);
        Some(Self {
            playlist: name.to_owned(),
            request,
            position,
            rung: state.playlists.catalogue.rung(name),
            began_at: state.now,
            needed_at: state.now,
            overdue: None,
        })
    }

    pub(super) fn is_part(&self) -> bool {
        self.position.key.kind == ObjectKind::Part
    }

    pub(super) fn is_near_live(&self) -> bool {
        self.position.is_near_live(Duration::ZERO)
    }

    /// Returns whether the relay engine has to leave the live edge. One that writes the playlist must stay.
    pub(super) fn is_shifted(&self, state: &State) -> bool {
        !self.is_near_live() && !state.playlists.fallback.is_active(&self.playlist)
    }

    /// Returns whether the player may not have begun to play, and the CDN can help it.
    pub(super) fn is_starting(&self, state: &State) -> bool {
        self.needed_at < state.now + STARTING_BUFFER && !state.spares_cdn(&self.playlist)
    }

    pub(super) fn patience<'a>(&self, state: &'a State) -> Patience<'a> {
        // Parts are too short for an estimate of the buffer.
        let is_known = !self.is_part() || state.player.buffer.is_some();
        Patience {
            rate: &state.downlink.rate,
            rung: self.rung,
            buffer: is_known.then(|| self.needed_at.saturating_sub(state.now)),
            spares_cdn: state.spares_cdn(&self.playlist),
            is_shifted: self.is_shifted(state),
        }
    }

    /// Records the request, and finds out when the player needs the media.
    pub(super) fn record(&mut self, state: &mut State) {
        let now = state.now;
        let is_shifted = !self.is_near_live();
        let matcher = state.matcher(self.position.kind);
        matcher.is_shifted = is_shifted;
        matcher.requested(&self.request);
        let estimated = self.record_demand(state);
        let player = &mut state.player;
        player.requests += 1;
        let rendition = state.playlists.catalogue.renditions.get(&self.playlist);
        let has_ended = rendition.is_some_and(|rendition| rendition.listing.has_ended);
        player.presence.entered(self.position.kind, self.request.discontinuity, now);
        player.presence.requested(self.position.target, now);
        player.presence.set_lingering(is_shifted || has_ended, now);
        // An app may have reported its buffer before a seek.
        let reported = player.buffer.filter(|(_, at)| now < *at + FRESH && !is_shifted);
        let needed_at = reported.map_or(estimated, |(buffer, at)| at + buffer);
        let playhead = player.demand.playheads.get(&self.playlist);
        let is_starting = playhead.is_some_and(|playhead| playhead.is_starting(now));
        self.needed_at = if is_shifted && is_starting { now } else { needed_at };
    }

    /// Follows a switch of renditions, or a return to live. Returns the estimate of when the media are needed.
    fn record_demand(&self, state: &mut State) -> Duration {
        let now = state.now;
        let demand = &mut state.player.demand;
        let bitrate = |demand: &Demand| demand.variant(now).map(|(_, last)| last.bandwidth_bps);
        let before = bitrate(demand);
        let needed_at = demand.requested(&self.playlist, self.position, now);
        if bitrate(demand).is_some_and(|bps| Some(bps) < before) {
            state.downlink.rate.fell();
        }
        if !demand.is_shifted(now) {
            state.player.shift = TimeShift::default();
        }
        state.update_downlink();
        needed_at
    }
}
