//! The planner's decisions, and new settings, on their way to the log.
//!
//! Operations that arise while earlier proposals are open are proposed together: at most
//! [`MAX_OPS`] in one proposal, and at most [`MAX_PROPOSALS`] open proposals at a time. New
//! settings do not wait, because their caller needs the proposal. Outcomes are returned in the
//! order of the proposals.
//!
//! Invariant: new settings are in one proposal with the operation before them. If their policy is
//! new, that is the plan for it.

use std::collections::VecDeque;

use crate::state::ShardOp;

/// The most open proposals of one cell.
const MAX_PROPOSALS: usize = 4;
/// The most operations in one proposal, not counting settings at its end.
const MAX_OPS: usize = 64;

/// The operations that are not proposed yet, and the open proposals.
#[derive(Debug, Default)]
pub(super) struct ProposalQueue {
    waiting: VecDeque<ShardOp>,
    proposed: VecDeque<Proposal>,
    last: u64,
}

#[derive(Debug)]
struct Proposal {
    id: u64,
    /// The number of the planner's entries.
    entries: usize,
    outcome: Option<Option<u64>>,
}

impl ProposalQueue {
    pub(super) fn push(&mut self, op: ShardOp) {
        self.waiting.push_back(op);
    }

    /// Returns the next proposal and its number, which [`Self::finish`] needs.
    pub(super) fn propose(&mut self) -> Option<(u64, Vec<ShardOp>)> {
        let urgent = self.waiting.back().is_some_and(is_update);
        if self.waiting.is_empty() || self.proposed.len() >= MAX_PROPOSALS && !urgent {
            return None;
        }
        let count = self.waiting.len().min(MAX_OPS);
        let settings = usize::from(self.waiting.get(count).is_some_and(is_update));
        let ops: Vec<_> = self.waiting.drain(..count + settings).collect();
        self.last += 1;
        self.proposed.push_back(Proposal {
            id: self.last,
            entries: ops.iter().filter(|op| matches!(op, ShardOp::Decide { .. })).count(),
            outcome: None,
        });
        Some((self.last, ops))
    }

    /// Records a proposal's log index; `None`: it failed. A proposal that was cleared is ignored.
    pub(super) fn finish(&mut self, id: u64, index: Option<u64>) {
        if let Some(proposal) = self.proposed.iter_mut().find(|proposal| proposal.id == id) {
            proposal.outcome = Some(index);
        }
    }

    /// Removes the oldest proposal if its outcome is known. Returns the outcome and the number of
    /// entries.
    pub(super) fn pop(&mut self) -> Option<(Option<u64>, usize)> {
        let outcome = self.proposed.front()?.outcome?;
        let proposal = self.proposed.pop_front()?;
        Some((outcome, proposal.entries))
    }

    /// Whether there is a proposal whose outcome has not been handled yet.
    pub(super) fn are_open(&self) -> bool {
        !self.proposed.is_empty()
    }

    /// Whether there are no operations and no open proposals.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.proposed.is_empty()
    }

    /// Drops everything, because the planner that decided it was dropped.
    pub(super) fn clear(&mut self) {
        self.waiting.clear();
        self.proposed.clear();
    }
}

fn is_update(op: &ShardOp) -> bool {
    matches!(op, ShardOp::Update { .. })
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::state::Entry;

    fn entry() -> ShardOp {
        ShardOp::Decide { cell: "news".parse().unwrap(), entry: Entry::new(1, Duration::ZERO) }
    }

    fn settings() -> ShardOp {
        ShardOp::Update {
            channel: "news".parse().unwrap(),
            expected_etag: None,
            settings: crate::owner::tests::settings("a"),
        }
    }

    fn next(queue: &mut ProposalQueue) -> Option<(u64, usize)> {
        let (id, ops) = queue.propose()?;
        Some((id, ops.len()))
    }

    #[test]
    fn settings_stay_with_the_plan_before_them_and_are_not_counted_as_an_entry() {
        for (before, proposals) in [(0, vec![1]), (63, vec![64]), (64, vec![65]), (65, vec![64, 2])]
        {
            let mut queue = ProposalQueue::default();
            (0..before).for_each(|_| queue.push(entry()));
            queue.push(settings());
            let proposed = core::iter::from_fn(|| next(&mut queue));
            assert_eq!(proposed.map(|(_, ops)| ops).collect::<Vec<_>>(), proposals);
            (1..=2).for_each(|id| queue.finish(id, Some(id)));
            let committed = core::iter::from_fn(|| queue.pop());
            assert_eq!(committed.map(|(_, entries)| entries).sum::<usize>(), before);
        }
    }

    #[test]
    fn entries_that_wait_are_proposed_together_and_outcomes_come_in_order() {
        let mut queue = ProposalQueue::default();
        assert_eq!(next(&mut queue), None);
        for count in [1, 2, 100, 1, 1] {
            (0..count).for_each(|_| queue.push(entry()));
            if queue.proposed.len() < 3 {
                next(&mut queue).unwrap();
            }
        }
        assert_eq!(next(&mut queue), Some((4, 38)));
        queue.push(entry());
        assert_eq!(next(&mut queue), None, "four are on their way");
        queue.push(settings());
        assert_eq!(next(&mut queue), Some((5, 2)), "settings do not wait");
        queue.finish(2, Some(8));
        assert_eq!(queue.pop(), None, "the first has no outcome yet");
        queue.finish(1, Some(7));
        assert_eq!(queue.pop(), Some((Some(7), 1)));
        assert_eq!(queue.pop(), Some((Some(8), 2)));
        queue.push(entry());
        assert_eq!(next(&mut queue), Some((6, 1)));
        queue.finish(3, None);
        assert_eq!(queue.pop(), Some((None, 64)));
        queue.clear();
        queue.finish(4, Some(9));
        assert_eq!((queue.pop(), queue.are_open()), (None, false));
    }
}
