//! The queue of future events.
//!
//! Invariant: events are returned in the order of their times, and those of one millisecond in the
//! order in which they were added.

use std::collections::BTreeMap;

/// All future events by their times in milliseconds.
#[derive(Debug)]
pub(crate) struct EventQueue<T> {
    /// All events before this time have been taken.
    now: u32,
    events: BTreeMap<u32, Vec<T>>,
}

impl<T> EventQueue<T> {
    pub(crate) fn new() -> Self {
        Self { now: 0, events: BTreeMap::new() }
    }

    /// Schedules an event. An event in the past is due at once.
    pub(crate) fn add(&mut self, at: u32, what: T) {
        self.events.entry(at.max(self.now)).or_default().push(what);
    }

    /// Finds the next time that has events. If it is not after `end`, moves these events into `due`
    /// and returns the time.
    pub(crate) fn take_next(&mut self, end: u32, due: &mut Vec<T>) -> Option<u32> {
        let next = self.events.first_entry().filter(|next| *next.key() <= end);
        let Some(next) = next else {
            self.now = self.now.max(end.saturating_add(1));
            return None;
        };
        let (at, events) = next.remove_entry();
        due.extend(events);
        self.now = at;
        Some(at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use espalier_peer_network::SimRng;
    use std::collections::BTreeMap;

    #[test]
    fn events_are_returned_once_and_in_order() {
        for seed in 0..20 {
            let mut rng = SimRng::new(seed);
            let mut event_queue = EventQueue::new();
            let mut expected: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
            let (mut now, mut number) = (0_u32, 0_u32);
            for _ in 0..3_000 {
                for _ in 0..rng.below(5) {
                    let reach =
                        [3, 5_000, 20_000_000, 500_000_000][usize::try_from(rng.below(4)).unwrap()];
                    let at = now + u32::try_from(rng.below(reach)).unwrap();
                    event_queue.add(at, number);
                    expected.entry(at).or_default().push(number);
                    number += 1;
                }
                let end = now + u32::try_from(rng.below(100_000)).unwrap();
                let mut due = Vec::new();
                let at = event_queue.take_next(end, &mut due);
                let first = expected.first_key_value().map(|(at, _)| *at).filter(|at| *at <= end);
                assert_eq!(at, first, "seed {seed}");
                let mut wanted = first.map_or(Vec::new(), |at| expected.remove(&at).unwrap());
                due.sort_unstable();
                wanted.sort_unstable();
                assert_eq!(due, wanted, "seed {seed}");
                now = at.unwrap_or(end + 1);
            }
        }
    }
}
