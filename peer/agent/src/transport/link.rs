//! The handle of a link: checks its arguments, queues messages, and returns.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::{Bytes, BytesMut};
use rtc::ice::candidate::unmarshal_candidate;
use rtc::ice::tcp_type::TcpType;
use rtc::peer_connection::transport::RTCIceCandidateInit;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::{LinkId, MAX_MESSAGE_BYTES, MAX_SDP_BYTES, Signal};
use crate::lock;

/// How many frames may wait, and how many bytes. The engine's own limits keep both far lower.
pub(super) const MAX_QUEUED: (usize, usize) = (2_048, 16 << 20);
/// How many pings may wait. A ping that finds no room is dropped, as it may be on the network.
const QUEUED_PINGS: usize = 4;
/// How many candidates a link accepts from another peer, and the size of their JSON in bytes.
pub(super) const MAX_CANDIDATES: usize = 32;
pub(super) const MAX_CANDIDATE_BYTES: usize = 1024;

/// Why a signal from the other peer was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SignalError {
    /// It is too large, one too many, or not for this side.
    #[error("the link does not expect this signal")]
    Unexpected,
    /// It is not a valid candidate.
    #[error("not a candidate: {0}")]
    Malformed(String),
}

/// A candidate of the other peer.
#[derive(Debug)]
pub(super) enum Candidate {
    Udp(RTCIceCandidateInit),
    /// The address at which it accepts TCP.
    Tcp(SocketAddr),
}

/// What a handle and its connection's task have in common.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) queues: Mutex<Queues>,
    /// Wakes the task when something was queued.
    pub(super) changed: Notify,
    /// The bytes of the frames that wait here or in SCTP.
    pub(super) buffered: AtomicUsize,
    pub(super) closing: CancellationToken,
}

#[derive(Debug, Default)]
pub(super) struct Queues {
    pub(super) frames: VecDeque<BytesMut>,
    pub(super) pings: VecDeque<BytesMut>,
    pub(super) answer: Option<String>,
    pub(super) candidates: Vec<Candidate>,
}

impl Shared {
    pub(super) fn new(closing: CancellationToken) -> Self {
        let (queues, changed, buffered) = Default::default();
        Self { queues, changed, buffered, closing }
    }

    fn queue<T>(&self, change: impl FnOnce(&mut Queues) -> T) -> T {
        let result = change(&mut lock(&self.queues));
        self.changed.notify_one();
        result
    }
}

/// One link. Dropping it closes it; messages that were sent before get a moment to be transmitted.
#[derive(Debug)]
pub struct Link {
    id: LinkId,
    pub(super) shared: Arc<Shared>,
    expects_answer: bool,
    candidate_count: usize,
    alter: fn(&mut [u8]),
}

impl Link {
    pub(super) fn new(
        id: LinkId,
        shared: Arc<Shared>,
        expects_answer: bool,
        alter: fn(&mut [u8]),
    ) -> Self {
        Self { id, shared, expects_answer, candidate_count: 0, alter }
    }

    pub(crate) fn id(&self) -> LinkId {
        self.id
    }

    /// Handles a signal from the other peer. Candidates may come before the answer.
    ///
    /// # Errors
    /// The signal is refused, which does not end the link.
    pub fn signal(&mut self, signal: Signal) -> Result<(), SignalError> {
        match signal {
            Signal::AnswerSdp(sdp) if sdp.len() <= MAX_SDP_BYTES && self.expects_answer => {
                self.expects_answer = false;
                self.shared.queue(|queues| queues.answer = Some(sdp));
            }
            Signal::Candidate(json) if json.is_empty() => {}
            Signal::Candidate(json)
                if json.len() <= MAX_CANDIDATE_BYTES && self.candidate_count < MAX_CANDIDATES =>
            {
                self.candidate_count += 1;
                let candidate = parse_candidate(&json)?;
                self.shared.queue(|queues| queues.candidates.extend(candidate));
            }
            Signal::AnswerSdp(_)
            | Signal::Candidate(_)
            | Signal::OfferSdp(_)
            | Signal::Refused(_) => {
                return Err(SignalError::Unexpected);
            }
        }
        Ok(())
    }

    /// Queues the pieces as one frame, also before the link is open. Returns `false` if there is no room.
    #[must_use]
    pub(crate) fn send(&self, pieces: &[&[u8]]) -> bool {
        let mut message = BytesMut::from(Bytes::from(pieces.concat()));
        let room = MAX_QUEUED.1.saturating_sub(self.buffered()).min(MAX_MESSAGE_BYTES);
        (self.alter)(&mut message);
        // If the link has closed, its last event says why.
        self.shared.queue(|queues| {
            let fits = message.len() <= room && queues.frames.len() < MAX_QUEUED.0;
            if fits {
                self.shared.buffered.fetch_add(message.len(), Ordering::AcqRel);
                queues.frames.push_back(message);
            }
            fits
        })
    }

    /// Sends a message on the lossy channel, or drops it.
    pub(crate) fn ping(&self, message: &[u8]) {
        self.shared.queue(|queues| {
            if queues.pings.len() < QUEUED_PINGS {
                queues.pings.push_back(message.into());
            }
        });
    }

    /// Returns how many bytes were queued and are not yet acknowledged.
    pub(crate) fn buffered(&self) -> usize {
        self.shared.buffered.load(Ordering::Acquire)
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.shared.closing.cancel();
    }
}

/// Parses a candidate. Returns `None` for the end of the candidates, and for a TCP candidate that is
/// not passive or names a system port.
fn parse_candidate(json: &str) -> Result<Option<Candidate>, SignalError> {
    let init: RTCIceCandidateInit =
        serde_json::from_str(json).map_err(|error| SignalError::Malformed(error.to_string()))?;
    let line = init.candidate.strip_prefix("candidate:").unwrap_or(&init.candidate);
    if line.is_empty() {
        return Ok(None);
    }
    let candidate =
        unmarshal_candidate(line).map_err(|error| SignalError::Malformed(error.to_string()))?;
    if !candidate.network_type().is_tcp() {
        return Ok(Some(Candidate::Udp(init)));
    }
    let is_usable = candidate.tcp_type() == TcpType::Passive && candidate.port() >= 1024;
    let ip = candidate.address().parse().ok().filter(|_| is_usable);
    Ok(ip.map(|ip| Candidate::Tcp(SocketAddr::new(ip, candidate.port()))))
}
