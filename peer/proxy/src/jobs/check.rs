//! Fetches the start of one segment if the peer has neither a player nor anyone to share with.
//! Otherwise it would learn only with its first child that the CDN refuses it.

use std::task::{Poll, ready};
use std::time::Duration;

use super::locate::Locate;
use crate::calls::Pending;
use crate::command::Notice;
use crate::event::Head;
use crate::reception::STARTING;
use crate::state::State;
use crate::store::Store;

#[derive(Debug, Default)]
pub(crate) struct CdnCheck(Phase);

#[derive(Debug, Default)]
enum Phase {
    /// No descriptor has arrived yet.
    #[default]
    Unsigned,
    /// A player has until this time to start.
    Waiting(Duration),
    Locating(Box<Locate>),
    Fetching(Pending),
}

impl CdnCheck {
    pub(crate) fn poll(&mut self, state: &mut State) -> Poll<()> {
        loop {
            self.0 = match &mut self.0 {
                Phase::Unsigned if state.store.as_ref().is_none_or(Store::is_empty) => {
                    return Poll::Pending;
                }
                Phase::Unsigned => Phase::Waiting(state.now + STARTING),
                Phase::Waiting(until) => {
                    ready!(state.at(*until));
                    let newest = state.store.as_ref().and_then(Store::newest);
                    let idle =
                        newest.filter(|newest| newest.is_unread && state.latency().is_none());
                    let Some(newest) = idle else { return Poll::Ready(()) };
                    Phase::Locating(Box::new(Locate::new(state, newest.key, newest.uri.clone())))
                }
                Phase::Locating(locate) => {
                    let Some(url) = ready!(locate.poll(state)) else { return Poll::Ready(()) };
                    Phase::Fetching(state.fetch(&url, Some("bytes=0-1023".to_owned())))
                }
                Phase::Fetching(call) => {
                    let start = match ready!(state.calls.head(call)).and_then(Head::successful) {
                        Ok(_) => ready!(state.calls.next(call)),
                        Err(failure) => Err(failure),
                    };
                    match start {
                        Ok(bytes) => {
                            state.plain_bytes += bytes.map_or(0, |bytes| bytes.len() as u64)
                        }
                        Err(failure) => state.note(Notice::CdnFails(failure)),
                    }
                    return Poll::Ready(());
                }
            };
        }
    }
}
