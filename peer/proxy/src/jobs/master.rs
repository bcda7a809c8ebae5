//! Loads the master playlist and its steering manifest, and replaces the URLs in them.

use std::cell::Cell;
use std::task::{Poll, ready};
use std::time::Duration;

use espalier_media::hls::{self, Playlist, Resource};
use espalier_media::limits::MAX_PLAYLIST_LEN;
use url::Url;

use super::Asked;
use super::forward::forwarded;
use super::reload::Load;
use super::signed::{Admission, CDN_WAIT};
use crate::calls::Pending;
use crate::command::{CallKind, Notice};
use crate::failure::{Failure, NOT_FOUND, UNAVAILABLE};
use crate::fallback::Obstacle;
use crate::signed_playlist;
use crate::state::State;
use crate::urls::with_query;

/// How long a request waits for a node to name the origin, or for the first statements.
pub(super) const FIRST_WAIT: Duration = Duration::from_secs(10);
/// How long the first steering manifest may delay the master playlist.
const STEERING_WAIT: Duration = Duration::from_millis(500);

/// Gets the master playlist for the player: from the source, or else the last one or the tree's.
#[derive(Debug)]
pub(super) struct Open {
    asked: Asked,
    /// The attempt at the source, or why it has failed.
    own: Result<Enter, Failure>,
    may_retry: bool,
    /// When a substitute is sought although the source may still answer.
    overdue_at: Option<Duration>,
    substitute: Option<Substitute>,
}

impl Open {
    pub(super) fn new(state: &State, asked: &Asked) -> Self {
        let own = Ok(Enter::new(state, asked, false));
        Self { asked: asked.clone(), own, may_retry: true, overdue_at: None, substitute: None }
    }

    pub(super) fn poll(&mut self, state: &mut State) -> Poll<Result<String, Failure>> {
        let has_source = state.playlists.source.is_some();
        while let Ok(enter) = &mut self.own
            && let Poll::Ready(entered) = enter.poll(state)
        {
            let Some(failure) = entered.as_ref().err().filter(|_| has_source) else {
                return Poll::Ready(entered);
            };
            // Few players repeat their first request.
            let is_fault = failure.status().is_none_or(|status| status.is_server_error());
            if std::mem::take(&mut self.may_retry) && is_fault {
                self.own = Ok(Enter::new(state, &self.asked, false));
            } else {
                self.substitute = Some(Substitute::new(state, Obstacle::of(failure), &self.asked));
                self.own = Err(failure.clone());
            }
        }
        if self.own.is_ok() && has_source && state.may_fall_back() {
            let overdue_at = *self.overdue_at.get_or_insert(state.now + CDN_WAIT);
            if state.is_due(overdue_at) {
                self.overdue_at = Some(Duration::MAX);
                let obstacle = Some(Obstacle::Unreachable);
                self.substitute = Some(Substitute::new(state, obstacle, &self.asked));
            }
        }
        let Some(substitute) = &mut self.substitute else { return Poll::Pending };
        let text = ready!(substitute.poll(state));
        self.substitute = None;
        match (text, &self.own) {
            (Some(text), _) => Poll::Ready(Ok(text)),
            (None, Err(failure)) => Poll::Ready(Err(failure.clone())),
            (None, Ok(_)) => Poll::Pending,
        }
    }
}

/// Gets a master playlist without the source.
#[derive(Debug)]
enum Substitute {
    /// The last one, if there is one.
    Last,
    Admitting(Admission, Asked),
    Accepting(Accept),
}

impl Substitute {
    fn new(state: &State, obstacle: Option<Obstacle>, asked: &Asked) -> Self {
        let needs_tree = state.playlists.catalogue.master.is_none() && state.may_fall_back();
        match obstacle.filter(|_| needs_tree) {
            Some(obstacle) => {
                Self::Admitting(Admission::new(state, obstacle, asked), asked.clone())
            }
            None => Self::Last,
        }
    }

    fn poll(&mut self, state: &mut State) -> Poll<Option<String>> {
        match self {
            Self::Last => Poll::Ready(state.playlists.catalogue.master.clone()),
            Self::Admitting(admission, asked) => {
                let is_admitted = ready!(admission.poll(state));
                let Some(accept) = is_admitted.then(|| Self::accept(state, asked)).flatten() else {
                    return Poll::Ready(None);
                };
                *self = Self::Accepting(accept);
                self.poll(state)
            }
            Self::Accepting(accept) => {
                let text = ready!(accept.poll(state));
                state.note(Notice::FellBack);
                for name in state.playlists.catalogue.renditions.keys() {
                    state.playlists.fallback.doubt(name, state.now);
                }
                Poll::Ready(Some(text))
            }
        }
    }

    fn accept(state: &mut State, asked: &Asked) -> Option<Accept> {
        let master = state.store.as_ref()?.master.clone()?;
        let source = state.playlists.source.clone()?;
        let body = signed_playlist::master(&master, &source).ok()?;
        state.playlists.catalogue.is_bare = master.playlist.is_empty();
        Accept::new(state, body.as_bytes(), &source, asked, false).ok()
    }
}

/// Loads the source, and returns the master playlist for the player.
#[derive(Debug)]
pub(super) struct Enter {
    asked: Asked,
    /// Whether the URLs of the playlists that are being played no longer work.
    has_expired: bool,
    phase: Entering,
}

#[derive(Debug)]
enum Entering {
    /// A node has until this time to name the origin.
    Unnamed(Duration),
    Loading(String, Load),
    Accepting(Accept),
}

impl Enter {
    pub(super) fn new(state: &State, asked: &Asked, has_expired: bool) -> Self {
        Self { asked: asked.clone(), has_expired, phase: Entering::Unnamed(state.now + FIRST_WAIT) }
    }

    pub(super) fn poll(&mut self, state: &mut State) -> Poll<Result<String, Failure>> {
        loop {
            self.phase = match &mut self.phase {
                Entering::Unnamed(until) => {
                    let Some(source) = state.playlists.source.clone() else {
                        return state.at(*until).map(|()| Err(UNAVAILABLE));
                    };
                    let load = Load::new(state, &source, &self.asked);
                    Entering::Loading(source, load)
                }
                Entering::Loading(source, load) => {
                    let (mut body, base) = ready!(load.poll(state))?;
                    let is_bare = matches!(hls::parse(&body, &base)?, Playlist::Media(_));
                    if is_bare {
                        body = format!("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\n{source}\n").into();
                    }
                    state.playlists.catalogue.is_bare = is_bare;
                    let accept = Accept::new(state, &body, &base, &self.asked, self.has_expired)?;
                    Entering::Accepting(accept)
                }
                Entering::Accepting(accept) => return accept.poll(state).map(Ok),
            };
        }
    }
}

/// Takes a master playlist, and returns the one for the player.
#[derive(Debug)]
struct Accept {
    text: String,
    /// The URL of the steering server, the first request there, and until when that may take. If the proxy
    /// cannot use the server, the player asks it directly.
    steering: Option<(String, Steer, Duration)>,
}

impl Accept {
    fn new(
        state: &mut State,
        body: &[u8],
        base: &str,
        asked: &Asked,
        has_expired: bool,
    ) -> Result<Self, Failure> {
        let master = hls::parse_master(body, base)?;
        let catalogue = &mut state.playlists.catalogue;
        catalogue.variables = master.variables;
        let names = catalogue.enter(&master.tracks, has_expired, state.now);
        let root = state.config.app_root.as_deref().unwrap_or_default();
        let server = Cell::new(None);
        let text = hls::rewrite(body, base, &hls::Variables::new(), None, |resource, uri| {
            if resource == Resource::Steering {
                server.set(Some(uri.to_owned()));
                return Some(uri.to_owned());
            }
            let name = names.get(uri).filter(|_| resource == Resource::Playlist);
            name.map(|name| format!("{root}{name}/index.m3u8"))
                .or_else(|| forwarded(state, resource, uri))
        })?;
        let Some(uri) = server.take() else { return Ok(Self { text, steering: None }) };
        state.playlists.steering.uri = Some(uri.clone());
        let steer = Steer::new(state, &asked.with(""))?;
        Ok(Self { text, steering: Some((uri, steer, state.now + STEERING_WAIT)) })
    }

    fn poll(&mut self, state: &mut State) -> Poll<String> {
        if let Some((uri, steer, until)) = &self.steering {
            let manifest = steer.poll(state);
            let failure = ready!(state.by(*until, manifest)).and_then(Result::err);
            let is_passing =
                |failure: Failure| failure.status().is_some_and(|status| status.is_server_error());
            if failure.is_none_or(is_passing) {
                self.text = self.text.replace(&format!("\"{uri}\""), "\"steering.json\"");
            }
        }
        let root = state.config.app_root.as_deref().unwrap_or_default();
        let catalogue = &mut state.playlists.catalogue;
        let mut pathways = hls::pathways(&self.text);
        for (name, rendition) in &mut catalogue.renditions {
            rendition.pathway =
                pathways.remove(&*format!("{root}{name}/index.m3u8")).unwrap_or_default();
        }
        catalogue.master = Some(self.text.clone());
        Poll::Ready(self.text.clone())
    }
}

/// Gets the steering manifest for the player.
#[derive(Debug)]
pub(super) struct Steer(Pending);

impl Steer {
    pub(super) fn new(state: &mut State, asked: &Asked) -> Result<Self, Failure> {
        let steering = &state.playlists.steering;
        let server = steering.uri.as_ref().ok_or(NOT_FOUND)?;
        let uri = with_query(server, &steering.report(&asked.query));
        state.remember(&uri, asked.headers());
        Ok(Self(state.call(uri, CallKind::File { range: None, fails_over: false })))
    }

    pub(super) fn poll(&self, state: &mut State) -> Poll<Result<String, Failure>> {
        let (head, body) = ready!(state.calls.whole(&self.0, MAX_PLAYLIST_LEN as u64))?;
        let base = Url::parse(&head.successful()?.url).ok();
        let manifest = base.and_then(|base| state.playlists.steering.update(&body, &base));
        let invalid = || Failure::Unusable("the steering manifest is invalid".to_owned());
        Poll::Ready(manifest.ok_or_else(invalid))
    }
}
