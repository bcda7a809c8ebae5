//! Streams the state of a channel. States are at least 250 ms apart. If the state changes more
//! often, only the latest one is sent.

use core::time::Duration;
use std::sync::Arc;

use espalier_orchestrator_core::Summary;
use espalier_orchestrator_node::channels::ChannelError;
use espalier_orchestrator_node::channels::directory::{Channel, DemandGuard, User};
use espalier_orchestrator_node::owner::cell::{CellHandle, HandleError};
use espalier_orchestrator_node::registry::{ChannelRecord, RegistryError};
use espalier_signer::{KEEPALIVE, SignerStatus};
use futures::Stream;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// How long to wait after a channel's actor has ended to find out whether the channel has been
/// deleted.
const DELETION_TIMEOUT: Duration = Duration::from_millis(500);
/// The shortest time between two states.
const INTERVAL: Duration = Duration::from_millis(250);
/// How often [`polled`] reads.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the present state of a channel, and then each different state that `render` produces.
/// After [`KEEPALIVE`] without one, it returns the last one again.
///
/// # Errors
/// If this node does not own the channel.
pub(super) fn states<T, F>(
    channel: Arc<Channel>,
    render: F,
) -> Result<impl Stream<Item = Result<T, Status>>, HandleError>
where
    T: Clone + PartialEq + Send,
    F: Fn(&Channel, &Summary) -> BoxFuture<'static, Result<T, Status>> + Send,
{
    let actor = channel.actor()?;
    let start = ChannelWatch {
        view: actor.watch(),
        actor,
        signer: channel.signer.watch_status(),
        record: channel.record.subscribe(),
        _wanted: channel.demand.count(User::Watcher),
        channel,
        last: None,
        render,
    };
    Ok(futures::stream::try_unfold(start, |mut watch| async move {
        let state = loop {
            match tokio::time::timeout(KEEPALIVE, watch.next()).await {
                Ok(state) => break state?,
                Err(_silent) => match &watch.last {
                    Some((_, last)) => break last.clone(),
                    None => continue,
                },
            }
        };
        Ok(Some((state, watch)))
    }))
}

/// Calls `read` every second, and returns each result that differs from the previous one, or
/// comes [`KEEPALIVE`] after it. The stream ends with an error when `read` fails or the node stops, so that the client continues at another
/// node.
pub(super) fn polled<T: Clone + PartialEq>(
    stopping: CancellationToken,
    read: impl FnMut() -> Result<T, RegistryError>,
) -> impl Stream<Item = Result<T, Status>> {
    let ticks = tokio::time::interval(POLL_INTERVAL);
    let start = (ticks, read, None, stopping);
    futures::stream::try_unfold(start, |(mut ticks, mut read, mut last, stopping)| async move {
        let begun = Instant::now();
        loop {
            let tick = stopping.run_until_cancelled(ticks.tick()).await;
            tick.ok_or(ChannelError::Stopping)?;
            let now = Some(read()?);
            if now != last || begun.elapsed() >= KEEPALIVE {
                last.clone_from(&now);
                return Ok(now.map(|now| (now, (ticks, read, last, stopping))));
            }
        }
    })
}

/// Everything that determines the state of a channel, watched for changes.
struct ChannelWatch<T, F> {
    channel: Arc<Channel>,
    actor: CellHandle,
    view: watch::Receiver<Summary>,
    signer: watch::Receiver<SignerStatus>,
    record: watch::Receiver<ChannelRecord>,
    _wanted: DemandGuard,
    render: F,
    /// The last state that was returned, and when.
    last: Option<(Instant, T)>,
}

impl<T, F> ChannelWatch<T, F>
where
    T: Clone + PartialEq + Send,
    F: Fn(&Channel, &Summary) -> BoxFuture<'static, Result<T, Status>> + Send,
{
    /// Waits for a state that differs from the last one.
    async fn next(&mut self) -> Result<T, Status> {
        loop {
            let view = self.next_view().await?;
            let state = (self.render)(&self.channel, &view);
            let state = state.await?;
            if self.last.as_ref().is_none_or(|(_, last)| *last != state) {
                self.last = Some((Instant::now(), state.clone()));
                return Ok(state);
            }
        }
    }

    /// Returns the first view directly from the actor, because it may be newer than the last
    /// published one.
    async fn next_view(&mut self) -> Result<Summary, Status> {
        let Some((at, _)) = self.last else {
            return Ok(self.actor.summary().await?);
        };
        self.changed().await?;
        tokio::time::sleep_until(at + INTERVAL).await;
        Ok(self.view.borrow_and_update().clone())
    }

    /// Waits for a change.
    ///
    /// # Errors
    /// If the channel has been deleted, or this node does not own it any more.
    async fn changed(&mut self) -> Result<(), Status> {
        let ended = self.channel.ended.clone();
        let gone = || Status::from(self.channel.why_ended());
        let changed = tokio::select! {
            () = ended.cancelled() => return Err(gone()),
            changed = self.view.changed() => changed,
            changed = self.signer.changed() => changed,
            changed = self.record.changed() => changed,
        };
        if changed.is_err() {
            // The actor or the signer has ended. Either the channel is being deleted, or another
            // node owns it now.
            let moved = tokio::time::timeout(DELETION_TIMEOUT, ended.cancelled()).await;
            return Err(match moved {
                Ok(()) => gone(),
                Err(_elapsed) => HandleError::NoOwner.into(),
            });
        }
        Ok(())
    }
}
