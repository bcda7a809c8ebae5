//! The node's records: it passes measurements to the recorder, writes them regularly, and reads the
//! files of all nodes for reports. `espalier-records` has the files and the arithmetic.

mod alarm;
mod bounds;
mod expiry;
mod files;
mod forecast;
mod peer_record;

use core::time::Duration;
use std::sync::{Arc, Mutex};

use espalier_cluster::ClusterHandle;
use espalier_orchestrator_core::ChannelId;
use espalier_records::cmcd::CmcdSessions;
use espalier_records::{HOUR, MINUTE, Owner, Prices, Recorder, Store, StoreError, Target};
use tokio::sync::Semaphore;

pub(crate) use self::alarm::watch_experiments;
pub(crate) use self::bounds::Bounds;
pub(crate) use self::expiry::expire_records;
pub(crate) use self::files::FileService;
pub(crate) use self::peer_record::PeerRecord;
use crate::access::secret;
use crate::channels::directory::Directory;
use crate::{error_chain, lock};

/// The interval at which rows are written, in milliseconds.
const FLUSH: i64 = 15_000;
/// Rows are written this long after each full minute, when peers have reported the minute's end.
const FLUSH_AFTER: i64 = 2000;
/// How long a flush may delay a report or the node's end.
const FLUSH_WITHIN: Duration = Duration::from_secs(3);

/// The records of this node, and its way to those of the others.
pub(crate) struct Records {
    pub(crate) recorder: Arc<Recorder>,
    pub(crate) cmcd: Mutex<CmcdSessions>,
    /// Held while old files are merged or deleted. A merge could write expired rows again.
    tidying: tokio::sync::Mutex<()>,
    /// The prices of channels that have none of their own.
    prices: Option<Prices>,
    directory: Arc<Directory>,
    cluster: ClusterHandle,
    /// Lets one file be evaluated at a time, so that reports use at most one core.
    turn: Arc<Semaphore>,
}

/// The records of a channel that a caller may read.
pub(crate) struct Selection {
    pub(crate) channel: ChannelId,
    /// `None`: those of all its owners, for the operator.
    pub(crate) owner: Option<Owner>,
}

/// Returns the cluster's time in milliseconds since the Unix epoch.
pub(crate) fn now() -> i64 {
    i64::try_from(crate::access::now_ms()).unwrap_or(i64::MAX)
}

impl Records {
    /// Opens the node's store.
    pub(crate) fn open(
        target: &Target,
        prices: Option<Prices>,
        key: &[u8; 32],
        directory: &Arc<Directory>,
        cluster: &ClusterHandle,
    ) -> Result<Arc<Self>, StoreError> {
        let store = Store::open(target)?;
        let run = u32::from_le_bytes(secret::random());
        Ok(Arc::new(Self {
            recorder: Arc::new(Recorder::new(store, directory.ownership().this().0, run, key)),
            cmcd: Mutex::default(),
            tidying: tokio::sync::Mutex::default(),
            prices,
            directory: Arc::clone(directory),
            cluster: cluster.clone(),
            turn: Arc::new(Semaphore::new(1)),
        }))
    }

    /// Writes the rows regularly, and merges them at the start and once an hour. Never returns.
    pub(crate) async fn run(self: Arc<Self>) {
        tokio::join!(self.keep_writing(), self.keep_tidy());
    }

    async fn keep_writing(&self) {
        let mut was_failing = false;
        loop {
            sleep_until_next(FLUSH, FLUSH_AFTER).await;
            lock(&self.cmcd).expire(&self.recorder, now(), false);
            let written = self.recorder.flush(now()).await;
            match &written {
                Err(error) if !was_failing => {
                    tracing::warn!(
                        error = error_chain(error),
                        "records cannot be written; they wait in memory"
                    );
                }
                Ok(()) if was_failing => tracing::info!("records are written again"),
                Ok(()) | Err(_) => {}
            }
            was_failing = written.is_err();
        }
    }

    async fn keep_tidy(&self) {
        loop {
            let turn = self.tidying.lock().await;
            if let Err(error) = self.recorder.tidy(now()).await {
                tracing::warn!(error = error_chain(&error), "old records cannot be merged");
            }
            drop(turn);
            sleep_until_next(HOUR, MINUTE).await;
        }
    }

    /// Writes the rows that wait. Returns whether that was done in time.
    async fn flush(&self) -> bool {
        let written = tokio::time::timeout(FLUSH_WITHIN, self.recorder.flush(now())).await;
        matches!(written, Ok(Ok(())))
    }

    /// Writes what is left when the node stops.
    pub(crate) async fn close(&self) {
        lock(&self.cmcd).expire(&self.recorder, now(), true);
        if !self.flush().await {
            tracing::warn!("the last records could not be written");
        }
    }

    /// Returns the prices of a channel, which may no longer exist. Those of the node's configuration are
    /// what the operator pays, so customers do not get them.
    pub(crate) fn prices(&self, Selection { channel, owner }: &Selection) -> Option<Prices> {
        let channel = self.directory.find(channel.as_str()).ok();
        let own = channel.and_then(|it| it.record.borrow().prices.clone());
        own.or_else(|| self.prices.clone().filter(|_| owner.is_none()))
    }

    /// Returns the number of the cluster's nodes.
    pub(crate) fn nodes(&self) -> usize {
        self.cluster.meta().read(|_, state| state.nodes().len())
    }

    /// Does long work on another thread.
    async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let turn = Arc::clone(&self.turn).acquire_owned().await.ok()?;
        let done = tokio::task::spawn_blocking(move || (work(), turn).0);
        done.await.ok()
    }
}

/// Waits until the clock is next at `offset` after a multiple of `interval`.
async fn sleep_until_next(interval: i64, offset: i64) {
    let left = interval - (now() - offset).rem_euclid(interval);
    tokio::time::sleep(Duration::from_millis(left.unsigned_abs())).await;
}
