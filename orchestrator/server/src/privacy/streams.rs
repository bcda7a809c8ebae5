//! Finds channels by the URLs of their streams.

use std::collections::BTreeMap;
use std::sync::Arc;

use espalier_orchestrator_core::ChannelId;
use espalier_signer::Origin;

use super::StreamUrl;
use crate::channels::registry::ChannelRecord;

/// A stream, and the channel that has it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Stream {
    pub(crate) url: StreamUrl,
    pub(crate) origin: Origin,
    pub(crate) channel: Option<ChannelId>,
    pub(crate) is_public: bool,
}

impl Stream {
    /// Returns a public stream without a channel.
    pub(super) fn open(uri: &str) -> Option<Arc<Self>> {
        let (url, origin) = (StreamUrl::parse(uri)?, Origin::open(uri));
        Some(Arc::new(Self { url, origin, channel: None, is_public: true }))
    }

    fn key(&self) -> Key {
        (self.is_public, self.url.clone(), self.channel.clone())
    }
}

type Key = (bool, StreamUrl, Option<ChannelId>);

/// The streams of all channels.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    by_channel: BTreeMap<ChannelId, Arc<Stream>>,
    by_url: BTreeMap<Key, Arc<Stream>>,
    /// Counts the changes after which less may be public.
    pub(super) revision: u64,
}

impl Streams {
    /// Notes that a channel has this record now, or is gone. Returns whether less may be public.
    pub(crate) fn set(&mut self, id: &ChannelId, record: Option<&ChannelRecord>) -> bool {
        let now = record.and_then(|record| {
            let (url, origin) = (StreamUrl::parse(&record.origin_uri)?, record.origin());
            let (channel, is_public) = (Some(id.clone()), record.policy.public());
            Some(Arc::new(Stream { url, origin, channel, is_public }))
        });
        if self.by_channel.get(id) == now.as_ref() {
            return false;
        }
        let before = self.by_channel.remove(id).and_then(|it| self.by_url.remove(&it.key()));
        let narrows = before.is_some() || now.as_ref().is_some_and(|it| !it.is_public);
        if let Some(stream) = now {
            self.by_url.insert(stream.key(), Arc::clone(&stream));
            self.by_channel.insert(id.clone(), stream);
        }
        self.revision += u64::from(narrows);
        narrows
    }

    /// Returns the public or the private streams at a URL's host in the order of their URLs: those
    /// before it, backwards, and those from it on.
    pub(super) fn around(
        &self,
        url: &StreamUrl,
        are_public: bool,
    ) -> [impl Iterator<Item = &Arc<Stream>>; 2] {
        let key = (are_public, url.clone(), None);
        let sides: [Box<dyn Iterator<Item = _>>; 2] =
            [Box::new(self.by_url.range(..key.clone()).rev()), Box::new(self.by_url.range(key..))];
        sides.map(|side| {
            let streams = side.map(|(_, stream)| stream);
            streams.take_while(move |it| it.is_public == are_public && it.url.host() == url.host())
        })
    }
}
