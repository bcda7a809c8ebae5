//! Loads keys and the like for the player, if they need credentials that only the proxy has.

use std::task::{Poll, ready};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use espalier_media::hls::{self, Resource};
use espalier_media::limits::MAX_OBJECT_LEN;
use ring::hmac;
use serde_json::Value;
use url::Url;

use super::Asked;
use super::exchange::{json, referral};
use crate::calls::Pending;
use crate::command::Answer;
use crate::failure::{Failure, NOT_FOUND};
use crate::state::State;
use crate::urls::{file_name, with_query};

/// Answers a [forwarded] URL. The playlists and asset lists of interstitials contain further ones.
#[derive(Debug)]
pub(super) struct Forward {
    uri: String,
    call: Pending,
}

/// Returns a local URL for a resource, if the player cannot load it itself.
pub(super) fn forwarded(state: &State, resource: Resource, uri: &str) -> Option<String> {
    (resource == Resource::Other && state.holds_credentials(uri)).then(|| {
        let signature = BASE64.encode(hmac::sign(&key(state), uri.as_bytes()));
        format!("/{}/-/{signature}/{}/{}", state.config.folder, BASE64.encode(uri), file_name(uri))
    })
}

fn key(state: &State) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, &state.config.secret)
}

impl Forward {
    pub(super) fn new(
        state: &mut State,
        signature: &str,
        uri: &str,
        asked: &Asked,
    ) -> Result<Self, Failure> {
        let [signature, uri] = [signature, uri].map(|text| BASE64.decode(text).unwrap_or_default());
        hmac::verify(&key(state), &uri, &signature).map_err(|_| NOT_FOUND)?;
        let uri = with_query(&String::from_utf8_lossy(&uri), &asked.query);
        state.remember(&uri, asked.headers());
        let call = state.fetch(&uri, asked.range().map(str::to_owned));
        Ok(Self { uri, call })
    }

    pub(super) fn poll(&self, state: &mut State) -> Poll<Result<Answer, Failure>> {
        let (head, body) = ready!(state.calls.whole(&self.call, MAX_OBJECT_LEN))?;
        if let Some(referral) = referral(state, &self.uri, &Failure::Status(head.status)) {
            return Poll::Ready(Ok(referral));
        }
        let variables = &state.playlists.catalogue.variables;
        let local = |resource, uri: &str| forwarded(state, resource, uri);
        let answer = match hls::rewrite(&body, &head.url, variables, None, local) {
            Ok(text) => Answer::Playlist(text),
            Err(_) => asset_list(state, &body, &head.url)
                .unwrap_or_else(|| Answer::Whole(head.status, head.passed_on(), body)),
        };
        Poll::Ready(Ok(answer))
    }
}

fn asset_list(state: &State, body: &[u8], base: &str) -> Option<Answer> {
    let mut list: Value = serde_json::from_slice(body).ok()?;
    let base = Url::parse(base).ok()?;
    let assets = list.get_mut("ASSETS")?.as_array_mut()?;
    for uri in assets.iter_mut().filter_map(|asset| asset.get_mut("URI")) {
        if let Some(url) = uri.as_str().and_then(|uri| base.join(uri).ok()) {
            *uri = forwarded(state, Resource::Other, url.as_str()).unwrap_or(url.into()).into();
        }
    }
    Some(json(list.to_string()))
}
