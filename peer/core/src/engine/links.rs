//! Opens, monitors and closes links to other peers.
//!
//! There is one link between two peers, whatever it carries. This peer makes the offer if the other
//! one is its parent or supplier. If that is true of both, the one with the
//! lower id makes the offer.

use core::time::Duration;
use std::collections::BTreeMap;

use espalier_model::{LinkReport, LinkState, PeerId};

use crate::command::{Command, LinkSide};
use crate::event::LinkDown;
use crate::frame::{Frame, Hello, OutgoingFrame, Ping, VERSIONS};
use crate::link::{Link, Phase};
use crate::liveness::{DEAD_AFTER, Health, Liveness, PING_AFTER, PING_AGAIN_AFTER, SILENT_AFTER};
use crate::stripe::Stripe;
use crate::timing::{REPLANNING, SEPARATION};
use crate::track::Track;
use crate::uplink;

use super::RelayEngine;

/// The first and the longest pause before a link is opened again.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(8));
/// The maximum number of small frames that wait for room on a link. If there are more, the link has
/// failed.
const MAX_OUTBOX: usize = 256;
/// How long a link may take to open before the remote peer counts as unavailable.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// What the peer remembers beyond the life of a link.
#[derive(Debug, Default)]
pub(super) struct Line {
    /// Whether its connection has ever been out, as happens with Wi-Fi.
    pub(super) had_outage: bool,
    /// When the first media arrived from a neighbour.
    pub(super) first_byte: Option<Duration>,
    /// Peers that sent invalid data, and how long no links to them are allowed.
    separated: BTreeMap<PeerId, Duration>,
}

impl RelayEngine {
    /// Opens the links that are needed and closes all others.
    pub(super) fn sync_links(&mut self) {
        let wanted = self.wanted_links();
        let surplus: Vec<PeerId> =
            self.links.keys().filter(|peer| !wanted.contains_key(peer)).copied().collect();
        for peer in surplus {
            self.close_unwanted(peer);
        }
        for (peer, side) in wanted {
            match self.links.get_mut(&peer) {
                None => self.open_link(peer, side),
                Some(link) => {
                    link.closing_at = None;
                    if link.side != side && link.phase != Phase::Up {
                        self.commands.push_back(Command::Disconnect { peer });
                        self.open_link(peer, side);
                    }
                }
            }
        }
    }

    fn wanted_links(&self) -> BTreeMap<PeerId, LinkSide> {
        let takers = self.assignment.children.iter().chain(&self.assignment.mesh.takers);
        let mut wanted: BTreeMap<_, _> = takers.map(|peer| (*peer, LinkSide::Await)).collect();
        let parents = self.tracks.iter().flat_map(|it| &it.stripes).flat_map(Stripe::peers);
        // A new link costs much more than an open one.
        let is_affordable =
            |peer: &PeerId| !self.overload.lag.is_strained() || self.links.contains_key(peer);
        let suppliers = self.assignment.mesh.suppliers.iter().copied().filter(is_affordable);
        for peer in parents.chain(suppliers) {
            if !wanted.contains_key(&peer) || self.config.peer < peer {
                wanted.insert(peer, LinkSide::Offer);
            }
        }
        wanted.remove(&self.config.peer);
        wanted.retain(|peer, _| {
            !self.line.separated.contains_key(peer) && self.overload.keeps_links(self.now)
        });
        wanted
    }

    fn open_link(&mut self, peer: PeerId, side: LinkSide) {
        self.links.insert(peer, Link::new(side, self.now));
        self.commands.push_back(Command::Connect { peer, side });
    }

    fn close_unwanted(&mut self, peer: PeerId) {
        let now = self.now;
        let Some(link) = self.links.get_mut(&peer) else {
            return;
        };
        let in_use = !link.downstream.subscriptions().is_empty() && self.overload.keeps_links(now);
        // The remote peer may not have received its new assignment yet.
        let at = *link.closing_at.get_or_insert(if in_use { now + REPLANNING } else { now });
        if in_use && now < at {
            return;
        }
        if link.phase == Phase::Up {
            self.send_bye(peer, "not needed any more");
            self.report_link(peer, LinkState::Closed, "no longer assigned");
        }
        self.forget_link(peer);
        self.links.remove(&peer);
        self.commands.push_back(Command::Disconnect { peer });
    }

    /// Sends pings, ends dead links, and opens failed links again.
    pub(super) fn tend_links(&mut self) {
        let now = self.now;
        self.line.separated.retain(|_, until| now < *until);
        let peers: Vec<PeerId> = self.links.keys().copied().collect();
        let lacks_parent = self.tracks.iter().flat_map(parents_in).any(|it| !self.is_alive(it));
        // Between two segments, a parent has nothing to send.
        let is_due = |track: &&Track| track.due().is_none_or(|due| now + PING_AFTER >= due);
        let parents: Vec<PeerId> = self.tracks.iter().filter(is_due).flat_map(parents_in).collect();
        for peer in peers {
            let nonce = uplink::timed(self.random());
            let is_source = self.tracks.iter().any(|track| track.is_had_from(peer))
                || self.assignment.mesh.suppliers.contains(&peer);
            let Some(link) = self.links.get_mut(&peer) else {
                continue;
            };
            match link.phase {
                Phase::Up if link.health(now) == Health::Dead => {
                    self.fail_link(peer, LinkState::Dead, "nothing was received for eight seconds");
                }
                // No other frame is allowed before Hello, so a link on which Hello was lost is
                // useless. On a silent link, Hello may still follow an outage.
                Phase::Up
                    if !link.greeted
                        && link.health(now) == Health::Alive
                        && now >= link.since + SILENT_AFTER * 2 =>
                {
                    self.fail_link(peer, LinkState::Dead, "no Hello arrived in time");
                }
                Phase::Up => {
                    let is_in_use = !link.greeted
                        || parents.contains(&peer)
                        || is_source && lacks_parent
                        || link.pace.is_owing()
                        || link.in_flight > 0;
                    link.liveness.set_role(is_source, is_in_use, now);
                    if let Some(bytes) = link.liveness.take_ping(nonce, now) {
                        self.commands.push_back(Command::SendPing { peer, bytes });
                    }
                }
                Phase::Waiting(at) if now >= at => {
                    link.reset(Phase::Opening, now);
                    let side = link.side;
                    self.commands.push_back(Command::Connect { peer, side });
                }
                Phase::Waiting(_) | Phase::Opening => {}
            }
        }
    }

    /// Ends the links that the neighbours have given up while this peer was asleep. If it reported them as
    /// dead, the planner would keep it away from these neighbours.
    pub(super) fn close_links_after_sleep(&mut self) {
        if self.now < self.ticks.next + SILENT_AFTER {
            return;
        }
        let has_slept_long = self.now >= self.ticks.next + DEAD_AFTER;
        let is_dead =
            |link: &Link| link.phase == Phase::Up && link.health(self.now) == Health::Dead;
        let lost = self.links.iter().filter(|(_, link)| has_slept_long || is_dead(link));
        for peer in lost.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.fail_link(peer, LinkState::Closed, "this peer was asleep");
        }
    }

    /// Restarts the attempts to reopen links, because offers are lost while there is no session.
    pub(super) fn offer_again(&mut self) {
        for (peer, link) in &mut self.links {
            if link.side == LinkSide::Offer && link.attempts > 0 {
                self.commands.push_back(Command::Disconnect { peer: *peer });
                link.reset(Phase::Waiting(self.now + RETRY.0), self.now);
            }
        }
    }

    pub(super) fn on_link_up(&mut self, peer: PeerId) {
        let Some(link) = self.links.get_mut(&peer) else {
            // The shell opened the link before it received the command to give it up.
            self.commands.push_back(Command::Disconnect { peer });
            return;
        };
        link.reset(Phase::Up, self.now);
        link.attempts = 0;
        link.liveness = Liveness::new(self.now);
        self.report_link(peer, LinkState::Up, "");
        let hello = Hello {
            min_version: VERSIONS.0,
            max_version: VERSIONS.1,
            peer: self.config.peer,
            channel: self.config.channel.clone(),
        };
        self.send(peer, &Frame::Hello(hello));
        if let Some(master) = self.statements.master.clone() {
            self.send_statement(peer, &master);
        }
        self.ticks.is_dirty = true;
    }

    pub(super) fn on_link_failed(&mut self, peer: PeerId, reason: String) {
        if self.links.contains_key(&peer) {
            self.retry_link(peer);
            self.report_link(peer, LinkState::Failed, &reason);
        }
    }

    pub(super) fn on_link_down(&mut self, peer: PeerId, reason: LinkDown) {
        if up(&mut self.links, peer).is_some() {
            self.retry_link(peer);
            match reason {
                LinkDown::Closed => {
                    self.report_link(peer, LinkState::Closed, "closed by the other peer")
                }
                LinkDown::Lost => {
                    self.report_link(peer, LinkState::Dead, "the connection was lost")
                }
            }
        }
    }

    /// Ends a link because of a fault that this peer detected.
    pub(super) fn fail_link(&mut self, peer: PeerId, state: LinkState, detail: &str) {
        if !self.links.contains_key(&peer) {
            return;
        }
        self.commands.push_back(Command::Disconnect { peer });
        self.report_link(peer, state, detail);
        match state {
            LinkState::Corrupt | LinkState::Invalid => {
                self.line.separated.insert(peer, self.now + SEPARATION);
                self.forget_link(peer);
                self.links.remove(&peer);
            }
            LinkState::Up
            | LinkState::Failed
            | LinkState::Dead
            | LinkState::Late
            | LinkState::Closed => self.retry_link(peer),
        }
        self.ticks.is_dirty = true;
    }

    /// Resets a link that is gone, and opens it again while it is needed.
    fn retry_link(&mut self, peer: PeerId) {
        self.forget_link(peer);
        let now = self.now;
        let Some(link) = self.links.get_mut(&peer) else {
            return;
        };
        let doubled = RETRY.0 * 2_u32.saturating_pow(link.attempts.min(8));
        link.attempts += 1;
        match link.side {
            LinkSide::Offer => link.reset(Phase::Waiting(now + doubled.min(RETRY.1)), now),
            // Waiting for an offer costs nothing, so it starts again at once.
            LinkSide::Await => {
                link.reset(Phase::Opening, now);
                self.commands.push_back(Command::Connect { peer, side: LinkSide::Await });
            }
        }
        self.ticks.is_dirty = true;
    }

    /// Forgets this peer's subscriptions at another peer, and what that peer reported.
    fn forget_link(&mut self, peer: PeerId) {
        self.ring.forget_peer(peer);
        for stripe in self.tracks.iter_mut().flat_map(|it| &mut it.stripes) {
            stripe.subscribed.take_if(|it| it.peer == peer);
        }
    }

    pub(super) fn report_link(&mut self, peer: PeerId, state: LinkState, detail: &str) {
        let report = LinkReport { peer: self.config.peer, neighbour: peer, state };
        self.commands.push_back(Command::ReportLink { report, detail: detail.to_owned() });
    }

    pub(super) fn on_hello(&mut self, peer: PeerId, hello: &Hello) {
        let overlap = hello.min_version <= VERSIONS.1 && hello.max_version >= VERSIONS.0;
        if hello.peer != peer || hello.channel != self.config.channel {
            self.fail_link(peer, LinkState::Invalid, "its Hello names another peer or channel");
        } else if !overlap {
            self.send_bye(peer, "no common protocol version");
            self.fail_link(peer, LinkState::Invalid, "no common protocol version");
        } else if let Some(link) = self.links.get_mut(&peer) {
            link.greeted = true;
            self.ticks.is_dirty = true;
        }
    }

    fn send_bye(&mut self, peer: PeerId, reason: &str) {
        let reason = reason.to_owned();
        self.send(peer, &Frame::Bye { reason });
    }

    pub(super) fn on_bye(&mut self, peer: PeerId, reason: &str) {
        self.commands.push_back(Command::Disconnect { peer });
        self.retry_link(peer);
        self.report_link(peer, LinkState::Closed, reason);
    }

    /// Returns whether a neighbour probably shares this peer's line. Homes in one town can be as near.
    pub(super) fn is_in_lan(&self, link: &Link) -> bool {
        !self.assignment.is_alone_in_lan && link.liveness.is_near()
    }

    pub(super) fn is_alive(&self, peer: PeerId) -> bool {
        self.links
            .get(&peer)
            .is_some_and(|link| link.is_ready() && link.health(self.now) == Health::Alive)
    }

    /// Returns whether a link is being opened for the first time, and has not taken too long.
    pub(super) fn is_opening(&self, peer: PeerId) -> bool {
        self.links.get(&peer).is_some_and(|it| {
            !it.is_ready() && it.attempts == 0 && self.now < it.since + OPEN_TIMEOUT
        })
    }

    pub(super) fn has_live_link(&self) -> bool {
        self.links.values().any(|link| link.is_ready() && link.liveness.is_heard(self.now))
    }

    /// Records a sign of life. If all links were silent, this peer's own line is back after an outage.
    pub(super) fn hear(&mut self, peer: PeerId) {
        let now = self.now;
        let was_out = !self.has_live_link();
        let Some(link) = up(&mut self.links, peer) else { return };
        let was_silent = link.health(now) != Health::Alive;
        link.liveness.on_bytes(now);
        self.ticks.is_dirty |= was_silent;
        if was_silent && was_out {
            self.line.had_outage = true;
            self.renew_fetches(PING_AGAIN_AFTER);
        }
    }

    pub(super) fn on_ping(&mut self, peer: PeerId, bytes: &[u8], waited: Duration) {
        let now = self.now;
        self.hear(peer);
        let Some(link) = up(&mut self.links, peer) else {
            return;
        };
        match Ping::decode(bytes) {
            Ok(Ping::Ping(nonce)) if link.control_allowance.try_take(1, now) => {
                let bytes =
                    Ping::Pong(self.uplink.answer(nonce, now.saturating_sub(waited))).encode();
                self.commands.push_back(Command::SendPing { peer, bytes });
            }
            Ok(Ping::Pong(nonce)) => {
                if let Some(since) = link.liveness.unanswered_since.take() {
                    self.overload.on_answer(now - since, now);
                }
                if let Some(sent) = link.liveness.on_pong(nonce, now) {
                    self.uplink.on_link_pong(nonce, sent, &mut link.shortest, now);
                }
                self.uplink.on_pong(nonce, &mut link.shortest, now);
                // An idle peer would otherwise wake up to repeat the ping.
                self.ticks.is_dirty |= !self.ring.wants_any();
            }
            Ok(Ping::Ping(_)) => self.fail_link(peer, LinkState::Invalid, "too many pings"),
            Err(error) => self.fail_link(peer, LinkState::Invalid, &error.to_string()),
        }
    }

    /// Updates the number of bytes in flight. An acknowledgement proves that a child is alive. A
    /// parent or supplier must prove it by what it sends.
    pub(super) fn on_buffered(&mut self, peer: PeerId, bytes: u64) {
        let now = self.now;
        if let Some(link) = self.links.get_mut(&peer) {
            if bytes < link.in_flight && !link.liveness.is_source() {
                self.ticks.is_dirty |= link.health(now) != Health::Alive;
                link.liveness.on_bytes(now);
            }
            // Further connections help only against loss on a long path, and cost a busy device most.
            let may_help = !link.liveness.is_near() && !self.overload.lag.is_loaded();
            if link.on_buffered(bytes, may_help, now) {
                self.commands.push_back(Command::AddConnections { peer });
            }
        }
    }

    /// Sends a small frame, at once or as soon as the link has room.
    pub(super) fn send(&mut self, peer: PeerId, frame: &Frame) {
        let frame = frame.encode();
        let full = match up(&mut self.links, peer) {
            None => return,
            Some(link) => {
                link.outbox.push_back(frame);
                link.outbox.len() > MAX_OUTBOX
            }
        };
        if full {
            self.fail_link(peer, LinkState::Dead, "too many frames are waiting to be sent");
        } else {
            self.flush_outbox(peer);
        }
    }

    pub(super) fn flush_outbox(&mut self, peer: PeerId) {
        let limit = self.config.link_limit_bytes;
        let Some(link) = up(&mut self.links, peer) else {
            return;
        };
        let mut ready: Vec<OutgoingFrame> = Vec::new();
        while let Some(frame) = link.outbox.front() {
            if link.in_flight + frame.length() > limit {
                break;
            }
            link.in_flight += frame.length();
            ready.extend(link.outbox.pop_front());
        }
        let sends = ready.into_iter().map(|frame| Command::SendFrame { peer, frame });
        self.commands.extend(sends);
    }
}

/// Returns the link to a peer, if it is up.
pub(super) fn up(links: &mut BTreeMap<PeerId, Link>, peer: PeerId) -> Option<&mut Link> {
    let link = links.get_mut(&peer);
    link.filter(|link| link.phase == Phase::Up)
}

/// Returns the present parents of a track's stripes, and the assigned ones.
fn parents_in(track: &Track) -> impl Iterator<Item = PeerId> {
    track.stripes.iter().flat_map(|stripe| [stripe.parent(), stripe.assigned.parent]).flatten()
}
