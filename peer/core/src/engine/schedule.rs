//! Decides which source delivers each missing chunk. No other module decides to ask the CDN for a
//! signed object.
//!
//! The engine knows when the player needs each object, and how fast its parents and the CDN have
//! delivered lately. It works on the earliest deadline first:
//!
//! 1. A chunk stays with the parent while that will be in time.
//! 2. Otherwise the standby or the parent of another stripe is asked, while there is time to spare.
//! 3. The CDN is asked when it can just deliver all that is missing up to this object. The parent
//!    keeps the chunks that it will deliver in time, or sooner than the CDN. A peer with several children
//!    asks earlier if its uplink would otherwise begin too late for them.
//! 4. A request to the CDN waits if it would make an earlier one late. On a narrow line, so do
//!    the parents.
//! 5. More requests do not help if the CDN is slower than the stream, because a line is full. The peer
//!    then leaves that line to its parent.
//! 6. Each request gets an equal part of a full line. So a root with children then makes as many as it
//!    may, and all other peers make two.
//!
//! `downlink` has the conditions of the last three.

use core::time::Duration;
use std::collections::BTreeSet;

use espalier_media::ObjectKey;
use espalier_protocol::{PeerId, Source};

use super::RelayEngine;
use super::repair::MAX_FAILURES;
use crate::cdn_speed::micros;
use crate::frame::MAX_STRIPES;
use crate::ring::{Object, Status};
use crate::stripe::Stripe;
use crate::track::Track;

/// The maximum number of objects of a track that one pass examines.
const MAX_OBJECTS: usize = 32;
/// A number of chunks for each stripe.
pub(super) type Counts = [usize; MAX_STRIPES as usize];

/// Who is to deliver the missing chunks of a stripe in an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Choice {
    /// Whoever was to deliver them so far.
    Wait,
    /// This peer, on request.
    Ask(PeerId),
    /// The CDN delivers so many of the last ones.
    Cdn(usize),
}

/// The time that there is for an object.
#[derive(Debug, Clone, Copy)]
struct Outlook {
    /// How long peers may take.
    usable: Duration,
    /// Whether the CDN could only just deliver everything up to this object.
    is_urgent: bool,
    /// Whether that will be so soon. A parent cannot take back what is on its way, so one that is known
    /// to be too slow must be told by now.
    is_close: bool,
}

impl RelayEngine {
    pub(super) fn schedule_chunks(&mut self) {
        let mut wanted = Vec::new();
        for (t, track) in self.tracks.iter().enumerate() {
            let keys = track.index.into_iter().flat_map(|index| self.ring.wanted_of(index));
            wanted.extend(keys.take(MAX_OBJECTS).map(|key| (self.time_left(t, key), *key, t)));
        }
        wanted.sort_unstable();
        // For each stripe, the chunks of earlier objects that its source has yet to deliver.
        let mut backlogs = vec![Counts::default(); self.tracks.len()];
        let (mut transfer, mut pressed) = (Duration::ZERO, vec![None; self.tracks.len()]);
        for (left, key, t) in wanted {
            let Some(object) = self.ring.get(&key).filter(|it| it.status() == Status::Wanted)
            else {
                continue;
            };
            if self.is_hopeless(t, key, object) {
                let is_needed = self.is_needed(t, &key);
                let is_skipped = !is_needed
                    || self.tracks[t].asked > Some(key) && object.failed_fetches < MAX_FAILURES;
                self.counters.objects_missed += u64::from(is_needed);
                self.give_up(key, if is_skipped { Status::Absent } else { Status::Lost });
                continue;
            }
            transfer += self.transfer_time(object);
            let usable = left.min(self.time_to_low_buffer(t, &key)).saturating_sub(self.lead(t));
            let outlook = Outlook {
                usable: usable.max(transfer),
                is_urgent: usable <= transfer,
                is_close: usable <= (transfer * 3 + self.tracks[t].patience()) / 2,
            };
            if pressed[t].is_none() {
                self.schedule_object(t, key, outlook, &mut backlogs[t]);
                pressed[t] = self.needs_whole_line(t, key, left).then_some(key);
            }
        }
        pressed.into_iter().enumerate().for_each(|(t, key)| self.hold_parents(t, key));
    }

    fn schedule_object(
        &mut self,
        t: usize,
        key: ObjectKey,
        outlook: Outlook,
        backlogs: &mut Counts,
    ) {
        let Some(object) = self.ring.get(&key) else { return };
        let (left_to_parent, others): (Vec<usize>, Vec<usize>) =
            (0..self.tracks[t].stripes.len()).partition(|it| self.leaves_to_parent(t, *it, object));
        left_to_parent.iter().for_each(|it| self.tracks[t].stripes[*it].rely_on_parent());
        let is_read = |number: &usize| object.share_is_read(*number);
        if left_to_parent.iter().any(is_read) && !others.iter().any(is_read) {
            return self.stop_reading(key);
        }
        let (mut asks, mut cdn) = (BTreeSet::new(), Counts::default());
        for number in others {
            match self.choose(t, number, object, outlook, backlogs[number]) {
                Choice::Wait => {}
                Choice::Ask(peer) => drop(asks.insert((peer, number))),
                Choice::Cdn(count) => cdn[number] = count,
            }
            let left = object.unread(number).count() - cdn[number];
            backlogs[number] +=
                if object.share(number).asked.is_some() { left.min(1) } else { left };
        }
        let reads =
            self.now >= object.retry_at && cdn != Counts::default() && self.is_needed(t, &key);
        if reads && self.leaves_to_player(t, object) {
            return self.give_up(key, Status::Lost);
        }
        let ahead = std::array::from_fn(|it| {
            if cdn[it] > 0 && self.reads_ahead(t, it, object) { cdn[it] } else { 0 }
        });
        self.ask_each(t, key, &asks);
        if reads && !self.take_from_parts(t, key, &cdn) {
            let counts = if self.take_turn(t, key) { cdn } else { ahead };
            self.take_from_cdn(t, key, &counts);
        }
    }

    /// Returns whether the CDN's bytes may differ again, so that the player would download them a second time.
    fn leaves_to_player(&self, t: usize, object: &Object) -> bool {
        let track = &self.tracks[t];
        self.has_player
            && self.now < track.mismatches_until
            && !object.holds_any()
            && !track.stripes.iter().any(Stripe::feeds_tree)
    }

    /// Chooses the source of a stripe's chunks in an object. They follow a `backlog` of earlier ones.
    fn choose(
        &self,
        t: usize,
        number: usize,
        object: &Object,
        outlook: Outlook,
        backlog: usize,
    ) -> Choice {
        let (track, key) = (&self.tracks[t], object.descriptor().key);
        let (stripe, share) = (&track.stripes[number], object.share(number));
        let open = object.unread(number).count();
        let is_alone = !stripe.is_in_flow(&key);
        if !outlook.is_close
            && open > 0
            && stripe.has_lost_parent()
            && object.player_waits.is_none()
        {
            if let Some(helper) = self.helper(track, number, object) {
                return Choice::Ask(helper);
            } else if share.awaits(self.now).is_some() {
                return Choice::Wait;
            }
        }
        if !outlook.is_close && self.awaits_parent(track, stripe, object) {
            return Choice::Wait;
        }
        if open == 0 || stripe.decision.root || is_alone && self.starts_with(t, object) {
            return Choice::Cdn(open);
        }
        if let Some(since) = object.player_waits.filter(|_| is_alone && !track.is_wanted(&key)) {
            return self.choose_for_past(t, number, object, since).unwrap_or(Choice::Cdn(open));
        }
        if !outlook.is_close && self.delays_children(track, number, object) {
            return Choice::Cdn(1);
        }
        let late_with = |time: Duration, interval: Duration| {
            let expected = micros(time) / micros(interval).max(1);
            open.saturating_sub(
                usize::try_from(expected).unwrap_or(usize::MAX).saturating_sub(backlog),
            )
        };
        let silence = self.now.saturating_sub(stripe.progress.max(object.arrived));
        let late = match (stripe.decision.flowing, outlook.is_urgent) {
            (true, true) => late_with(outlook.usable, stripe.chunk_interval.max(silence)),
            (true, false) if outlook.is_close => late_with(outlook.usable, stripe.chunk_interval),
            (false, true) => open,
            (_, false) => 0,
        };
        let withdrawn = object.unread(number).filter(|it| share.is_withdrawn(*it)).count();
        if let count @ 1.. = withdrawn.max(late) {
            return Choice::Cdn(count);
        }
        // Parents serve the children without children last.
        let turns = if stripe.forwards() || !stripe.decision.flowing || track.is_in_parts() {
            1
        } else {
            2
        };
        let is_stalled = silence >= track.patience() * turns && !stripe.decision.patient;
        // A helper is of use only if it is asked before the CDN would be. Soon after a repair, it
        // probably lacks the same chunks.
        let is_steady = stripe.decision.flowing && self.now >= stripe.begun + track.reserve();
        let in_time = match share.asked {
            None if is_steady && !track.is_in_parts() => {
                outlook.usable.saturating_sub(track.margin())
            }
            None | Some(_) => outlook.usable + self.lead(t),
        };
        let needs_help = is_stalled
            || late_with(in_time, stripe.chunk_interval) > 0
            || share.refusers().next().is_some();
        // What nobody is going to send costs the same now as later.
        let has_no_sender = match stripe.subscribed.is_empty() {
            true => needs_help && !self.is_starting(t),
            false => share.refusers().any(|peer| stripe.subscribed.contains_key(&peer)),
        };
        match self.helper(track, number, object) {
            Some(helper) if needs_help => Choice::Ask(helper),
            None if has_no_sender => Choice::Cdn(open),
            Some(_) | None => Choice::Wait,
        }
    }

    /// Returns whether a peer that the CDN feeds leaves a segment to a parent for a while: the one that it is
    /// moving to, or a silent one that may be back soon. The CDN would always be faster. Children do not
    /// have to wait for a link that may never open, and a peer that hears nobody may have an outage itself.
    fn awaits_parent(&self, track: &Track, stripe: &Stripe, object: &Object) -> bool {
        let is_moving = stripe.previous_root && self.now < object.arrived + track.target();
        let parent = stripe.assigned.source.and_then(|it| self.links.get(&it.peer()?));
        let is_silent = stripe.decision.interim
            && stripe.decision.root
            && parent.is_some_and(|link| link.liveness.may_be_out(self.now));
        let is_expected = match stripe.forwards() {
            true => is_moving && !stripe.subscribed.is_empty(),
            false => is_moving || (is_silent || stripe.previous_root) && self.has_live_link(),
        };
        is_expected && object.player_waits.is_none() && !track.is_in_parts()
    }

    /// Returns whether the uplink is idle, although it would have to send now to pass a segment on in
    /// time. One chunk from the CDN then saves one for each child.
    fn delays_children(&self, track: &Track, number: usize, object: &Object) -> bool {
        let (stripe, key) = (&track.stripes[number], object.descriptor().key);
        let is_idle = self.uplink.ready_at().is_none() && !object.share_is_read(number);
        let saves = stripe.children > 1 && !self.ignores_ranges && !track.is_in_parts();
        if !is_idle || !saves || !stripe.decision.flowing || stripe.decision.interim {
            return false;
        }
        let copies = |(at, it): (usize, &Stripe)| it.children * object.unread(at).count();
        let sending = self.uplink.time_for(track.stripes.iter().enumerate().map(copies).sum());
        self.now + sending > object.arrived + track.relay_time()
            && !self.is_arriving(key, object.unread(number).next_back())
    }

    /// Chooses the parent for an object from before the subscription, for which the player has waited
    /// `since`. It has a target duration, as long as its chunks keep arriving.
    fn choose_for_past(
        &self,
        t: usize,
        number: usize,
        object: &Object,
        since: Duration,
    ) -> Option<Choice> {
        let (track, share) = (&self.tracks[t], object.share(number));
        let decision = track.stripes[number].decision;
        let parent = decision.active.and_then(Source::peer).filter(|it| self.can_ask(*it))?;
        let until = share.last_chunk.clamp(since, since + track.target()) + track.patience() / 2;
        let cdn_done = self.now + self.lead(t) + self.transfer_time(object);
        let has_time = self.now < until && object.needed_at.is_none_or(|at| cdn_done < at);
        // A player of parts has less buffered than it would have to wait.
        let helps =
            has_time && !track.is_in_parts() && !decision.repairing && !share.is_refused_by(parent);
        helps.then_some(if share.asked.is_some() { Choice::Wait } else { Choice::Ask(parent) })
    }

    /// Returns how long the CDN would send what an object lacks.
    pub(super) fn transfer_time(&self, object: &Object) -> Duration {
        let whole = self.cdn_speed.transfer_time(object.descriptor(), self.now);
        whole * object.missing() / object.chunk_count().max(1)
    }

    /// Returns how long before a deadline the CDN must be asked, beside the time for the transfer.
    pub(super) fn lead(&self, t: usize) -> Duration {
        self.tracks[t].margin() + self.cdn_speed.latency
    }

    /// Returns how long it takes until the player has too little buffered for another outage of
    /// its line. Players of parts never have enough.
    fn time_to_low_buffer(&self, t: usize, key: &ObjectKey) -> Duration {
        let track = &self.tracks[t];
        let modelled = self.time_to(t, key).filter(|_| self.had_outage && !track.is_in_parts());
        modelled.map_or(Duration::MAX, |time| time.saturating_sub(track.reserve() * 3 / 8))
    }

    /// Returns how long it takes until the player needs an object.
    pub(super) fn time_left(&self, t: usize, key: &ObjectKey) -> Duration {
        let track = &self.tracks[t];
        let modelled = self.time_to(t, key).unwrap_or(track.target() * 2);
        let told = self.ring.get(key).and_then(|object| object.needed_at);
        told.map_or(modelled, |at| at.saturating_sub(self.now).min(modelled))
    }
}
