//! Connects the planner to the network: production's channel engine sends assignments to
//! production's relay engines and receives their reports.

use std::collections::BTreeMap;
use std::time::Duration;

use espalier_orchestrator_core as plan;
use espalier_peer_core::{Event, PeerId};
use plan::origin::{CheckIn, OriginEngine, Terms, Verdict};
use plan::state::CellState;
use plan::{CellCommand, CellEngine, CellEvent};

use crate::action::Action;
use crate::lines::SHORT;
use crate::network::Network;

/// The time that messages between a peer and the planner take.
pub(crate) const STEP: Duration = Duration::from_millis(10);

/// A channel with its planner and its peers on a network.
#[derive(Debug)]
pub struct Planned {
    /// The network with the peers.
    pub network: Network,
    /// The planner: production's channel engine, without replication of its log.
    pub engine: CellEngine,
    /// Keeps the origin's budget, by these terms.
    pub(crate) budget: OriginEngine,
    pub(crate) terms: Terms,
    /// The number of log entries committed so far.
    entries: u64,
    /// The maximum upload rate that each peer reported, in bit/s.
    claims: BTreeMap<PeerId, u64>,
    /// The tracks of each peer's last assignment.
    pub(crate) assigned: BTreeMap<PeerId, Vec<plan::TrackAssignment>>,
    tick: Option<Duration>,
    events: u64,
    check_every: u64,
    /// Violations of the planner's invariants.
    pub findings: Vec<plan::Finding>,
}

impl Planned {
    /// Creates a channel with these tracks and without peers, starting at the network's current
    /// time. The planner's invariants are checked each time after `check_every` events.
    pub fn new(
        network: Network,
        policy: plan::Policy,
        tracks: Vec<plan::TrackInfo>,
        check_every: u64,
    ) -> Self {
        let state = CellState::new(1, policy);
        let mut planned = Self {
            engine: CellEngine::from_state(&state, 1, network.now),
            network,
            budget: OriginEngine::default(),
            terms: Terms::default(),
            entries: 0,
            claims: BTreeMap::new(),
            assigned: BTreeMap::new(),
            tick: None,
            events: 0,
            check_every,
            findings: Vec::new(),
        };
        planned.event(CellEvent::TracksChanged { tracks });
        planned
    }

    /// Passes an event to the planner, commits its decisions at once, and sends the resulting
    /// assignments to the peers.
    pub fn event(&mut self, event: CellEvent) {
        let now = self.network.now;
        if let CellEvent::SessionOpened(opened) = &event {
            self.claims.insert(opened.peer, opened.upload_bps);
        }
        self.engine.handle(event, now);
        while let Some(command) = self.engine.poll_command() {
            match command {
                CellCommand::Commit { entry: _ } => {
                    self.entries += 1;
                    let index = self.entries;
                    let entries = 1;
                    let committed = CellEvent::Committed { index, entries };
                    self.engine.handle(committed, now);
                }
                CellCommand::Assign { peer, assignment } => {
                    let upload_bps = self.claims.get(&peer).copied().unwrap_or(0);
                    self.assigned.insert(peer, assignment.tracks.clone());
                    match self.network.is_page(peer) {
                        true => self.network.assign_to_page(peer, &assignment),
                        false => self.tell(peer, Event::Assignment { assignment, upload_bps }),
                    }
                }
                // Commits never fail in this simulation.
                CellCommand::Raise(_) | CellCommand::Rebuild => {}
            }
        }
        self.tick = self.engine.poll_timeout();
        self.events += 1;
        if self.events.is_multiple_of(self.check_every) {
            self.findings.extend(self.engine.check());
        }
    }

    /// Passes a viewer's check-in to the origin's engine. It takes no time.
    pub(crate) fn check_in(&mut self, said: CheckIn) -> Verdict {
        self.budget.check_in(&channel(), self.terms, said, self.network.now)
    }

    /// Tells the origin's engine the trees' load, and the planner its allowance, as a node does.
    pub(crate) fn keep_budget(&mut self) {
        let now = self.network.now;
        self.budget.follow_trees(&channel(), self.terms, &self.engine.tree_load(), now);
        self.budget.tick(now);
        self.event(CellEvent::Allowance { bps: self.budget.allowance_bps(&channel()) });
    }

    fn tell(&mut self, peer: PeerId, event: Event) {
        match &mut self.network.lines {
            Some(lines) => {
                lines.send_to_peer(peer, SHORT, Action::tell(peer, event), self.network.now)
            }
            None => self.network.tell(peer, event),
        }
    }

    /// Runs the network and the planner for this duration, with messages in both directions.
    /// Messages that arrive together are passed to the planner in the order of their peers.
    pub fn run_for(&mut self, time: Duration) {
        let end = self.network.now + time;
        while self.network.now < end {
            self.network.run_for(STEP);
            let mut messages = core::mem::take(&mut self.network.peer_messages);
            // Each peer's acknowledgements come first, then its links, then its sources.
            messages.sort_by_key(|(peer, event)| {
                (*peer, matches!(event, CellEvent::Source(_)), matches!(event, CellEvent::Link(_)))
            });
            if self.tick.is_some_and(|at| at <= self.network.now) {
                self.event(CellEvent::Tick);
            }
            for (peer, message) in messages {
                self.report(peer, message);
            }
            for event in core::mem::take(&mut self.network.at_node) {
                if let CellEvent::SessionOpened(opened) = &event {
                    self.welcome(opened);
                } else if let CellEvent::Left { peer } = &event {
                    self.assigned.remove(peer);
                }
                self.event(event);
            }
            for (peer, request, said) in core::mem::take(&mut self.network.gateway.check_ins) {
                let verdict = self.check_in(said);
                self.network.answer_lookup(peer, request, Some(verdict));
            }
        }
    }

    fn welcome(&mut self, opened: &plan::SessionOpened) {
        let peer = opened.peer;
        if self.network.is_page(peer) {
            return self.network.welcome_page(peer);
        }
        self.tell(peer, self.network.welcome());
        // The shell has asked for the feed together with the session.
        if opened.generation.is_none() && self.network.node(peer).alive {
            self.network.feeds.entry(peer).or_default().is_wanted = true;
            let open = Action::new(move |network| network.open_feed(peer, 0));
            self.network.at(self.network.now, open);
        }
    }

    /// Sends a peer's message to the planner.
    pub(crate) fn report(&mut self, from: PeerId, event: CellEvent) {
        let Some(lines) = &mut self.network.lines else { return self.event(event) };
        let connects = matches!(event, CellEvent::SessionOpened(_));
        let arrive = Action::new(|network| network.at_node.push(event));
        lines.send_to_node(from, connects, arrive, self.network.now);
    }
}

fn channel() -> plan::ChannelId {
    "demo".parse().expect("invariant: the id is valid")
}
