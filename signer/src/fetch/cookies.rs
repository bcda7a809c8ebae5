//! Keeps the cookies that a channel's origin sets, as a browser does (RFC 6265).

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use reqwest::Response;
use reqwest::cookie::{CookieStore as _, Jar};
use reqwest::header::{COOKIE, HeaderMap, HeaderValue, SET_COOKIE};
use url::Url;

/// The most cookies, and the length of the longest. These are the limits of browsers for one site.
const MAX_COOKIES: usize = 180;
const MAX_LEN: usize = 4_096;

/// The cookies of one channel.
#[derive(Default)]
pub(super) struct Cookies {
    jar: Jar,
    /// The domain, path and name of each cookie, because the jar has no limit.
    known: Mutex<BTreeSet<[String; 3]>>,
}

impl Cookies {
    pub(super) fn keep(&self, response: &Response) {
        let (url, headers) = (response.url(), response.headers().get_all(SET_COOKIE));
        if headers.iter().any(|it| it.len() > MAX_LEN) {
            return;
        }
        let folder = url.path().rsplit_once('/').unwrap_or_default().0;
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        for cookie in response.cookies() {
            let domain = cookie.domain().or(url.host_str()).unwrap_or_default();
            let path = cookie.path().filter(|it| it.starts_with('/')).unwrap_or(folder);
            let id = [domain, path, cookie.name()].map(str::to_owned);
            if known.len() >= MAX_COOKIES && !known.contains(&id) {
                return;
            }
            known.insert(id);
        }
        self.jar.set_cookies(&mut headers.iter(), url);
    }

    /// Adds the cookies for a URL to a request's headers. They replace configured ones of the same name.
    pub(super) fn add(&self, url: &Url, headers: &mut HeaderMap) {
        let Some(kept) = self.jar.cookies(url) else { return };
        let configured = headers.get_all(COOKIE).into_iter().flat_map(pairs);
        let others = configured.filter(|it| pairs(&kept).all(|new| name(new) != name(it)));
        let all = pairs(&kept).chain(others).collect::<Vec<_>>().join(&b"; "[..]);
        if let Ok(mut value) = HeaderValue::from_bytes(&all) {
            value.set_sensitive(true);
            headers.insert(COOKIE, value);
        }
    }
}

impl std::fmt::Debug for Cookies {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cookies").finish_non_exhaustive()
    }
}

fn pairs(header: &HeaderValue) -> impl Iterator<Item = &[u8]> {
    header.as_bytes().split(|it| *it == b';').map(<[u8]>::trim_ascii)
}

fn name(pair: &[u8]) -> Option<&[u8]> {
    pair.split(|it| *it == b'=').next()
}
