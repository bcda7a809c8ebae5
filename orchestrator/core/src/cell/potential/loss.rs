//! The possible offload, and the reasons why less is reached, as users see them.

use serde::{Deserialize, Serialize};

/// The greatest offload that the uplinks of an audience allow.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PossibleOffload {
    /// 1000 × the share of all bytes that the uplinks could carry together, to peers whose NATs they
    /// can reach.
    pub permille: u32,
    /// Why less is reached, and what NATs make impossible, the largest loss first.
    pub losses: Vec<OffloadLoss>,
}

/// A reason why the uplinks carry less than they could.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffloadLoss {
    /// The reason.
    pub reason: LossReason,
    /// The number of peers that it concerns; 0 if unknown.
    pub peers: u32,
    /// 1000 × the share of all bytes that the reason costs at most; 0 if unknown, because the peers
    /// do not say what their uplinks carry.
    pub permille: u32,
}

/// Why uplinks carry less than they could.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum LossReason {
    /// The peers' uplinks are too slow for one child of one stripe.
    SlowUplink,
    /// A part of the uplinks is left because it is too small for another child.
    Remainder,
    /// The peers have not shown yet that they have the upload that they probably have.
    UntestedUplink,
    /// The peers joined a moment ago.
    New,
    /// The peers have no session, so nobody can be moved to or from them.
    NoSession,
    /// The viewers, or their programs, have chosen not to serve others.
    OnlyReceives,
    /// The policy does not let peers on metered connections serve others.
    Metered,
    /// The policy does not let peers on battery serve others.
    OnBattery,
    /// The policy does not let telephones and tablets serve others.
    Mobile,
    /// Other peers accuse them of sending corrupt data.
    Accused,
    /// The NATs do not let the peers connect to those that have room.
    Nat,
    /// The policy's privacy does not let the peers be neighbours of those that have room.
    Privacy,
    /// The peers could serve more children than the policy allows.
    MaxChildren,
    /// The peers would be deeper in the tree than the policy allows.
    MaxDepth,
    /// The peers would be too deep for the policy's latency target.
    LatencyTarget,
    /// Only viewers of another rendition have room.
    OtherRendition,
    /// Another peer has room for them, but they have not moved there yet.
    Moving,
    /// Peers read data from the CDN that did not arrive from their sources, or to begin playback.
    MissingData,
    /// Links to the peers do not open, although their NATs should allow it.
    LinksFail,
    /// Each named site takes its own copy, and so does each peer whose subnet is off.
    Sites,
}

impl LossReason {
    /// Returns the reason's name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::SlowUplink => "slow_uplink",
            Self::Remainder => "remainder",
            Self::UntestedUplink => "untested_uplink",
            Self::New => "new",
            Self::NoSession => "no_session",
            Self::OnlyReceives => "only_receives",
            Self::Metered => "metered",
            Self::OnBattery => "on_battery",
            Self::Mobile => "mobile",
            Self::Accused => "accused",
            Self::Nat => "nat",
            Self::Privacy => "privacy",
            Self::MaxChildren => "max_children",
            Self::MaxDepth => "max_depth",
            Self::LatencyTarget => "latency_target",
            Self::OtherRendition => "other_rendition",
            Self::Moving => "moving",
            Self::MissingData => "missing_data",
            Self::LinksFail => "links_fail",
            Self::Sites => "sites",
        }
    }
}

/// Describes the reason for users, as part of a sentence.
impl core::fmt::Display for LossReason {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Self::SlowUplink => "the uplink is too slow for one stripe of the stream",
            Self::Remainder => {
                "the rest of the uplink is too small for another stripe of the stream"
            }
            Self::UntestedUplink => "the uplink has not been measured at a higher rate yet",
            Self::New => "the peer has just joined",
            Self::NoSession => "the peer has no session at the moment",
            Self::OnlyReceives => "the peer only receives",
            Self::Metered => "the policy does not let peers on metered connections serve others",
            Self::OnBattery => "the policy does not let peers on battery serve others",
            Self::Mobile => "the policy does not let phones and tablets serve others",
            Self::Accused => "others accuse the peer of sending corrupt data",
            Self::Nat => {
                "the peer's NAT does not let it connect to peers with spare upload capacity"
            }
            Self::Privacy => {
                "the policy's privacy setting excludes the peers with spare upload capacity"
            }
            Self::MaxChildren => "the policy's max_children is lower than what the uplink carries",
            Self::MaxDepth => "the tree would be deeper than the policy's max_depth",
            Self::LatencyTarget => "the peer would be too deep for the policy's latency_target_ms",
            Self::OtherRendition => "only viewers of other renditions have spare upload capacity",
            Self::LinksFail => {
                "links fail: a router or firewall does not let the peer connect to others"
            }
            Self::Sites => {
                "each site downloads its own copy, as does each peer in a subnet with sharing off"
            }
            Self::Moving => {
                "the peer has not moved yet from the CDN to a peer with spare upload capacity"
            }
            Self::MissingData => {
                "peers used the CDN to start playback, or because data from other peers was late"
            }
        })
    }
}
