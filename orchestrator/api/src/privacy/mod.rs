//! Decides whether a URL belongs to a private stream.
//!
//! A stream consists of its playlist, and of everything that this lists. Nobody can read the playlists of
//! all channels for each request, but a stream's files lie close together. So only the channels whose URLs
//! sort next to the one in question are considered, and those after which it is named.
//!
//! Invariant: what belongs to a private and to a public stream is private.

mod files;
mod listings;
mod marks;
mod tokens;
mod web_server;

use core::time::Duration;
use std::sync::Arc;

use futures::future::join_all;

use self::files::Files;
use self::listings::Listings;
pub use self::tokens::{admit, has_pass};
pub(crate) use self::tokens::{own_pass, token_cookie};
pub(crate) use self::web_server::WebServerCheck;
use espalier_orchestrator_node::channels::directory::Directory;
use espalier_orchestrator_node::channels::{Stream, StreamUrl};

/// How many streams are considered on each side of a URL.
const NEIGHBOURS: usize = 8;
/// For how long the playlists of a stream are not read again.
const MAX_AGE: Duration = Duration::from_secs(10);

/// What the node knows about the files of streams.
pub struct Privacy {
    directory: Arc<Directory>,
    listings: Listings,
}

impl Privacy {
    /// Follows the streams of a node's channels.
    pub fn new(directory: &Arc<Directory>) -> Self {
        let listings = Listings::new(directory.origins().clone());
        Self { directory: Arc::clone(directory), listings }
    }

    /// Returns the public or the private streams that have exactly this URL.
    pub fn at(&self, url: &StreamUrl, are_public: bool) -> Vec<Arc<Stream>> {
        self.directory.streams.borrow().at(url, are_public)
    }

    /// Returns whether a URL is a private stream's playlist, or is listed by one. It is not read.
    pub async fn is_private(&self, uri: &str) -> bool {
        let Some(url) = StreamUrl::parse(uri) else { return false };
        let private = self.near(&url, false, |_| true);
        private.iter().any(|stream| stream.url == url)
            || self.files(&private, MAX_AGE).await.iter().any(|files| files.has(&url))
    }

    /// Returns whether the stream at a URL has anything in common with a private one.
    pub(crate) async fn touches_private(&self, uri: &str) -> bool {
        let Some(stream) = Stream::open(uri) else { return false };
        let private = self.near(&stream.url, false, |_| true);
        if private.is_empty() || private.iter().any(|other| other.url == stream.url) {
            return !private.is_empty();
        }
        let (own, private) =
            tokio::join!(self.listings.files(&stream, MAX_AGE), self.files(&private, MAX_AGE));
        private.iter().any(|files| own.overlap(files))
    }

    fn near(
        &self,
        url: &StreamUrl,
        are_public: bool,
        is_wanted: impl Fn(&Stream) -> bool,
    ) -> Vec<Arc<Stream>> {
        let streams = self.directory.streams.borrow();
        let sides = streams.around(url, are_public).into_iter();
        let sorted =
            sides.flat_map(|side| side.filter(|stream| is_wanted(stream)).take(NEIGHBOURS));
        let named = url.namesakes().flat_map(|namesake| streams.at(&namesake, are_public));
        sorted.cloned().chain(named.filter(|stream| is_wanted(stream)).take(NEIGHBOURS)).collect()
    }

    async fn files(&self, streams: &[Arc<Stream>], max_age: Duration) -> Vec<Arc<Files>> {
        join_all(streams.iter().map(|stream| self.listings.files(stream, max_age))).await
    }
}
