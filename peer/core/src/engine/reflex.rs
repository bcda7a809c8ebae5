//! Carries out the decisions of `upstream`: updates subscriptions and the feed, and informs the
//! children.

use core::time::Duration;

use espalier_media::{ChunkIndex, ObjectKey, TrackIndex};

use espalier_protocol::{PeerId, Source};

use crate::command::Command;
use crate::frame::{ChunkRun, Cursor, Frame, Subscribe};
use crate::link::{Link, Phase};
use crate::liveness::Health;
use crate::stripe::{SentUpstream, Stale, Stripe, Subscribed};
use crate::track::Track;
use crate::upstream::{self, Candidate, Condition, Facts};

use super::RelayEngine;

/// How long a link may take to open before the remote peer counts as unavailable.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a new subscription without missing data must exist before it counts as working.
const SETTLING: Duration = Duration::from_millis(500);
/// The expected duration of a repair that is reported to the children.
const EXPECTED_REPAIR_MS: u32 = 3_000;
/// The maximum number of runs that are cancelled for a new subscription.
const MAX_CANCELS: usize = 32;

impl RelayEngine {
    /// Selects the best source of each stripe and applies the choice.
    pub(super) fn reflect(&mut self, t: usize) {
        for number in 0..self.tracks[t].stripes.len() {
            self.reflect_stripe(t, number);
        }
        self.drop_stale(t);
    }

    fn reflect_stripe(&mut self, t: usize, number: usize) {
        let now = self.now;
        let refused = &mut self.tracks[t].stripes[number].refused;
        refused.retain(|_, until| now < *until);
        let track = &mut self.tracks[t];
        // A root whose player fetches by itself reads nothing until it has a child, so it must count as fed.
        track.stripes[number].cdn_flowed |= self.has_player
            && !track.is_served
            && track.start.is_some()
            && track.stripes[number].root_since.is_some();
        let decision = upstream::decide(&self.facts(t, number));
        let stripe = &mut self.tracks[t].stripes[number];
        stripe.decision = decision;
        if !decision.keep_previous {
            stripe.previous = None;
        }
        stripe.previous_root &= decision.root;
        match (decision.root, stripe.root_since) {
            (true, None) => {
                stripe.root_since = Some(now);
                stripe.cdn_flowed = false;
            }
            (false, Some(_)) => stripe.root_since = None,
            (true, Some(_)) | (false, None) => {}
        }
        self.resubscribe(t, number);
        self.tell_children(t, number);
    }

    fn facts(&self, t: usize, number: usize) -> Facts {
        let track = &self.tracks[t];
        let stripe = &track.stripes[number];
        let candidate = |source: Option<Source>| {
            source.and_then(Source::peer).map(|peer| self.candidate(stripe, peer))
        };
        Facts {
            assigned: stripe.assigned.source,
            source: candidate(stripe.assigned.source),
            standby: candidate(stripe.assigned.standby).map(|standby| Candidate {
                flowed: standby.flowed || self.settled(track, number, standby.peer),
                ..standby
            }),
            previous: stripe.previous.map(|peer| self.candidate(stripe, peer)),
            previous_root: stripe.previous_root,
            cdn_flowed: stripe.cdn_flowed,
        }
    }

    /// Returns whether a recent subscription counts as working although it has not delivered a
    /// chunk. This is the case if no chunk is missing and no statement is overdue.
    fn settled(&self, track: &Track, number: usize, peer: PeerId) -> bool {
        let subscribed = track.stripes[number].subscribed.get(&peer);
        let made = subscribed.map(|subscribed| subscribed.since);
        let misses = |key: &ObjectKey| {
            let object = self.ring.get(key);
            object.is_some_and(|object| object.share(number).missing() > 0)
        };
        let idle = track.index.is_some_and(|index| !self.ring.wanted_of(index).any(misses));
        made.is_some_and(|at| self.now >= at + SETTLING) && idle && !track.is_overdue(self.now)
    }

    fn candidate(&self, stripe: &Stripe, peer: PeerId) -> Candidate {
        Candidate {
            peer,
            condition: self.condition(stripe, peer),
            repairing: stripe.repairing_peers.contains_key(&peer),
            flowed: stripe.subscribed.get(&peer).is_some_and(|subscribed| subscribed.flowed),
        }
    }

    fn condition(&self, stripe: &Stripe, peer: PeerId) -> Condition {
        let repairs_too_long =
            stripe.repairing_peers.get(&peer).is_some_and(|(_, until)| self.now >= *until);
        if stripe.refused.contains_key(&peer) || repairs_too_long {
            return Condition::Gone;
        }
        let Some(link) = self.links.get(&peer) else {
            return Condition::Gone;
        };
        let opening = self.now < link.since.max(stripe.assigned_at) + OPEN_TIMEOUT;
        match link.phase {
            Phase::Up if !link.greeted && opening => Condition::Opening,
            Phase::Up if !link.greeted => Condition::Gone,
            Phase::Up => match link.health(self.now) {
                Health::Alive => Condition::Usable,
                Health::Silent => Condition::Silent,
                Health::Dead => Condition::Gone,
            },
            Phase::Opening if !link.was_up && link.attempts == 0 && opening => Condition::Opening,
            Phase::Opening | Phase::Waiting(_) => Condition::Gone,
        }
    }

    /// Adds and removes subscriptions according to the decision.
    fn resubscribe(&mut self, t: usize, number: usize) {
        let Some(index) = self.tracks[t].index else {
            return;
        };
        let stripe = &mut self.tracks[t].stripes[number];
        let wanted = stripe.decision.subscribe;
        let surplus: Vec<PeerId> = stripe
            .subscribed
            .keys()
            .filter(|peer| !wanted.contains(&Some(**peer)))
            .copied()
            .collect();
        for peer in surplus {
            let stripe = &mut self.tracks[t].stripes[number];
            stripe.subscribed.remove(&peer);
            stripe.depths.remove(&peer);
            self.send_unsubscribe(peer, index, number);
        }
        for peer in wanted.into_iter().flatten() {
            let ready = self.links.get(&peer).is_some_and(|link| link.is_ready());
            let subscribed = &self.tracks[t].stripes[number].subscribed;
            let has_room = || self.tracks[t].held_up_to.is_none() && !self.is_starting(t);
            if ready && !subscribed.contains_key(&peer) && has_room() {
                self.subscribe(t, index, number, peer);
            }
        }
    }

    /// Ends subscriptions from before the number of stripes changed, unless new ones replaced them.
    fn drop_stale(&mut self, t: usize) {
        let Some(index) = self.tracks[t].index else {
            return;
        };
        for Stale { peer, stripe, .. } in core::mem::take(&mut self.tracks[t].stale) {
            let renewed = self.tracks[t].stripes.get(stripe);
            if !renewed.is_some_and(|renewed| renewed.subscribed.contains_key(&peer)) {
                self.send_unsubscribe(peer, index, stripe);
            }
        }
    }

    fn subscribe(&mut self, t: usize, track: TrackIndex, number: usize, peer: PeerId) {
        let cursor = self.cursor(t, track, number);
        let mut stale = self.tracks[t].stale.iter();
        let continued = stale.any(|stale| stale.peer == peer && stale.flowing);
        let subscribed = Subscribed {
            since: self.now,
            resumed: self.now,
            from: cursor.map(|cursor| cursor.object),
            stated: None,
            flowed: false,
            continued,
        };
        let stripe = &mut self.tracks[t].stripes[number];
        stripe.subscribed.insert(peer, subscribed);
        stripe.begin(self.now);
        self.send(
            peer,
            &Frame::Subscribe(Subscribe {
                track,
                stripe: on_the_wire(number),
                stripes: self.tracks[t].stripe_count(),
                cursor,
                forwards: self.tracks[t].stripes[number].forwards(),
            }),
        );
        if let Some(cursor) = cursor {
            for (object, run) in self.had_behind(track, number, &cursor) {
                self.send_cancel(peer, object, run);
            }
        }
    }

    /// Renews a subscription so that it starts at the first missing chunk. The source is the same,
    /// so what it delivered before still counts.
    pub(super) fn subscribe_anew(
        &mut self,
        t: usize,
        track: TrackIndex,
        number: usize,
        peer: PeerId,
    ) {
        let before = self.tracks[t].stripes[number].subscribed.get(&peer).copied();
        self.subscribe(t, track, number, peer);
        let subscribed = self.tracks[t].stripes[number].subscribed.get_mut(&peer);
        if let (Some(before), Some(subscribed)) = (before, subscribed) {
            (subscribed.flowed, subscribed.continued) = (before.flowed, before.continued);
            subscribed.resumed = before.resumed;
        }
    }

    /// Renews all subscriptions at the current position, so that objects that were played in bypass
    /// are not sent again.
    pub(super) fn move_on(&mut self, t: usize) {
        self.subscribe_again(t, |_| true);
    }

    /// Renews the subscriptions that have no start yet, after a new peer has determined its
    /// position. Otherwise the parents of different stripes might start at different objects.
    pub(super) fn align(&mut self, t: usize) {
        if self.tracks[t].stripes.len() > 1 {
            self.subscribe_again(t, |subscribed| subscribed.from.is_none());
        }
    }

    fn subscribe_again(&mut self, t: usize, which: impl Fn(&Subscribed) -> bool) {
        let Some(index) = self.tracks[t].index else {
            return;
        };
        for number in 0..self.tracks[t].stripes.len() {
            let subscribed = &self.tracks[t].stripes[number].subscribed;
            let again: Vec<PeerId> = subscribed
                .iter()
                .filter(|(_, subscribed)| which(subscribed))
                .map(|(peer, _)| *peer)
                .collect();
            for peer in again {
                self.subscribe(t, index, number, peer);
            }
        }
    }

    /// Returns the next chunk of a stripe that this peer needs. This is the first missing chunk
    /// that is not being read from the CDN. If there is none, it is the first one after
    /// the newest segment that was signed.
    fn cursor(&self, t: usize, track: TrackIndex, stripe: usize) -> Option<Cursor> {
        let start = self.tracks[t].start?;
        let missing = self
            .ring
            .wanted_of(track)
            .filter(|key| **key >= start)
            .filter_map(|key| self.ring.get(key).map(|object| (key, object)))
            .find_map(|(key, object)| Some((*key, ChunkIndex(object.unread(stripe).next()?))));
        if let Some((object, chunk)) = missing {
            return Some(Cursor { object, chunk });
        }
        Some(Cursor::at(self.tracks[t].newest?.behind()))
    }

    /// Returns the chunks of a stripe at or after the cursor's object that this peer holds or reads
    /// from the CDN.
    fn had_behind(
        &self,
        track: TrackIndex,
        stripe: usize,
        cursor: &Cursor,
    ) -> Vec<(ObjectKey, ChunkRun)> {
        let mut had = Vec::new();
        for (key, object) in self.ring.of_track(track).filter(|(key, _)| **key >= cursor.object) {
            let runs = object.had_runs(stripe);
            had.extend(runs.into_iter().map(|run| (*key, run.into())));
            if had.len() >= MAX_CANCELS {
                break;
            }
        }
        had
    }

    pub(super) fn send_cancel(&mut self, peer: PeerId, object: ObjectKey, run: ChunkRun) {
        let ChunkRun { first, count } = run;
        let cancel = Frame::Cancel { object, first, count };
        self.send(peer, &cancel);
    }

    pub(super) fn send_unsubscribe(&mut self, peer: PeerId, track: TrackIndex, stripe: usize) {
        let stripe = on_the_wire(stripe);
        self.send(peer, &Frame::Unsubscribe { track, stripe });
    }

    /// Tells the children when a stripe's source fails and when there is one again, so that they
    /// wait instead of all asking the CDN. Also tells them this peer's distance from the CDN.
    fn tell_children(&mut self, t: usize, number: usize) {
        let track = &mut self.tracks[t];
        let count = track.stripe_count();
        let stripe = &mut track.stripes[number];
        let sent = stripe.upstream_to_send();
        let Some(index) = track.index.filter(|_| sent != stripe.sent) else {
            return;
        };
        stripe.sent = sent;
        let affected = |link: &Link| {
            let subscriptions = link.downstream.subscriptions().iter();
            let affected = subscriptions.filter(|subscription| {
                // A child may still have another number of stripes. If each of them heard of all of this
                // peer's, the frames would multiply with each level.
                subscription.track == index && usize::from(subscription.stripe % count) == number
            });
            affected.map(|subscription| subscription.stripe).collect()
        };
        let children: Vec<(PeerId, Vec<u8>)> = self
            .links
            .iter()
            .filter(|(_, link)| link.is_ready())
            .map(|(peer, link)| (*peer, affected(link)))
            .collect();
        for (peer, stripes) in children {
            for stripe in stripes {
                self.send_upstream(peer, index, stripe, sent);
            }
        }
    }

    pub(super) fn send_upstream(
        &mut self,
        peer: PeerId,
        track: TrackIndex,
        stripe: u8,
        SentUpstream { repairing, depth }: SentUpstream,
    ) {
        let expected_ms = if repairing { EXPECTED_REPAIR_MS } else { 0 };
        self.send(peer, &Frame::Upstream { track, stripe, repairing, expected_ms, depth });
    }

    /// Opens the feed while a track comes from the CDN or no peer delivers its statements, and
    /// closes it otherwise. Each stripe delivers all statements, so a single working one is enough.
    pub(super) fn tend_feed(&mut self) {
        let now = self.now;
        let needs = |track: &Track| {
            let decisions = || track.stripes.iter().map(|stripe| &stripe.decision);
            let patient = decisions().all(|decision| decision.patient);
            let unheard =
                track.is_overdue(now) || !track.stripes.iter().any(Stripe::delivers_statements);
            decisions().any(|decision| decision.root) || track.bypass || unheard && !patient
        };
        // On a slow line, the first of the feed's statements would end the need for the newer ones.
        let is_catching_up = self.feed.open && !self.feed.caught_up;
        let wanted = self.incarnation.is_some()
            && (is_catching_up || self.tracks.is_empty() || self.tracks.iter().any(needs));
        if wanted == self.feed.wanted {
            return;
        }
        self.feed = super::Feed { wanted, ..super::Feed::default() };
        if wanted {
            self.commands.push_back(Command::OpenFeed);
        } else {
            self.clear_spare();
            self.commands.push_back(Command::CloseFeed);
        }
    }
}

/// Converts a stripe's number to its type in frames and reports.
pub(super) fn on_the_wire(number: usize) -> u8 {
    u8::try_from(number).unwrap_or(u8::MAX)
}
