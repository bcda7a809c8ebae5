//! Opens sessions without a real peer behind them.
//!
//! Scenarios use them to measure how long a join takes until its assignment is committed and
//! delivered. They also check that the cluster keeps every join that it has acknowledged.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc as blocking};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use espalier_proto::v1;
use espalier_proto::v1::peer_message::Kind as FromPeer;
use tokio::runtime::{Builder, Runtime};
use tonic::transport::Channel;

use crate::session::{Session, opening};

/// Pause before a failed attempt is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum duration of an attempt. A suspended node neither answers nor refuses a connection.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// A channel and a token that admits to it.
#[derive(Clone, Debug)]
pub struct Door {
    /// The channel's id.
    pub channel: String,
    /// A viewer token.
    pub token: String,
}

/// Opens sessions in any channel, through any node.
#[derive(Debug)]
pub struct Joiner {
    runtime: Runtime,
    lines: Mutex<BTreeMap<String, Channel>>,
    next: AtomicUsize,
}

/// An open session that has received its assignment. The assignment is therefore committed. The
/// peer leaves the channel when this value is dropped.
#[derive(Debug)]
pub struct Joined {
    /// The peer's id.
    pub peer: String,
    /// When the assignment arrived.
    pub at: Instant,
    session: Session,
}

/// A join in progress.
#[derive(Debug)]
pub struct Join(blocking::Receiver<Joined>);

impl Joiner {
    /// Creates a joiner without sessions.
    ///
    /// # Errors
    /// When the runtime's thread cannot be started.
    pub fn new() -> Result<Self> {
        Ok(Self {
            runtime: Builder::new_multi_thread().worker_threads(1).enable_all().build()?,
            lines: Mutex::default(),
            next: AtomicUsize::new(1),
        })
    }

    /// Starts to join a channel through a node as a new consumer. Repeats the attempt until the
    /// peer has an assignment.
    ///
    /// # Errors
    /// When the endpoint is not a valid URI.
    pub fn begin(&self, door: &Door, endpoint: &str) -> Result<Join> {
        let open = opening(&door.channel, self.next.fetch_add(1, Ordering::Relaxed), 0);
        let line = self.line(endpoint)?;
        let door = door.clone();
        let (tell, told) = blocking::channel();
        self.runtime.spawn(async move {
            // The caller may have dropped the `Join`.
            let _unheard: Result<(), _> = tell.send(persist(&[line], &door, open).await);
        });
        Ok(Join(told))
    }

    /// Lets one peer after the other join a channel through alternating nodes. Each stays for the
    /// duration `stay`. This continues until the returned [`Load`] is dropped.
    ///
    /// # Errors
    /// When an endpoint is not a valid URI.
    pub fn load(&self, door: &Door, endpoints: &[String], stay: Duration) -> Result<Load> {
        let mut lines: Vec<Channel> =
            endpoints.iter().map(|endpoint| self.line(endpoint)).collect::<Result<_>>()?;
        let door = door.clone();
        let first = self.next.fetch_add(1 << 32, Ordering::Relaxed);
        let joins = Arc::new(AtomicU64::new(0));
        let count = Arc::clone(&joins);
        let task = self.runtime.spawn(async move {
            for number in first..=usize::MAX {
                let joined = persist(&lines, &door, opening(&door.channel, number, 0)).await;
                count.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(stay).await;
                drop(joined);
                lines.rotate_left(1);
            }
        });
        Ok(Load { task, joins })
    }

    /// Joins a channel through a node and waits for the assignment.
    ///
    /// # Errors
    /// When no assignment arrives in time.
    pub fn join(&self, door: &Door, endpoint: &str, within: Duration) -> Result<Joined> {
        self.begin(door, endpoint)?.wait(within)
    }

    fn line(&self, endpoint: &str) -> Result<Channel> {
        let mut lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(line) = lines.get(endpoint) {
            return Ok(line.clone());
        }
        let _inside = self.runtime.enter();
        let line = Channel::from_shared(endpoint.to_owned())?
            .connect_timeout(Duration::from_secs(1))
            .connect_lazy();
        lines.insert(endpoint.to_owned(), line.clone());
        Ok(line)
    }
}

/// A continuous load of joins and leaves, which ends when this value is dropped.
#[derive(Debug)]
pub struct Load {
    task: tokio::task::JoinHandle<()>,
    joins: Arc<AtomicU64>,
}

impl Load {
    /// Returns the number of successful joins so far.
    #[must_use]
    pub fn joins(&self) -> u64 {
        self.joins.load(Ordering::Relaxed)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Join {
    /// Waits for the assignment.
    ///
    /// # Errors
    /// When no assignment arrives in time.
    pub fn wait(&self, within: Duration) -> Result<Joined> {
        self.0
            .recv_timeout(within)
            .with_context(|| format!("no join within {:.1} s", within.as_secs_f64()))
    }
}

impl Drop for Joined {
    fn drop(&mut self) {
        let kind = Some(FromPeer::Leave(v1::Leave::default()));
        // The node may have ended the session already.
        let _ended: Result<(), _> = self.session.outgoing.try_send(v1::PeerMessage { kind });
    }
}

/// Tries the nodes in turn until the peer has an assignment.
async fn persist(lines: &[Channel], door: &Door, open: v1::Open) -> Joined {
    for line in lines.iter().cycle() {
        let attempt = attempt(line, &door.token, open.clone());
        if let Ok(Ok(session)) = tokio::time::timeout(ATTEMPT_TIMEOUT, attempt).await {
            return Joined { peer: open.peer, at: Instant::now(), session };
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    unreachable!("invariant: there is a line to try")
}

async fn attempt(line: &Channel, token: &str, open: v1::Open) -> Result<Session> {
    let mut session = Session::open(line.clone(), token, open).await?;
    session.placed().await?;
    Ok(session)
}
