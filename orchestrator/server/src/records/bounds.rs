//! What a viewer can have measured, given the time that has passed and the stream's rates.

use core::time::Duration;

use espalier_proto::v1::{Measurement, PlaybackTotals};
use espalier_signer::SignerHandle;

use crate::node::metrics;

/// The rate of a stream that declares none and has not been measured, in bit/s.
const UNKNOWN_BPS: u64 = 20_000_000;
/// A still picture may have been measured, so no stream counts as slower than this.
const LEAST_BPS: u64 = 4_000_000;
/// How much a player may load ahead, in ms.
const BUFFER_MS: u64 = 30_000;
/// A measurement covers a minute, or more if the timers of a hidden tab are late.
const LONGEST_MS: u64 = 180_000;
const LONGEST_SESSION_MS: u64 = 7 * 86_400_000;
/// The most copies that a viewer sends.
const MOST_COPIES: u64 = 16;

/// The bounds for the viewers of one stream.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds {
    /// Twice the rate of the largest rendition, for sound, peaks and repeated requests.
    bytes_per_ms: u64,
}

impl Bounds {
    pub(crate) fn of(signer: &SignerHandle) -> Self {
        let declared =
            signer.master().into_iter().flat_map(|it| it.tracks).map(|it| it.bandwidth_bps);
        let measured = signer.status().tracks.into_iter().map(|it| it.rate_bps);
        let bps = declared.chain(measured).max().filter(|it| *it > 0).unwrap_or(UNKNOWN_BPS);
        Self { bytes_per_ms: bps.max(LEAST_BPS) / 4_000 }
    }

    /// Returns the time that a measurement covers. One that is impossible is counted instead.
    pub(crate) fn admit(self, measured: &Measurement) -> Option<Duration> {
        let (before, after) =
            (measured.before.unwrap_or_default(), measured.after.unwrap_or_default());
        let is_possible = self.allow(&before, &after, LONGEST_MS)
            && (!measured.last
                || self.allow(&PlaybackTotals::default(), &after, LONGEST_SESSION_MS))
            && after.first_frame_ms <= LONGEST_MS
            && u64::from(measured.latency_ms) <= LONGEST_SESSION_MS
            && measured.bitrate_bps / 8_000 <= self.bytes_per_ms;
        if !is_possible {
            metrics::measurement_dropped();
        }
        is_possible.then(|| Duration::from_millis(after.age_ms.saturating_sub(before.age_ms)))
    }

    fn allow(self, before: &PlaybackTotals, after: &PlaybackTotals, longest_ms: u64) -> bool {
        let rise =
            |of: fn(&PlaybackTotals) -> u64| u128::from(of(after).saturating_sub(of(before)));
        let ms = rise(|it| it.age_ms);
        let bytes = (ms + u128::from(BUFFER_MS)) * u128::from(self.bytes_per_ms);
        ms <= longest_ms.into()
            && rise(|it| it.watched_ms) + rise(|it| it.stall_ms) <= ms + 2_000
            && rise(|it| it.stalls) <= 1 + ms / 500
            && rise(|it| it.bytes_from_cdn) + rise(|it| it.bytes_from_peers) <= bytes
            && rise(|it| it.bytes_to_peers) <= bytes * u128::from(MOST_COPIES)
    }
}
