//! Reports the source of each stripe to the orchestrator, and sources that are too slow.

use core::time::Duration;

use espalier_media::Descriptor;
use espalier_protocol::{LinkState, Source, SourceReport};

use crate::cdn_speed::micros;
use crate::command::{Command, Provenance};
use crate::timing::REPLANNING;

use super::RelayEngine;
use super::reflex::on_the_wire;

/// A source is reported after this many consecutive late objects.
const LATE_OBJECTS: u32 = 3;
/// The same for parts, which are shorter.
const LATE_PARTS: u32 = 12;
/// The number of the newest segments whose mean size is the usual one.
const USUAL_OVER: usize = 30;

impl RelayEngine {
    pub(super) fn report_sources(&mut self, t: usize) {
        for number in 0..self.tracks[t].stripes.len() {
            let track = &self.tracks[t];
            let stripe = &track.stripes[number];
            let current = stripe.decision.active.zip(track.state(stripe));
            let Some((source, state)) = current.filter(|_| stripe.reported != current) else {
                continue;
            };
            let report = SourceReport {
                peer: self.config.peer,
                track: track.name.clone(),
                stripe: on_the_wire(number),
                source,
                state,
                generation: Some(self.generation),
            };
            self.tracks[t].stripes[number].reported = current;
            self.commands.push_back(Command::ReportSource(report));
        }
    }

    /// Returns whether a segment is a fifth larger than usual. Uplinks are not planned for such peaks.
    pub(super) fn is_peak(&self, segment: &Descriptor) -> bool {
        segment.length * 5 > self.usual_length(segment) * 6
    }

    /// Returns the length that a segment would have at the track's usual rate, or that of another object.
    pub(super) fn usual_length(&self, object: &Descriptor) -> u64 {
        let newest = self.ring.of_track(object.key.track).rev().map(|(_, it)| it.descriptor());
        let usual = newest.filter(|it| it.key.is_played() && !it.is_unread).take(USUAL_OVER);
        let (bytes, time) =
            usual.fold((0, 0), |sum, it| (sum.0 + it.length, sum.1 + micros(it.duration)));
        let length = micros(object.duration).saturating_mul(bytes).checked_div(time);
        length.filter(|_| !object.key.track.is_parts()).unwrap_or(object.length)
    }

    /// Reports a source that is alive but too slow, so that the orchestrator changes the tree
    /// before playback suffers. `arrived` is when the object's descriptor arrived. Objects do not
    /// count if their descriptors arrived before the source had data to send, or within one target
    /// duration afterwards, while it was catching up.
    pub(super) fn judge_source(
        &mut self,
        t: usize,
        number: usize,
        from: Provenance,
        arrived: Duration,
    ) {
        let now = self.now;
        let target = self.tracks[t].target();
        let most = if self.tracks[t].is_in_parts() { LATE_PARTS } else { LATE_OBJECTS };
        let stripe = &mut self.tracks[t].stripes[number];
        let Some(Source::Peer(peer)) = stripe.decision.active else {
            return;
        };
        let subscribed = stripe.subscribed.get(&peer);
        let begun = subscribed.map(|subscribed| subscribed.resumed);
        let answers_for = begun.is_some_and(|begun| arrived >= begun + target);
        let assigned = stripe.assigned.source == Some(Source::Peer(peer));
        let steady = stripe.decision.flowing && assigned;
        if !steady || !answers_for || from.parent_bytes == from.total() {
            stripe.late_objects = 0;
            return;
        }
        stripe.late_objects += 1;
        let quiet = stripe.late_reported.is_none_or(|at| now >= at + REPLANNING);
        if stripe.late_objects >= most && quiet {
            stripe.late_reported = Some(now);
            self.report_link(
                peer,
                LinkState::Late,
                "chunks were late and had to come from other sources",
            );
        }
    }
}
