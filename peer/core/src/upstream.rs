//! Decides from which source to take a stripe, including when sources fail.
//!
//! The decision is a pure function of the current facts and does not depend on earlier decisions. A
//! reaction therefore ends as soon as its cause is gone, and no order of events can leave a peer
//! without a source.
//!
//! ```text
//! assigned source   usable ──► it, plus the previous one until data arrives (make before break)
//!                   silent ──► it and the standby; without a usable standby, the CDN too
//!                   opening ─► the previous source; else wait and use the CDN only for deadlines
//!                   gone ────► the previous source; else the standby; else the CDN
//!                   CDN ─────► the CDN
//! ```

use espalier_protocol::{PeerId, Source};

/// The condition of a peer as a source of a stripe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    /// The link is being opened for the first time and has not taken too long.
    Opening,
    /// The link is up, and data arrived within the last second. If the peer is looking for a new
    /// source itself, it has not taken too long.
    Usable,
    /// The link is up, but no data arrived for at least one second.
    Silent,
    /// There is no usable link.
    Gone,
}

/// A peer that could be a source.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Candidate {
    pub(crate) peer: PeerId,
    pub(crate) condition: Condition,
    /// Whether the peer reported that it is looking for a new source.
    pub(crate) repairing: bool,
    /// Whether the subscription at this peer has delivered data.
    pub(crate) flowed: bool,
}

impl Candidate {
    fn is_usable(&self) -> bool {
        self.condition == Condition::Usable
    }

    /// Returns whether the peer is usable and has a source itself. A peer without a source cannot
    /// help another one.
    fn can_help(&self) -> bool {
        self.is_usable() && !self.repairing
    }
}

/// The facts on which a decision is based.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Facts {
    pub(crate) assigned: Option<Source>,
    /// The assigned source, if it is a peer.
    pub(crate) source: Option<Candidate>,
    /// The standby, if it is a peer.
    pub(crate) standby: Option<Candidate>,
    /// The previous source, while it is to be kept.
    pub(crate) previous: Option<Candidate>,
    /// Whether the stripe came from the CDN until a peer was assigned as its source.
    pub(crate) previous_root: bool,
    /// Whether any chunk has arrived from the CDN, or from a helper in its place, since it became the
    /// source.
    pub(crate) cdn_flowed: bool,
}

/// The decision from where to take a stripe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Decision {
    /// The peers at which this peer must be subscribed. It must not be subscribed at any others.
    pub(crate) subscribe: [Option<PeerId>; 2],
    /// Whether to read each object from the CDN as soon as it appears.
    pub(crate) root: bool,
    /// The source that delivers data or is expected to.
    pub(crate) active: Option<Source>,
    /// Whether this source delivers data.
    pub(crate) flowing: bool,
    /// Whether the source failed and no other one has taken over yet.
    pub(crate) repairing: bool,
    /// Whether to wait for a source that is alive and looking for a new source itself. The play-out
    /// deadline limits the wait.
    pub(crate) patient: bool,
    /// Whether to keep the link to the previous source.
    pub(crate) keep_previous: bool,
    /// Whether the active source only replaces one that has been silent for a short time and may
    /// recover. The orchestrator must not plan with the replacement.
    pub(crate) interim: bool,
}

/// Decides from where to take a stripe.
pub(crate) fn decide(facts: &Facts) -> Decision {
    let previous = facts.previous.filter(Candidate::is_usable);
    match (facts.assigned, facts.source) {
        (Some(Source::Peer(_)), Some(source)) => match source.condition {
            Condition::Usable => from_source(source, previous, facts),
            Condition::Silent => beside_silent(source, facts),
            Condition::Opening => match previous {
                Some(previous) => from_peer(previous, true),
                None if facts.previous_root => from_cdn(facts),
                None => Decision { active: Some(Source::Peer(source.peer)), ..Decision::default() },
            },
            Condition::Gone => match previous {
                Some(previous) => from_peer(previous, true),
                None => fall_back(facts),
            },
        },
        (Some(Source::Cdn) | None, _) | (Some(Source::Peer(_)), None) => match previous {
            Some(previous) if !facts.cdn_flowed => {
                Decision { root: true, ..from_peer(previous, true) }
            }
            Some(_) | None => from_cdn(facts),
        },
    }
}

fn from_source(source: Candidate, previous: Option<Candidate>, facts: &Facts) -> Decision {
    match previous {
        Some(previous) if !source.flowed => Decision {
            subscribe: [Some(source.peer), Some(previous.peer)],
            ..from_peer(previous, true)
        },
        None if !source.flowed && facts.previous_root => {
            Decision { subscribe: [Some(source.peer), None], ..from_cdn(facts) }
        }
        Some(_) | None => from_peer(source, false),
    }
}

fn from_peer(peer: Candidate, keep_previous: bool) -> Decision {
    Decision {
        subscribe: [Some(peer.peer), None],
        root: false,
        active: Some(Source::Peer(peer.peer)),
        flowing: peer.flowed && !peer.repairing,
        repairing: peer.repairing,
        patient: peer.repairing,
        keep_previous,
        interim: false,
    }
}

/// Uses another source beside a silent one. The subscription at the silent source remains because
/// it may recover: it sent data less than eight seconds ago.
fn beside_silent(source: Candidate, facts: &Facts) -> Decision {
    let helper = facts.standby.filter(Candidate::can_help);
    match helper {
        Some(helper) => Decision {
            subscribe: [Some(source.peer), Some(helper.peer)],
            repairing: !helper.flowed,
            interim: true,
            ..from_peer(helper, false)
        },
        None => Decision {
            subscribe: [Some(source.peer), None],
            interim: true,
            ..repaired_by_cdn(facts)
        },
    }
}

fn fall_back(facts: &Facts) -> Decision {
    match facts.standby.filter(Candidate::can_help) {
        Some(helper) => Decision { repairing: !helper.flowed, ..from_peer(helper, false) },
        None => repaired_by_cdn(facts),
    }
}

fn repaired_by_cdn(facts: &Facts) -> Decision {
    // A standby that is looking for a source itself stays subscribed, because it may find one
    // first.
    let waiting = facts.standby.filter(|standby| standby.is_usable() && standby.flowed);
    Decision {
        subscribe: [waiting.map(|standby| standby.peer), None],
        repairing: !facts.cdn_flowed,
        ..from_cdn(facts)
    }
}

fn from_cdn(facts: &Facts) -> Decision {
    Decision {
        root: true,
        active: Some(Source::Cdn),
        flowing: facts.cdn_flowed,
        ..Decision::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: PeerId = PeerId(1);
    const B: PeerId = PeerId(2);
    const P: PeerId = PeerId(3);

    fn peer(peer: PeerId, condition: Condition) -> Option<Candidate> {
        Some(Candidate { peer, condition, repairing: false, flowed: true })
    }

    fn check(
        source: Condition,
        standby: Condition,
        previous: Option<Condition>,
        expect: ([Option<PeerId>; 2], bool, Option<Source>),
    ) {
        let facts = Facts {
            assigned: Some(Source::Peer(S)),
            source: peer(S, source).map(|s| Candidate { flowed: previous.is_none(), ..s }),
            standby: peer(B, standby),
            previous: previous.and_then(|condition| peer(P, condition)),
            previous_root: false,
            cdn_flowed: false,
        };
        let decision = decide(&facts);
        assert_eq!((decision.subscribe, decision.root, decision.active), expect, "{facts:?}");
    }

    #[test]
    fn the_table_of_reflexes() {
        use Condition::{Gone, Opening, Silent, Usable};
        let (s, b, p) = (Some(S), Some(B), Some(P));
        let from = |peer: PeerId| Some(Source::Peer(peer));
        let cdn = Some(Source::Cdn);
        check(Usable, Usable, None, ([s, None], false, from(S)));
        check(Usable, Gone, Some(Usable), ([s, p], false, from(P)));
        check(Usable, Gone, Some(Gone), ([s, None], false, from(S)));
        check(Silent, Usable, None, ([s, b], false, from(B)));
        check(Silent, Gone, None, ([s, None], true, cdn));
        check(Opening, Usable, None, ([None, None], false, from(S)));
        check(Opening, Usable, Some(Usable), ([p, None], false, from(P)));
        check(Gone, Usable, None, ([b, None], false, from(B)));
        check(Gone, Usable, Some(Usable), ([p, None], false, from(P)));
        check(Gone, Silent, None, ([None, None], true, cdn));
        check(Gone, Gone, Some(Gone), ([None, None], true, cdn));
    }

    #[test]
    fn a_root_keeps_the_peer_before_until_the_cdn_flows() {
        let mut facts = Facts {
            assigned: Some(Source::Cdn),
            source: None,
            standby: None,
            previous: peer(P, Condition::Usable),
            previous_root: false,
            cdn_flowed: false,
        };
        let decision = decide(&facts);
        assert_eq!((decision.subscribe, decision.root), ([Some(P), None], true));
        facts.cdn_flowed = true;
        let decision = decide(&facts);
        assert_eq!((decision.subscribe, decision.root), ([None, None], true));
        assert_eq!(decision.active, Some(Source::Cdn));
    }

    #[test]
    fn a_root_that_gets_a_parent_stays_root_until_the_parent_flows() {
        for (condition, flowed, root) in [
            (Condition::Opening, false, true),
            (Condition::Usable, false, true),
            (Condition::Usable, true, false),
        ] {
            let source = Candidate { peer: S, condition, repairing: false, flowed };
            let decision = decide(&Facts {
                assigned: Some(Source::Peer(S)),
                source: Some(source),
                standby: None,
                previous: None,
                previous_root: true,
                cdn_flowed: true,
            });
            assert_eq!((decision.root, decision.flowing), (root, true), "{condition:?} {flowed}");
        }
    }

    #[test]
    fn a_repairing_standby_is_not_used() {
        let repairing =
            Candidate { peer: B, condition: Condition::Usable, repairing: true, flowed: false };
        let decision = decide(&Facts {
            assigned: Some(Source::Peer(S)),
            source: peer(S, Condition::Gone),
            standby: Some(repairing),
            previous: None,
            previous_root: false,
            cdn_flowed: false,
        });
        assert!(decision.root && decision.repairing);
    }
}
