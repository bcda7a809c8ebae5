//! Reads from the CDN: objects as byte streams, playlists as a whole.
//!
//! Each read is a task that sends its bytes into one bounded channel. If the engine is slow, its
//! reads slow down and nothing piles up.
//!
//! The engine decides what to read and what to do after a failure. Nothing is verified here.
//!
//! | module | purpose |
//! |---|---|
//! | this one | starts and cancels reads, and reports their results to the engine |
//! | `reader` | makes the reads, and limits them |
//! | `client` | sends requests, and waits for failing servers |
//! | `response` | checks whether a response fits its request |
//! | `playlist` | reads the text of playlists |

mod client;
mod playlist;
mod reader;
mod response;

use std::collections::HashMap;
use std::sync::Arc;

use espalier_media::hls::Variables;
use espalier_peer_core::{Event, FetchId, FetchRequest, FetchUpdate, TrackName};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

pub(crate) use client::{CdnClient, PlayerHeaders};
pub(crate) use playlist::{Extent, read_playlist};
pub(crate) use reader::has_expired;

use crate::entry::Entry;
use reader::Reader;

/// Starts and cancels reads.
#[derive(Debug)]
pub(crate) struct Cdn {
    reader: Reader,
    running: HashMap<FetchId, AbortHandle>,
}

impl Cdn {
    /// Creates a client that sends `peer` with every request and reports its reads to `events`.
    ///
    /// # Errors
    /// The TLS back end does not start, or `peer` is not a valid header value.
    pub(crate) fn new(peer: &str, events: mpsc::Sender<Event>) -> anyhow::Result<Self> {
        Ok(Self { reader: Reader::new(peer, events)?, running: HashMap::new() })
    }

    /// Returns the HTTP client for other reads from the CDN. They send the same headers and have
    /// the same time limits and back-off.
    pub(crate) fn client(&self) -> CdnClient {
        self.reader.client()
    }

    /// Makes all later reads use this viewer's own addresses, where it has any.
    pub(crate) fn enter(&mut self, entry: Arc<Entry>) {
        self.reader.enter(entry);
    }

    /// Starts to read an object. Its [`Event::Fetch`] events follow.
    pub(crate) fn fetch(&mut self, request: FetchRequest) {
        let (id, reader) = (request.id, self.reader.clone());
        let task = tokio::spawn(async move {
            let update = match reader.object(&request).await {
                Ok(()) => FetchUpdate::End,
                Err(error) => {
                    let address = request.uri.split(['?', '#']).next();
                    let reason = &error as &dyn std::error::Error;
                    tracing::debug!(
                        read = id.0,
                        object = %request.object,
                        address,
                        reason,
                        "a read from the CDN failed"
                    );
                    error.into_update()
                }
            };
            reader.tell(Event::Fetch { id, update }).await;
        });
        self.running.insert(id, task.abort_handle());
    }

    /// Starts to read a media playlist, which may import these variables. One
    /// [`Event::PlaylistFetched`] follows.
    pub(crate) fn fetch_playlist(&mut self, track: TrackName, uri: String, variables: Variables) {
        let reader = self.reader.clone();
        tokio::spawn(async move {
            let playlist = match reader.playlist(&track, uri, variables).await {
                Ok(playlist) => Some(Box::new(playlist)),
                Err(error) => {
                    tracing::debug!(
                        %track,
                        error = &error as &dyn std::error::Error,
                        "cannot read a playlist"
                    );
                    None
                }
            };
            reader.tell(Event::PlaylistFetched { track, playlist }).await;
        });
    }

    /// Returns the highest rate of any read so far, from its request to its end, in bit/s. 0: no
    /// read was long enough to measure.
    pub(crate) fn fastest_bps(&self) -> u64 {
        self.reader.fastest_bps()
    }

    /// Cancels a read. Events that were already sent may still arrive.
    pub(crate) fn cancel(&mut self, id: FetchId) {
        if let Some(task) = self.running.remove(&id) {
            tracing::debug!(read = id.0, "a read from the CDN is cancelled");
            task.abort();
        }
    }

    /// Returns whether an event belongs to a read that was not cancelled. Forgets the read if the
    /// event is its last.
    pub(crate) fn expects(&mut self, id: FetchId, update: &FetchUpdate) -> bool {
        match update {
            FetchUpdate::Sent | FetchUpdate::Started { .. } | FetchUpdate::Body(_) => {
                self.running.contains_key(&id)
            }
            FetchUpdate::End | FetchUpdate::Failed { .. } => self.running.remove(&id).is_some(),
        }
    }
}

impl Drop for Cdn {
    fn drop(&mut self) {
        for task in self.running.values() {
            task.abort();
        }
    }
}

#[cfg(test)]
mod tests;
