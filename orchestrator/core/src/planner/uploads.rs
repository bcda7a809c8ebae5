//! The upload that the planner assumes for each peer, if the policy says that uploads are learned.
//!
//! A peer's record has the budget that was last planned with, so a new owner continues with it; the
//! peer's claim comes with its session. Relays are believed, because their operators have measured
//! their uplinks. All peers that are present when an operator turns learning on are believed until
//! children report delays.
//!
//! Newcomers start with the cost of one child in one stripe, or with [`MIN_START_BPS`] if that is
//! more. Once
//! [`MIN_TESTS`] peers have been tested, and one in three of the last tests confirmed the planned
//! upload, claims are believed from the start. Wrong claims are then found one by one. This is
//! better than a deep tree in which every peer has one child. A new engine has no test results yet.

use core::time::Duration;
use std::collections::BTreeMap;

use espalier_protocol::{PeerId, PeerReport, PeerRole, Source};

use super::Forest;
use super::node::PeerRef;
use crate::planner::upload::{Costs, MIN_START_BPS, Upload};
use crate::policy::Policy;

/// How many tests are needed to judge claims. Only the last 32 tests count.
const MIN_TESTS: u32 = 8;

/// What is known of the contributors' uploads, and the results of the last tests.
#[derive(Debug, Default)]
pub(super) struct Uploads {
    of: BTreeMap<PeerId, Upload>,
    /// One bit for each of the last tests, the newest lowest: whether the peer carried what was
    /// planned.
    kept: u32,
    tests: u32,
}

impl Uploads {
    /// Whether claims are believed before the peer has been tested.
    fn trusts_claims(&self) -> bool {
        self.tests >= MIN_TESTS && self.kept.count_ones() * 3 >= self.tests.min(u32::BITS)
    }

    fn note(&mut self, kept: bool) {
        self.kept = self.kept << 1 | u32::from(kept);
        self.tests = self.tests.saturating_add(1);
    }
}

impl Forest {
    fn learns_from(&self, role: PeerRole) -> bool {
        self.policy.learn_upload() && role == PeerRole::Contributor
    }

    /// Continues with the budgets of a previous owner.
    pub(super) fn inherit_uploads(&mut self) {
        let inherited = |(id, peer): (PeerId, PeerRef)| {
            let record = self.peer(peer);
            let upload = || Upload::inherited(record.upload_bps, self.slot_cost(peer));
            self.learns_from(record.role).then(|| (id, upload()))
        };
        self.uploads.of = self.peers().into_iter().filter_map(inherited).collect();
    }

    /// Returns the upload to plan with for a peer's claim. For a new peer it holds until
    /// [`Forest::start_upload`].
    pub(crate) fn upload_for_claim(&mut self, id: PeerId, role: PeerRole, claim: u64) -> u64 {
        if !self.learns_from(role) {
            self.uploads.of.remove(&id);
            return claim;
        }
        let planned = self.find(id).map(|known| self.peer(known).upload_bps);
        if let Some(upload) = self.uploads.of.get_mut(&id) {
            upload.claim(claim);
        } else if let Some(planned) = planned {
            self.uploads.of.insert(id, Upload::resumed(claim, planned));
        } else if self.uploads.trusts_claims() {
            return claim;
        } else {
            return claim.min(MIN_START_BPS);
        }
        planned.unwrap_or(claim).min(claim)
    }

    /// Sets the upload that a new peer starts with, now that the tracks that it watches are known.
    pub(crate) fn start_upload(&mut self, id: PeerId, claim: u64, now: Duration) {
        let Some(peer) = self.find(id) else {
            return;
        };
        if self.learns_from(self.peer(peer).role) {
            let one = self.costs(peer).slot_bps.max(MIN_START_BPS);
            let start = if self.uploads.trusts_claims() { claim } else { one };
            let new = || Upload::resumed(claim, start);
            self.uploads.of.entry(id).or_insert_with(new);
            self.plan_upload(peer, now);
        }
    }

    /// The upload that the peer probably has: its claim, until its reports show that it has less.
    pub(super) fn expected_upload(&self, peer: PeerRef) -> u64 {
        let learned = self.learned_upload(peer);
        let expected = learned.map_or(0, Upload::expected_bps);
        expected.max(self.peer(peer).upload_bps)
    }

    /// What has been learned about the peer's uplink; `None` if nothing is learned about it.
    pub(super) fn learned_upload(&self, peer: PeerRef) -> Option<&Upload> {
        self.uploads.of.get(&self.peer(peer).id)
    }

    pub(crate) fn forget_upload(&mut self, id: PeerId) {
        self.uploads.of.remove(&id);
    }

    /// Replaces the policy. If this turns learning on or off, the planned uploads change
    /// accordingly.
    pub(crate) fn change_policy(&mut self, policy: Policy, now: Duration) {
        let learned = self.policy.learn_upload();
        self.set_policy(policy, now);
        if learned == self.policy.learn_upload() {
            return;
        }
        for (id, upload) in core::mem::take(&mut self.uploads).of {
            if let Some(peer) = self.find(id) {
                self.plan_with(peer, upload.claimed_bps(), now);
            }
        }
        if learned {
            return;
        }
        for (id, peer) in self.peers() {
            let record = self.peer(peer);
            if record.role == PeerRole::Contributor {
                let upload = Upload::resumed(record.upload_bps, record.upload_bps);
                self.uploads.of.insert(id, upload);
            }
        }
    }

    pub(crate) fn learn_from_report(&mut self, id: PeerId, report: &PeerReport, now: Duration) {
        let trusts_claims = self.uploads.trusts_claims();
        self.learn(id, now, |upload, costs| {
            upload.report(report, costs, now);
            if trusts_claims {
                upload.trust_claim();
            }
        });
    }

    /// Takes a child's report that its parent sends too little.
    pub(crate) fn learn_from_lateness(&mut self, parent: PeerId, child: PeerId, now: Duration) {
        if self.takes_from(child, parent) {
            self.note_slow_link(parent, child, now);
            self.learn(parent, now, |upload, costs| upload.late(child, costs, now));
        }
    }

    fn learn(&mut self, id: PeerId, now: Duration, update: impl FnOnce(&mut Upload, Costs)) {
        let Some(peer) = self.find(id) else {
            return;
        };
        let costs = self.costs(peer);
        let Some(upload) = self.uploads.of.get_mut(&id) else {
            return;
        };
        let before = *upload;
        update(upload, costs);
        // What passes slow links says nothing about the uplink.
        if self.striping.has_slow_links(now) {
            upload.trust_measurement();
        }
        let after = *upload;
        if after.is_proven() && !before.is_proven() {
            self.uploads.note(true);
        }
        if after.has_failed() && !before.has_failed() {
            self.uploads.note(false);
        }
        self.plan_upload(peer, now);
    }

    fn takes_from(&self, child: PeerId, parent: PeerId) -> bool {
        let nodes = self.find(child).map(|child| self.nodes_of(child));
        let mut places = nodes.into_iter().flatten();
        places.any(|node| self.source_at(self.node(node).source()) == Some(Source::Peer(parent)))
    }

    /// Plans with the upload that has been learned.
    pub(super) fn plan_upload(&mut self, peer: PeerRef, now: Duration) {
        let id = self.peer(peer).id;
        if let Some(upload) = self.uploads.of.get(&id) {
            let planned = upload.planned_bps(self.costs(peer));
            self.plan_with(peer, planned, now);
        }
    }

    fn plan_with(&mut self, peer: PeerRef, upload_bps: u64, now: Duration) {
        let record = self.peer(peer);
        let offered = (record.role, upload_bps, record.profile);
        self.set_offer(peer, offered, now);
    }

    fn costs(&self, peer: PeerRef) -> Costs {
        let policy = &self.policy;
        let slot_bps = self.slot_cost(peer);
        Costs {
            // A stripe's cost is rounded up, and a budget for one child must be enough for all of
            // its stripes.
            child_bps: slot_bps.saturating_mul(policy.stripes().into()),
            slot_bps,
            overhead_permille: policy.overhead_permille(),
        }
    }
}
