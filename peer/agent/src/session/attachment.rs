//! One attachment: connects to a node, opens a session, and serves it until the stream ends.

use std::time::Duration;

use espalier_peer_core::Held;
use espalier_peer_core::frame::VERSIONS;
use espalier_proto::convert;
use espalier_proto::v1::peer_service_client::PeerServiceClient;
use espalier_proto::v1::{self, node_message, notice, peer_message::Kind};
use futures::{FutureExt as _, StreamExt as _};
use rand::Rng as _;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Request, Status, Streaming};

use crate::store::unix_ms;
use crate::{error_chain, nat};

use super::{Outcome, Session, SessionEvent, SessionRequest};

/// How long connecting to a node and being welcomed may take, and how long the node may take to
/// read a message.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// Proxies end streams after a time, or after a number of bytes. A session that has lasted this long
/// counts as lost only if the next attempt fails too.
const RENEWED_AFTER: Duration = Duration::from_secs(10);
/// How many messages to the node may wait.
const OUTGOING: usize = 64;
/// How often to send a Report if the node has not named an interval.
const DEFAULT_REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// The largest message that a node may send, in bytes.
const MAX_MESSAGE: usize = 4 * 1024 * 1024;

impl Session {
    /// Connects to the current node, opens a session, and serves it until it ends.
    pub(super) async fn attach(&mut self) -> Outcome {
        let Some(held) = self.ask_held().await else {
            return Outcome::Left;
        };
        let open = self.open_message(held);
        let connecting = connect(self.nodes.current().clone(), self.config.token.clone(), open);
        let connecting = tokio::time::timeout(NODE_TIMEOUT, connecting);
        let (streams, welcome) = match self.absorbing(connecting).await {
            None => return Outcome::Left,
            Some(Err(_elapsed)) => {
                return lost(format!("no welcome within {NODE_TIMEOUT:?}"), false);
            }
            Some(Ok(Err(refusal))) => return refusal,
            Some(Ok(Ok(connected))) => connected,
        };
        // The new node ends the session at the old one, so the old stream is not needed any more.
        drop(self.leaving.take());
        self.renewing = None;
        self.nodes.learn(&welcome.endpoints);
        self.nodes.prefer(&welcome.gateway_endpoints);
        self.attached_to.send_replace(self.nodes.nearest());
        self.serve(streams, welcome).await
    }

    /// Asks the engine's task what the peer has. `None`: that task has ended, or the peer leaves.
    async fn ask_held(&mut self) -> Option<Held> {
        self.state.opening();
        let (answer, asked) = oneshot::channel();
        let events = self.events.clone();
        self.absorbing(async move {
            events.send(SessionEvent::Opening(answer)).await.ok()?;
            asked.await.ok()
        })
        .await?
    }

    fn open_message(&mut self, held: Held) -> v1::Open {
        // If the clock is right, the attempts of a restarted peer get higher numbers than its earlier
        // ones.
        self.attempt = self.attempt.saturating_add(1).max(unix_ms());
        let config = &self.config;
        v1::Open {
            peer: config.peer.to_string(),
            measured: config.app.as_ref().is_some_and(|app| app.is_measured),
            app: config.app.is_some(),
            channel: config.channel.clone(),
            role: convert::role_out(config.role).into(),
            upload_bps: config.upload_bps,
            ticket: self.ticket.clone().into(),
            tracks: self.state.tracks().unwrap_or(&config.tracks).to_vec(),
            held: held.edges.iter().map(convert::held_out).collect(),
            generation: held.generation.map(convert::generation_out),
            min_version: VERSIONS.0,
            max_version: VERSIONS.1,
            agent: concat!("espalier-peer/", env!("CARGO_PKG_VERSION")).to_owned(),
            attempt: self.attempt,
            profile: Some(self.profile),
            parts: true,
        }
    }

    /// Serves a session that a node has accepted, until it ends.
    async fn serve(&mut self, streams: Streams, mut welcome: v1::Welcome) -> Outcome {
        self.ticket = welcome.ticket.clone().into();
        if let Some(app) = &self.config.app {
            app.ticket.send_replace(self.ticket.clone());
        }
        self.attached_once = true;
        let moving = self.nodes.arrived(welcome.is_gateway).map(|stay| Instant::now() + stay);
        let stun = StunPorts::of(&welcome, self.nodes.current().uri().host());
        welcome.stun_uris.extend(stun.as_ref().map(StunPorts::uri));
        let report_interval = match welcome.report_interval_ms {
            0 => DEFAULT_REPORT_INTERVAL,
            ms => Duration::from_millis(u64::from(ms)),
        };
        if let Err(outcome) = self.begin(&streams.outgoing, welcome).await {
            return outcome;
        }
        let begun = Instant::now();
        match self.exchange(streams, report_interval, moving, observe(stun)).await {
            Outcome::Lost { problem, .. } if begun.elapsed() >= RENEWED_AFTER => {
                Outcome::Ended { problem }
            }
            Outcome::Lost { .. } if self.tell_detached().await.is_none() => Outcome::Left,
            outcome @ (Outcome::Lost { .. }
            | Outcome::Left
            | Outcome::ChannelDeleted
            | Outcome::Refused { .. }
            | Outcome::Ended { .. }
            | Outcome::Moving(_)) => outcome,
        }
    }

    /// Passes the Welcome to the engine's task, and sends the node what it does not know yet.
    async fn begin(
        &mut self,
        outgoing: &mpsc::Sender<v1::PeerMessage>,
        welcome: v1::Welcome,
    ) -> Result<(), Outcome> {
        let welcomed = SessionEvent::Welcomed(Box::new(welcome));
        let sent = self.events.send(welcomed).await;
        sent.map_err(|_ended| Outcome::Left)?;
        for kind in self.state.messages() {
            send(outgoing, kind).await?;
        }
        Ok(())
    }

    /// Passes messages on in both directions until the session ends. `nat_class` determines the NAT
    /// class in the meantime.
    async fn exchange(
        &mut self,
        mut streams: Streams,
        report_interval: Duration,
        mut moving: Option<Instant>,
        nat_class: impl Future<Output = Line>,
    ) -> Outcome {
        let mut nat_class = std::pin::pin!(nat_class.fuse());
        let mut ticks = tokio::time::interval(report_interval);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            // Receives from the node only when the engine's task has room for an event. So this
            // loop never waits for that task and always drains its requests.
            let events = self.events.clone();
            let receive = async {
                let permit = events.reserve_owned().await;
                (permit, streams.incoming.message().await)
            };
            let handled = tokio::select! {
                (permit, message) = receive => match permit {
                    Ok(permit) => self.receive(permit, message, &mut moving),
                    Err(_ended) => return Outcome::Left,
                },
                request = self.requests.recv() => match request {
                    None | Some(SessionRequest::Leave) => return self.leave(streams).await,
                    Some(request) => self.pass_on(request, &streams.outgoing).await,
                },
                class = &mut nat_class => self.learn_class(class, &streams.outgoing).await,
                () = until(moving) => return Outcome::Moving(Box::new(streams)),
                _ = ticks.tick() => {
                    self.report(&streams.outgoing);
                    Ok(())
                }
            };
            if let Err(outcome) = handled {
                return outcome;
            }
        }
    }

    /// Handles a message from the node, or the end of its stream. `moving` is when the peer goes to
    /// another node.
    fn receive(
        &self,
        permit: mpsc::OwnedPermit<SessionEvent>,
        message: Result<Option<v1::NodeMessage>, Status>,
        moving: &mut Option<Instant>,
    ) -> Result<(), Outcome> {
        let message = message
            .map_err(|status| lost(status_text(&status), true))?
            .ok_or_else(|| lost("the node ended the stream".to_owned(), true))?;
        let event = match message.kind {
            Some(node_message::Kind::Assignment(assignment)) => {
                SessionEvent::Assigned(Box::new(assignment))
            }
            Some(node_message::Kind::Signal(signal)) => SessionEvent::Signal(Box::new(signal)),
            Some(node_message::Kind::Notice(notice)) => return self.heed(notice, moving),
            Some(node_message::Kind::Welcome(_)) | None => return Ok(()),
        };
        drop(permit.send(event));
        Ok(())
    }

    /// Does what the node's notice asks for.
    fn heed(&self, notice: v1::Notice, moving: &mut Option<Instant>) -> Result<(), Outcome> {
        match notice.kind {
            Some(notice::Kind::ChannelDeleted(_)) => return Err(Outcome::ChannelDeleted),
            Some(notice::Kind::Drain(drain)) => {
                let within = Duration::from_millis(u64::from(drain.within_ms));
                tracing::info!(?within, "the node is about to stop");
                if self.nodes.has_others() {
                    let at = Instant::now() + moment(within);
                    *moving = Some(moving.map_or(at, |planned| planned.min(at)));
                }
            }
            None => {}
        }
        Ok(())
    }

    /// Passes a request of the engine's task on to the node.
    async fn pass_on(
        &mut self,
        request: SessionRequest,
        outgoing: &mpsc::Sender<v1::PeerMessage>,
    ) -> Result<(), Outcome> {
        match self.state.absorb(request) {
            Some(kind) => send(outgoing, kind).await,
            None => Ok(()),
        }
    }

    /// Leaves the channel. The node then ends the stream. One that does not gets half a second.
    async fn leave(&mut self, streams: Streams) -> Outcome {
        let Streams { outgoing, mut incoming } = streams;
        // The node's records count up to the last report.
        self.report(&outgoing);
        let sent = self.pass_on(SessionRequest::Leave, &outgoing).await;
        if sent.is_ok() {
            drop(outgoing);
            let ended = async { while let Ok(Some(_)) = incoming.message().await {} };
            drop(tokio::time::timeout(Duration::from_millis(500), ended).await);
        }
        Outcome::Left
    }

    /// Stores what was determined, and sends it to the node if it has changed.
    async fn learn_class(
        &mut self,
        Line { class, local_ipv4 }: Line,
        outgoing: &mpsc::Sender<v1::PeerMessage>,
    ) -> Result<(), Outcome> {
        let before = self.profile;
        if class != v1::NatClass::Unspecified && class != self.profile.nat() {
            tracing::info!(?class, "the NAT class was determined");
            self.profile.set_nat(class);
        }
        self.profile.local_ipv4 = local_ipv4.unwrap_or(before.local_ipv4);
        if self.profile == before {
            return Ok(());
        }
        send(outgoing, Kind::Profile(self.profile)).await
    }

    /// Sends the latest report. Reports are the only messages that may be dropped: the next one
    /// contains newer figures.
    fn report(&mut self, outgoing: &mpsc::Sender<v1::PeerMessage>) {
        let kind = Some(Kind::Report(*self.reports.borrow_and_update()));
        drop(outgoing.try_send(v1::PeerMessage { kind }));
    }
}

/// The host and the ports at which a node answers STUN requests.
struct StunPorts {
    host: String,
    ports: [u16; 2],
}

impl StunPorts {
    fn of(welcome: &v1::Welcome, dialled: Option<&str>) -> Option<Self> {
        let host = match welcome.stun_host.as_str() {
            "" => dialled?,
            named => named,
        };
        let ports = welcome.stun_ports.as_slice().try_into().ok();
        let [one, other]: [u32; 2] = ports?;
        let ports = [one.try_into().ok()?, other.try_into().ok()?];
        let host = host.to_owned();
        Some(Self { host, ports })
    }

    fn uri(&self) -> String {
        format!("stun:{}:{}", self.host, self.ports[0])
    }
}

/// What is known of the peer's line.
#[derive(Default)]
struct Line {
    class: v1::NatClass,
    local_ipv4: Option<u32>,
}

/// Determines the NAT class while the session is open. Without STUN ports the class stays
/// unspecified.
async fn observe(stun: Option<StunPorts>) -> Line {
    let Some(StunPorts { host, ports }) = stun else {
        return Line::default();
    };
    let class = nat::observe(&host, ports).await.unwrap_or_else(|error| {
        tracing::info!(%error, "the NAT class cannot be determined");
        v1::NatClass::Unspecified
    });
    Line { class, local_ipv4: nat::local_ipv4(&host, ports[0]).await.map(u32::from) }
}

/// Both directions of a session. The session stays open for as long as they exist.
#[derive(Debug)]
pub(super) struct Streams {
    outgoing: mpsc::Sender<v1::PeerMessage>,
    incoming: Streaming<v1::NodeMessage>,
}

async fn connect(
    endpoint: tonic::transport::Endpoint,
    token: String,
    open: v1::Open,
) -> Result<(Streams, v1::Welcome), Outcome> {
    let channel = endpoint.connect().await.map_err(|error| lost(error_chain(&error), false))?;
    let mut client = PeerServiceClient::new(channel).max_decoding_message_size(MAX_MESSAGE);
    let (outgoing, messages) = mpsc::channel(OUTGOING);
    let first = v1::PeerMessage { kind: Some(Kind::Open(open)) };
    let messages = ReceiverStream::new(messages);
    let mut request = Request::new(futures::stream::iter([first]).chain(messages));
    let bearer: AsciiMetadataValue =
        format!("Bearer {token}").parse().map_err(|_| Outcome::Refused {
            code: Code::InvalidArgument,
            message: "the token contains characters that are not allowed in a header".to_owned(),
        })?;
    request.metadata_mut().insert("authorization", bearer);
    let mut incoming = client.session(request).await.map_err(refusal)?.into_inner();
    let first = incoming.message().await.map_err(refusal)?;
    let Some(node_message::Kind::Welcome(welcome)) = first.and_then(|message| message.kind) else {
        let problem = "the node's first message was not a Welcome";
        return Err(lost(problem.to_owned(), false));
    };
    Ok((Streams { outgoing, incoming }, welcome))
}

/// Returns when to move to another node, if this one stops `within` that time. The moment is
/// random, within the first three quarters of the time, so that an audience does not arrive all at
/// once.
fn moment(within: Duration) -> Duration {
    within.mul_f64(rand::rng().random_range(0.0..=0.75))
}

async fn until(moment: Option<Instant>) {
    match moment {
        Some(moment) => tokio::time::sleep_until(moment).await,
        None => std::future::pending().await,
    }
}

async fn send(outgoing: &mpsc::Sender<v1::PeerMessage>, kind: Kind) -> Result<(), Outcome> {
    let message = v1::PeerMessage { kind: Some(kind) };
    let sent = outgoing.send_timeout(message, NODE_TIMEOUT).await;
    sent.map_err(|error| lost(format!("cannot send to the node: {error}"), true))
}

fn lost(problem: String, attached: bool) -> Outcome {
    Outcome::Lost { problem, attached }
}

/// Distinguishes errors that every further attempt would meet too (`Refused`) from those that may
/// pass (`Lost`).
fn refusal(status: Status) -> Outcome {
    let code = status.code();
    let lasts = matches!(
        code,
        Code::Unauthenticated
            | Code::PermissionDenied
            | Code::NotFound
            | Code::InvalidArgument
            | Code::FailedPrecondition
            | Code::AlreadyExists
            | Code::OutOfRange
            | Code::Unimplemented
    );
    if !lasts {
        return lost(status_text(&status), false);
    }
    let message = status.message().to_owned();
    Outcome::Refused { code, message }
}

fn status_text(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}
