//! Why each node has its source. A rule names its reason before it changes sources.
//!
//! Reasons are not stored, so a new owner does not know those of its predecessor.

use espalier_protocol::{PeerId, Source, TrackIndex};

use super::Forest;
use super::node::NodeRef;

/// A source that an event has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangedSource {
    /// The child.
    pub peer: PeerId,
    /// The track.
    pub track: TrackIndex,
    /// The stripe.
    pub stripe: u8,
    /// The new source.
    pub source: Source,
    /// Why it has changed.
    pub reason: Reason,
}

macro_rules! reasons {
    ($($reason:ident $name:literal $text:literal,)*) => {
        /// Why a peer has its source.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Reason {
            $(#[doc = $text] $reason,)*
        }

        impl Reason {
            /// Returns the reason's name in the API, and its description for users.
            pub fn describe(self) -> (&'static str, &'static str) {
                match self {
                    $(Self::$reason => ($name, $text),)*
                }
            }
        }
    };
}

reasons! {
    Inherited "inherited" "the peer had this source before the cell's owner started",
    Joined "joined" "the peer has joined this tree",
    Returned "returned" "the peer has come back, or has moved here from a cell that closes",
    ParentLeft "parent_left" "its parent has left",
    Succession "succession" "it has taken the place of a peer that left, to serve that peer's children",
    Switched "switched" "its source failed, and the peer has switched by itself",
    LinkFailed "link_failed" "the link to its parent failed, or one of the two accused the other",
    NoData "no_data" "no data arrived from the parent that it was given",
    ParentLate "parent_late" "its parent's data were late",
    ParentFull "parent_full" "its parent can serve fewer children than before",
    ParentBarred "parent_barred" "its parent may not have children any more",
    Privacy "privacy" "the policy's privacy does not allow its previous parent",
    TooDeep "too_deep" "it was deeper than the policy's max_depth",
    FewerRoots "fewer_roots" "the CDN fed more peers than necessary",
    MoreRoots "more_roots" "the CDN fed fewer peers than the policy's target_roots",
    Relay "relay" "it is a relay, and at least as strong as a root",
    Budget "budget" "one of the CDN's budgets was exceeded",
    Latency "latency" "a part of the tree was too deep for the policy's latency_target_ms",
    Region "region" "its new parent is in its own region",
    Shallower "shallower" "the tree becomes shallower, or stronger peers are higher in it",
    Stripes "stripes" "the track has another number of stripes",
}

impl Forest {
    /// Gives a node the reason of the rule that is being applied.
    pub(super) fn note_reason(&mut self, node: NodeRef) {
        if self.reasons.len() <= node.index() {
            self.reasons.resize(node.index() + 1, Reason::Inherited);
        }
        self.reasons[node.index()] = self.reason;
    }

    pub(crate) fn reason_of(&self, node: NodeRef) -> Reason {
        self.reasons.get(node.index()).copied().unwrap_or(Reason::Inherited)
    }
}
