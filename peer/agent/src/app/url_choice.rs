//! Finds out beforehand whether the local server would redirect an app's player to the CDN.
//!
//! It redirects when only the player can load something, with its own cookies, certificates or DRM system.
//! Media3 follows no redirect from HTTP to HTTPS, and takes whatever is behind `.m3u8` for HLS. No answer
//! at the local URL can help it then, so it must get the CDN's URL from the start.
//!
//! This module makes a player's first requests. The proxy engine still decides what is redirected.

use std::cell::RefCell;
use std::time::Duration;

use espalier_media::hls::{self, Resource};
use futures::future::join_all;
use reqwest::header::{HeaderMap, RANGE};
use reqwest::{Client, Response, redirect};
use tokio::time::timeout;

/// How long the first playlist may take, which is as long as Media3 waits.
const FIRST_WAIT: Duration = Duration::from_secs(8);
/// How long everything that it lists may take.
const FURTHER_WAIT: Duration = Duration::from_secs(2);
/// How many media playlists are tried.
const MAX_PLAYLISTS: usize = 16;

/// What a player would meet at the local URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outlook {
    /// The stream, or the error that the CDN would send too.
    Served,
    Redirected,
    /// No answer in time.
    Silent,
}

/// Tries the local URL with the headers that the player will send.
pub(super) async fn try_out(url: &str, headers: HeaderMap) -> Outlook {
    // Beyond the first playlist, only credentials that are withheld from a server cause a redirect.
    let may_be_referred = !headers.is_empty();
    let Some(player) = player(headers) else { return Outlook::Silent };
    let Ok(Ok(first)) = timeout(FIRST_WAIT, player.get(url).send()).await else {
        return Outlook::Silent;
    };
    if first.status().is_redirection() {
        return Outlook::Redirected;
    }
    if may_be_referred && timeout(FURTHER_WAIT, lists_a_redirect(&player, first)).await == Ok(true)
    {
        return Outlook::Redirected;
    }
    Outlook::Served
}

fn player(headers: HeaderMap) -> Option<Client> {
    let local = espalier_process::local_http_client();
    local.default_headers(headers).redirect(redirect::Policy::none()).build().ok()
}

/// Returns whether a playlist, or one of those that it lists, leads to a redirect.
async fn lists_a_redirect(player: &Client, first: Response) -> bool {
    let listed = Listed::read(first).await;
    let playlists = listed.playlists.iter().take(MAX_PLAYLISTS).map(async |url| {
        let Ok(playlist) = player.get(url).send().await else { return false };
        playlist.status().is_redirection()
            || Listed::read(playlist).await.redirects_a_file(player).await
    });
    join_all(playlists).await.contains(&true) || listed.redirects_a_file(player).await
}

/// The local URLs in a playlist.
#[derive(Debug, Default)]
struct Listed {
    playlists: Vec<String>,
    /// The newest file of each kind: a segment, an init section, a key and so on.
    files: Vec<(std::mem::Discriminant<Resource>, String)>,
}

impl Listed {
    async fn read(playlist: Response) -> Self {
        let base = playlist.url().clone();
        let local = format!("{}/", base.origin().ascii_serialization());
        let body = playlist.bytes().await.unwrap_or_default();
        let listed = RefCell::new(Self::default());
        let note = |resource, uri: &str| {
            if uri.starts_with(&local) {
                listed.borrow_mut().add(resource, uri);
            }
            None
        };
        let parsed = hls::rewrite(&body, base.as_str(), &hls::Variables::new(), None, note);
        parsed.map(|_| listed.into_inner()).unwrap_or_default()
    }

    fn add(&mut self, resource: Resource, uri: &str) {
        if resource == Resource::Playlist {
            self.playlists.push(uri.to_owned());
        } else if resource != Resource::NextPart {
            let kind = std::mem::discriminant(&resource);
            self.files.retain(|(other, _)| *other != kind);
            self.files.push((kind, uri.to_owned()));
        }
    }

    /// A HEAD request does not count as playback, and the range keeps the download small.
    async fn redirects_a_file(&self, player: &Client) -> bool {
        let ask = |(_, url): &(_, String)| player.head(url).header(RANGE, "bytes=0-0").send();
        let answers = join_all(self.files.iter().map(ask)).await;
        answers.iter().flatten().any(|answer| answer.status().is_redirection())
    }
}
