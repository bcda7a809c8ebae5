//! Passes queued messages to SCTP and follows what the other side acknowledges.
//!
//! The task queries the number of outstanding bytes before each message, and at intervals while
//! there are any. (After a message, the query would wait for the crate's driver, which is busy
//! sending.) That is enough as long as each message is acknowledged before the next one is sent.
//! While more than [`BUSY`] bytes are outstanding, the crate also notifies the task when they fall
//! below [`LOW`]. Requesting that notification with every message would wake the task each time for nothing.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use tokio::sync::mpsc;
use tokio::time::sleep;
use webrtc::data_channel::DataChannel;
use webrtc::error::Result;

use super::LinkEvent;
use super::connection::Connection;

/// SCTP gets no further message while so many bytes are outstanding, because pings would wait behind them.
const SEND_LIMIT: usize = 196 * 1024;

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

impl Connection {
    /// Sends until the channel is closed, or nobody receives the events.
    pub(super) async fn send_frames(
        &self,
        channel: &dyn DataChannel,
        mut frames: mpsc::Receiver<BytesMut>,
    ) -> Result<()> {
        channel.set_buffered_amount_low_threshold(OFF).await?;
        let (clock, mut outstanding, mut armed) = (&self.runtime.clock, 0, false);
        // Whether an event must still be sent. Sending goes on while the event channel is full.
        let mut owed = false;
        loop {
            let message = tokio::select! {
                Some(message) = frames.recv(), if outstanding < SEND_LIMIT => Some(message),
                permit = self.events.reserve(), if owed => {
                    let Ok(permit) = permit else { return Ok(()) };
                    permit.send((self.id, LinkEvent::Acknowledged));
                    owed = false;
                    continue;
                }
                () = self.state.acknowledged.notified() => None,
                () = sleep(if armed { BUSY_REFRESH } else { IDLE_REFRESH }), if outstanding > 0 => None,
            };
            let before = outstanding;
            outstanding = channel.outstanding_bytes().await?.min(before);
            self.state.buffered.fetch_sub(before - outstanding, Ordering::AcqRel);
            clock.on_outstanding(before, outstanding, Instant::now());
            owed |= outstanding < before;
            if let Some(message) = message {
                clock.on_outstanding(outstanding, outstanding + message.len(), Instant::now());
                outstanding += message.len();
                channel.send(message).await?;
            }
            if armed != (outstanding > BUSY) {
                armed = !armed;
                channel.set_buffered_amount_low_threshold(if armed { LOW } else { OFF }).await?;
            }
        }
    }
}
