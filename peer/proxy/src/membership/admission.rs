//! Decides when a viewer checks in at the origin's budget, and what it says.
//!
//! Invariant: a viewer that gets no answer plays, and shares if it may.
//!
//! Unlike a page, a native viewer cannot lower its rendition.

use std::time::Duration;

/// How long a viewer does without an answer before it joins.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a viewer that the node does not count looks whether it has joined or left the trees.
const SETTLED_INTERVAL: Duration = Duration::from_secs(5);
/// How often a viewer that has never called looks whether it may.
const FIRST_INTERVAL: Duration = Duration::from_secs(1);

/// What the viewer has agreed to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consent {
    /// To play from the CDN alone.
    Off,
    /// To receive from other viewers.
    Receive,
    /// To send to them too.
    Share,
}

/// What a viewer would give the trees.
#[derive(Debug, Clone, Copy)]
pub struct Offer {
    /// What it has agreed to.
    pub consent: Consent,
    /// The upload that its session would begin with.
    pub upload_bps: u64,
    /// Whether it is a phone or a tablet.
    pub is_mobile: bool,
}

/// What the shell knows of its viewer.
#[derive(Debug, Clone, Copy)]
pub struct Visitor {
    /// What it would give the trees.
    pub offer: Offer,
    /// Whether a node may learn of it without consent, because it is measured anyway.
    pub is_known: bool,
    /// Whether its player plays.
    pub is_watching: bool,
    /// Whether it has a session.
    pub has_session: bool,
    /// Whether it receives nothing, even with a session.
    pub is_paused: bool,
    /// What keeps it outside the trees, as in `CheckInRequest.outside`.
    pub obstacle: Option<&'static str>,
    /// The media bytes that its player has got from the CDN.
    pub bytes_from_cdn: u64,
    /// The rate of its player's last download.
    pub download_bps: u64,
}

/// What a viewer says. `CheckInRequest` in `origin.proto` explains the fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the protocol documents them")]
pub struct CheckIn {
    pub agreed: bool,
    pub upload_bps: u64,
    pub admitted: bool,
    pub place: u32,
    pub in_tree: bool,
    pub outside: &'static str,
    pub bytes_from_cdn: u64,
    pub download_bps: u64,
}

/// The answer to a check-in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Verdict {
    /// When to call again. Zero means only when the viewer joins or leaves the trees.
    pub again: Duration,
    /// Whether the viewer should share.
    pub is_needed: bool,
    /// Its place in the waiting room, from 1. With 0 it may play.
    pub place: u32,
}

impl Verdict {
    /// Returns whether the viewer is in the waiting room.
    #[must_use]
    pub fn is_waiting(self) -> bool {
        self.place > 0
    }

    /// Returns whether the viewer should be in the trees.
    #[must_use]
    pub fn shares(self) -> bool {
        self.is_needed && !self.is_waiting()
    }
}

/// A viewer's side of its check-ins.
#[derive(Debug, Default)]
pub struct Admission {
    /// `None` until a node has answered, or failed to.
    verdict: Option<Verdict>,
    said: Option<CheckIn>,
}

impl Admission {
    /// Returns what to say, if a call is due.
    pub fn check_in(&mut self, visitor: &Visitor) -> Option<CheckIn> {
        let agreed = visitor.offer.consent != Consent::Off;
        let may_call = agreed || visitor.is_known;
        let counts = visitor.is_watching || self.verdict.is_none_or(Verdict::is_waiting);
        if !may_call || !counts || self.is_settled(visitor) {
            return None;
        }
        let reported_bytes = self.said.map_or(0, |said| said.bytes_from_cdn);
        let has_downloaded = visitor.bytes_from_cdn > reported_bytes;
        Some(*self.said.insert(CheckIn {
            agreed,
            upload_bps: visitor.offer.offered_bps(),
            admitted: self.verdict.is_some_and(|verdict| !verdict.is_waiting()),
            place: self.verdict.map_or(0, |verdict| verdict.place),
            in_tree: visitor.has_session && !visitor.is_paused,
            outside: visitor.outside(),
            bytes_from_cdn: visitor.bytes_from_cdn,
            download_bps: if has_downloaded { visitor.download_bps } else { 0 },
        }))
    }

    /// Returns when to look again whether a call is due.
    #[must_use]
    pub fn poll_interval(&self) -> Duration {
        match self.verdict {
            None => FIRST_INTERVAL,
            Some(Verdict { again: Duration::ZERO, .. }) => SETTLED_INTERVAL,
            Some(Verdict { again, .. }) => again,
        }
    }

    /// A node that counts no others still wants to know when the viewer joins or leaves the trees.
    fn is_settled(&self, visitor: &Visitor) -> bool {
        self.verdict.is_some_and(|verdict| verdict.again.is_zero())
            && self.said.is_some_and(|said| said.outside == visitor.outside())
    }

    /// Takes the answer, or `None` if none came. Returns the verdict to follow.
    pub fn answered(&mut self, answer: Option<Verdict>) -> Verdict {
        let unknown = Verdict { again: Duration::ZERO, is_needed: true, place: 0 };
        let unchanged = Verdict { place: 0, ..self.verdict.unwrap_or(unknown) };
        *self.verdict.insert(answer.unwrap_or(unchanged))
    }
}

impl Visitor {
    fn outside(&self) -> &'static str {
        if self.has_session {
            return "";
        }
        let has_agreed = self.offer.consent != Consent::Off;
        self.obstacle.unwrap_or(if has_agreed { "no_session" } else { "no_consent" })
    }
}

impl Offer {
    /// The node prefers viewers that offer more, and counts on their upload. Most policies let no phone serve.
    fn offered_bps(self) -> u64 {
        if self.consent == Consent::Share && !self.is_mobile { self.upload_bps } else { 0 }
    }
}
