//! Measures how fast the uplink sends while it is the bottleneck.
//!
//! Only time during which at least one link is behind counts. A link is behind while more than one
//! chunk waits on it. Data is queued only by this peer, and a link is measured before more data is
//! queued on it. So a link that is behind at one measurement has been behind since the previous
//! one.
//!
//! While all children get data as fast as it arrives, nothing counts: that does not show how much
//! more the uplink could carry.

use core::time::Duration;

/// A link is behind if more bytes than this wait on it, because that is more than one chunk.
pub(crate) const BEHIND: u64 = 64 * 1024;

/// What waited on one link when it was last measured.
#[derive(Debug, Default)]
pub struct LinkBacklog {
    buffered: u64,
    behind: bool,
}

/// The totals over all links.
#[derive(Debug, Default)]
pub struct Backlog {
    /// Bytes sent over all links since the start.
    left: u64,
    /// How many links are behind.
    behind: u32,
    /// When any link was last measured, and the value of `left` at that time.
    last: Option<(Duration, u64)>,
    micros: u64,
    bytes: u64,
}

impl Backlog {
    /// Records that `buffered` bytes wait on a link, and that `added` bytes were queued since its
    /// last measurement.
    pub fn read(&mut self, link: &mut LinkBacklog, buffered: u64, added: u64, now: Duration) {
        let held = link.buffered + added;
        self.left += held.saturating_sub(buffered);
        let was_behind = self.behind > 0;
        let behind = buffered > BEHIND;
        self.behind = self.behind + u32::from(behind) - u32::from(link.behind);
        *link = LinkBacklog { buffered, behind };
        self.count(now, was_behind && self.behind > 0);
    }

    /// Removes a link that is gone. The bytes that waited on it do not count as sent.
    pub fn remove(&mut self, link: &mut LinkBacklog, now: Duration) {
        self.behind -= u32::from(link.behind);
        *link = LinkBacklog::default();
        self.count(now, false);
    }

    fn count(&mut self, now: Duration, behind: bool) {
        if let Some((at, left)) = self.last.filter(|_| behind) {
            let micros = now.saturating_sub(at).as_micros();
            self.micros += u64::try_from(micros).unwrap_or(0);
            self.bytes += self.left - left;
        }
        self.last = Some((now, self.left));
    }

    /// Returns the milliseconds during which at least one link was behind, and the bytes sent in
    /// that time.
    pub fn totals(&self) -> (u64, u64) {
        (self.micros / 1000, self.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHUNK: u64 = 60 * 1024;

    #[test]
    fn a_link_that_keeps_up_counts_nothing() {
        let (mut backlog, mut link, at) =
            (Backlog::default(), LinkBacklog::default(), Duration::from_millis);
        for round in 0..10 {
            backlog.read(&mut link, CHUNK, CHUNK, at(100 * round));
            backlog.read(&mut link, 0, 0, at(100 * round + 20));
        }
        assert_eq!(backlog.totals(), (0, 0));
    }

    #[test]
    fn only_what_leaves_while_a_link_stays_behind_counts() {
        let (mut backlog, mut link, at) =
            (Backlog::default(), LinkBacklog::default(), Duration::from_millis);
        backlog.read(&mut link, 3 * CHUNK, 3 * CHUNK, at(0));
        backlog.read(&mut link, 2 * CHUNK, 0, at(40));
        assert_eq!(backlog.totals(), (40, CHUNK));
        // The link caught up at some point within this interval, so the interval does not count.
        backlog.read(&mut link, CHUNK, 0, at(80));
        assert_eq!(backlog.totals(), (40, CHUNK));
        // The link was not behind until these chunks were queued.
        backlog.read(&mut link, 3 * CHUNK, 2 * CHUNK, at(1080));
        assert_eq!(backlog.totals(), (40, CHUNK));
        backlog.read(&mut link, 2 * CHUNK + 1, 0, at(1090));
        assert_eq!(backlog.totals(), (50, 2 * CHUNK - 1));
    }

    #[test]
    fn bytes_of_other_links_count_too() {
        let (mut backlog, at) = (Backlog::default(), Duration::from_millis);
        let (mut slow, mut fast) = (LinkBacklog::default(), LinkBacklog::default());
        backlog.read(&mut slow, 3 * CHUNK, 3 * CHUNK, at(0));
        backlog.read(&mut fast, CHUNK, CHUNK, at(0));
        backlog.read(&mut fast, 0, 0, at(30));
        backlog.read(&mut slow, 2 * CHUNK, 0, at(30));
        assert_eq!(backlog.totals(), (30, 2 * CHUNK));
    }

    #[test]
    fn a_closed_link_does_not_lag_and_its_queue_was_not_sent() {
        let (mut backlog, mut link, at) =
            (Backlog::default(), LinkBacklog::default(), Duration::from_millis);
        backlog.read(&mut link, 4 * CHUNK, 4 * CHUNK, at(0));
        backlog.remove(&mut link, at(50));
        let mut other = LinkBacklog::default();
        backlog.read(&mut other, CHUNK, CHUNK, at(60));
        backlog.read(&mut other, 0, 0, at(70));
        assert_eq!(backlog.totals(), (0, 0));
    }
}
