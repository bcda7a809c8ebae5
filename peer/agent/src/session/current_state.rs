//! The current state of this peer, as every node needs to know it.
//!
//! Keeps the last state of each link and of each track's source, so that a new attachment can send
//! all of them at once. Signals are not kept, because they only matter at the moment when they are
//! sent.

use std::collections::{BTreeMap, BTreeSet};

use espalier_media::whole_name;
use espalier_proto::v1::{self, peer_message::Kind};

use super::SessionRequest;

/// The peer's current states, as last reported by its engine.
#[derive(Debug, Default)]
pub(crate) struct CurrentState {
    /// The assignment that was acknowledged since the session last began to open.
    acknowledged: Option<v1::Generation>,
    links: BTreeMap<String, v1::LinkEvent>,
    /// By track and stripe.
    sources: BTreeMap<(String, u32), v1::SourceEvent>,
    tracks: Option<Vec<String>>,
}

impl CurrentState {
    /// Stores the state that a request contains. Returns the message to send for it, if there is
    /// one.
    pub(crate) fn absorb(&mut self, request: SessionRequest) -> Option<Kind> {
        match request {
            SessionRequest::Acknowledge(generation) => {
                self.acknowledged = Some(generation);
                Some(acknowledge(generation))
            }
            SessionRequest::Signal(signal) => Some(Kind::Signal(*signal)),
            SessionRequest::Link(event) => {
                self.links.insert(event.neighbour.clone(), event.clone());
                Some(Kind::LinkEvent(event))
            }
            SessionRequest::Source(event) => {
                let stripe = (event.track.clone(), event.stripe);
                self.sources.insert(stripe, event.clone());
                Some(Kind::SourceEvent(event))
            }
            SessionRequest::WantTracks(wanted) => {
                let is_wanted = |track: &String| {
                    let whole = whole_name(track).unwrap_or(track);
                    wanted.tracks.iter().any(|wanted| wanted == whole)
                };
                self.sources.retain(|(track, _), _| is_wanted(track));
                self.tracks = Some(wanted.tracks.clone());
                Some(Kind::WantTracks(wanted))
            }
            SessionRequest::Neighbours(names) => {
                let named: BTreeSet<String> = names.into_iter().collect();
                self.links.retain(|neighbour, event| {
                    named.contains(neighbour) || event.state() == v1::LinkState::Up
                });
                None
            }
            SessionRequest::Leave => Some(Kind::Leave(v1::Leave {})),
        }
    }

    /// Prepares for a new attachment. Its Open names the assignment that the peer holds, so earlier
    /// acknowledgements are not repeated.
    pub(crate) fn opening(&mut self) {
        self.acknowledged = None;
    }

    /// Returns the messages that a new attachment sends after the Welcome.
    pub(crate) fn messages(&self) -> Vec<Kind> {
        let acknowledged = self.acknowledged.map(acknowledge);
        let sources = self.sources.values().cloned().map(Kind::SourceEvent);
        let links = self.links.values().cloned().map(Kind::LinkEvent);
        acknowledged.into_iter().chain(sources).chain(links).collect()
    }

    /// Returns the tracks that the player last asked for. `None`: it has not asked for any.
    pub(crate) fn tracks(&self) -> Option<&[String]> {
        self.tracks.as_deref()
    }
}

fn acknowledge(generation: v1::Generation) -> Kind {
    Kind::Acknowledge(v1::Acknowledge { generation: Some(generation) })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn link(neighbour: &str, state: v1::LinkState) -> SessionRequest {
        SessionRequest::Link(v1::LinkEvent {
            neighbour: neighbour.to_owned(),
            state: state.into(),
            detail: String::new(),
        })
    }

    fn source(track: &str, state: v1::SourceState) -> SessionRequest {
        SessionRequest::Source(v1::SourceEvent {
            track: track.to_owned(),
            stripe: 0,
            source: None,
            state: state.into(),
            generation: None,
        })
    }

    #[test]
    fn a_new_attachment_hears_the_last_state_of_each_link_and_source() {
        let mut state = CurrentState::default();
        for request in [
            link("a", v1::LinkState::Up),
            link("a", v1::LinkState::Dead),
            link("b", v1::LinkState::Up),
            source("v0", v1::SourceState::Repairing),
            source("v0", v1::SourceState::Flowing),
        ] {
            assert!(state.absorb(request).is_some());
        }
        let told = state.messages();
        assert_eq!(told.len(), 3);
        assert_matches!(&told[0], Kind::SourceEvent(e) if e.state() == v1::SourceState::Flowing);
        assert_matches!(&told[1], Kind::LinkEvent(e) if e.state() == v1::LinkState::Dead);
        assert_matches!(&told[2], Kind::LinkEvent(e) if e.neighbour == "b");
    }

    #[test]
    fn acknowledgements_during_the_opening_are_reported() {
        let mut state = CurrentState::default();
        let generation = |index| v1::Generation { index, ..v1::Generation::default() };
        drop(state.absorb(SessionRequest::Acknowledge(generation(1))));
        state.opening();
        assert!(state.messages().is_empty());
        drop(state.absorb(SessionRequest::Acknowledge(generation(2))));
        let told = state.messages();
        assert_matches!(&told[..], [Kind::Acknowledge(a)] if a.generation == Some(generation(2)));
    }

    #[test]
    fn links_to_strangers_are_forgotten_unless_they_are_up() {
        let mut state = CurrentState::default();
        drop(state.absorb(link("gone", v1::LinkState::Dead)));
        drop(state.absorb(link("up", v1::LinkState::Up)));
        drop(state.absorb(link("named", v1::LinkState::Failed)));
        assert!(state.absorb(SessionRequest::Neighbours(vec!["named".to_owned()])).is_none());
        let neighbours: Vec<_> = state
            .messages()
            .into_iter()
            .filter_map(|kind| match kind {
                Kind::LinkEvent(event) => Some(event.neighbour),
                Kind::Open(_)
                | Kind::Acknowledge(_)
                | Kind::Signal(_)
                | Kind::Report(_)
                | Kind::WantTracks(_)
                | Kind::Profile(_)
                | Kind::SourceEvent(_)
                | Kind::Leave(_) => None,
            })
            .collect();
        assert_eq!(neighbours, ["named", "up"]);
    }

    #[test]
    fn signals_are_sent_and_not_kept() {
        let mut state = CurrentState::default();
        assert!(state.absorb(SessionRequest::Signal(Box::default())).is_some());
        assert!(state.messages().is_empty());
    }

    #[test]
    fn sources_of_unwanted_tracks_are_forgotten() {
        let mut state = CurrentState::default();
        drop(state.absorb(source("v0", v1::SourceState::Flowing)));
        drop(state.absorb(SessionRequest::WantTracks(v1::WantTracks {
            tracks: vec!["v1".to_owned()],
            parts: true,
        })));
        assert!(state.messages().is_empty());
        assert_eq!(state.tracks(), Some(&["v1".to_owned()][..]));
    }
}
