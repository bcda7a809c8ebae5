//! Whether the audience has shown that the CDN sends everybody the same video, so that newcomers need not.
//!
//! An A/B watermark gives a viewer the signed bytes in every second segment, so a large audience always has
//! some lucky viewers. A sequential test therefore weighs equal segments against the viewers who got other
//! bytes. A marked stream passes it about once in 256 starts, and only until the first report of a mark. Even
//! then nobody plays the signed bytes, because each viewer still samples each segment, or at a
//! CDN without ranges has proved six of its own. The policy can declare the result.
//!
//! Invariant: the equal segments of guests count for nothing, because anybody can be many guests.

use espalier_model::PeerReport;

use super::Forest;
use super::records::PeerRef;

/// The score from which the stream counts as unmarked.
const PROVEN: i32 = 8;
/// One viewer adds at most so much. That is not enough, because it may have the signer's own credentials.
const PER_VIEWER: u32 = 6;
/// What a viewer with other bytes takes away. It may only have joined in an ad, so the score can recover.
const MARK: i32 = 16;
const SCORES: (i32, i32) = (-4 * MARK, MARK);

/// What a viewer has added to the score, and what it was told.
#[derive(Debug, Default)]
pub(crate) struct Witness {
    counted: u32,
    is_marked: bool,
    has_reported: bool,
    pub(super) is_told: bool,
}

impl Forest {
    pub(super) fn is_unmarked(&self) -> bool {
        self.policy.is_unmarked || self.unmarked_score >= PROVEN
    }

    pub(super) fn weigh_marks(&mut self, peer: PeerRef, report: &PeerReport) {
        let is_guest = self[peer].guest_of.is_some();
        let witness = &mut self[peer].mesh.witness;
        let equal = report.equal_segments.min(PER_VIEWER);
        let added =
            if is_guest || witness.is_marked { 0 } else { equal.saturating_sub(witness.counted) };
        let is_new_mark = report.marked_per_viewer && !witness.is_marked;
        witness.counted += added;
        witness.is_marked |= report.marked_per_viewer;
        let is_first = !core::mem::replace(&mut witness.has_reported, true);

        let change = if is_new_mark { -MARK } else { added.cast_signed() };
        self.unmarked_score = (self.unmarked_score + change).clamp(SCORES.0, SCORES.1);
        // Those who have nothing to prove are not told of each change.
        let may_care = is_first || report.cannot_sample || (1..PER_VIEWER).contains(&equal);
        let is_unmarked = self.is_unmarked();
        if may_care && self[peer].mesh.witness.is_told != is_unmarked {
            self[peer].mesh.witness.is_told = is_unmarked;
            self.mesh_changed(peer);
        }
    }
}
