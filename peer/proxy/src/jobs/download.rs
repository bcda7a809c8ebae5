//! Decides where a download of the relay engine gets its bytes, and learns from how it ends.
//!
//! ```text
//!  Locating ─► AwaitingCopy ─► Running ─► Renewing
//! ```

use std::task::{Poll, ready};
use std::time::Duration;

use espalier_media::TrackKind;
use espalier_peer_core::FetchRequest;

use super::Asked;
use super::locate::{Locate, playlist_of};
use super::refresh::Refresh;
use crate::command::{Command, DownloadSource};
use crate::event::{DownloadEnd, DownloadId};
use crate::state::State;
use crate::urls::{server, with_query};

#[derive(Debug)]
pub(crate) struct Download {
    id: DownloadId,
    request: FetchRequest,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    Locating(Locate),
    /// The player downloads this kind of track itself, and has until this time to get this URL.
    AwaitingCopy(String, TrackKind, Duration),
    Running {
        /// Whether the URL is not the signer's, and may therefore expire.
        is_own: bool,
        /// The player's CDN at the start, and the number of its requests when that was last checked.
        cdn: Option<String>,
        requests: u64,
    },
    /// The CDN has refused the URL, so the playlist is searched for new ones.
    Renewing(Refresh),
}

impl Download {
    pub(crate) fn new(state: &State, id: DownloadId, request: FetchRequest) -> Self {
        let phase = Phase::Locating(Locate::new(state, request.object, request.uri.clone()));
        Self { id, request, phase }
    }

    pub(crate) fn poll(&mut self, state: &mut State) -> Poll<()> {
        loop {
            self.phase = match &mut self.phase {
                Phase::Locating(locate) => {
                    let Some(url) = ready!(locate.poll(state)) else {
                        self.fail(state);
                        return self.finish(state, DownloadSource::Unlisted);
                    };
                    match self.expected_copy(state) {
                        Some((kind, until)) => Phase::AwaitingCopy(url, kind, until),
                        None => self.run(state, url),
                    }
                }
                Phase::AwaitingCopy(url, kind, until) => {
                    if let Some(bytes) = state.copies.get(*kind, url, self.request.range) {
                        return self.finish(state, DownloadSource::Copy(bytes));
                    }
                    let playlist = playlist_of(state, self.request.object);
                    if playlist.is_some_and(|name| state.copies.is_expected_from(&name)) {
                        ready!(state.at(*until));
                    }
                    let url = std::mem::take(url);
                    self.run(state, url)
                }
                Phase::Running { cdn, requests, .. } => {
                    let is_news = std::mem::replace(requests, state.player.requests) != *requests;
                    if !is_news || cdn.is_none() || players_cdn(state, &self.request) == *cdn {
                        return Poll::Pending;
                    }
                    state.commands.push_back(Command::StopDownload(self.id));
                    return Poll::Ready(());
                }
                Phase::Renewing(refresh) => return refresh.poll(state).map(drop),
            };
        }
    }

    /// Learns from the end of the download. Returns the job if it has more to do.
    pub(crate) fn end(self, state: &mut State, end: DownloadEnd) -> Option<Self> {
        match end {
            DownloadEnd::Complete { length, time } => state.speeds.measured(length, time),
            DownloadEnd::Failed(failure) => {
                self.fail(state);
                let is_own = matches!(self.phase, Phase::Running { is_own: true, .. });
                let name = playlist_of(state, self.request.object);
                let name = name.filter(|_| is_own && failure.has_expired())?;
                let phase = Phase::Renewing(Refresh::new(state, &name, &Asked::own(state)));
                return Some(Self { phase, ..self });
            }
            DownloadEnd::Cancelled => {}
        }
        None
    }

    /// Returns the object's kind of track, and until when the player may bring the same bytes.
    fn expected_copy(&self, state: &State) -> Option<(TrackKind, Duration)> {
        let name = playlist_of(state, self.request.object)?;
        let playhead = state.player.demand.playheads.get(&name)?;
        let last = playhead.last;
        (last.key.kind == self.request.object.kind)
            .then_some((last.kind, playhead.requested_at + last.duration * 2))
    }

    fn run(&self, state: &mut State, url: String) -> Phase {
        let url = with_query(&url, &state.player.query);
        let is_own = url != self.request.uri;
        state.commands.push_back(Command::Download(self.id, DownloadSource::Url(url)));
        let cdn = players_cdn(state, &self.request);
        Phase::Running { is_own, cdn, requests: state.player.requests }
    }

    /// Lets a request that waits for the object go to the CDN.
    fn fail(&self, state: &mut State) {
        state.store.iter_mut().for_each(|store| store.fail(self.request.object));
    }

    fn finish(&self, state: &mut State, source: DownloadSource) -> Poll<()> {
        state.commands.push_back(Command::Download(self.id, source));
        Poll::Ready(())
    }
}

/// Returns the server from which the player gets the playlist of an object's track.
fn players_cdn(state: &State, request: &FetchRequest) -> Option<String> {
    let own = state.playlists.catalogue.renditions.get(&playlist_of(state, request.object)?)?;
    Some(server(&own.uri).to_owned())
}
