//! Reports the source of each stripe to the orchestrator, and sources that are too slow.

use std::collections::BTreeSet;

use espalier_media::{Descriptor, ObjectKey};
use espalier_model::{LinkState, Source, SourceReport, SourceState};

use crate::cdn_speed::micros;
use crate::command::Command;
use crate::object::Claim;
use crate::stripe::Stripe;
use crate::timing::REPLANNING;
use crate::track::Track;

use super::RelayEngine;

/// A source is reported after this many consecutive late segments, or four times as many parts.
const LATE_OBJECTS: u32 = 3;
/// The number of the newest segments whose mean size is the usual one.
const USUAL_OVER: usize = 30;

impl RelayEngine {
    /// Returns a stripe's source, and its state unless it is too new to have one.
    pub(super) fn source_state(
        &self,
        track: &Track,
        stripe: &Stripe,
    ) -> (Source, Option<SourceState>) {
        let parent = stripe.parent().or(stripe.assigned.parent);
        let (source, state) = if stripe.is_root {
            // A root whose player fetches by itself downloads nothing until it has a child.
            let is_fed = track.has_flowed
                || self.player.is_present && !track.is_served && track.start.is_some();
            (Source::Cdn, is_fed.then_some(SourceState::Flowing))
        } else if let Some(peer) = parent.filter(|it| self.is_alive(*it) || self.is_opening(*it)) {
            (
                Source::Peer(peer),
                stripe.subscribed.filter(|it| it.flowed).map(|_| SourceState::Flowing),
            )
        } else {
            (Source::Cdn, Some(SourceState::Repairing))
        };
        (source, if track.bypass { Some(SourceState::Bypass) } else { state })
    }

    pub(super) fn report_sources(&mut self, t: usize) {
        for stripe in 0..self.tracks[t].stripe_count() {
            let (track, at) = (&self.tracks[t], usize::from(stripe));
            let (source, Some(state)) = self.source_state(track, &track.stripes[at]) else {
                continue;
            };
            if self.tracks[t].stripes[at].reported.replace((source, state)) != Some((source, state))
            {
                let (peer, track) = (self.config.peer, self.tracks[t].name.clone());
                let generation = Some(self.assignment.generation);
                let report = SourceReport { peer, track, stripe, source, state, generation };
                self.commands.push_back(Command::ReportSource(report));
            }
        }
    }

    /// Returns whether a segment is a fifth larger than usual. Uplinks are not planned for such peaks.
    fn is_peak(&self, segment: &Descriptor) -> bool {
        let newest = self.ring.of_track(segment.key.track).rev().map(|(_, it)| it.descriptor());
        let usual = newest.filter(|it| it.key.is_played() && !it.is_unread).take(USUAL_OVER);
        let (bytes, time) =
            usual.fold((0, 0), |sum, it| (sum.0 + it.length, sum.1 + micros(it.duration)));
        let length = micros(segment.duration).saturating_mul(bytes).checked_div(time);
        !segment.key.track.is_parts() && length.is_some_and(|usual| segment.length * 5 > usual * 6)
    }

    /// Reports parents that keep being late, so that the orchestrator changes the tree. A parent is late
    /// with an object if the CDN had to help, if it has never sent anything, or if it or the object was slow
    /// and it delivered less than half. A loaded device may be the cause itself, unless the parent delivered nothing.
    pub(super) fn judge_parents(&mut self, t: usize, key: ObjectKey) {
        let Some(object) = self.ring.get(&key).filter(|_| key.is_played()) else { return };
        let (descriptor, now) = (object.descriptor(), self.now);
        // No parent is to blame for a downlink that does not carry the stream.
        if self.is_peak(descriptor)
            || self.cdn.speed.transfer_time(descriptor, now) > descriptor.duration
        {
            return;
        }
        let (track, mut late) = (&mut self.tracks[t], BTreeSet::new());
        let most = LATE_OBJECTS * if track.is_in_parts() { 4 } else { 1 };
        let (count, target) = (track.stripes.len(), track.target());
        for (number, stripe) in track.stripes.iter_mut().enumerate().take(object.claims.len()) {
            let claims: Vec<_> =
                object.claims.iter().skip(number).step_by(count).copied().collect();
            let pushed = claims.iter().filter(|it| **it == Claim::Pushed).count();
            let link = stripe.parent().and_then(|it| self.links.get(&it));
            let has_sent = link.is_some_and(|it| !it.pace.data_at.is_zero());
            let needed = link.map_or(0, |it| micros(it.pace.interval)) * claims.len() as u64;
            let is_slow = (now > object.wanted_at + target || needed > micros(target) * 2)
                && pushed * 2 < claims.len();
            let is_excused = self.overload.lag.is_loaded() && pushed > 0;
            let is_late = !is_excused && (is_slow || !has_sent || claims.contains(&Claim::Open));
            // A new parent is still catching up.
            let parent = stripe.subscribed.filter(|it| object.arrived >= it.since + target);
            stripe.late_objects =
                if is_late && parent.is_some() { stripe.late_objects + 1 } else { 0 };
            if stripe.late_objects >= most
                && stripe.late_reported.is_none_or(|at| now >= at + REPLANNING)
            {
                stripe.late_reported = Some(now);
                late.extend(stripe.parent());
            }
        }
        for peer in late {
            self.report_link(
                peer,
                LinkState::Late,
                "chunks were late and had to come from other sources",
            );
        }
    }
}
