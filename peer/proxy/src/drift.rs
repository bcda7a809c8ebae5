//! Notices that a playlist lists the known segments under other sequence numbers.
//!
//! Servers behind a load balancer may count differently. That is no restart of the packager, after which
//! the player would get the whole window again.

use std::time::Duration;

use espalier_media::hls::{MediaPlaylist, Segment};
use espalier_media::{Descriptor, ObjectKey};

use crate::listing::{LAG, Listing};
use crate::urls::file_name;
use crate::whole_ms;

/// For so many target durations after its last new segment, a playlist cannot have used a name again.
const RECENT: u32 = 3;

/// Returns what must be added to a playlist's numbers so that they continue the listed ones.
pub(crate) fn measure(listing: &Listing, playlist: &MediaPlaylist, now: Duration) -> Option<i64> {
    let known = || listing.segments().filter(|known| known.key.epoch == listing.run.epoch);
    let (anchor, listed) =
        known().rev().take(usize::try_from(LAG).ok()? + 1).find_map(|known| {
            Some((known, playlist.segments.iter().rfind(|listed| is_same(known, listed))?))
        })?;
    let drift = anchor.key.sequence.checked_signed_diff(listed.sequence)?;
    if drift == listing.drift {
        return Some(drift);
    }
    // Some packagers use names in a cycle, or tell their segments apart by the folder or the query.
    let is_unique = known().filter(|known| is_same(known, listed)).count() == 1
        && playlist.segments.iter().filter(|listed| is_same(anchor, listed)).count() == 1;
    let all_agree = playlist.segments.iter().all(|listed| {
        let Some(sequence) = listed.sequence.checked_add_signed(drift) else { return false };
        let key = ObjectKey { sequence, ..anchor.key };
        listing.objects.get(&key).is_none_or(|known| is_same(known, listed))
    });
    let is_recent = now < listing.grown_at? + listing.target * RECENT;
    (is_unique && all_agree && is_recent).then_some(drift)
}

/// Adds a drift to all numbers of a playlist.
pub(crate) fn apply(drift: i64, playlist: &mut MediaPlaylist) {
    let segments = playlist.segments.iter_mut().map(|segment| &mut segment.sequence);
    let parts = playlist.parts.iter_mut().map(|part| &mut part.sequence);
    for sequence in segments.chain(parts).chain([&mut playlist.media_sequence]) {
        *sequence = sequence.saturating_add_signed(drift);
    }
}

fn is_same(known: &Descriptor, listed: &Segment) -> bool {
    let dates = known.program_date_time_ms.zip(listed.program_date_time_ms);
    known.byte_range == listed.byte_range
        && dates.is_none_or(|(one, other)| one.abs_diff(other) < whole_ms(listed.duration) / 2)
        && file_name(&known.uri) == file_name(&listed.uri)
}
