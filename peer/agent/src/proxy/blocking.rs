//! Holds a blocking reload (RFC 8216bis, section 6.2.5.2) where the origin does not.
//!
//! If the segment does not come, the player gets the current playlist instead of an error, because hls.js
//! gives up after three errors.

use std::time::Duration;

use espalier_media::ObjectKind;
use reqwest::StatusCode;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{Asked, Proxy};
use crate::cdn::CdnError;
use crate::store::Store;

/// For how many target durations a request is held.
const HELD: u32 = 3;
/// How many segments after the newest one a request may wait for.
const MAX_AHEAD: u64 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reload {
    Ready,
    Early,
    Invalid,
}

/// Judges a request's query by the number of the newest segment in the player's playlist.
fn judge(query: &str, newest: u64) -> Reload {
    match query.split('&').find_map(awaited) {
        None if query.split('&').any(|pair| pair.starts_with("_HLS_part=")) => Reload::Invalid,
        Some(number) if number > newest.saturating_add(MAX_AHEAD) => Reload::Invalid,
        Some(number) if number > newest => Reload::Early,
        Some(_) | None => Reload::Ready,
    }
}

/// Parses the parameter that names the segment for which a blocking reload waits.
pub(super) fn awaited(parameter: &str) -> Option<u64> {
    parameter.strip_prefix("_HLS_msn=")?.parse().ok()
}

impl Proxy {
    /// Returns a media playlist for the player, once it lists what the player waits for.
    pub(super) async fn held_playlist(
        &self,
        name: &str,
        asked: &Asked,
    ) -> Result<String, CdnError> {
        let began = Instant::now();
        let mut text = self.current_playlist(name, asked).await?;
        let poll = asked.without(&["_HLS_msn=", "_HLS_part="]);
        while !text.contains("CAN-BLOCK-RELOAD=YES") {
            let Some((newest, target)) = self.live_edge(name) else { break };
            let until = began + target * HELD;
            match judge(&asked.query, newest) {
                Reload::Invalid => return Err(CdnError::Status(StatusCode::BAD_REQUEST)),
                Reload::Early if Instant::now() < until => {}
                Reload::Early | Reload::Ready => break,
            }
            // Players poll an unchanged playlist at this interval too.
            let next_poll = until.min(Instant::now() + target / 2);
            if timeout_at(next_poll, self.await_signed_segment(name)).await == Ok(None) {
                sleep_until(next_poll).await;
            }
            text = self.current_playlist(name, &poll).await?;
        }
        Ok(text)
    }

    /// Returns the player's number of the newest segment and the target duration, unless the playlist has
    /// ended.
    fn live_edge(&self, name: &str) -> Option<(u64, Duration)> {
        let state = self.state();
        let listing = &state.catalogue.renditions.get(name)?.listing;
        let newest = listing.newest().filter(|_| !listing.has_ended)?;
        Some((newest.key.sequence.wrapping_add(listing.shift()), listing.target))
    }

    /// Waits until the signer has seen another segment of a playlist's track, if it has one.
    async fn await_signed_segment(&self, name: &str) -> Option<()> {
        let track = self.state().catalogue.track(name)?.index;
        let mut store = self.state().tree.as_ref()?.store.clone();
        let newest = |store: &Store| {
            store.descriptors(track, ObjectKind::Segment, None).pop().map(|last| last.key)
        };
        let before = newest(&store.borrow());
        store.wait_for(|store| newest(store) != before).await.ok().map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_next_two_segments_are_awaited() {
        for (query, expected) in [
            ("", Reload::Ready),
            ("_HLS_msn=7", Reload::Ready),
            ("_HLS_msn=8&_HLS_part=0", Reload::Early),
            ("token=1&_HLS_msn=9", Reload::Early),
            ("_HLS_msn=10", Reload::Invalid),
            ("_HLS_part=0", Reload::Invalid),
        ] {
            assert_eq!(judge(query, 7), expected, "{query}");
        }
    }
}
