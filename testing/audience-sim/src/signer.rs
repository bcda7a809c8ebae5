//! Simulates the signer and its feeds.

use std::time::Duration;

use espalier_media::Place;
use espalier_peer_core::{Event, FeedEvent, PeerId};

use crate::action::Action;
use crate::lines::SHORT;
use crate::network::{MS, Network};

/// How long after its publication a segment is announced.
const ANNOUNCED: Duration = Duration::from_millis(20);
/// How long after its publication a segment is signed.
const SIGNED: Duration = Duration::from_millis(150);
/// How long it takes until a lost feed is opened again.
const AGAIN: Duration = Duration::from_millis(300);

/// A peer's feed.
#[derive(Debug, Default)]
pub(crate) struct Feed {
    /// Tells it from the peer's earlier ones.
    pub(crate) serial: u64,
    pub(crate) is_wanted: bool,
    pub(crate) is_open: bool,
    /// Where it is, unless that is live.
    pub(crate) places: Vec<Place>,
}

impl Network {
    pub(crate) fn publish(&mut self) {
        let now = self.now;
        let sequence = self.origin.next_sequence();
        if self.publishing {
            self.origin.publish(now);
            if self.signing {
                for announce in self.origin.announcements(sequence) {
                    self.news(&announce, ANNOUNCED);
                }
                self.at(now + SIGNED, Action::new(move |network| network.sign(sequence)));
            }
        }
        self.at(now + self.origin.interval(), Action::new(Self::publish));
    }

    fn sign(&mut self, sequence: u64) {
        if self.signing {
            for statement in self.origin.sign(sequence) {
                self.news(&FeedEvent::Statement(statement), MS);
            }
        }
    }

    pub(crate) fn news(&mut self, event: &FeedEvent, delay: Duration) {
        let open = self.feeds.iter().filter(|(_, feed)| feed.is_open && feed.places.is_empty());
        for (id, serial) in open.map(|(id, feed)| (*id, feed.serial)).collect::<Vec<_>>() {
            self.send_news(id, serial, event.clone(), delay);
        }
    }

    pub(crate) fn is_feed_open(&self, peer: PeerId, serial: u64) -> bool {
        self.feeds.get(&peer).is_some_and(|feed| feed.is_open && feed.serial == serial)
    }

    pub(crate) fn send_news(&mut self, to: PeerId, serial: u64, event: FeedEvent, delay: Duration) {
        if self.is_page(to) {
            return self.send_news_to_page(to, serial, event);
        }
        let length =
            if let FeedEvent::Statement(bytes) = &event { bytes.len() as u64 } else { SHORT };
        let news = Action::at_peer(to, move |network| {
            if network.is_feed_open(to, serial) {
                network.tell(to, Event::Feed(event));
            }
        });
        match &mut self.lines {
            Some(lines) => lines.send_to_peer(to, length, news, self.now),
            None => self.at(self.now + delay, news),
        }
    }

    /// Asks for a native peer's feed, unless it has.
    pub(crate) fn want_feed(&mut self, peer: PeerId) {
        let feed = self.feeds.entry(peer).or_default();
        if std::mem::replace(&mut feed.is_wanted, true) {
            return;
        }
        feed.serial += 1;
        let serial = feed.serial;
        let open = Action::new(move |network| network.open_feed(peer, serial));
        match &mut self.lines {
            Some(lines) => lines.send_to_node(peer, true, open, self.now),
            None => self.at(self.now + 10 * MS, open),
        }
    }

    pub(crate) fn close_feed(&mut self, peer: PeerId) -> &mut Feed {
        let feed = self.feeds.entry(peer).or_default();
        feed.is_wanted = false;
        feed.is_open = false;
        feed.serial += 1;
        feed
    }

    pub(crate) fn open_feed(&mut self, id: PeerId, serial: u64) {
        let now = self.now;
        let feed = self.feeds.get_mut(&id).filter(|feed| feed.is_wanted && feed.serial == serial);
        let Some(feed) = feed else { return };
        if !self.signing {
            self.at(now + AGAIN, Action::new(move |network| network.open_feed(id, serial)));
            return;
        }
        feed.is_open = true;
        self.nodes.entry(id).and_modify(|node| node.feed_opened += 1);
        let statements = match (&mut self.broadcast, feed.places.first()) {
            (Some(broadcast), _) => broadcast.open_feed(id, serial, &feed.places, now),
            (None, Some(place)) => self.origin.around(place),
            (None, None) => self.origin.window().into_iter().map(FeedEvent::Statement).collect(),
        };
        let messages =
            core::iter::once(FeedEvent::Opened).chain(statements).chain([FeedEvent::CaughtUp]);
        for message in messages {
            self.send_news(id, serial, message, Duration::ZERO);
        }
    }

    /// Stops the signer. All feeds are lost.
    pub fn stop_signing(&mut self) {
        self.signing = false;
        let open = self.feeds.iter_mut().filter(|(_, feed)| feed.is_open);
        let lost: Vec<_> = open
            .map(|(id, feed)| {
                feed.is_open = false;
                (*id, feed.serial)
            })
            .collect();
        for (id, serial) in lost {
            self.at(self.now + AGAIN, Action::new(move |network| network.open_feed(id, serial)));
            self.tell(id, Event::Feed(FeedEvent::Lost));
        }
    }

    /// Starts the signer again. It signs the segments that it missed.
    pub fn resume_signing(&mut self) {
        self.signing = true;
        for sequence in 0..self.origin.next_sequence() {
            self.origin.sign(sequence);
        }
    }
}
