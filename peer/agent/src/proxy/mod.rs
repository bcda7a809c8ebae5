//! The shell of the proxy engine, through which the players of `espalier-peer` and of apps get their stream.
//!
//! ```text
//!  player ◄─► routes ─┐                  ┌─► calls ◄─► the viewer's CDN
//!                     ├─► ProxyEngine ───┤
//!  relay engine ──────┘                  └─► relay engine
//! ```
//!
//! It moves bytes, and makes no decisions. The task that has an event passes it to the engine itself, under
//! a lock, because the relay engine's task must neither wait for another task nor drop a publication.

mod calls;
mod downloads;
mod routes;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use espalier_media::ObjectKey;
use espalier_peer_core::{self as relay, FetchId};
use espalier_peer_proxy::membership::{Presence, Verdict};
use espalier_peer_proxy::{
    CallId, Command, DownloadId, Event, Notice, ProxyConfig, ProxyEngine, RequestId, Statistics,
    Store,
};
use espalier_proto::v1;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;

pub(crate) use self::downloads::Download;
pub(crate) use self::routes::{allow_all_origins, router};
use crate::cdn::{CdnClient, access};
use crate::completed_objects::CompletedObjects;
use crate::config::AgentConfig;
use crate::engine_handle::EngineHandle;
use crate::identity::Identity;
use crate::lock;

/// A running agent, as the local server sees it.
#[derive(Debug)]
pub(crate) struct Tree {
    pub(crate) engine: EngineHandle,
    /// The proxy's own channel to the relay engine, which downloads cannot fill.
    pub(crate) player: mpsc::Sender<relay::Event>,
    pub(crate) identity: Identity,
    pub(crate) completed: CompletedObjects,
}

#[derive(Debug)]
pub(crate) struct Proxy {
    /// The first folder of all local URLs: the channel's name, or a secret in an app.
    pub(crate) folder: String,
    /// Changes with the device's network.
    pub(crate) client: watch::Sender<CdnClient>,
    /// The answer to the viewer's last check-in; `None` before the first.
    pub(crate) verdict: watch::Sender<Option<Verdict>>,
    /// Announces each event.
    changes: watch::Sender<()>,
    this: Weak<Self>,
    /// An app causes events on its own threads.
    runtime: Handle,
    shell: Mutex<Shell>,
}

/// The engine, and where its commands go.
#[derive(Debug)]
pub(crate) struct Shell {
    engine: ProxyEngine,
    /// The engine's clock begins here.
    started: Instant,
    timer: Option<(Duration, AbortOnDropHandle<()>)>,
    last_id: u64,
    /// The engine bounds what waits in these channels.
    requests: HashMap<RequestId, mpsc::UnboundedSender<Command>>,
    downloads: HashMap<DownloadId, mpsc::UnboundedSender<Command>>,
    calls: HashMap<CallId, AbortOnDropHandle<()>>,
    tree: Option<Arc<Tree>>,
    /// Why the player was redirected to the CDN.
    pub(crate) redirected: Option<String>,
    /// The relay engine's downloads that the player has made, whose bytes must not count twice.
    pub(crate) reused: BTreeSet<FetchId>,
    /// What the disk cache has downloaded.
    stored_bytes: u64,
}

impl Proxy {
    /// Creates the proxy of `espalier-peer`, or that of an app which listens at this address.
    pub(crate) fn new(
        config: &AgentConfig,
        app: Option<std::net::SocketAddr>,
    ) -> reqwest::Result<Arc<Self>> {
        let client = CdnClient::new(app.is_none().then_some(config.peer))?;
        let secret = || format!("{:032x}", rand::random::<u128>());
        let folder = app.map_or_else(|| config.channel.clone(), |_| secret());
        let engine = ProxyEngine::new(ProxyConfig {
            folder: folder.clone(),
            app_root: app.map(|address| format!("http://{address}/{folder}/")),
            source: config.source.as_ref().map(|uri| client.source(uri)),
            generated_at: config.generated_at.clone(),
            access: access(config),
            cookies: client.cookies(),
            secret: rand::random(),
        });
        let shell = Shell {
            engine,
            started: crate::beat::last_second(),
            timer: None,
            last_id: 0,
            requests: HashMap::new(),
            downloads: HashMap::new(),
            calls: HashMap::new(),
            tree: None,
            redirected: None,
            reused: BTreeSet::new(),
            stored_bytes: 0,
        };
        Ok(Arc::new_cyclic(|this| Self {
            folder,
            client: watch::Sender::new(client),
            verdict: watch::Sender::default(),
            changes: watch::Sender::default(),
            this: Weak::clone(this),
            runtime: Handle::current(),
            shell: Mutex::new(shell),
        }))
    }

    pub(crate) fn shell(&self) -> MutexGuard<'_, Shell> {
        lock(&self.shell)
    }

    /// Passes an event to the engine, and executes its commands.
    pub(crate) fn handle(&self, event: Event) {
        let _runtime = self.runtime.enter();
        let mut shell = self.shell();
        let now = shell.now();
        shell.engine.handle(event, now);
        while let Some(command) = shell.engine.poll_command() {
            self.execute(&mut shell, command);
        }
        self.set_timer(&mut shell);
        drop(shell);
        self.changes.send_replace(());
    }

    fn execute(&self, shell: &mut Shell, command: Command) {
        match command {
            Command::Answer(id, _)
            | Command::Send(id, _)
            | Command::End(id)
            | Command::BreakOff(id) => {
                if let Some(request) = shell.requests.get(&id) {
                    drop(request.send(command));
                }
            }
            Command::Download(id, _) | Command::StopDownload(id) => {
                if let Some(download) = shell.downloads.get(&id) {
                    drop(download.send(command));
                }
            }
            Command::Call(id, call) => {
                let client = self.client().with(shell.engine.credentials());
                let task = tokio::spawn(calls::run(Weak::clone(&self.this), client, id, call));
                shell.calls.retain(|_, task| !task.is_finished());
                shell.calls.insert(id, AbortOnDropHandle::new(task));
            }
            Command::CancelCall(id) => drop(shell.calls.remove(&id)),
            Command::Tell(event) => {
                if let Some(tree) = &shell.tree
                    && let Err(error) = tree.player.try_send(event)
                {
                    tracing::warn!(%error, "an event for the relay engine was dropped");
                }
            }
            Command::Note(notice) => shell.note(notice),
        }
    }

    /// A timer that is too early is left running, because its timeout does no harm.
    fn set_timer(&self, shell: &mut Shell) {
        let Some(due) = shell.engine.poll_timeout() else { return };
        let Some(deadline) = shell.started.checked_add(due) else { return };
        if shell.timer.as_ref().is_some_and(|(at, _)| shell.now() < *at && *at <= due) {
            return;
        }
        let this = Weak::clone(&self.this);
        let task = tokio::spawn(async move {
            sleep_until(deadline).await;
            if let Some(proxy) = this.upgrade() {
                proxy.handle(Event::Timeout);
            }
        });
        shell.timer = Some((due, AbortOnDropHandle::new(task)));
    }

    pub(crate) fn client(&self) -> CdnClient {
        self.client.borrow().clone()
    }

    /// Replaces all connections to the CDN.
    pub(crate) fn reconnect(&self) {
        if let Ok(client) = self.client().reconnected() {
            self.client.send_replace(client);
            self.handle(Event::NetworkChanged);
        }
    }

    /// Connects the proxy with a new agent, or with none.
    pub(crate) fn attach(&self, tree: Option<Arc<Tree>>) {
        let role = tree.as_ref().map(|tree| tree.identity.role);
        self.shell().tree = tree;
        self.handle(role.map_or(Event::AgentEnded, Event::AgentStarted));
    }

    /// Returns whether this is the agent that the proxy is connected with. One that is leaving is not.
    pub(crate) fn is_attached(&self, tree: &Arc<Tree>) -> bool {
        self.shell().tree.as_ref().is_some_and(|current| Arc::ptr_eq(current, tree))
    }

    /// Returns whether the viewer is needed, and has a session.
    pub(crate) fn is_in_tree(&self) -> bool {
        let is_needed = self.verdict.borrow().is_some_and(Verdict::shares);
        let tree = self.shell().tree.clone().filter(|_| is_needed);
        tree.is_some_and(|tree| *tree.identity.milestones.attached.borrow())
    }

    pub(crate) fn welcomed(&self, welcome: &v1::Welcome) {
        self.handle(Event::Welcomed {
            origin: self.client().source(&welcome.origin_uri),
            viewer_address_parts: welcome.viewer_address_parts.clone(),
        });
    }

    pub(crate) fn statistics(&self) -> Statistics {
        let shell = self.shell();
        let statistics = shell.engine.statistics(shell.now());
        Statistics { plain_bytes: statistics.plain_bytes + shell.stored_bytes, ..statistics }
    }

    /// Lets an app's viewer consult its presence, with the engine's time.
    pub(crate) fn presence<T>(&self, consult: impl FnOnce(&mut Presence, Duration) -> T) -> T {
        let mut shell = self.shell();
        let now = shell.now();
        consult(shell.engine.presence(), now)
    }

    /// Waits until something is found in the engine.
    async fn wait_for<T>(&self, find: impl Fn(&ProxyEngine) -> Option<T>) -> T {
        let mut changes = self.changes.subscribe();
        loop {
            if let Some(found) = find(&self.shell().engine) {
                return found;
            }
            // The proxy holds the sender.
            drop(changes.changed().await);
        }
    }

    /// Waits until something is found among the relay engine's publications.
    pub(crate) async fn published<T>(&self, find: impl Fn(&Store) -> Option<T>) -> T {
        self.wait_for(|engine| find(engine.store()?)).await
    }

    /// Waits for all chunks of an object. Returns `None` if the relay engine gives it up.
    pub(crate) async fn chunks(&self, key: ObjectKey) -> Option<Vec<Bytes>> {
        let settled = |store: &Store| match store.chunks(key) {
            Poll::Ready(chunks) => Some(chunks),
            Poll::Pending => None,
        };
        self.published(settled).await
    }
}

impl Shell {
    pub(crate) fn engine(&self) -> &ProxyEngine {
        &self.engine
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn note(&mut self, notice: Notice) {
        match (notice, &self.tree) {
            (Notice::Completed(object), Some(tree)) => tree.completed.record_signed(object),
            (Notice::Bypassed(object), Some(tree)) => tree.completed.record(object),
            (Notice::Played, Some(tree)) => {
                tree.identity.milestones.playable.get_or_init(|| tree.identity.started.elapsed());
            }
            (Notice::Completed(_) | Notice::Bypassed(_) | Notice::Played, None) => {}
            (Notice::RequestFailed(path, failure), _) => {
                tracing::debug!(path, reason = %failure, "a player's request failed");
            }
            (Notice::FellBack, _) => {
                tracing::info!("the origin's playlists cannot be loaded; using the tree's");
            }
            (Notice::Referred(server), _) => {
                let reason = format!(
                    "the player was sent to {server}, which refuses requests without its credentials"
                );
                tracing::warn!("{reason}; see --send-credentials-to");
                self.redirected = Some(format!("{reason}; see `send_credentials_to`"));
            }
            (Notice::LeftToCdn(failure), _) => {
                self.redirected = Some(format!("the player was sent to the CDN: {failure}"));
            }
            (Notice::CdnFails(error), _) => {
                tracing::warn!(%error, "cannot fetch media from the CDN; check --source");
            }
        }
    }
}
