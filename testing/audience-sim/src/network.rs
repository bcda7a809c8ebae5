//! The network's event loop: processes what is due, passes events to the engines and executes their
//! commands.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use espalier_media::{parts_name, whole_name};
use espalier_orchestrator_core::{CellEvent, LinkReport};
use espalier_peer_core::{
    Command, EngineConfig, Event, FetchId, LinkSide, PeerId, Publication, TrackName, Welcome,
};
use espalier_peer_proxy::{self as proxy, DownloadEnd};

use crate::action::Action;
use crate::cdn::CdnFault;
use crate::device::Device;
use crate::draws::Broadcast;
use crate::lines::{Lines, Ticket};
use crate::links::LinkInUse;
use crate::lossy::Lossy;
use crate::node::Node;
use crate::origin::Origin;
use crate::page::{Gateway, NativeSignals, Page};
use crate::processor::Processor;
use crate::queue::EventQueue;
use crate::signer::Feed;
use crate::ways::Ways;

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
pub struct Network {
    /// The current time.
    pub now: Duration,
    /// All peers that were added, including killed ones.
    pub nodes: BTreeMap<PeerId, Node>,
    /// The origin of the stream.
    pub origin: Origin,
    /// The paths between the peers.
    pub ways: Ways,
    /// The rate at which the CDN answers a single request, in bit/s.
    pub cdn_bps: u64,
    /// The CDN's current fault.
    pub cdn_fault: CdnFault,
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
    pub(crate) peer_messages: Vec<(PeerId, CellEvent)>,
    pub(crate) lossy: BTreeMap<(PeerId, PeerId, usize), Lossy>,
    pub(crate) queue: EventQueue<Action>,
    /// Links that one peer has requested and that are not up yet.
    pub(crate) pending: BTreeMap<(PeerId, PeerId), (LinkSide, u64)>,
    pub(crate) links: BTreeMap<(PeerId, PeerId), LinkInUse>,
    pub(crate) cancelled: BTreeSet<(PeerId, FetchId)>,
    pub(crate) generation: u64,
    /// The lines that all messages pass; `None` in an ideal network.
    pub(crate) lines: Option<Lines>,
    /// The messages that have passed the lines to the node.
    pub(crate) at_node: Vec<CellEvent>,
    /// The viewers' devices, in a network with lines.
    pub(crate) devices: BTreeMap<PeerId, Device>,
    /// A drawn CDN and its signer, which take the place of the origin.
    pub(crate) broadcast: Option<Box<Broadcast>>,
    pub(crate) feeds: BTreeMap<PeerId, Feed>,
    /// What all peers have reported about their links.
    pub(crate) link_reports: Vec<(Duration, LinkReport)>,
    /// The open pages, their CPUs, and the node that they call.
    pub(crate) pages: BTreeMap<PeerId, Page>,
    pub(crate) processors: Vec<Processor>,
    pub(crate) gateway: Gateway,
    pub(crate) native_signals: NativeSignals,
}

impl Network {
    /// Creates an ideal network at time zero, when the first segment is published.
    #[must_use]
    pub fn new(origin: Origin) -> Self {
        let mut network = Self {
            now: Duration::ZERO,
            nodes: BTreeMap::new(),
            origin,
            ways: Ways { latency: 5 * MS, visits: BTreeMap::new() },
            cdn_bps: 50_000_000,
            cdn_fault: CdnFault::None,
            eager_players: false,
            signing: true,
            publishing: true,
            stripes: 1,
            statements: 0,
            peer_messages: Vec::new(),
            lossy: BTreeMap::new(),
            queue: EventQueue::default(),
            pending: BTreeMap::new(),
            links: BTreeMap::new(),
            cancelled: BTreeSet::new(),
            generation: 0,
            lines: None,
            at_node: Vec::new(),
            devices: BTreeMap::new(),
            broadcast: None,
            feeds: BTreeMap::new(),
            link_reports: Vec::new(),
            pages: BTreeMap::new(),
            processors: Vec::new(),
            gateway: Gateway::default(),
            native_signals: NativeSignals::default(),
        };
        network.at(Duration::ZERO, Action::new(Self::publish));
        network
    }

    pub(crate) fn at(&mut self, time: Duration, action: Action) {
        self.queue.add(time, action);
    }

    /// Adds a peer with this upload rate in bit/s, and opens its session.
    pub fn add(&mut self, id: u64, upload_bps: u64) -> PeerId {
        self.add_detached(id, upload_bps, |_| ());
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
        if !self.nodes.get(&to).is_some_and(|node| node.alive) {
            return;
        }
        self.inform_proxy(to, &event);
        let now = self.now;
        let node = self.node_mut(to);
        node.engine.handle(event, now);
        let commands: Vec<_> = core::iter::from_fn(|| node.engine.poll_command()).collect();
        for command in commands {
            self.execute(to, command);
        }
        self.rearm(to);
    }

    fn rearm(&mut self, id: PeerId) {
        let now = self.now;
        let node = self.node_mut(id);
        let Some(at) = node.engine.poll_timeout() else {
            return;
        };
        let at = at.max(now + CLOCK);
        if node.wake.is_none_or(|wake| wake > at || wake <= now) {
            node.wake = Some(at);
            self.at(at, Action::at_peer(id, move |network| network.wake(id)));
        }
    }

    fn wake(&mut self, id: PeerId) {
        let now = self.now;
        if self.node_mut(id).wake.take_if(|at| *at == now).is_some() {
            self.tell(id, Event::Timeout);
        }
    }

    fn execute(&mut self, from: PeerId, command: Command) {
        let now = self.now;
        let node = self.node_mut(from);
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
                    lines.cancel(from, |ticket| ticket == Ticket::Engine(id));
                }
                self.end_download(from, id, DownloadEnd::Cancelled);
            }
            Command::MoveFeed(places) => {
                self.close_feed(from).places = places;
                self.want_feed(from);
            }
            Command::Restore(_) => unreachable!("invariant: no simulated peer has a disk"),
            Command::OpenFeed => self.want_feed(from),
            Command::CloseFeed => self.close_feed(from).places.clear(),
            Command::Publish(publication) => self.publish_to_player(from, publication),
            Command::Acknowledge { generation } => {
                node.acknowledged = generation;
                self.peer_messages.push((from, CellEvent::Acknowledged { peer: from, generation }));
            }
            Command::ReportLink { report, detail: _ } => {
                node.link_reports.push((now, report.neighbour, report.state));
                self.link_reports.push((now, report));
                self.peer_messages.push((from, CellEvent::Link(report)));
            }
            Command::ReportSource(report) => {
                node.reports.push((now, report.clone()));
                self.peer_messages.push((from, CellEvent::Source(report)));
            }
            Command::ReportTracksWanted { tracks } => {
                let tracks = self.planned_names(from, tracks);
                self.node_mut(from).wanted = Some(Vec::clone(&tracks));
                self.peer_messages.push((from, CellEvent::WantTracks { peer: from, tracks }));
            }
        }
    }

    pub(crate) fn planned_names(&self, peer: PeerId, tracks: Vec<TrackName>) -> Vec<TrackName> {
        tracks.into_iter().map(|name| self.planned_name(peer, name)).collect()
    }

    /// Returns the name by which the planner knows a track. It has only the parts of a stream in parts.
    fn planned_name(&self, peer: PeerId, name: TrackName) -> TrackName {
        let drawn = self.broadcast.as_ref().map(|broadcast| broadcast.has_parts());
        let is_whole = name != TrackName::none() && whole_name(name.as_str()).is_none();
        let has_player = self.has_proxy(peer) || self.is_page(peer);
        if !(is_whole && has_player && drawn.unwrap_or(self.origin.has_parts())) {
            return name;
        }
        parts_name(name.as_str()).parse().unwrap_or(name)
    }

    fn publish_to_player(&mut self, to: PeerId, publication: Publication) {
        self.tell_proxy(to, proxy::Event::Published(publication.clone()));
        if self.broadcast.is_some() {
            if let Publication::Header(statement) | Publication::Listed(statement) = &publication {
                self.learn_numbers(to, statement);
            }
            return;
        }
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&to) else {
            return;
        };
        let listed = match &publication {
            Publication::Listed(statement) => statement.as_object().map(|object| object.key),
            Publication::Header(_)
            | Publication::Overheard(_)
            | Publication::Chunk { .. }
            | Publication::Complete { .. }
            | Publication::Bypass { .. }
            | Publication::Evicted { .. }
            | Publication::Lost { .. } => None,
        };
        node.player.take(publication, &self.origin, now);
        if let Some(object) = listed.filter(|_| self.eager_players) {
            let wants = Action::tell(to, Event::PlayerWants { object, within: None });
            self.at(now + MS, wants);
        }
    }

    /// Runs the network for this duration.
    pub fn run_for(&mut self, time: Duration) {
        self.run_until(self.now + time);
    }

    /// Runs the network until this time.
    pub fn run_until(&mut self, end: Duration) {
        while let Some((at, action)) = self.next_action(end) {
            self.now = at;
            action.0(self);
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

    pub(crate) fn lines(&mut self) -> &mut Lines {
        self.lines.as_mut().expect("invariant: only a network with lines uses them")
    }

    /// Kills a peer like `kill -9`: it sends nothing more, and no other peer is notified.
    pub fn kill(&mut self, id: PeerId) {
        self.node_mut(id).alive = false;
        self.feeds.remove(&id);
        self.pending.retain(|(a, b), _| *a != id && *b != id);
    }

    /// Suspends a peer's process, as on a computer that sleeps.
    pub fn freeze(&mut self, id: PeerId) {
        if self.is_page(id) {
            return self.suspend_page(id, true);
        }
        self.node_mut(id).frozen = true;
    }

    /// Resumes a suspended peer, which then processes everything that arrived in the meantime.
    pub fn thaw(&mut self, id: PeerId) {
        if self.is_page(id) {
            return self.suspend_page(id, false);
        }
        let node = self.node_mut(id);
        node.frozen = false;
        for action in core::mem::take(&mut node.held_back) {
            action.0(self);
        }
        self.node_mut(id).wake = None;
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
