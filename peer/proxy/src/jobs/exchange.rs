//! Answers one request of a player, by its path. The agent's README lists the routes.

use std::sync::Arc;
use std::task::{Poll, ready};

use espalier_media::dash;
use http::StatusCode;
use http::header::{CONTENT_TYPE, LOCATION, RETRY_AFTER};

use super::Asked;
use super::forward::Forward;
use super::master::{Open, Steer};
use super::media::Media;
use super::playlist::Playlist;
use super::response::header_map;
use super::transfer::Transfer;
use crate::command::{Answer, Command, Notice};
use crate::credentials::web_url;
use crate::event::{PlayerRequest, RequestId};
use crate::failure::{Failure, NOT_FOUND};
use crate::state::State;
use crate::urls::server;

#[derive(Debug)]
pub(crate) struct Exchange {
    id: RequestId,
    /// The path below the proxy's folder.
    path: String,
    asked: Asked,
    route: Route,
}

#[derive(Debug)]
enum Route {
    Master(Open),
    /// An app's source is a media playlist, which takes the place of the master playlist.
    Bare(Playlist),
    Steering(Steer),
    Forward(Forward),
    Playlist(Playlist),
    Media(Media),
    /// The head has been sent.
    Body(Transfer),
}

/// An answer, and what sends its body if that is streamed.
pub(super) type Response = (Answer, Option<Transfer>);

impl Exchange {
    /// Returns nothing if the request is answered at once.
    pub(crate) fn new(
        state: &mut State,
        id: RequestId,
        request: PlayerRequest,
    ) -> Option<(RequestId, Self)> {
        let PlayerRequest { path, query, headers, is_head } = request;
        let asked = Asked { headers: Some(Arc::new(headers)), query };
        let path = path.strip_prefix(&format!("/{}/", state.config.folder)).unwrap_or_default();
        match route(state, path, &asked, is_head) {
            Ok(route) => Some((id, Self { id, path: path.to_owned(), asked, route })),
            Err(failure) => {
                let answer = refusal(state, path, failure);
                state.commands.push_back(Command::Answer(id, answer));
                None
            }
        }
    }

    pub(crate) fn on_sent(&mut self, length: u64) {
        if let Route::Body(transfer) = &mut self.route {
            transfer.on_sent(length);
        }
    }

    pub(crate) fn poll(&mut self, state: &mut State) -> Poll<()> {
        let answer = match &mut self.route {
            Route::Master(open) => {
                let opened = ready!(open.poll(state));
                if let Some(bare) = bare_route(state, &self.asked) {
                    self.route = bare;
                    return self.poll(state);
                }
                opened.map(Answer::Playlist).or_else(|failure| leave_to_cdn(state, failure))
            }
            Route::Bare(playlist) => ready!(playlist.poll(state))
                .map(Answer::Playlist)
                .or_else(|failure| leave_to_cdn(state, failure)),
            Route::Steering(steer) => ready!(steer.poll(state)).map(json),
            Route::Forward(forward) => ready!(forward.poll(state)),
            Route::Playlist(playlist) => {
                ready!(playlist.poll(state)).map(Answer::Playlist).or_else(|failure| {
                    let own = state.playlists.catalogue.renditions.get(playlist.name());
                    let uri = own.map(|own| own.uri.clone());
                    uri.and_then(|uri| referral(state, &uri, &failure)).ok_or(failure)
                })
            }
            Route::Media(media) => match ready!(media.poll(state)) {
                Ok((head, Some(transfer))) => {
                    state.commands.push_back(Command::Answer(self.id, head));
                    self.route = Route::Body(transfer);
                    return self.poll(state);
                }
                response => response.map(|(answer, _)| answer),
            },
            Route::Body(transfer) => return transfer.poll(state, self.id),
        };
        let answer = answer.unwrap_or_else(|failure| refusal(state, &self.path, failure));
        state.commands.push_back(Command::Answer(self.id, answer));
        Poll::Ready(())
    }
}

fn route(state: &mut State, path: &str, asked: &Asked, is_head: bool) -> Result<Route, Failure> {
    match path.split('/').collect::<Vec<_>>()[..] {
        ["master.m3u8"] => {
            state.player.requests += 1;
            Ok(bare_route(state, asked).unwrap_or_else(|| Route::Master(Open::new(state, asked))))
        }
        ["steering.json"] => Steer::new(state, asked).map(Route::Steering),
        ["-", signature, uri, _] => Forward::new(state, signature, uri, asked).map(Route::Forward),
        [name, "index.m3u8"] => Ok(Route::Playlist(Playlist::new(state, name, asked))),
        [name, file] => {
            state.player.query = asked.plain().query;
            Media::new(state, name, file, asked, !is_head).map(Route::Media)
        }
        _ => Err(NOT_FOUND),
    }
}

fn bare_route(state: &mut State, asked: &Asked) -> Option<Route> {
    let catalogue = &state.playlists.catalogue;
    (state.config.is_app() && catalogue.is_bare).then_some(())?;
    let only = catalogue.renditions.keys().next().cloned().unwrap_or_default();
    Some(Route::Bare(Playlist::new(state, &only, asked)))
}

fn refusal(state: &mut State, path: &str, failure: Failure) -> Answer {
    let status = failure.status().unwrap_or(StatusCode::BAD_GATEWAY);
    let retry = status.is_server_error().then_some((RETRY_AFTER, "2"));
    let headers =
        header_map(retry.into_iter().chain([(CONTENT_TYPE, "text/plain; charset=utf-8")]));
    let body = format!("{failure}\n");
    // A forwarded path contains the remote URL with its tokens.
    let path = if path.starts_with("-/") { "-" } else { path };
    state.note(Notice::RequestFailed(path.to_owned(), failure));
    Answer::Whole(status, headers, body.into())
}

pub(super) fn json(text: String) -> Answer {
    Answer::Whole(StatusCode::OK, header_map([(CONTENT_TYPE, "application/json")]), text.into())
}

fn redirect(url: &str) -> Answer {
    Answer::Whole(StatusCode::TEMPORARY_REDIRECT, header_map([(LOCATION, url)]), Default::default())
}

/// Redirects an app's player to the CDN if it may succeed there, with its own cookies, certificates
/// or DRM system. It would stay there, so passing errors are not a reason.
fn leave_to_cdn(state: &mut State, failure: Failure) -> Result<Answer, Failure> {
    let may_succeed = state.config.is_app() && (failure.status().is_none() || failure.is_refusal());
    let Some(source) = state.config.source.as_ref().filter(|_| may_succeed) else {
        return Err(failure);
    };
    let answer = redirect(&source.url);
    state.note(Notice::LeftToCdn(failure));
    Ok(answer)
}

/// Redirects the player to a server that has refused a request without the player's credentials. It
/// then sees the server's name, and decides itself what to send there.
pub(super) fn referral(state: &mut State, uri: &str, failure: &Failure) -> Option<Answer> {
    // The URL of an MPD's track is one that only the proxy can read.
    let url = web_url(uri).filter(|_| failure.is_refusal() && !dash::is_track(uri))?;
    state.credentials.withholds_any(&url).then_some(())?;
    if !std::mem::replace(&mut state.player.was_referred, true) {
        state.note(Notice::Referred(server(uri).to_owned()));
    }
    Some(redirect(uri))
}
