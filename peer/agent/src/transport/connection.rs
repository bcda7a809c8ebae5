//! The task of one connection, from the first signal until its sockets are closed. It moves packets between
//! the sockets and the [`Association`], and messages between that and the link's handle.
//!
//! Each round reads all packets that have arrived, and only then sends, so one acknowledgement covers them.
//! While media trickle in, or their acknowledgements, it lets them gather for a few milliseconds.
//! A link on which nothing is in flight has no timer of its own, and wakes with the process's [beat].

use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use rtc::peer_connection::transport::RTCIceCandidateInit;
use tokio::net::TcpStream;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::time::{Sleep, sleep, sleep_until};

use super::association::{Association, LONGEST_CONTROL_PACKET, failed, not_opened};
use super::gatherer::{self, Gatherer};
use super::link::{Candidate, Shared};
use super::shared_port::{SharedPort, candidate};
use super::sockets::{Run, Socket};
use super::tunnels::{self, Inbox, Tunnels};
use super::{CloseReason, LinkEvent, LinkId, TransportConfig, TransportEvent, addresses};
use crate::{beat, lock};

/// For so many steps of this time, a closing link may still pass on what was sent before. A time limit
/// could pass while the process does not run.
const DRAIN: (u32, Duration) = (10, Duration::from_millis(10));
/// How long UDP may take to open a link before TCP is tried.
const TCP_DELAY: Duration = Duration::from_secs(1);
/// The crate repeats unanswered connectivity checks at a fixed pace, 12 kbit/s for each connection. Many of
/// them fill a narrow uplink, and then hold up the signals that they wait for. So until the link is open,
/// these are the shortest sleeps in milliseconds after so many in a row that nothing has interrupted.
const BACKOFF_MS: [u64; 5] = [0, 0, 100, 200, 500];
/// For how long packets gather. The other side would take a ping's wait for a queue in its uplink, so packets
/// gather only where the system tells when they have arrived.
const GATHERING: Duration = Duration::from_millis(4);
/// A round with so many packets is cheap enough, and a wait would slow a fast link down.
const FULL_ROUND: usize = 16;
/// How often a quiet link looks at ICE's timers. All such links then check their consent at the same moment.
const QUIET_INTERVAL: Duration = Duration::from_secs(5);
/// Acknowledgements are reported once they cover so many bytes or all, or after this time.
const REPORTED: (usize, Duration) = (32 * 1024, Duration::from_millis(20));

/// What a connection starts with.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) id: LinkId,
    /// The other side's offer, if this side accepts one.
    pub(super) offer: Option<String>,
    pub(super) config: TransportConfig,
    pub(super) port: Arc<SharedPort>,
    pub(super) shared: Arc<Shared>,
    pub(super) events: mpsc::Sender<TransportEvent>,
}

/// The result of some work beside the rounds.
enum Errand {
    Resolved(Vec<SocketAddr>),
    /// UDP has had its time, and the other side accepts TCP here.
    MayDial(SocketAddr),
    Dialled(TcpStream),
    Done,
}

struct Running<'a> {
    connection: &'a Connection,
    association: Association,
    sockets: Vec<Socket>,
    tunnels: Arc<Tunnels>,
    inbox: Inbox,
    gatherer: Gatherer,
    errands: FuturesUnordered<BoxFuture<'static, Errand>>,
    open_by: Instant,
    /// Candidates are applied only after the answer.
    awaits_answer: bool,
    /// Only the first TCP candidate is dialled, so that a neighbour cannot scan ports.
    has_tcp_candidate: bool,
    /// The number of sleeps in a row that nothing has interrupted.
    timeouts: usize,
    /// Until when the sockets are parked.
    gathers_until: Option<Instant>,
    /// The acknowledged bytes that were not reported yet, and the time of the last report.
    unreported: usize,
    reported_at: Instant,
}

impl Connection {
    /// Runs the link until it ends. Emits `Closed` last, unless this side has closed it and there is no room.
    pub(super) async fn run(mut self) {
        let offer = self.offer.take();
        // The crate's parsers process data from the other peer here. A panic in them must end only
        // this link, and must be reported like every other end.
        let end = AssertUnwindSafe(Box::pin(self.live(offer))).catch_unwind().await;
        let (last, reason) = end.unwrap_or_else(|_| (Vec::new(), failed("internal error")));
        tracing::debug!(link = ?self.id, %reason, "the link is closed");
        for event in last.into_iter().chain([LinkEvent::Closed(reason)]) {
            tokio::select! {
                biased;
                _ = self.events.send((self.id, event)) => {}
                () = self.shared.closing.cancelled() => return,
            }
        }
    }

    /// Returns the events that are still to be emitted, and why the link has ended.
    async fn live(&self, offer: Option<String>) -> (Vec<LinkEvent>, CloseReason) {
        let mut running = match Running::new(self, offer) {
            Ok(running) => running,
            Err(reason) => return (Vec::new(), reason),
        };
        let Err(reason) = running.work().await;
        running.association.close();
        drop(running.transmit(Instant::now()).await);
        (running.association.events.into(), reason)
    }
}

impl<'a> Running<'a> {
    fn new(connection: &'a Connection, offer: Option<String>) -> Result<Self, CloseReason> {
        let Connection { config, port, .. } = connection;
        let now = Instant::now();
        let awaits_answer = offer.is_none();
        let (mut association, sdp) = Association::new(config, offer, now)?;
        let bind = |address| {
            let warn = |error: &_| tracing::warn!(%address, %error, "a link cannot use an address");
            Socket::bind(address).inspect_err(warn).ok()
        };
        let sockets: Vec<_> =
            addresses::to_bind(&config.bind).into_iter().filter_map(bind).collect();
        if sockets.is_empty() {
            return Err(failed("no local address can be bound"));
        }
        let (tunnels, inbox) = Tunnels::new();
        for public in port.admit(&sdp, &tunnels) {
            association.signal(serde_json::to_string(&public).map_err(failed)?);
        }
        sockets.iter().for_each(|socket| association.add_local(gatherer::host(socket.address)));
        let lookups = config.stun.iter().cloned().map(gatherer::resolve);
        let mut gatherer = Gatherer::default();
        gatherer.unresolved = config.stun.len();
        Ok(Self {
            connection,
            association,
            sockets,
            tunnels,
            inbox,
            gatherer,
            errands: lookups.map(|lookup| lookup.map(Errand::Resolved).boxed()).collect(),
            open_by: now + config.open_timeout,
            awaits_answer,
            has_tcp_candidate: false,
            timeouts: 0,
            gathers_until: None,
            unreported: 0,
            reported_at: now,
        })
    }

    async fn work(&mut self) -> Result<std::convert::Infallible, CloseReason> {
        let Connection { shared, .. } = self.connection;
        // Moving one timer to a later time wakes no thread, unlike a new timer in each round.
        let mut timer = pin!(sleep_until(self.open_by.into()));
        let mut closing = pin!(shared.closing.cancelled());
        loop {
            let due_at = self.round().await?;
            if timer.deadline() != due_at.into() {
                timer.as_mut().reset(due_at.into());
            }
            tokio::select! {
                biased;
                () = &mut closing => return Err(self.drain().await),
                () = self.wait(timer.as_mut()) => {}
            }
        }
    }

    /// Gives what this side has sent a moment to be acknowledged.
    async fn drain(&mut self) -> CloseReason {
        for _ in 0..DRAIN.0 {
            let is_over = self.round().await.is_err();
            if is_over || self.connection.shared.buffered.load(Ordering::Acquire) == 0 {
                break;
            }
            sleep(DRAIN.1).await;
        }
        CloseReason::Local
    }

    /// Waits until there is something to do.
    async fn wait(&mut self, timer: Pin<&mut Sleep>) {
        let Connection { shared, events, .. } = self.connection;
        let timeouts = std::mem::take(&mut self.timeouts);
        let readable = poll_fn(|context| {
            let is_ready =
                self.sockets.iter().any(|socket| socket.poll_readable(context).is_ready());
            if is_ready { Poll::Ready(()) } else { Poll::Pending }
        });
        tokio::select! {
            biased;
            Some(errand) = self.errands.next() => self.follow(errand),
            () = shared.changed.notified() => {}
            () = readable => {}
            Some((alias, packet)) = self.inbox.recv() => self.take_tunnelled(&packet, alias),
            _ = events.reserve(), if !self.association.events.is_empty() => {}
            () = timer => self.timeouts = timeouts + 1,
        }
    }

    /// Does all that is possible now. Returns when the next round is due.
    async fn round(&mut self) -> Result<Instant, CloseReason> {
        let now = Instant::now();
        self.take_signals(now)?;
        self.receive(now)?;
        self.emit()?;
        if self.gatherer.take_end() {
            self.association.add_local(RTCIceCandidateInit::default());
        }
        let acknowledged = self.association.advance(now)?;
        self.report(acknowledged, now);
        let has_ping = matches!(self.association.events.back(), Some(LinkEvent::Ping(..)));
        self.emit()?;
        if has_ping {
            // The answer can then share a packet with the acknowledgement.
            tokio::task::yield_now().await;
        }
        self.take_messages(now)?;
        self.transmit(now).await?;
        if !self.association.is_open && now >= self.open_by {
            return Err(not_opened());
        }
        Ok(self.due_at(now))
    }

    fn due_at(&mut self, now: Instant) -> Instant {
        let patience = self.association.patience(now);
        let due_at = if self.association.is_open {
            patience.map_or_else(|| beat::after(now, QUIET_INTERVAL), |patience| now + patience)
        } else {
            let shortest =
                Duration::from_millis(BACKOFF_MS[self.timeouts.min(BACKOFF_MS.len() - 1)]);
            self.open_by.min(now + patience.unwrap_or(QUIET_INTERVAL).max(shortest))
        };
        let report_at = (self.unreported > 0).then_some(self.reported_at + REPORTED.1);
        [self.gatherer.due_at(), report_at, self.gathers_until]
            .into_iter()
            .flatten()
            .fold(due_at, Instant::min)
    }

    fn take_signals(&mut self, now: Instant) -> Result<(), CloseReason> {
        let mut queues = lock(&self.connection.shared.queues);
        if let Some(sdp) = queues.answer.take() {
            self.awaits_answer = false;
            self.association.take_answer(sdp, now)?;
        }
        let count = if self.awaits_answer { 0 } else { queues.candidates.len() };
        for candidate in queues.candidates.drain(..count) {
            match candidate {
                Candidate::Udp(candidate) => self.association.add_remote(candidate),
                Candidate::Tcp(address)
                    if !std::mem::replace(&mut self.has_tcp_candidate, true) =>
                {
                    self.errands
                        .push(sleep(TCP_DELAY).map(move |()| Errand::MayDial(address)).boxed());
                }
                Candidate::Tcp(_) => {}
            }
        }
        Ok(())
    }

    fn follow(&mut self, errand: Errand) {
        match errand {
            Errand::Resolved(addresses) => {
                let sockets = self.sockets.iter().map(|socket| socket.address);
                self.gatherer.ask(&addresses, sockets, Instant::now());
            }
            Errand::MayDial(address) if !self.association.is_open && self.may_reach(address) => {
                let dial = TcpStream::connect(address);
                self.errands
                    .push(dial.map(|stream| stream.map_or(Errand::Done, Errand::Dialled)).boxed());
            }
            Errand::Dialled(stream) => {
                let Some((alias, carry)) = self.tunnels.add_tcp(tunnels::packets(stream), None)
                else {
                    return;
                };
                self.association.add_remote(candidate(alias, false));
                self.errands.push(carry.map(|()| Errand::Done).boxed());
            }
            Errand::MayDial(_) | Errand::Done => {}
        }
    }

    /// A neighbour must not reach the services of this machine or of its cloud provider.
    fn may_reach(&self, address: SocketAddr) -> bool {
        let IpAddr::V4(ip) = address.ip() else { return false };
        let is_own =
            ip.is_loopback() && !self.connection.config.bind.iter().any(IpAddr::is_loopback);
        !(is_own || ip.is_unspecified() || ip.is_link_local())
    }

    fn receive(&mut self, now: Instant) -> Result<(), CloseReason> {
        let is_due = self.gathers_until.take_if(|until| now >= *until).is_some();
        for socket in &mut self.sockets {
            let (mut count, mut has_media, mut is_stamped) = (0, false, false);
            socket.receive(|packet, from, waited| {
                count += 1;
                has_media |= packet.len() > LONGEST_CONTROL_PACKET;
                is_stamped = waited.is_some();
                let at = waited.and_then(|waited| now.checked_sub(waited)).unwrap_or(now);
                match self.gatherer.answered(packet, from) {
                    Some(candidate) => self.association.add_local(candidate),
                    None => self.association.receive(packet, from, socket.address, at),
                }
            });
            let is_busy = self.association.is_open && (has_media || self.association.sends_media());
            if is_busy && is_stamped && (1..FULL_ROUND).contains(&count) {
                self.gathers_until.get_or_insert(now + GATHERING);
                socket.set_parked(true).map_err(failed)?;
            } else if is_due || count >= FULL_ROUND {
                socket.set_parked(false).map_err(failed)?;
            }
        }
        for _ in 0..self.inbox.len() {
            let Ok((alias, packet)) = self.inbox.try_recv() else { break };
            self.take_tunnelled(&packet, alias);
        }
        Ok(())
    }

    /// Returns the socket to which the tunnels appear to lead.
    fn tunnelled(&self) -> Option<SocketAddr> {
        self.sockets.iter().map(|socket| socket.address).find(SocketAddr::is_ipv4)
    }

    fn take_tunnelled(&mut self, packet: &[u8], alias: SocketAddr) {
        if let Some(socket) = self.tunnelled() {
            self.association.receive(packet, alias, socket, Instant::now());
        }
    }

    fn report(&mut self, acknowledged: usize, now: Instant) {
        let left = self.connection.shared.buffered.fetch_sub(acknowledged, Ordering::AcqRel)
            - acknowledged;
        self.unreported += acknowledged;
        let is_due =
            left == 0 || self.unreported >= REPORTED.0 || now >= self.reported_at + REPORTED.1;
        if self.unreported > 0 && is_due {
            (self.unreported, self.reported_at) = (0, now);
            let events = &mut self.association.events;
            if !events.contains(&LinkEvent::Acknowledged) {
                events.push_back(LinkEvent::Acknowledged);
            }
        }
    }

    /// Passes on as many events as the owner has room for.
    fn emit(&mut self) -> Result<(), CloseReason> {
        while let Some(event) = self.association.events.pop_front() {
            match self.connection.events.try_send((self.connection.id, event)) {
                Ok(()) => {}
                Err(TrySendError::Full((_, event))) => {
                    self.association.events.push_front(event);
                    break;
                }
                Err(TrySendError::Closed(_)) => return Err(CloseReason::Local),
            }
        }
        Ok(())
    }

    /// Passes the handle's messages to SCTP. A ping goes first, because it measures the queue before a frame.
    fn take_messages(&mut self, now: Instant) -> Result<(), CloseReason> {
        let mut queues = lock(&self.connection.shared.queues);
        while self.association.is_open
            && let Some(ping) = queues.pings.pop_front()
        {
            self.association.send_ping(ping, now)?;
        }
        while self.association.takes_frame()
            && let Some(frame) = queues.frames.pop_front()
        {
            self.association.send_frame(frame, now)?;
        }
        Ok(())
    }

    async fn transmit(&mut self, now: Instant) -> Result<(), CloseReason> {
        let mut runs = Vec::new();
        while let Some((packet, from, to)) = self.gatherer.poll_packet(now) {
            self.route(&packet, from, to, &mut runs);
        }
        while let Some(packet) = self.association.poll_packet() {
            let path = packet.transport;
            self.route(&packet.message, path.local_addr, path.peer_addr, &mut runs);
        }
        for run in runs {
            if let Some(socket) = self.sockets.iter_mut().find(|socket| socket.address == run.from)
            {
                socket.send(&run).await.map_err(failed)?;
            }
        }
        Ok(())
    }

    /// Sends a packet through its tunnel, or adds it to the runs.
    fn route(&self, packet: &[u8], from: SocketAddr, to: SocketAddr, runs: &mut Vec<Run>) {
        if tunnels::is_alias(to) {
            if self.tunnelled() == Some(from) {
                self.tunnels.send(packet, to);
            }
        } else if let Some(socket) = self.sockets.iter().find(|socket| socket.address == from)
            && !runs.last_mut().is_some_and(|run| socket.extend(run, packet, to))
        {
            runs.push(socket.begin(packet, to));
        }
    }
}
