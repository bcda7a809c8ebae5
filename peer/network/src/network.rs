//! The network's event loop: processes what is due, passes events to the engines and executes their
//! commands.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use espalier_orchestrator_core::CellEvent;
use espalier_peer_core::{
    Command, EngineConfig, Event, FetchId, FetchUpdate, LinkSide, PeerId, Publication, Welcome,
};

use crate::cdn::CdnFault;
use crate::lines::Lines;
use crate::links::LinkInUse;
use crate::lossy::Lossy;
use crate::messages::Messages;
use crate::node::{Node, PeerMessage};
use crate::origin::Origin;
use crate::queue::{Action, Queue};
use crate::ways::{Near, Ways};

/// One millisecond.
pub const MS: Duration = Duration::from_millis(1);
/// The minimum delay of a timeout. It corresponds to the resolution of a real shell's clock.
const CLOCK: Duration = Duration::from_micros(100);

/// Returns the id of a peer with this number.
#[must_use]
pub fn peer(n: u64) -> PeerId {
    PeerId(n)
}

/// A simulated network: engines, links, a CDN, an origin with its signer, and a clock that jumps
/// from one event to the next.
#[derive(Debug)]
pub struct Network<W = Near> {
    /// The current time.
    pub now: Duration,
    /// All peers that were added, including killed ones.
    pub nodes: BTreeMap<PeerId, Node>,
    /// The origin of the stream.
    pub origin: Origin,
    /// The paths between the peers.
    pub ways: W,
    /// The rate at which the CDN answers a single request, in bit/s.
    pub cdn_bps: u64,
    /// The CDN's current fault.
    pub cdn_fault: CdnFault,
    /// The sequence numbers of segments that the origin lists but the CDN does not have.
    pub cdn_lacks: BTreeSet<u64>,
    /// Whether players read each segment as soon as it is listed, as they do at the live edge.
    pub eager_players: bool,
    /// Whether the signer is running.
    pub signing: bool,
    /// Whether the origin publishes new segments.
    pub publishing: bool,
    /// The number of stripes per track if all stripes have the same tree.
    pub stripes: u8,
    /// The number of STATEMENT frames that all peers have sent.
    pub statements: u64,
    pub(crate) peer_messages: Vec<(Duration, PeerId, PeerMessage)>,
    pub(crate) lossy: BTreeMap<(PeerId, PeerId, usize), Lossy>,
    pub(crate) queue: Queue,
    pub(crate) messages: Messages,
    /// Links that one peer has requested and that are not up yet.
    pub(crate) pending: BTreeMap<(PeerId, PeerId), (LinkSide, u64)>,
    pub(crate) links: BTreeMap<(PeerId, PeerId), LinkInUse>,
    pub(crate) cancelled: BTreeSet<(PeerId, FetchId)>,
    pub(crate) generation: u64,
    /// The lines that all messages pass; `None` in an ideal network.
    pub(crate) lines: Option<Lines>,
    /// The messages that have passed the lines to the node.
    pub(crate) at_node: Vec<CellEvent>,
    /// The answers that have passed them to players without Espalier.
    pub(crate) loaded: BTreeSet<(PeerId, FetchId)>,
}

impl Network {
    /// Creates a network in which all peers are near each other.
    #[must_use]
    pub fn new(origin: Origin) -> Self {
        Self::with_ways(origin, Near::default())
    }
}

impl<W: Ways> Network<W> {
    /// Creates a network with these paths, at time zero, when the first segment is published.
    #[must_use]
    pub fn with_ways(origin: Origin, ways: W) -> Self {
        let mut network = Self {
            now: Duration::ZERO,
            nodes: BTreeMap::new(),
            origin,
            ways,
            cdn_bps: 50_000_000,
            cdn_fault: CdnFault::None,
            cdn_lacks: BTreeSet::new(),
            eager_players: false,
            signing: true,
            publishing: true,
            stripes: 1,
            statements: 0,
            peer_messages: Vec::new(),
            lossy: BTreeMap::new(),
            queue: Queue::default(),
            messages: Messages::default(),
            pending: BTreeMap::new(),
            links: BTreeMap::new(),
            cancelled: BTreeSet::new(),
            generation: 0,
            lines: None,
            at_node: Vec::new(),
            loaded: BTreeSet::new(),
        };
        network.at(Duration::ZERO, Action::Publish(0));
        network
    }

    pub(crate) fn at(&mut self, time: Duration, action: Action) {
        self.queue.add(time, action);
    }

    /// Adds a peer with this upload rate in bit/s, and opens its session.
    pub fn add(&mut self, id: u64, upload_bps: u64) -> PeerId {
        self.add_with(id, upload_bps, |_| ())
    }

    /// Adds a peer like [`add`](Self::add) and changes its engine's settings.
    pub fn add_with(
        &mut self,
        id: u64,
        upload_bps: u64,
        configure: impl FnOnce(&mut EngineConfig),
    ) -> PeerId {
        self.add_detached(id, upload_bps, configure);
        self.tell(peer(id), self.welcome());
        peer(id)
    }

    /// Adds a peer whose session is not open yet.
    pub(crate) fn add_detached(
        &mut self,
        id: u64,
        upload_bps: u64,
        configure: impl FnOnce(&mut EngineConfig),
    ) {
        let mut config = EngineConfig::new(peer(id), "demo");
        configure(&mut config);
        self.nodes.insert(peer(id), Node::new(config, upload_bps));
    }

    pub(crate) fn welcome(&self) -> Event {
        Event::SessionWelcomed(Welcome { incarnation: 1, keys: self.origin.keys() })
    }

    /// Passes an event to a peer's engine and executes its commands.
    pub fn tell(&mut self, to: PeerId, event: Event) {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&to).filter(|node| node.alive) else {
            return;
        };
        node.engine.handle(event, now);
        let mut commands = Vec::new();
        while let Some(command) = node.engine.poll_command() {
            commands.push(command);
        }
        for command in commands {
            self.execute(to, command);
        }
        self.rearm(to);
    }

    fn rearm(&mut self, id: PeerId) {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        let Some(at) = node.engine.poll_timeout() else {
            return;
        };
        let at = at.max(now + CLOCK);
        if node.wake.is_none_or(|wake| wake > at || wake <= now) {
            node.wake = Some(at);
            let life = node.life;
            self.at(at, Action::Wake(id, life));
        }
    }

    fn execute(&mut self, from: PeerId, command: Command) {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&from) else {
            return;
        };
        match command {
            Command::Connect { peer, side } => self.connect(from, peer, side),
            Command::AddConnections { peer } => self.add_connections(from, peer),
            Command::Disconnect { peer } => self.disconnect(from, peer),
            Command::SendFrame { peer, frame } => self.send(from, peer, &frame),
            Command::SendPing { peer, bytes } => {
                self.ping(from, peer, Bytes::copy_from_slice(&bytes));
            }
            Command::Fetch(request) => self.fetch(from, request),
            Command::CancelFetch { id } => {
                self.cancelled.insert((from, id));
                if let Some(lines) = &mut self.lines {
                    lines.cancel(from, |it| it == id);
                }
            }
            Command::FetchPlaylist { track, uri: _ } => self.fetch_playlist(from, track),
            Command::OpenFeed if node.feed_wanted => {}
            Command::OpenFeed => {
                node.feed_wanted = true;
                node.feed_serial += 1;
                let open = Action::OpenFeed(from, node.feed_serial);
                match &mut self.lines {
                    Some(lines) => lines.send_to_node(from, true, open, now),
                    None => self.at(now + 10 * MS, open),
                }
            }
            Command::CloseFeed => {
                node.feed_wanted = false;
                node.feed_open = false;
                node.feed_serial += 1;
            }
            Command::Publish(publication) => self.publish_to_player(from, publication),
            Command::Acknowledge { generation } => {
                node.acknowledged = generation;
                self.peer_messages.push((now, from, PeerMessage::Acknowledged(generation)));
            }
            Command::ReportLink { report, detail: _ } => {
                node.link_reports.push((now, report.neighbour, report.state));
                self.peer_messages.push((now, from, PeerMessage::Link(report)));
            }
            Command::ReportSource(report) => {
                node.reports.push((now, report.clone()));
                self.peer_messages.push((now, from, PeerMessage::Source(report)));
            }
            Command::ReportTracksWanted { .. } => {}
        }
    }

    fn publish_to_player(&mut self, to: PeerId, publication: Publication) {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&to) else {
            return;
        };
        let listed = match &publication {
            Publication::Listed(statement) => statement.as_object().map(|object| object.key),
            Publication::Header(_)
            | Publication::Chunk { .. }
            | Publication::Complete { .. }
            | Publication::Unverified { .. }
            | Publication::Evicted { .. }
            | Publication::Lost { .. } => None,
        };
        node.player.take(publication, &self.origin, now);
        if let Some(object) = listed.filter(|_| self.eager_players) {
            let wants = Action::Tell(to, node.life, Event::PlayerWants { object, within: None });
            self.at(now + MS, wants);
        }
    }

    /// Returns and removes all messages from peers to the orchestrator since the last call, in
    /// order and with their times.
    pub fn take_messages(&mut self) -> Vec<(Duration, PeerId, PeerMessage)> {
        core::mem::take(&mut self.peer_messages)
    }

    /// Runs the network for this duration.
    pub fn run_for(&mut self, time: Duration) {
        self.run_until(self.now + time);
    }

    /// Runs the network until this time.
    pub fn run_until(&mut self, end: Duration) {
        while let Some((at, action)) = self.next_action(end) {
            self.now = at;
            self.act(action);
        }
        self.now = end;
    }

    fn next_action(&mut self, end: Duration) -> Option<(Duration, Action)> {
        if let Some(lines) = &mut self.lines {
            let until = self.queue.next_time().map_or(end, |at| at.min(end));
            lines.internet.run(until, |at, action| self.queue.add(at, action));
        }
        self.queue.take(end)
    }

    fn act(&mut self, action: Action) {
        if let Some(to) = action.to() {
            match self.nodes.get_mut(&to) {
                Some(node) if node.alive && node.frozen => {
                    node.held_back.push_back(action);
                    return;
                }
                Some(node) if node.alive => {}
                Some(_) | None => return,
            }
        }
        self.act_now(action);
    }

    fn act_now(&mut self, action: Action) {
        let now = self.now;
        match action {
            Action::Tell(to, life, event) => {
                if let Event::Fetch { id, update: FetchUpdate::End | FetchUpdate::Failed { .. } } =
                    &event
                    && let Some(lines) = &mut self.lines
                {
                    lines.finish(to, *id);
                }
                let node = self.nodes.get(&to);
                if node.is_some_and(|node| node.life == life) && !self.is_cancelled(to, &event) {
                    self.tell(to, event);
                }
            }
            Action::Added { link, from, to, flows } => self.add_connection(link, from, to, flows),
            Action::Arrive { link, connection, from, to, message } => {
                self.arrive((link, connection), from, to, message)
            }
            Action::Ping { link, from, to, message: bytes } => {
                if self.link_is(link, from, to) {
                    self.tell(to, Event::Ping { peer: from, bytes });
                }
            }
            Action::Acknowledge { link, connection, to, from, length } => {
                self.acknowledge((link, connection), to, from, length)
            }
            Action::Open { from, to } => self.open(from, to),
            Action::GiveUp { from, to, attempt } => self.give_up(from, to, attempt),
            Action::Closed { at, other } => self.close(at, other),
            Action::Wake(id, life) => {
                let node = self.nodes.get_mut(&id).filter(|node| node.life == life);
                if let Some(node) = node.filter(|node| node.wake == Some(now)) {
                    node.wake = None;
                    self.tell(id, Event::Timeout);
                }
            }
            Action::Exchange { flows, left, then } => {
                self.lines().exchange(flows, left, *then, now)
            }
            Action::Establish { from, to, flows } => self.establish(from, to, Some(flows)),
            Action::Answer(flow, pieces) => {
                for (length, piece) in pieces {
                    self.lines().internet.write(flow, length, piece, now);
                }
            }
            Action::Loaded(peer, id) => {
                self.lines().finish(peer, id);
                self.loaded.insert((peer, id));
            }
            Action::Plan(event) => self.at_node.push(*event),
            Action::Publish(sequence) => self.publish(sequence),
            Action::Sign(sequence) => self.sign(sequence),
            Action::OpenFeed(id, serial) => self.open_feed(id, serial),
            Action::FeedNews(id, serial, event) => {
                let node = self.nodes.get(&id);
                if node.is_some_and(|node| node.feed_open && node.feed_serial == serial) {
                    self.tell(id, Event::Feed(event));
                }
            }
        }
    }

    pub(crate) fn lines(&mut self) -> &mut Lines {
        self.lines.as_mut().expect("invariant: only a network with lines uses them")
    }

    fn is_cancelled(&self, to: PeerId, event: &Event) -> bool {
        matches!(event, Event::Fetch { id, .. } if self.cancelled.contains(&(to, *id)))
    }

    /// Kills a peer like `kill -9`: it sends nothing more, and no other peer is notified.
    pub fn kill(&mut self, id: PeerId) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.alive = false;
            node.life += 1;
        }
        self.pending.retain(|(a, b), _| *a != id && *b != id);
    }

    /// Kills a peer, and removes and returns its node.
    pub fn remove(&mut self, id: PeerId) -> Option<Node> {
        self.kill(id);
        let node = self.nodes.remove(&id);
        let nodes = &self.nodes;
        self.links.retain(|(a, b), _| nodes.contains_key(a) || nodes.contains_key(b));
        self.cancelled.retain(|(peer, _)| *peer != id);
        node
    }

    /// Suspends a peer's process, as on a computer that sleeps.
    pub fn freeze(&mut self, id: PeerId) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.frozen = true;
        }
    }

    /// Resumes a suspended peer, which then processes everything that arrived in the meantime.
    pub fn thaw(&mut self, id: PeerId) {
        let held = self.nodes.get_mut(&id).map(|node| {
            node.frozen = false;
            core::mem::take(&mut node.held_back)
        });
        for action in held.into_iter().flatten() {
            self.act_now(action);
        }
        if let Some(node) = self.nodes.get_mut(&id) {
            node.wake = None;
        }
        self.tell(id, Event::Timeout);
    }

    /// Returns a peer that was added.
    ///
    /// # Panics
    /// Panics if the peer was not added.
    #[must_use]
    pub fn node(&self, id: PeerId) -> &Node {
        &self.nodes[&id]
    }

    /// Returns a peer that was added, for changes.
    ///
    /// # Panics
    /// Panics if the peer was not added.
    pub fn node_mut(&mut self, id: PeerId) -> &mut Node {
        self.nodes.get_mut(&id).expect("invariant: the caller has added it")
    }
}
