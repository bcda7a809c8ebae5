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

use espalier_peer_core::{Event, FetchId, FetchRequest, FetchUpdate, PeerId};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

pub(crate) use client::{CdnClient, access};
pub(crate) use playlist::{read_body, read_playlist};
pub(crate) use response::CdnError;

use crate::proxy::Proxy;
use reader::Reader;

/// Starts and cancels reads.
#[derive(Debug)]
pub(crate) struct Cdn {
    reader: Reader,
    running: HashMap<FetchId, AbortOnDropHandle<()>>,
}

impl Cdn {
    /// Creates a client that sends `peer` with every request and reports its reads to `events`.
    pub(crate) fn new(
        peer: PeerId,
        proxy: Arc<Proxy>,
        events: mpsc::Sender<Event>,
    ) -> reqwest::Result<Self> {
        Ok(Self { reader: Reader::new(peer, proxy, events)?, running: HashMap::new() })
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
            reader.update(id, update).await;
        });
        self.running.insert(id, AbortOnDropHandle::new(task));
    }

    /// Cancels a read. Events that were already sent may still arrive.
    pub(crate) fn cancel(&mut self, id: FetchId) {
        if self.running.remove(&id).is_some() {
            tracing::debug!(read = id.0, "a read from the CDN is cancelled");
            self.reader.proxy.shell().reused.remove(&id);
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

#[cfg(test)]
mod tests;
