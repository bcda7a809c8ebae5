//! Finds in the tree what the player requests.
//!
//! An object must have the place in the stream that the player's playlist gives it. If its address is
//! another one, samples must also show that it has the same bytes. The engine decides when the CDN is
//! asked for it.

use std::cmp::Ordering;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use espalier_media::{Descriptor, ObjectKind, TrackIndex, dash};
use futures::stream::{self, BoxStream, StreamExt as _};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::catalogue::{Kind, Requested};
use crate::entry::SAME_DATE_MS;
use crate::hls::{Served, find, has_same_bytes, readings, wait_for};

/// If the tree is more segments ahead of the player's playlist, the origin has restarted its numbering.
const MOST_AHEAD: u64 = 3;
/// How long a part may take to be signed. Players request it before it exists.
const PART_WAIT: Duration = Duration::from_secs(1);

/// The media of a running agent.
#[derive(Debug, Clone)]
pub(super) struct Tree {
    pub(super) served: Arc<Served>,
    pub(super) left: CancellationToken,
}

pub(super) enum Offer {
    /// The object's length and its bytes, which end early if the tree fails.
    Bytes(u64, BoxStream<'static, io::Result<Bytes>>),
    /// Nobody shares the track, so the signer does not read it.
    Unread,
}

impl Tree {
    /// Returns what the tree has for a request.
    pub(super) async fn offer(&self, track: TrackIndex, requested: &Requested) -> Option<Offer> {
        let (served, own) = (&self.served, &requested.object);
        let usual = if own.kind == Kind::Segment { requested.target } else { PART_WAIT };
        let patience = served.buffer().map_or(usual, |buffer| usual.min(buffer / 2));
        let signed =
            wait_for(served, Instant::now() + patience, || self.look(track, requested)).await??;
        if signed.is_unread {
            return Some(Offer::Unread);
        }
        let key = espalier_media::ObjectKey { track, ..signed.key };
        let pieces = find(served, &key).filter(|all| all.iter().all(|it| it.length() > 0))?;
        let is_signers = (&signed.uri, signed.byte_range) == (&own.uri, own.range);
        served.entry.as_ref()?.is_signers.store(is_signers, Relaxed);
        let watchdog = usual * 2;
        if !is_signers
            && !timeout(watchdog, has_same_bytes(served, &pieces, &own.uri, own.range))
                .await
                .ok()?
        {
            return None;
        }
        let length = pieces.iter().map(|it| it.length()).sum();
        let bytes =
            stream::iter(readings(served, &pieces, &(0..length))).flat_map(|it| it.into_stream());
        let bytes = tokio_stream::StreamExt::timeout(bytes, watchdog).map(|it| it?);
        Some(Offer::Bytes(length, bytes.take_until(self.left.clone().cancelled_owned()).boxed()))
    }

    /// Returns the descriptor of what is requested, or `Some(None)` if none will come. While a track is
    /// unread, its newest descriptor stands for the next.
    fn look(&self, track: TrackIndex, requested: &Requested) -> Option<Option<Descriptor>> {
        let Some(view) = self.served.store.current(track).filter(|it| it.is_taken()) else {
            return Some(None);
        };
        let own = &requested.object;
        let kind = if own.kind == Kind::Segment { ObjectKind::Segment } else { ObjectKind::Part };
        let Some(newest) = view.media().rfind(|it| it.key.kind == kind) else { return Some(None) };
        // Readers of an MPD number its segments themselves.
        let by_date = dash::is_track(&requested.playlist);
        let order = |it: &Descriptor| match (own.kind, it.program_date_time_ms.zip(own.date_ms)) {
            (_, Some((one, other))) if by_date && it.uri != own.uri => {
                ((one - other) / 100).cmp(&0)
            }
            (_, Some((one, other))) if by_date || one.abs_diff(other) > SAME_DATE_MS => {
                ((one - other) / SAME_DATE_MS.cast_signed()).cmp(&0)
            }
            (Kind::Segment, _) => it.key.sequence.cmp(&own.sequence),
            (Kind::Part(part), _) => (it.key.sequence, it.key.part).cmp(&(own.sequence, part)),
            (Kind::After(part), _) if (it.key.sequence, it.key.part) > (own.sequence, part) => {
                Ordering::Equal
            }
            (Kind::After(_), _) => Ordering::Less,
        };
        let is_near = by_date || newest.key.sequence.abs_diff(requested.newest) <= MOST_AHEAD;
        let mut alike = view
            .media()
            .filter(|it| is_near && (it.key.kind, it.key.epoch) == (kind, newest.key.epoch));
        let found = alike.find(|it| order(it).is_eq()).or(newest.is_unread.then_some(newest));
        let may_come =
            is_near && order(newest).is_lt() && self.served.identity.milestones.is_attached();
        (found.is_some() || !may_come).then(|| found.cloned())
    }
}
