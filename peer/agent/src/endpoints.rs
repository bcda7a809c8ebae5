//! The nodes that this peer knows, and the one that it uses.
//!
//! The peer stays with its node as long as that works. After a loss it tries two gateways, and then
//! the other nodes in turn. It puts the nodes that it has learned of in a random order, so that an audience that lost
//! a node spreads over the others.
//!
//! A node names the other nodes of its cluster. The peer adds them to the nodes that it was
//! configured with, and never replaces those.

use std::path::PathBuf;
use std::time::Duration;

use rand::seq::SliceRandom as _;
use tonic::transport::Endpoint;

use crate::endpoint::{self, EndpointError};

/// How many nodes are taken from the list that a node sends.
const MOST_LEARNED: usize = 32;

/// The first and the longest time that a peer from a gateway stays at a voting node.
const STAY: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(600));

/// The known nodes, and which of them is the current one.
#[derive(Debug, Clone)]
pub(crate) struct Endpoints {
    /// The nodes from the configuration.
    configured: Vec<(String, Endpoint)>,
    /// The nodes that a node has named, in random order.
    learned: Vec<(String, Endpoint)>,
    at: usize,
    /// The places of the gateways to try next.
    preferred: Vec<usize>,
    /// How long to stay at the next voting node, once the peer has been at a gateway.
    stay: Option<Duration>,
    authorities: Option<PathBuf>,
}

impl Endpoints {
    /// Starts with these nodes. The first is the current one.
    ///
    /// # Errors
    /// One of the URIs cannot be used, or there is none.
    pub(crate) fn new(
        uris: &[String],
        authorities: Option<PathBuf>,
    ) -> Result<Self, EndpointError> {
        let parse = |uri: &String| {
            let endpoint = endpoint::parse(uri, authorities.as_deref())?;
            Ok((uri.clone(), endpoint))
        };
        let configured: Vec<_> = uris.iter().map(parse).collect::<Result<_, _>>()?;
        if configured.is_empty() {
            return Err(EndpointError::Uri(String::new()));
        }
        Ok(Self {
            configured,
            learned: Vec::new(),
            at: 0,
            preferred: Vec::new(),
            stay: None,
            authorities,
        })
    }

    /// Returns the current node.
    pub(crate) fn current(&self) -> &Endpoint {
        let (_, endpoint) = self.all().nth(self.at).unwrap_or(&self.configured[0]);
        endpoint
    }

    /// Returns the current node and, if there is another, the next one.
    pub(crate) fn nearest(&self) -> Vec<Endpoint> {
        let from_here = self.all().cycle().skip(self.at);
        let nearest = from_here.take(self.all().count().min(2));
        nearest.map(|(_, endpoint)| endpoint.clone()).collect()
    }

    /// Makes the next node the current one. Returns whether it is a different node.
    pub(crate) fn advance(&mut self) -> bool {
        let count = self.all().count();
        self.at = self.preferred.pop().unwrap_or(self.at + 1) % count;
        count > 1
    }

    /// Returns whether there are other nodes than the current one.
    pub(crate) fn has_others(&self) -> bool {
        self.all().count() > 1
    }

    /// Replaces the learned nodes by those that the current node has named. If all configured nodes
    /// use TLS, nodes without TLS are ignored.
    pub(crate) fn learn(&mut self, uris: &[String]) {
        let current = self.all().nth(self.at).map(|(uri, _)| uri.clone()).unwrap_or_default();
        let safe = self.configured.iter().all(|(uri, _)| is_safe(uri));
        let mut learned: Vec<(String, Endpoint)> = Vec::new();
        for uri in uris.iter().take(MOST_LEARNED) {
            let known = self.configured.iter().chain(&learned);
            if same_as_one_of(known, uri) || !may_learn(uri, safe) {
                continue;
            }
            match endpoint::parse(uri, self.authorities.as_deref()) {
                Ok(endpoint) => learned.push((uri.clone(), endpoint)),
                Err(error) => {
                    tracing::debug!(uri, %error, "the URL of another node is ignored")
                }
            }
        }
        learned.shuffle(&mut rand::rng());
        // The current node is kept even if the new list does not contain it.
        let stays = self.learned.drain(..).find(|(uri, _)| *uri == current);
        if let Some(stays) = stays.filter(|(uri, _)| !same_as_one_of(learned.iter(), uri)) {
            learned.push(stays);
        }
        self.learned = learned;
        let at = self.all().position(|(uri, _)| *uri == current);
        self.at = at.unwrap_or(0);
    }

    /// Sets the known addresses that lead to gateways. One that is alone is tried twice.
    pub(crate) fn prefer(&mut self, gateways: &[String]) {
        let place = |uri: &String| self.all().position(|it| same_as_one_of([it].into_iter(), uri));
        let mut places: Vec<_> = gateways.iter().filter_map(place).collect();
        places.shuffle(&mut rand::rng());
        self.preferred = places.into_iter().cycle().take(2).collect();
    }

    /// Records a session at the current node. Returns after how long to look for a gateway again.
    pub(crate) fn arrived(&mut self, is_gateway: bool) -> Option<Duration> {
        if is_gateway {
            self.stay = Some(STAY.0);
            return None;
        }
        let stay = self.stay?;
        self.stay = Some((stay * 2).min(STAY.1));
        if self.preferred.is_empty() {
            self.preferred.push(0);
        }
        Some(stay.mul_f64(rand::random_range(0.5..1.0)))
    }

    fn all(&self) -> impl Iterator<Item = &(String, Endpoint)> + Clone {
        self.configured.iter().chain(&self.learned)
    }
}

fn is_safe(uri: &str) -> bool {
    uri.starts_with("https://")
}

/// Returns whether a node may be used. If all configured nodes use TLS (`safe`), others must use it
/// too.
fn may_learn(uri: &str, safe: bool) -> bool {
    !safe || is_safe(uri)
}

/// Returns whether a URI names a known node. Case and trailing slashes make no difference.
fn same_as_one_of<'a>(mut known: impl Iterator<Item = &'a (String, Endpoint)>, uri: &str) -> bool {
    let plain = |uri: &str| uri.trim_end_matches('/').to_ascii_lowercase();
    known.any(|(other, _)| plain(other) == plain(uri))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn uris(uris: &[&str]) -> Vec<String> {
        uris.iter().map(|uri| (*uri).to_owned()).collect()
    }

    /// Returns the nodes in the order in which the peer uses them, starting with the current one.
    fn round(endpoints: &mut Endpoints) -> Vec<String> {
        let count = endpoints.all().count();
        let one = |endpoints: &mut Endpoints| {
            let uri = endpoints.current().uri().to_string();
            endpoints.advance();
            uri.trim_end_matches('/').to_owned()
        };
        (0..count).map(|_| one(endpoints)).collect()
    }

    #[test]
    fn voting_nodes_come_after_the_address_of_the_gateways() {
        let mut endpoints = Endpoints::new(&uris(&["http://g:1"]), None).unwrap();
        endpoints.learn(&uris(&["http://v:1", "http://g:1"]));
        endpoints.prefer(&uris(&["http://g:1"]));
        assert_eq!(round(&mut endpoints), ["http://g:1"; 2]);
        assert_eq!(round(&mut endpoints), ["http://g:1", "http://v:1"]);
    }

    #[test]
    fn a_peer_tries_all_known_nodes() {
        let mut endpoints = Endpoints::new(&uris(&["http://a:1", "http://b:1"]), None).unwrap();
        assert_eq!(round(&mut endpoints), ["http://a:1", "http://b:1"]);
        assert!(endpoints.advance());
        endpoints.learn(&uris(&[
            "http://c:1",
            "http://B:1/",
            "nonsense",
            "http://d:1",
            "http://c:1",
        ]));
        let order = round(&mut endpoints);
        assert_eq!(order[0], "http://b:1", "it stays where it is");
        let all: BTreeSet<_> = order.iter().map(String::as_str).collect();
        let expect = ["http://a:1", "http://b:1", "http://c:1", "http://d:1"];
        assert_eq!(all, BTreeSet::from(expect));
        assert_eq!(order.len(), 4);
    }

    #[test]
    fn the_current_and_the_configured_nodes_are_kept() {
        let mut endpoints = Endpoints::new(&uris(&["http://a:1"]), None).unwrap();
        assert!(!endpoints.has_others() && !endpoints.advance());
        endpoints.learn(&uris(&["http://c:1"]));
        assert!(endpoints.advance());
        endpoints.learn(&uris(&["http://d:1"]));
        let order = round(&mut endpoints);
        assert_eq!(order[0], "http://c:1");
        assert_eq!(order.len(), 3);
        endpoints.advance();
        endpoints.learn(&[]);
        assert!(round(&mut endpoints).contains(&"http://a:1".to_owned()));
    }

    #[test]
    fn a_peer_with_tls_learns_only_endpoints_with_tls() {
        for (uri, safe, expect) in [
            ("http://b:1", true, false),
            ("https://b:1", true, true),
            ("http://b:1", false, true),
            ("https://b:1", false, true),
        ] {
            assert_eq!(may_learn(uri, safe), expect, "{uri} {safe}");
        }
        assert!(Endpoints::new(&[], None).is_err());
    }

    #[test]
    fn only_a_peer_from_a_gateway_leaves_voting_nodes_and_ever_more_rarely() {
        let mut nodes = Endpoints::new(&["http://front".to_owned()], None).expect("a URI");
        assert_eq!([false, true].map(|it| nodes.arrived(it)), [None; 2]);
        nodes.learn(&["http://one".to_owned(), "http://two".to_owned()]);
        for most in [10, 20, 40] {
            nodes.advance();
            let stay = nodes.arrived(false).expect("it leaves").as_secs();
            assert!((most / 2..=most).contains(&stay), "{stay}");
            nodes.advance();
            assert_eq!(nodes.current().uri().host(), Some("front"));
        }
    }
}
