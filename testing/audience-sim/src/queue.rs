//! The queue of future events that all simulators use.

use std::collections::BTreeMap;
use std::time::Duration;

/// Scheduled events. Those at the same time keep the order in which they were added.
#[derive(Debug)]
pub struct EventQueue<Event, Time = Duration> {
    /// By time and serial number.
    events: BTreeMap<(Time, u64), Event>,
    serial: u64,
}

impl<Event, Time> Default for EventQueue<Event, Time> {
    fn default() -> Self {
        Self { events: BTreeMap::new(), serial: 0 }
    }
}

impl<Event, Time: Ord + Copy> EventQueue<Event, Time> {
    /// Schedules an event.
    pub fn add(&mut self, at: Time, event: Event) {
        let serial = self.next_serial();
        self.events.insert((at, serial), event);
    }

    /// Returns a number that is unique in this queue.
    pub(crate) fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// Returns the time of the next event.
    pub fn next_time(&self) -> Option<Time> {
        self.events.first_key_value().map(|((at, _), _)| *at)
    }

    /// Removes and returns the next event that is due by `end`.
    pub fn take(&mut self, end: Time) -> Option<(Time, Event)> {
        let next = self.events.first_entry().filter(|next| next.key().0 <= end)?;
        let ((at, _), event) = next.remove_entry();
        Some((at, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_returned_once_and_in_order() {
        let mut queue = EventQueue::default();
        for (at, event) in [(2, 'c'), (3, 'a'), (1, 'd'), (2, 'b')] {
            queue.add(at, event);
        }
        let due: Vec<_> = std::iter::from_fn(|| queue.take(2)).collect();
        assert_eq!(due, [(1, 'd'), (2, 'c'), (2, 'b')]);
        assert_eq!(queue.next_time(), Some(3));
    }
}
