//! Measures when objects arrive at peers.
//!
//! The latency of a segment is the time from its publication on nginx until a peer has verified its
//! last byte. The lateness is the latency above the peer's usual latency. It shows the effect of a
//! fault.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};

use crate::origin::Origin;
use crate::statistics::{float_ms, median};
use crate::stats::{ObjectRecord, Stats};

/// The arrival of a segment at a peer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Arrival {
    /// Media sequence number.
    pub sequence: u64,
    /// When nginx was first able to serve the segment, in milliseconds since the Unix epoch.
    pub appeared_ms: i64,
    /// When the peer had verified the first chunk, in milliseconds since the Unix epoch.
    pub first_chunk_ms: i64,
    /// When the peer had verified the last chunk, in milliseconds since the Unix epoch.
    pub completed_ms: i64,
}

impl Arrival {
    /// Returns the time from the publication to the last verified chunk, in milliseconds.
    #[must_use]
    pub fn latency_ms(&self) -> f64 {
        float_ms(self.completed_ms - self.appeared_ms)
    }

    /// Returns the time from the first to the last verified chunk, in milliseconds.
    #[must_use]
    pub fn transfer_ms(&self) -> f64 {
        float_ms(self.completed_ms - self.first_chunk_ms)
    }
}

/// Returns the arrivals of a rendition's segments at a peer, by media sequence number.
#[must_use]
pub fn arrivals(
    stats: &Stats,
    track: &str,
    origin: &Origin,
    rendition: &str,
) -> BTreeMap<u64, Arrival> {
    let segments =
        stats.objects.iter().filter(|object| object.track == track && object.is_segment());
    let arrival = |object: &ObjectRecord| {
        let published = origin.segment(rendition, object.sequence)?;
        let arrival = Arrival {
            sequence: object.sequence,
            appeared_ms: published.appeared_ms,
            first_chunk_ms: object.first_chunk_unix_ms,
            completed_ms: object.completed_unix_ms,
        };
        Some((object.sequence, arrival))
    };
    segments.filter_map(arrival).collect()
}

/// Returns the greatest lateness of the segments that were published in `[from_ms, to_ms)`, in
/// milliseconds.
///
/// The usual latency is the median of the segments that were published in the `before_ms`
/// milliseconds before `from_ms`. The result is negative if all segments arrived earlier than
/// usual.
///
/// # Errors
/// When one of the two periods has no segments.
pub fn worst_lateness_ms(
    arrivals: &BTreeMap<u64, Arrival>,
    from_ms: i64,
    to_ms: i64,
    before_ms: i64,
) -> Result<f64> {
    let latencies = |from, to| -> Vec<f64> {
        let within = arrivals.values().filter(|arrival| (from..to).contains(&arrival.appeared_ms));
        within.map(Arrival::latency_ms).collect()
    };
    let usual =
        median(&latencies(from_ms - before_ms, from_ms)).context("no arrivals before the fault")?;
    let during = latencies(from_ms, to_ms);
    let worst =
        during.iter().copied().max_by(f64::total_cmp).context("no arrivals after the fault")?;
    Ok(worst - usual)
}

/// Returns the sequence numbers that are missing between the first and the last arrival.
#[must_use]
pub fn gaps(arrivals: &BTreeMap<u64, Arrival>) -> Vec<u64> {
    let (Some(first), Some(last)) = (arrivals.keys().next(), arrivals.keys().next_back()) else {
        return Vec::new();
    };
    (*first..=*last).filter(|sequence| !arrivals.contains_key(sequence)).collect()
}

#[cfg(test)]
mod tests {
    use super::{Arrival, gaps, worst_lateness_ms};

    #[test]
    fn lateness_is_above_the_usual() {
        let arrival = |sequence: u64, appeared_ms, latency| {
            let arrival = Arrival {
                sequence,
                appeared_ms,
                first_chunk_ms: appeared_ms,
                completed_ms: appeared_ms + latency,
            };
            (sequence, arrival)
        };
        let all = [
            arrival(1, 0, 100),
            arrival(2, 2000, 140),
            arrival(3, 4000, 100),
            arrival(5, 6000, 900),
            arrival(6, 8000, 100),
        ]
        .into_iter()
        .collect();
        assert_eq!(worst_lateness_ms(&all, 5000, 10_000, 5000).unwrap(), 800.0);
        assert!(worst_lateness_ms(&all, 20_000, 30_000, 5000).is_err());
        assert_eq!(gaps(&all), [4]);
    }
}
