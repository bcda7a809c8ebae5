//! Queues the messages of attached peers until their sessions read them.
//!
//! A peer that cannot send a stream of messages sends them in separate calls, to any node. The node
//! that holds the peer's session puts them into a queue here, and the session's task reads that
//! queue as it would read a stream.
//!
//! Invariant: each message is queued once, in order.
//! Invariant: no call waits here.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use espalier_orchestrator_core::NodeId;
use espalier_proto::convert::Faults;
use espalier_proto::v1;
use tokio::sync::mpsc;

use crate::gateway::SessionError;
use crate::lock;
use crate::secret::random;

/// The largest number of messages that one session can have in its queue.
const MAX_WAITING: usize = 128;
/// The largest number of messages in one call.
const MAX_PER_CALL: usize = 64;
/// The length of a session's name, bytes: the id of its node (8 bytes, big-endian), then 16 random
/// bytes that cannot be guessed.
const NAME: usize = 8 + 16;

type Name = [u8; NAME];

/// The queues of the attached sessions of this node.
#[derive(Debug)]
pub struct SendQueues {
    this: NodeId,
    inner: Mutex<HashMap<Name, MessageQueue>>,
}

#[derive(Debug)]
struct MessageQueue {
    /// The sequence number of the next message.
    next: u64,
    queue: mpsc::Sender<v1::PeerMessage>,
}

/// The result of a call that sends messages.
#[derive(Debug, PartialEq, Eq)]
pub enum SendOutcome {
    /// The session is at this node. The value is the sequence number of the next message that it
    /// expects.
    Here(u64),
    /// The session is at another node, to which the call must be forwarded.
    There(NodeId),
}

/// Removes the session's queue when dropped.
#[derive(Debug)]
pub struct QueueGuard {
    queues: Arc<SendQueues>,
    name: Name,
}

impl SendQueues {
    /// Creates the queues of a node.
    pub fn new(this: NodeId) -> Arc<Self> {
        let inner = Mutex::default();
        Arc::new(Self { this, inner })
    }

    /// Creates a session's queue, which exists until the guard is dropped.
    pub fn open(self: &Arc<Self>) -> (QueueGuard, mpsc::Receiver<v1::PeerMessage>) {
        let mut name = [0; NAME];
        let (node, secret) = name.split_at_mut(8);
        node.copy_from_slice(&self.this.0.to_be_bytes());
        secret.copy_from_slice(&random::<16>());
        let (queue, messages) = mpsc::channel(MAX_WAITING);
        lock(&self.inner).insert(name, MessageQueue { next: 1, queue });
        let queues = Arc::clone(self);
        (QueueGuard { queues, name }, messages)
    }

    /// Queues the messages of a call, except those that were queued before. If the queue becomes
    /// full, the rest stays with the caller.
    ///
    /// # Errors
    /// Returns an error when the session does not exist, when messages before these are missing,
    /// when the call has too many messages, or when the queue has no room at all.
    pub fn enqueue(&self, call: &v1::SendRequest) -> Result<SendOutcome, SessionError> {
        if call.messages.len() > MAX_PER_CALL {
            let problem = format!("has more than {MAX_PER_CALL} entries");
            return Err(SessionError::Invalid(Faults::one("messages", problem)));
        }
        let name: Name = call.session[..].try_into().or(Err(SessionError::UnknownSession))?;
        let (node, _) = name.split_first_chunk().ok_or(SessionError::UnknownSession)?;
        let node = NodeId(u64::from_be_bytes(*node));
        if node != self.this {
            return Ok(SendOutcome::There(node));
        }
        let mut inner = lock(&self.inner);
        let queue = inner.get_mut(&name).ok_or(SessionError::UnknownSession)?;
        queue.take(call).map(SendOutcome::Here)
    }
}

impl MessageQueue {
    fn take(&mut self, call: &v1::SendRequest) -> Result<u64, SessionError> {
        let next = self.next;
        let gap = SessionError::SequenceGap { next, sequence: call.sequence };
        let known = next.checked_sub(call.sequence).ok_or(gap)?;
        let known = usize::try_from(known).unwrap_or(usize::MAX);
        for message in call.messages.iter().skip(known) {
            match self.queue.try_send(message.clone()) {
                Ok(()) => self.next += 1,
                Err(mpsc::error::TrySendError::Closed(_)) => {
                    return Err(SessionError::UnknownSession);
                }
                Err(mpsc::error::TrySendError::Full(_)) if self.next > next => break,
                Err(mpsc::error::TrySendError::Full(_)) => return Err(SessionError::Backlog),
            }
        }
        Ok(self.next)
    }
}

impl QueueGuard {
    /// Returns the name that the peer uses for the session.
    pub(crate) fn name(&self) -> Vec<u8> {
        self.name.to_vec()
    }
}

impl Drop for QueueGuard {
    fn drop(&mut self) {
        lock(&self.queues.inner).remove(&self.name);
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn call(session: &[u8], sequence: u64, messages: usize) -> v1::SendRequest {
        v1::SendRequest {
            session: session.to_vec(),
            sequence,
            messages: vec![v1::PeerMessage::default(); messages],
        }
    }

    #[test]
    fn each_message_is_queued_once_and_in_order() {
        let queues = SendQueues::new(NodeId(3));
        let (guard, mut messages) = queues.open();
        let name = guard.name();
        let table = [
            // Sequence number, messages in the call, expected next number, newly queued messages.
            (1, 2, 3, 2),
            (1, 2, 3, 0),
            (2, 3, 5, 2),
            (5, 0, 5, 0),
            (1, 1, 5, 0),
        ];
        for (sequence, count, next, queued) in table {
            let outcome = queues.enqueue(&call(&name, sequence, count)).unwrap();
            assert_eq!(outcome, SendOutcome::Here(next));
            let mut read = 0;
            while messages.try_recv().is_ok() {
                read += 1;
            }
            assert_eq!(read, queued, "{sequence} {count}");
        }
        let gap = queues.enqueue(&call(&name, 6, 1));
        assert_matches!(gap, Err(SessionError::SequenceGap { next: 5, sequence: 6 }));
        assert!(messages.try_recv().is_err());
    }

    #[test]
    fn messages_without_room_stay_with_the_peer() {
        let queues = SendQueues::new(NodeId(3));
        let (guard, mut messages) = queues.open();
        let name = guard.name();
        assert_eq!(queues.enqueue(&call(&name, 1, 64)).unwrap(), SendOutcome::Here(65));
        messages.try_recv().unwrap();
        assert_eq!(queues.enqueue(&call(&name, 65, 64)).unwrap(), SendOutcome::Here(129));
        assert_eq!(queues.enqueue(&call(&name, 129, 64)).unwrap(), SendOutcome::Here(130));
        let full = queues.enqueue(&call(&name, 130, 1));
        assert_matches!(full, Err(SessionError::Backlog));
        let many = queues.enqueue(&call(&name, 130, 65));
        assert_matches!(many, Err(SessionError::Invalid(_)));
    }

    #[test]
    fn a_session_is_found_by_its_name_until_it_ends() {
        let queues = SendQueues::new(NodeId(3));
        let (guard, _messages) = queues.open();
        let name = guard.name();
        let mut guess = name.clone();
        guess[NAME - 1] ^= 1;
        let mut elsewhere = name.clone();
        elsewhere[7] = 4;
        for wrong in [&guess[..], &name[1..], b""] {
            let outcome = queues.enqueue(&call(wrong, 1, 1));
            assert_matches!(outcome, Err(SessionError::UnknownSession), "{wrong:?}");
        }
        let outcome = queues.enqueue(&call(&elsewhere, 1, 1)).unwrap();
        assert_eq!(outcome, SendOutcome::There(NodeId(4)));
        drop(guard);
        let outcome = queues.enqueue(&call(&name, 1, 1));
        assert_matches!(outcome, Err(SessionError::UnknownSession));
    }
}
