//! Passes queued messages to SCTP and follows what the other side acknowledges.
//!
//! The task queries the number of outstanding bytes before each message, and at intervals while
//! there are any. (After a message, the query would wait for the crate's driver, which is busy
//! sending.) That is enough as long as each message is acknowledged before the next one is sent.
//! While more than [`BUSY`] bytes are outstanding, the crate also notifies the task when they fall
//! below [`LOW`]. Requesting that notification with every message would wake three tasks each time
//! for nothing.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ::webrtc::data_channel::DataChannel;
use ::webrtc::error::Result;
use bytes::BytesMut;
use tokio::sync::{Notify, mpsc};
use tokio::time::sleep;

use super::super::{CloseReason, EventSender, LinkId, TransportEvent};
use super::clock::LinkClock;
use super::link::LinkState;

/// A little more than a chunk. If more bytes are outstanding, the other side is behind.
const BUSY: usize = 64 * 1024;

/// A little less than a chunk. If fewer bytes are outstanding, there is room for the next chunk.
const LOW: u32 = 48 * 1024;

/// A threshold that turns the notification off, because it is never crossed.
const OFF: u32 = u32::MAX;

/// How often to query while the other side is behind. The queries make up for a missed
/// notification: the threshold may be set just after it was crossed.
const BUSY_REFRESH: Duration = Duration::from_millis(20);

/// How often to query otherwise. The other side delays its last acknowledgement by up to 200 ms, so
/// more frequent queries would find nothing new.
const IDLE_REFRESH: Duration = Duration::from_millis(200);

/// What the sending task needs.
pub(super) struct Sender {
    pub(super) link: LinkId,
    pub(super) channel: Arc<dyn DataChannel>,
    pub(super) state: Arc<LinkState>,
    pub(super) frames: mpsc::Receiver<BytesMut>,
    pub(super) events: EventSender,
    pub(super) clock: Arc<LinkClock>,
    /// Makes the task query the outstanding bytes now.
    pub(super) acknowledged: Arc<Notify>,
    /// Notified when nothing is buffered any more.
    pub(super) drained: Arc<Notify>,
}

impl Sender {
    /// Sends until the channel is closed or the handle is dropped. Returns the reason.
    pub(super) async fn run(mut self) -> CloseReason {
        match self.send_all().await {
            Ok(()) => CloseReason::Local,
            Err(error) => {
                tracing::debug!(link = %self.link, %error, "sending ends");
                CloseReason::Remote
            }
        }
    }

    async fn send_all(&mut self) -> Result<()> {
        self.channel.set_buffered_amount_low_threshold(OFF).await?;
        let mut armed = false;
        // Whether a `Writable` event must still be sent. Sending goes on while the event channel is
        // full, and one event may stand for several acknowledgements.
        let mut owed = false;
        loop {
            let waits = self.state.outstanding() > 0;
            let refresh = if armed { BUSY_REFRESH } else { IDLE_REFRESH };
            tokio::select! {
                message = self.frames.recv() => {
                    let Some(message) = message else { return Ok(()) };
                    let bytes = message.len();
                    owed |= self.refresh().await?;
                    self.channel.send(message).await?;
                    let before = self.state.outstanding();
                    self.clock.on_outstanding(before, before + bytes, Instant::now());
                    self.state.taken(bytes);
                }
                permit = self.events.reserve(), if owed => {
                    let Ok(permit) = permit else { return Ok(()) };
                    let buffered = self.state.buffered();
                    permit.send(TransportEvent::Writable { link: self.link, buffered });
                    owed = false;
                }
                () = self.acknowledged.notified() => owed |= self.refresh().await?,
                () = sleep(refresh), if waits => owed |= self.refresh().await?,
            }
            if armed != (self.state.outstanding() > BUSY) {
                armed = !armed;
                let threshold = if armed { LOW } else { OFF };
                self.channel.set_buffered_amount_low_threshold(threshold).await?;
            }
            if self.state.buffered() == 0 {
                self.drained.notify_waiters();
            }
        }
    }

    /// Queries how many bytes are outstanding. Returns whether any were acknowledged since the last
    /// query.
    async fn refresh(&self) -> Result<bool> {
        let now = self.channel.outstanding_bytes().await?;
        let before = self.state.set_outstanding(now);
        self.clock.on_outstanding(before, now, Instant::now());
        Ok(before > now)
    }
}
