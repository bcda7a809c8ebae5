//! The state of a link: its connection, the data in transit, and partially received messages.
//!
//! There is one link between two peers, whatever it carries. Each peer can be the other's child on
//! some track.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use espalier_media::{ChunkIndex, ObjectKey, TrackIndex};

use crate::backlog::BEHIND;
use crate::command::LinkSide;
use crate::downstream::{Downstream, Next};
use crate::frame::{DataHeader, OutgoingFrame, StatementPart};
use crate::liveness::{Health, Liveness, PING_AFTER};
use crate::pace::Pace;
use crate::pacer::TokenBucket;
use crate::timing::LINE_MEMORY;
use crate::windowed::Windowed;

/// The number of statements that the remote peer may send per second in the long term, and the
/// number that it may send at once. The token bucket counts each of them as a byte.
const STATEMENT_RATE: (u64, u64) = (200, 20_000);
/// The same limits for frames other than DATA and STATEMENT.
const CONTROL_RATE: (u64, u64) = (1_000, 10_000);
/// The same limits for the bytes of chunks that this peer did not request. Some are legitimate
/// because a Cancel may arrive too late.
const UNEXPECTED_RATE: (u64, u64) = (1_000_000, 16 << 20);
/// A link that has been behind for so long gets more connections. A new child takes a second or two to
/// catch up, and further handshakes would then fill its uplink if that is narrow.
const SLOW_AFTER: Duration = Duration::from_secs(3);

/// The phase of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The shell was asked to open the link.
    Opening,
    /// Both channels are open.
    Up,
    /// The shell will be asked again at this time.
    Waiting(Duration),
}

#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) phase: Phase,
    pub(crate) side: LinkSide,
    pub(crate) attempts: u32,
    /// When the current phase began.
    pub(crate) since: Duration,
    /// Whether the remote peer's Hello has arrived.
    pub(crate) greeted: bool,
    pub(crate) pace: Pace,
    pub(crate) liveness: Liveness,
    /// The shortest ways to the remote peer, with which the uplink's queue is measured.
    pub(crate) shortest: Windowed<i32>,
    pub(crate) downstream: Downstream,
    pub(crate) sending: Option<Sending>,
    pub(crate) assembly: Option<Assembly>,
    pub(crate) statement: Option<(u32, BytesMut)>,
    /// The number of bytes that were sent and not yet acknowledged.
    pub(crate) in_flight: u64,
    /// Whether this peer has asked for further connections.
    has_added_connections: bool,
    /// For how much longer the link has been behind than not, as of its last acknowledgement at this time.
    behind: (Duration, Duration),
    /// Small frames that wait until the link has room.
    pub(crate) outbox: VecDeque<OutgoingFrame>,
    pub(crate) statement_allowance: TokenBucket,
    pub(crate) control_allowance: TokenBucket,
    pub(crate) unexpected_allowance: TokenBucket,
    /// When the link will be closed because it is no longer needed; `None` while it is needed.
    pub(crate) closing_at: Option<Duration>,
}

/// A chunk that is being sent.
#[derive(Debug, Clone)]
pub(crate) struct Sending {
    pub(crate) next: Next,
    /// The header of the next fragment.
    pub(crate) header: DataHeader,
    pub(crate) bytes: Bytes,
}

/// A chunk that is being received in fragments.
#[derive(Debug)]
pub(crate) struct Assembly {
    pub(crate) object: ObjectKey,
    pub(crate) chunk: ChunkIndex,
    pub(crate) bytes: BytesMut,
}

impl Link {
    pub(crate) fn new(side: LinkSide, now: Duration) -> Self {
        let bucket = |(rate, burst): (u64, u64)| TokenBucket::new(rate * 8, burst, now);
        Self {
            phase: Phase::Opening,
            side,
            attempts: 0,
            since: now,
            greeted: false,
            pace: Pace::default(),
            liveness: Liveness::new(now),
            shortest: Windowed::new(LINE_MEMORY),
            downstream: Downstream::default(),
            sending: None,
            assembly: None,
            statement: None,
            in_flight: 0,
            has_added_connections: false,
            behind: (Duration::ZERO, now),
            outbox: VecDeque::new(),
            statement_allowance: bucket(STATEMENT_RATE),
            control_allowance: bucket(CONTROL_RATE),
            unexpected_allowance: bucket(UNEXPECTED_RATE),
            closing_at: None,
        }
    }

    /// Resets the state of the connection for a new one.
    pub(crate) fn reset(&mut self, phase: Phase, now: Duration) {
        let kept = (self.side, self.attempts, self.closing_at);
        *self = Self::new(self.side, now);
        (self.side, self.attempts, self.closing_at) = kept;
        self.phase = phase;
    }

    /// Returns whether frames may be exchanged: the link is up, and both peers have sent Hello.
    pub(crate) fn is_ready(&self) -> bool {
        self.phase == Phase::Up && self.greeted
    }

    pub(crate) fn health(&self, now: Duration) -> Health {
        self.liveness.health(now)
    }

    /// Records how many bytes are still in flight. Returns whether to add connections now, because the
    /// link keeps carrying less than the pacer sends. An outage does not count.
    pub(crate) fn on_buffered(&mut self, bytes: u64, may_help: bool, now: Duration) -> bool {
        let was_behind = core::mem::replace(&mut self.in_flight, bytes) > BEHIND;
        let (time, passed) = (self.behind.0, now.saturating_sub(self.behind.1).min(PING_AFTER));
        self.behind =
            (if was_behind { time + passed } else { time.saturating_sub(passed / 4) }, now);
        may_help
            && self.behind.0 > SLOW_AFTER
            && !core::mem::replace(&mut self.has_added_connections, true)
    }

    /// Returns whether the remote peer is subscribed to this stripe of a track with this number of
    /// stripes.
    pub(crate) fn takes(&self, track: TrackIndex, stripe: u8, stripes: u8) -> bool {
        let mut subscriptions = self.downstream.subscriptions().iter();
        subscriptions.any(|s| s.track == track && s.stripe == stripe && s.stripes == stripes)
    }

    /// Cancels chunks that the remote peer does not need any more. A count of 0 means all chunks
    /// from the first on. This includes the rest of a chunk that is being sent.
    pub(crate) fn cancel(&mut self, object: ObjectKey, first: ChunkIndex, count: u32) {
        self.downstream.cancel(object, first, count);
        let covers = |chunk: ChunkIndex| {
            let place = chunk.0.checked_sub(first.0);
            place.is_some_and(|place| count == 0 || place < count)
        };
        self.sending
            .take_if(|Sending { header, .. }| header.object == object && covers(header.chunk));
    }

    /// Adds a fragment of a statement. Returns the encoded statement when it is complete.
    ///
    /// # Errors
    /// Returns an error if the fragment does not follow the previous one.
    pub(crate) fn assemble_statement(&mut self, part: StatementPart) -> Result<Option<Bytes>, ()> {
        if part.offset == 0 && part.bytes.len() == part.total as usize {
            self.statement = None;
            return Ok(Some(part.bytes));
        }
        if part.offset == 0 {
            self.statement = Some((part.total, BytesMut::new()));
        }
        let (total, bytes) = self.statement.as_mut().ok_or(())?;
        if *total != part.total || bytes.len() != part.offset as usize || part.bytes.is_empty() {
            return Err(());
        }
        bytes.extend_from_slice(&part.bytes);
        if bytes.len() < *total as usize {
            return Ok(None);
        }
        Ok(self.statement.take().map(|(_, bytes)| bytes.freeze()))
    }

    /// Adds a fragment of a chunk with `length` bytes. Returns the chunk when it is complete. If
    /// the fragment does not follow the previous one, it is dropped together with the chunk's
    /// earlier fragments.
    pub(crate) fn assemble_chunk(
        &mut self,
        object: ObjectKey,
        chunk: ChunkIndex,
        offset: u32,
        length: usize,
        bytes: Bytes,
    ) -> Option<Bytes> {
        if offset == 0 && bytes.len() == length {
            self.assembly = None;
            return Some(bytes);
        }
        if offset == 0 {
            let bytes = BytesMut::with_capacity(length);
            self.assembly = Some(Assembly { object, chunk, bytes });
        }
        let assembly = self.assembly.as_mut()?;
        let follows = assembly.object == object
            && assembly.chunk == chunk
            && assembly.bytes.len() == offset as usize
            && assembly.bytes.len() + bytes.len() <= length;
        if !follows {
            self.assembly = None;
            return None;
        }
        assembly.bytes.extend_from_slice(&bytes);
        if assembly.bytes.len() < length {
            return None;
        }
        self.assembly.take().map(|assembly| assembly.bytes.freeze())
    }
}
