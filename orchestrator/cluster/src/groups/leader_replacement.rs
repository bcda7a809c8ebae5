//! Replaces a killed leader early. It is detected by its connections instead of by its silence.
//!
//! When a process is killed, its connections close and its port refuses new ones within
//! milliseconds. The election timeouts are long and take a second. A node that the leader's port
//! refuses drops its lease of exactly the vote under which the leader led, and requests a pre-vote.
//! The pre-vote succeeds only if a majority was refused too, so a single broken link triggers no
//! election. The time from a kill to the next commit is 20 ms instead of 1.1 s.
//!
//! Invariant: a lease is dropped only for a vote that was known before the refusal.
//!
//! Invariant: every campaign ends, either with a new committed vote, or when the leader returns, or
//! after five election timeouts.
//!
//! Because leases are dropped here, reads must use the read index and never a lease.
//!
//! This module has no sockets, no clock and no openraft. Its shell reports events and executes
//! commands.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::groups::{GroupId, RaftNodeId, Timing};

/// The delay between successive candidates, so that the first one usually wins without competition.
pub const STAGGER: Duration = Duration::from_millis(25);
/// The interval between a candidate's requests while the others have not detected the failure yet.
pub const RETRY: Duration = Duration::from_millis(10);

/// The vote that this node has stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SeenVote {
    /// The term of the vote.
    pub term: u64,
    /// The candidate that received it.
    pub candidate: RaftNodeId,
    /// Whether a majority granted the vote, which makes the candidate the leader.
    pub committed: bool,
}

/// A change of the idle connection to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionEvent {
    /// The connection is open, to the same process as before or for the first time.
    Opened,
    /// The connection is open to a different process than before, so the earlier process is dead.
    OpenedToAnother,
    /// The connection broke. This alone proves nothing. The shell reconnects immediately.
    Broken,
    /// The connection broke and a new one was refused, so no process listens there any more.
    Refused,
}

/// A command for the shell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplacementCommand {
    /// Drops this node's lease of exactly this vote.
    DropLease {
        /// The group.
        group: GroupId,
        /// The vote of the lost leader.
        vote: SeenVote,
    },
    /// Requests an election, which begins with a pre-vote.
    Elect {
        /// The group.
        group: GroupId,
    },
}

/// The engine. Each node has one for all of its groups. Times are relative to any fixed moment.
#[derive(Debug)]
pub struct LeaderReplacement {
    me: RaftNodeId,
    timing: Timing,
    groups: BTreeMap<GroupId, Watched>,
    commands: VecDeque<ReplacementCommand>,
}

#[derive(Debug, Default)]
struct Watched {
    vote: Option<SeenVote>,
    voters: Vec<RaftNodeId>,
    campaign: Option<Campaign>,
}

#[derive(Debug)]
struct Campaign {
    gone: RaftNodeId,
    next: Duration,
    until: Duration,
}

impl LeaderReplacement {
    /// Creates an engine without groups or connections.
    #[must_use]
    pub fn new(me: RaftNodeId, timing: Timing) -> Self {
        LeaderReplacement { me, timing, groups: BTreeMap::new(), commands: VecDeque::new() }
    }

    /// Sets the voters of a group, in any order. The group is known from then on.
    pub fn handle_voters(&mut self, group: GroupId, mut voters: Vec<RaftNodeId>) {
        voters.sort_unstable();
        self.groups.entry(group).or_default().voters = voters;
    }

    /// Records the vote that this node has stored in a group.
    pub fn handle_vote(&mut self, group: GroupId, vote: SeenVote, now: Duration) {
        let watched = self.groups.entry(group).or_default();
        if watched.vote == Some(vote) {
            return;
        }
        watched.vote = Some(vote);
        let Some(campaign) = &mut watched.campaign else {
            return;
        };
        if vote.committed && vote.candidate != campaign.gone {
            watched.campaign = None;
        } else {
            // There is a candidate already, and its votes are being written to disks.
            campaign.next = now
                + self.timing.election / 2
                + stagger(self.me, group, campaign.gone, &watched.voters);
        }
    }

    /// Handles a change of the connection to another node.
    pub fn handle_connection(&mut self, node: RaftNodeId, event: ConnectionEvent, now: Duration) {
        match event {
            ConnectionEvent::Broken => {}
            ConnectionEvent::Opened => {
                for watched in self.groups.values_mut() {
                    watched.campaign.take_if(|campaign| campaign.gone == node);
                }
            }
            ConnectionEvent::Refused | ConnectionEvent::OpenedToAnother => {
                self.leader_gone(node, now)
            }
        }
    }

    /// Performs what is due at `now`.
    pub fn handle_timeout(&mut self, now: Duration) {
        for (&group, watched) in &mut self.groups {
            let Some(campaign) = &mut watched.campaign else {
                continue;
            };
            if now >= campaign.until {
                watched.campaign = None;
                continue;
            }
            if now >= campaign.next {
                let settled = watched.vote.is_some_and(|vote| vote.committed);
                campaign.next = now + if settled { RETRY } else { self.timing.election / 2 };
                self.commands.push_back(ReplacementCommand::Elect { group });
            }
        }
    }

    /// Returns when [`LeaderReplacement::handle_timeout`] must be called next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Duration> {
        let campaigns = self.groups.values().filter_map(|watched| watched.campaign.as_ref());
        campaigns.map(|campaign| campaign.next.min(campaign.until)).min()
    }

    /// Returns the next command, oldest first.
    pub fn poll_command(&mut self) -> Option<ReplacementCommand> {
        self.commands.pop_front()
    }

    fn leader_gone(&mut self, node: RaftNodeId, now: Duration) {
        for (&group, watched) in &mut self.groups {
            let Some(vote) = watched.vote else { continue };
            let led = vote.committed && vote.candidate == node && node != self.me;
            if !led || watched.campaign.is_some() || !watched.voters.contains(&self.me) {
                continue;
            }
            self.commands.push_back(ReplacementCommand::DropLease { group, vote });
            watched.campaign = Some(Campaign {
                gone: node,
                next: now + stagger(self.me, group, node, &watched.voters),
                until: now + self.timing.election * 5,
            });
        }
        self.handle_timeout(now);
    }
}

/// Returns how long this node waits before it becomes a candidate. The order of the candidates
/// depends on the group, so that the groups of a dead node spread over the remaining nodes.
fn stagger(me: RaftNodeId, group: GroupId, gone: RaftNodeId, voters: &[RaftNodeId]) -> Duration {
    let alive: Vec<RaftNodeId> = voters.iter().copied().filter(|voter| *voter != gone).collect();
    let Some(place) = alive.iter().position(|voter| *voter == me) else {
        return STAGGER;
    };
    let first = group.0 as usize % alive.len();
    let rank = (place + alive.len() - first) % alive.len();
    STAGGER * u32::try_from(rank).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const G: GroupId = GroupId(2);
    const ELECTION: Duration = Duration::from_millis(150);
    const CAMPAIGN_TIMEOUT: Duration = Duration::from_millis(1_500);

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn leads(candidate: RaftNodeId, term: u64) -> SeenVote {
        SeenVote { term, candidate, committed: true }
    }

    fn engine(me: RaftNodeId, leader: RaftNodeId) -> LeaderReplacement {
        let mut engine = LeaderReplacement::new(me, Timing::default());
        engine.handle_voters(G, vec![3, 1, 2]);
        engine.handle_vote(G, leads(leader, 4), ms(0));
        engine
    }

    fn drain(engine: &mut LeaderReplacement) -> Vec<ReplacementCommand> {
        std::iter::from_fn(|| engine.poll_command()).collect()
    }

    #[test]
    fn a_broken_connection_alone_has_no_effect() {
        let mut engine = engine(2, 1);
        engine.handle_connection(1, ConnectionEvent::Broken, ms(10));
        engine.handle_connection(1, ConnectionEvent::Opened, ms(12));
        assert_eq!((drain(&mut engine), engine.poll_timeout()), (vec![], None));
    }

    #[test]
    fn a_refused_connection_to_a_follower_has_no_effect() {
        let mut engine = engine(2, 1);
        engine.handle_connection(3, ConnectionEvent::Refused, ms(10));
        assert_eq!((drain(&mut engine), engine.poll_timeout()), (vec![], None));
    }

    #[test]
    fn a_refused_leader_is_replaced_in_the_order_of_ranks() {
        // The remaining voters are 2 and 3. In group 2 the first of them is the first candidate.
        let mut first = engine(2, 1);
        first.handle_connection(1, ConnectionEvent::Refused, ms(10));
        let drop = ReplacementCommand::DropLease { group: G, vote: leads(1, 4) };
        assert_eq!(drain(&mut first), vec![drop, ReplacementCommand::Elect { group: G }]);
        assert_eq!(first.poll_timeout(), Some(ms(10) + RETRY));

        let mut second = engine(3, 1);
        second.handle_connection(1, ConnectionEvent::Refused, ms(10));
        assert_eq!(drain(&mut second), vec![drop]);
        assert_eq!(second.poll_timeout(), Some(ms(10) + STAGGER));
        second.handle_vote(G, leads(2, 5), ms(20));
        assert_eq!((drain(&mut second), second.poll_timeout()), (vec![], None));
    }

    #[test]
    fn the_first_candidate_differs_from_group_to_group() {
        let voters = [1, 2, 3];
        assert_eq!(stagger(2, GroupId(2), 1, &voters), ms(0));
        assert_eq!(stagger(2, GroupId(3), 1, &voters), STAGGER);
        assert_eq!(stagger(3, GroupId(3), 1, &voters), ms(0));
    }

    #[test]
    fn a_candidate_is_asked_until_the_vote_changes_and_then_has_time() {
        let mut engine = engine(2, 1);
        engine.handle_connection(1, ConnectionEvent::Refused, ms(10));
        engine.handle_timeout(ms(20));
        engine.handle_timeout(ms(30));
        let elections = drain(&mut engine).len() - 1;
        assert_eq!(elections, 3);
        engine.handle_vote(G, SeenVote { term: 5, candidate: 2, committed: false }, ms(31));
        engine.handle_timeout(ms(41));
        assert_eq!(drain(&mut engine), vec![]);
        assert_eq!(engine.poll_timeout(), Some(ms(31) + ELECTION));
        engine.handle_timeout(ms(31) + ELECTION);
        assert_eq!(drain(&mut engine), vec![ReplacementCommand::Elect { group: G }]);
    }

    #[test]
    fn a_leader_that_accepts_connections_again_is_not_replaced() {
        let mut engine = engine(3, 1);
        engine.handle_connection(1, ConnectionEvent::Refused, ms(10));
        drain(&mut engine);
        engine.handle_connection(1, ConnectionEvent::Opened, ms(15));
        engine.handle_timeout(ms(100));
        assert_eq!((drain(&mut engine), engine.poll_timeout()), (vec![], None));
    }

    #[test]
    fn a_leader_that_has_restarted_is_replaced() {
        let mut engine = engine(2, 1);
        engine.handle_connection(1, ConnectionEvent::OpenedToAnother, ms(10));
        assert_eq!(drain(&mut engine).len(), 2);
    }

    #[test]
    fn a_campaign_ends_and_a_later_refusal_begins_a_new_one() {
        let mut engine = engine(2, 1);
        engine.handle_connection(1, ConnectionEvent::Refused, ms(0));
        engine.handle_timeout(CAMPAIGN_TIMEOUT);
        drain(&mut engine);
        assert_eq!(engine.poll_timeout(), None);
        engine.handle_connection(1, ConnectionEvent::Refused, CAMPAIGN_TIMEOUT + ms(1));
        assert_eq!(drain(&mut engine).len(), 2);
    }

    #[test]
    fn a_learner_does_not_campaign() {
        let mut engine = engine(9, 1);
        engine.handle_connection(1, ConnectionEvent::Refused, ms(0));
        assert_eq!(drain(&mut engine), vec![]);
    }
}
