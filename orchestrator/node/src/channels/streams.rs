//! Finds channels by the URLs of their streams.

use std::collections::BTreeMap;
use std::sync::Arc;

use espalier_orchestrator_core::ChannelId;
use espalier_signer::Origin;
use url::{Position, Url};

use super::StreamUrl;
use crate::config::WebServerConfig;
use crate::registry::ChannelRecord;

/// A stream, and the channel that has it.
#[derive(Debug, PartialEq, Eq)]
pub struct Stream {
    /// Its URL, in the form that is compared.
    pub url: StreamUrl,
    /// How the node reads it.
    pub origin: Origin,
    /// `None` if no channel has it.
    pub channel: Option<ChannelId>,
    /// Whether viewers need no token.
    pub is_public: bool,
}

impl Stream {
    /// Returns a public stream without a channel.
    pub fn open(uri: &str) -> Option<Arc<Self>> {
        let url = StreamUrl::parse(uri)?;
        let origin = Origin::open(uri);
        Some(Arc::new(Self { url, origin, channel: None, is_public: true }))
    }

    /// Returns the stream at the web server's URL, if it is at the media server behind that.
    fn as_served_by(&self, server: &WebServerConfig) -> Option<Self> {
        let upstream = StreamUrl::parse(server.upstream.as_ref()?.as_str())?;
        let own =
            Url::parse(&self.origin.uri).ok().filter(|_| upstream.host() == self.url.host())?;
        let uri =
            format!("{}{}", &server.url[..Position::BeforePath], &own[Position::BeforePath..]);
        let url = StreamUrl::parse(&uri)?;
        let origin = Origin { uri, ..self.origin.clone() };
        Some(Self { url, origin, channel: self.channel.clone(), is_public: self.is_public })
    }

    fn key(&self) -> Key {
        (self.is_public, self.url.clone(), self.channel.clone())
    }
}

type Key = (bool, StreamUrl, Option<ChannelId>);

/// The streams of all channels.
#[derive(Debug, Default)]
pub struct Streams {
    web_server: Option<WebServerConfig>,
    /// A private stream behind the web server is here with both of its URLs.
    by_channel: BTreeMap<ChannelId, Vec<Arc<Stream>>>,
    by_url: BTreeMap<Key, Arc<Stream>>,
    /// Counts the changes after which less may be public.
    pub revision: u64,
}

impl Streams {
    /// Creates an empty list.
    pub fn new(web_server: Option<WebServerConfig>) -> Self {
        Self { web_server, ..Self::default() }
    }

    /// Notes that a channel has this record now, or is gone. Returns whether less may be public.
    pub fn set(&mut self, id: &ChannelId, record: Option<&ChannelRecord>) -> bool {
        let own = record.and_then(|record| {
            let url = StreamUrl::parse(&record.origin_uri)?;
            let origin = record.origin();
            let channel = Some(id.clone());
            let is_public = record.policy.public();
            Some(Stream { url, origin, channel, is_public })
        });
        let private = own.as_ref().filter(|stream| !stream.is_public);
        let served = private.and_then(|stream| stream.as_served_by(self.web_server.as_ref()?));
        let now: Vec<_> = own.into_iter().chain(served).map(Arc::new).collect();
        if self.by_channel.get(id) == Some(&now) {
            return false;
        }
        let before = self.by_channel.remove(id).unwrap_or_default();
        let narrows = !before.is_empty() || now.iter().any(|stream| !stream.is_public);
        for stream in before {
            self.by_url.remove(&stream.key());
        }
        if !now.is_empty() {
            self.by_url.extend(now.iter().map(|stream| (stream.key(), Arc::clone(stream))));
            self.by_channel.insert(id.clone(), now);
        }
        self.revision += u64::from(narrows);
        narrows
    }

    /// Returns the public or the private streams that have exactly this URL.
    pub fn at(&self, url: &StreamUrl, are_public: bool) -> Vec<Arc<Stream>> {
        let [_before, from] = self.around(url, are_public);
        from.take_while(|stream| stream.url == *url).cloned().collect()
    }

    /// Returns the public or the private streams at a URL's host in the order of their URLs: those
    /// before it, backwards, and those from it on.
    pub fn around(
        &self,
        url: &StreamUrl,
        are_public: bool,
    ) -> [impl Iterator<Item = &Arc<Stream>>; 2] {
        let key = (are_public, url.clone(), None);
        let sides: [Box<dyn Iterator<Item = _>>; 2] =
            [Box::new(self.by_url.range(..key.clone()).rev()), Box::new(self.by_url.range(key..))];
        sides.map(|side| {
            let streams = side.map(|(_, stream)| stream);
            streams.take_while(move |stream| {
                stream.is_public == are_public && stream.url.host() == url.host()
            })
        })
    }
}
