//! Streams the bytes of an object to the player, and waits for the chunks that have not arrived.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use espalier_media::ObjectKind;
use espalier_peer_core::Event;
use futures::Stream;
use tokio::time::{Instant, timeout_at};

use super::{BODY_TIMEOUT, Served};
use crate::store::PlayerObject;

/// A reader of a range of an object.
pub(crate) struct Reading {
    served: Arc<Served>,
    object: Arc<PlayerObject>,
    /// The bytes that the player has not received yet.
    range: Range<u64>,
}

impl Reading {
    pub(super) fn new(served: Arc<Served>, object: Arc<PlayerObject>, range: Range<u64>) -> Self {
        Self { served, object, range }
    }

    /// Waits for the next bytes. Returns `false` if they did not arrive in time or will never
    /// arrive.
    pub(super) async fn ready(&mut self) -> bool {
        let mut progress = self.object.progress();
        let mut listed = self.served.store.changes();
        let mut asked = false;
        let mut until = Instant::now() + BODY_TIMEOUT;
        loop {
            // This comes before the checks, so that a change after it ends the wait below.
            let withdrawn = progress.borrow_and_update().withdrawn;
            if self.range.is_empty() || self.can_continue() {
                return true;
            }
            if self.is_lost() || self.object.is_forgotten() {
                return false;
            }
            if withdrawn {
                if !self.renew() {
                    return false;
                }
                progress = self.object.progress();
                asked = false;
                continue;
            }
            if let Some(descriptor) = self.object.descriptor().filter(|_| !asked) {
                let within = self.served.buffer();
                self.served.engine.tell(Event::PlayerWants { object: descriptor.key, within });
                asked = true;
            }
            let is_gone = self.object.is_gone();
            if is_gone && self.is_left_behind() {
                return false;
            }
            let more = tokio::select! {
                more = timeout_at(until, progress.changed()) => more,
                // The peer has left a track when the store lists objects of the other one.
                _ = listed.changed(), if is_gone => continue,
            };
            if !matches!(more, Ok(Ok(()))) {
                return false;
            }
            until = Instant::now() + BODY_TIMEOUT;
        }
    }

    /// Whether the next bytes will never come.
    pub(super) fn is_lost(&self) -> bool {
        self.object.is_lost()
    }

    /// Returns whether there is something to send. A part is sent only when it is complete (RFC
    /// 8216bis, section 6.2.6): players measure the bandwidth with it.
    fn can_continue(&self) -> bool {
        let descriptor = self.object.descriptor();
        let is_part = descriptor.is_some_and(|it| it.key.kind == ObjectKind::Part);
        let has_next = self.object.read(self.range.start).is_some();
        has_next && (!is_part || self.object.is_complete())
    }

    /// Returns the bytes as a stream. An error aborts the response, so that the player notices that
    /// it is incomplete.
    pub(crate) fn into_stream(self) -> impl Stream<Item = io::Result<Bytes>> {
        futures::stream::try_unfold(self, |mut reading| async move {
            if reading.range.is_empty() {
                return Ok(None);
            }
            if !reading.ready().await {
                return Err(io::Error::other("the object's bytes did not arrive"));
            }
            let bytes =
                reading.take().ok_or_else(|| io::Error::other("the object is no longer stored"))?;
            Ok(Some((bytes, reading)))
        })
    }

    /// Returns the next bytes and removes them from the range.
    fn take(&mut self) -> Option<Bytes> {
        let mut bytes = self.object.read(self.range.start)?;
        let left = usize::try_from(self.range.end - self.range.start).unwrap_or(usize::MAX);
        bytes.truncate(left);
        self.range.start += u64::try_from(bytes.len()).ok()?;
        Some(bytes)
    }

    /// Returns whether the peer has left the object's track for the one that has the same segments,
    /// in parts or whole.
    fn is_left_behind(&self) -> bool {
        let descriptor = self.object.descriptor();
        descriptor.is_some_and(|it| self.served.store.has_left(it.key.track))
    }

    /// Continues with the store's new instance of the same object. Returns `false` if there is
    /// none, or if its bytes may differ from those that were already sent.
    fn renew(&mut self) -> bool {
        let key = self.object.descriptor().map(|descriptor| descriptor.key);
        match key.and_then(|key| self.served.store.object(&key)) {
            Some(new) if new.is_verified() && self.object.is_verified() => {
                let same = !Arc::ptr_eq(&new, &self.object);
                self.object = new;
                same
            }
            // If nothing was sent, any instance of the right length can be used.
            Some(new) if self.range.start == 0 && new.length() == self.range.end => {
                self.object = new;
                true
            }
            Some(_) | None => false,
        }
    }
}
