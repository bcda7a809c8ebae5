//! Observes a run: checks invariants, takes samples, and finds stalls. Also sends the reports from
//! which the planner learns uplinks that differ from the peers' claims.

use espalier_orchestrator_core::PeerReport;
use espalier_orchestrator_core::standalone::PeerSlot;

use super::{Driver, Event};
use crate::overlay::Overlay;
use crate::stopwatch::{Kind, Moment};

/// After this many seconds of overload, a child reports that its data is late. If the overload
/// continues, the next report follows after the same time.
const REPORT_LATE_AFTER: u8 = 2;

impl<O: Overlay> Driver<O> {
    pub(super) fn settle_breaks(&mut self) {
        while let Some(stall) = self.delivery.settle_next(&self.overlay, self.now) {
            if let Some(slot) = stall.peer {
                let is_present = self.audience.viewer(slot).is_present(self.now);
                let below = self.count_below(slot, usize::from(stall.tree));
                let viewers = u64::from(below) + u64::from(is_present);
                self.counts.stalls += viewers;
            }
        }
    }

    pub(super) fn check_now_and_then(&mut self) {
        let Some(every) = self.check_every else {
            return;
        };
        if self.counts.events.is_multiple_of(every) {
            self.check();
        }
    }

    pub(super) fn check(&mut self) {
        if self.check_every.is_some() && self.findings.is_empty() {
            self.findings.extend(self.overlay.findings());
        }
    }

    /// Rebuilds the planner from its snapshot after each quarter of the measurement. The measured
    /// time excludes this.
    pub(super) fn replay(&mut self, passed: f64) {
        let due = f64::from(u32::try_from(self.rebuilds.len()).unwrap_or(u32::MAX)) + 1.0;
        if !self.replays || passed * 4.0 < due {
            return;
        }
        let started = Moment::now();
        if let Some(replay) = self.overlay.replay(super::millis(self.now)) {
            self.findings.extend(replay.findings.iter().cloned());
            self.rebuilds.push(replay);
        }
        self.observing.add(started.spent());
    }

    /// Takes a sample of the trees and the audience. The measured time excludes this.
    pub(super) fn observe(&mut self) {
        let started = Moment::now();
        self.samples.take(&self.overlay, &self.audience, &self.trees, self.now, &self.counts);
        self.observing.add(started.spent());
    }

    /// Runs every second. Peers whose children have changed recently report what they have sent,
    /// and a child of an overloaded parent reports that its data is late.
    pub(super) fn send_reports(&mut self) {
        let at = self.now + 1000;
        self.event_queue.add(at, Event::Reports);
        for slot in core::mem::take(&mut self.audience.changed) {
            let viewer = *self.audience.viewer(slot);
            if viewer.report_seconds_left == 0 {
                // The slot belongs to a new viewer.
                continue;
            }
            let cost = self.audience.costs_kbps[usize::from(viewer.track)];
            let asked = u32::from(viewer.children) * cost;
            let is_over = asked > viewer.uplink_kbps;
            let report_seconds_left =
                if is_over { viewer.report_seconds_left } else { viewer.report_seconds_left - 1 };
            let goes_on =
                report_seconds_left > 0 && viewer.children > 0 && viewer.is_present(self.now);
            let over_for = if is_over { viewer.over_for + 1 } else { 0 };
            let record = self.audience.viewer_mut(slot);
            record.report_seconds_left = if goes_on { report_seconds_left } else { 0 };
            record.over_for = over_for % REPORT_LATE_AFTER;
            if !goes_on {
                continue;
            }
            self.audience.changed.push(slot);
            self.counts.overloaded_seconds += u64::from(is_over);
            self.report(slot, asked.min(viewer.uplink_kbps), is_over);
            if over_for == REPORT_LATE_AFTER {
                self.report_late(slot);
            }
        }
    }

    fn report(&mut self, slot: PeerSlot, sent_kbps: u32, is_over: bool) {
        let index = slot.0 as usize;
        if self.reports.len() <= index {
            self.reports.resize(index + 1, PeerReport::default());
        }
        let report = &mut self.reports[index];
        let wire_bits = u64::from(sent_kbps) * 1000;
        let bytes = wire_bits * 1000 / 8 / u64::from(self.scenario.channel.overhead_permille);
        report.bytes_to_peers += bytes;
        if is_over {
            report.backlogged_ms += 1000;
            report.backlogged_bytes += bytes;
        }
        let report = *report;
        self.ask(Kind::Other, |overlay, now| overlay.report(slot, &report, now));
        self.apply(false);
    }

    pub(super) fn report_late(&mut self, parent: PeerSlot) {
        self.below.clear();
        self.overlay.children(parent, self.trees[0], &mut self.below);
        let Some(child) = self.below.last().copied() else {
            return;
        };
        self.ask(Kind::Other, |overlay, now| overlay.late(child, parent, now));
        self.apply(false);
    }
}
