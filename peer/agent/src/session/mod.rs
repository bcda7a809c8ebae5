//! The session with the orchestrator: attaches to a node and stays attached.
//!
//! One task owns the bidirectional stream. It does not translate messages and decides nothing about
//! the tree. The node's messages go to the engine's task as [`SessionEvent`]s. The engine's task
//! sends [`SessionRequest`]s, and [`CurrentState`] keeps the latest states among them. So a new
//! attachment starts with the current states, not with a history.
//!
//! After a loss, the session goes on to the next node. When a node announces that it will stop, the
//! session moves to another node at a random moment, and keeps the old session open while it
//! connects.
//!
//! Invariants:
//! - The task always receives its requests, attached or not, so the engine's task never waits for
//!   it.
//! - Before the first attachment, the task gives up after [`AgentConfig::first_contact`]. After
//!   it, the task keeps trying until the peer leaves or the channel is deleted.

mod attachment;
mod current_state;
#[cfg(test)]
mod tests;

use std::time::Duration;

use espalier_peer_core::Held;
use espalier_proto::{convert, v1};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tonic::Code;

pub(crate) use self::current_state::CurrentState;
use crate::backoff::Backoff;
use crate::config::AgentConfig;
use crate::endpoint::Endpoint;
use crate::endpoints::Endpoints;
use crate::port::PortLink;

/// Proxies end streams after a time, or after a number of bytes. A session that has lasted this long
/// counts as lost only if the next attempt fails too.
const RENEWED_AFTER: Duration = Duration::from_secs(10);
/// The peer leaves, or the engine's task has ended.
const LEFT: Outcome = Outcome::End(SessionEnd::Left);

/// An event that the session sends to the engine's task.
#[derive(Debug)]
pub(crate) enum SessionEvent {
    /// The session is about to open, and asks what the peer has.
    Opening(oneshot::Sender<Held>),
    /// The node accepted the session.
    Welcomed(Box<v1::Welcome>),
    /// A new assignment: everything that this peer must do from now on.
    Assigned(Box<v1::Assignment>),
    /// A signal from another peer, passed on by the node.
    Signal(Box<v1::Signal>),
    /// The session is lost; the peer goes on without it.
    Detached,
}

/// A request that the engine's task sends to the session.
#[derive(Debug)]
pub(crate) enum SessionRequest {
    Acknowledge(v1::Generation),
    Signal(Box<v1::Signal>),
    Link(v1::LinkEvent),
    Source(v1::SourceEvent),
    WantTracks(v1::WantTracks),
    /// The neighbours that the latest assignment names. The states of links to others may be
    /// forgotten.
    Neighbours(Vec<String>),
    Leave,
}

/// Why a session ended for good.
#[derive(Debug, thiserror::Error)]
pub enum SessionEnd {
    /// The peer has left the channel.
    #[error("the peer left")]
    Left,
    /// The channel was deleted.
    #[error("the channel was deleted")]
    ChannelDeleted,
    /// The peer could not attach to any node in the time for the first attachment.
    #[error("the orchestrator was not reached within {waited:?}: {problem}")]
    Unreachable {
        /// How long the session has tried.
        waited: Duration,
        /// The last error.
        problem: String,
    },
    /// A node refused the first attachment.
    #[error("the orchestrator refused the session ({code:?}): {message}")]
    Refused {
        /// The gRPC status code.
        code: Code,
        /// The gRPC status message.
        message: String,
    },
}

/// How one attempt to attach ended, or the attachment that followed.
#[derive(Debug)]
enum Outcome {
    End(SessionEnd),
    /// Another attempt may succeed.
    Lost(String),
    /// The peer moves to another node, and keeps this session while it connects.
    Moving,
}

/// The task's state.
#[derive(Debug)]
pub(crate) struct Session {
    config: AgentConfig,
    /// What the node was last told about the device and its connection.
    profile: v1::Profile,
    /// The class that STUN has found. A public port overrides it.
    nat: v1::NatClass,
    pub(crate) port: PortLink,
    nodes: Endpoints,
    /// The current node and the next one, for the feed.
    attached_to: watch::Sender<Vec<Endpoint>>,
    events: mpsc::Sender<SessionEvent>,
    requests: mpsc::Receiver<SessionRequest>,
    reports: watch::Receiver<v1::Report>,
    state: CurrentState,
    ticket: bytes::Bytes,
    attached_once: bool,
    /// Increases with each attempt, over all nodes.
    attempt: u64,
}

impl Session {
    pub(crate) fn new(
        config: AgentConfig,
        (nodes, attached_to): (Endpoints, watch::Sender<Vec<Endpoint>>),
        events: mpsc::Sender<SessionEvent>,
        requests: mpsc::Receiver<SessionRequest>,
        reports: watch::Receiver<v1::Report>,
    ) -> Self {
        Self {
            profile: convert::profile_out(&config.profile),
            nat: convert::profile_out(&config.profile).nat(),
            port: PortLink::default(),
            ticket: config.app.as_ref().map(|app| app.ticket.borrow().clone()).unwrap_or_default(),
            config,
            nodes,
            attached_to,
            events,
            requests,
            reports,
            state: CurrentState::default(),
            attached_once: false,
            attempt: 0,
        }
    }

    /// Stays attached until the session ends for good. Returns the reason.
    pub(crate) async fn run(mut self) -> SessionEnd {
        let started = Instant::now();
        let mut backoff = Backoff::reconnecting();
        let (mut is_attached, mut previous) = (false, None);
        let mut has_failed = false;
        loop {
            let (opened, begun) = (self.open().await, Instant::now());
            // The new node ends the session at the old one.
            drop(previous.take());
            let outcome = match opened {
                Ok((mut streams, welcome)) => {
                    is_attached = true;
                    backoff.reset();
                    let Err(outcome) = self.serve(&mut streams, welcome).await;
                    match outcome {
                        Outcome::End(SessionEnd::Left) => self.leave(streams).await,
                        Outcome::Moving => previous = Some(streams),
                        Outcome::End(_) | Outcome::Lost(_) => {}
                    }
                    outcome
                }
                Err(outcome) => outcome,
            };
            self.nodes.advance();
            let problem = match outcome {
                Outcome::Moving => continue,
                Outcome::Lost(problem) => problem,
                Outcome::End(SessionEnd::Refused { code: Code::AlreadyExists, message })
                    if has_failed =>
                {
                    // A node has accepted an earlier attempt, but the Welcome with the ticket did
                    // not arrive. The id is free again when that session's grace period is over.
                    self.attached_once = true;
                    message
                }
                Outcome::End(end @ SessionEnd::Refused { .. }) if !self.accepts_refusal() => {
                    // A node that was restarted without its data cannot read the ticket. The next
                    // attempt uses only the token.
                    self.ticket.clear();
                    tracing::info!(reason = %end, "the session is not resumed");
                    end.to_string()
                }
                Outcome::End(end) => return end,
            };
            has_failed = true;
            if begun.elapsed() < RENEWED_AFTER && std::mem::take(&mut is_attached) {
                tracing::info!(problem, "session lost; the peer continues without it");
                drop(self.events.send(SessionEvent::Detached).await);
            }
            let waited = started.elapsed();
            if !self.attached_once && waited >= self.config.first_contact {
                return SessionEnd::Unreachable { waited, problem };
            }
            tracing::debug!(problem, "trying again");
            let pause = match self.attached_once {
                true => backoff.wait(),
                false => backoff.wait().min(self.config.first_contact.saturating_sub(waited)),
            };
            if self.absorbing(tokio::time::sleep(pause)).await.is_none() {
                return SessionEnd::Left;
            }
        }
    }

    /// Returns whether a refusal is final. An app plays on without its peer.
    fn accepts_refusal(&self) -> bool {
        self.ticket.is_empty() && (self.config.app.is_some() || !self.attached_once)
    }

    /// Runs `work` while it receives requests. `None`: the peer leaves, or the engine's task has
    /// ended.
    async fn absorbing<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                done = &mut work => return Some(done),
                request = self.requests.recv() => match request {
                    None | Some(SessionRequest::Leave) => return None,
                    // Nothing can be sent now. The states that matter later are kept in `state`.
                    Some(request) => drop(self.state.absorb(request)),
                },
            }
        }
    }
}
