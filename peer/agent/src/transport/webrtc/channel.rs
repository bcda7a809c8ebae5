//! Receives the messages of one data channel.
//!
//! Each message from the crate is passed on at once, or held by exactly one waiting task. If the
//! caller does not drain its events, the other peer slows down, but late: the crate queues up to
//! 512 messages of a channel (32 MB of whole chunks) before SCTP's receive window closes.

use std::sync::Arc;
use std::time::Instant;

use ::webrtc::data_channel::{DataChannel, DataChannelEvent};
use bytes::Bytes;
use tokio::sync::{Notify, mpsc, watch};

use super::super::{
    CloseReason, EventSender, LinkId, MAX_MESSAGE_BYTES, MAX_PING_BYTES, TransportEvent,
};
use super::clock::LinkClock;

/// One of a link's two channels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Data,
    Ping,
}

/// A step towards an open link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sign {
    /// A channel is open on this side.
    Opened(Kind),
    /// The other side has sent something, so its channels are open too.
    Heard,
}

impl Kind {
    fn limit(self) -> usize {
        match self {
            Self::Data => MAX_MESSAGE_BYTES,
            Self::Ping => MAX_PING_BYTES,
        }
    }

    fn event(self, link: LinkId, bytes: Bytes) -> TransportEvent {
        match self {
            Self::Data => TransportEvent::Frame { link, bytes },
            Self::Ping => TransportEvent::Ping { link, bytes },
        }
    }
}

/// What a receiving task needs.
pub(super) struct Receiver {
    pub(super) link: LinkId,
    pub(super) kind: Kind,
    pub(super) channel: Arc<dyn DataChannel>,
    pub(super) events: EventSender,
    pub(super) clock: Arc<LinkClock>,
    /// Receives the steps towards an open link.
    pub(super) signs: mpsc::Sender<Sign>,
    /// True after the link has emitted `Open`. No message may be passed on before that.
    pub(super) link_open: watch::Receiver<bool>,
    /// Notified when bytes that were sent have been acknowledged.
    pub(super) acknowledged: Arc<Notify>,
}

impl Receiver {
    /// Passes messages on until the channel ends. Returns the reason.
    pub(super) async fn run(mut self) -> CloseReason {
        let mut heard = false;
        while let Some(event) = self.channel.poll().await {
            match event {
                DataChannelEvent::OnOpen => {
                    let told = self.signs.send(Sign::Opened(self.kind)).await;
                    if told.is_err() {
                        return CloseReason::Local;
                    }
                }
                DataChannelEvent::OnMessage(message) => {
                    if !heard && self.signs.send(Sign::Heard).await.is_err() {
                        return CloseReason::Local;
                    }
                    heard = true;
                    self.clock.on_message(Instant::now());
                    if let Err(reason) = self.pass_on(message.data.freeze()).await {
                        return reason;
                    }
                }
                DataChannelEvent::OnBufferedAmountLow => self.acknowledged.notify_one(),
                DataChannelEvent::OnClosing | DataChannelEvent::OnClose => break,
                DataChannelEvent::OnError | DataChannelEvent::OnBufferedAmountHigh | _ => {}
            }
        }
        CloseReason::Remote
    }

    async fn pass_on(&mut self, message: Bytes) -> Result<(), CloseReason> {
        if message.is_empty() {
            return Ok(());
        }
        if message.len() > self.kind.limit() {
            return Err(CloseReason::Violation(format!("a message of {} bytes", message.len())));
        }
        self.link_open.wait_for(|open| *open).await.map_err(|_| CloseReason::Local)?;
        let event = self.kind.event(self.link, message);
        self.events.send(event).await.map_err(|_| CloseReason::Local)
    }
}
