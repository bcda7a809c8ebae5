//! The viewer for apps: the local proxy, and an agent that runs only while the viewer may share.
//!
//! Invariant: the player needs neither a node nor the viewer's consent.

mod membership;
mod meter;
mod playback;
mod url_choice;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub use espalier_peer_proxy::membership::Consent;
use espalier_peer_proxy::membership::{Offer, Retry, Verdict};
use futures::FutureExt as _;
use futures::future::BoxFuture;
pub use reqwest::header::{HeaderMap, HeaderName};
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use self::membership::Membership;
use self::playback::Playback;
pub use self::playback::PlayerState;
use self::url_choice::Outlook;
use crate::admission::{AdmissionClient, Caller};
use crate::agent::listen;
use crate::config::AppSession;
use crate::endpoints::Endpoints;
use crate::proxy::Proxy;
use crate::{AgentConfig, DeviceClass, PeerProfile, StartError};

/// How many events wait for the app. It loses the oldest ones.
const EVENTS: usize = 64;
/// How long the last measurement may delay the end.
const LAST_CALL: Duration = Duration::from_millis(700);

/// What an app can change while it plays.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Terms {
    /// What the viewer has agreed to.
    pub consent: Consent,
    /// Whether the app is in the background.
    pub is_paused: bool,
    /// The device and its connection.
    pub profile: PeerProfile,
    /// The viewer's token.
    pub token: String,
}

impl Terms {
    /// An app in the background agrees to nothing, but its viewer still counts.
    fn caller(&self, upload_bps: u64, is_measured: bool) -> Caller {
        let offer = Offer {
            consent: if self.is_paused { Consent::Off } else { self.consent },
            upload_bps,
            is_mobile: self.profile.device == DeviceClass::Mobile,
        };
        let is_known = is_measured || self.consent != Consent::Off;
        Caller { token: self.token.clone(), offer, is_known }
    }
}

/// A change of the viewer's part in the tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AppEvent {
    /// It is in the tree.
    Joined,
    /// It plays from the CDN, for this reason.
    Outside(String),
    /// The same, because it needs another token.
    TokenRefused(String),
}

/// Counters since the start, and the viewer's place in the tree.
#[derive(Debug, Clone, Copy, Default)]
pub struct Statistics {
    /// Media bytes from the CDN.
    pub bytes_from_cdn: u64,
    /// Media bytes from other viewers.
    pub bytes_from_peers: u64,
    /// Media bytes to other viewers.
    pub bytes_to_peers: u64,
    /// Media bytes in memory.
    pub bytes_in_memory: u64,
    /// The viewers whose parent this one is.
    pub children: u64,
    /// Whether it has a session at a node.
    pub is_in_tree: bool,
}

/// What the tasks share.
#[derive(Debug)]
struct Shared {
    address: SocketAddr,
    proxy: Arc<Proxy>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    terms: Terms,
    retry: Retry,
    playback: Playback,
    /// The counters without those of the present agent, and these.
    earlier: Statistics,
    present: Statistics,
    shifted: Shifted,
}

/// The media bytes that arrived behind live or in a recording.
#[derive(Debug, Default)]
struct Shifted {
    from_cdn: u64,
    from_peers: u64,
    /// The counters up to which the bytes are attributed.
    counted: Statistics,
}

impl Shifted {
    fn count(&mut self, all: Statistics, is_shifted: bool) {
        if is_shifted {
            self.from_cdn += all.bytes_from_cdn.saturating_sub(self.counted.bytes_from_cdn);
            self.from_peers += all.bytes_from_peers.saturating_sub(self.counted.bytes_from_peers);
        }
        self.counted = all;
    }
}

impl Shared {
    /// After a panic the player must still get the stream, and no field depends on another.
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn statistics(&self) -> Statistics {
        let mut all = self.state().statistics();
        all.bytes_from_cdn += self.proxy.statistics().plain_bytes;
        all
    }
}

impl State {
    /// Returns the counters of all agents.
    fn statistics(&self) -> Statistics {
        let Self { earlier, present, .. } = self;
        Statistics {
            bytes_from_cdn: earlier.bytes_from_cdn + present.bytes_from_cdn,
            bytes_from_peers: earlier.bytes_from_peers + present.bytes_from_peers,
            bytes_to_peers: earlier.bytes_to_peers + present.bytes_to_peers,
            ..*present
        }
    }
}

/// A running viewer. Its tasks end with their runtime.
#[derive(Debug)]
pub struct AppViewer {
    shared: Arc<Shared>,
    /// The stream's URL at the CDN.
    source: Option<String>,
    /// Asks `membership` to apply the terms, and to say when it has.
    reviews: mpsc::Sender<oneshot::Sender<()>>,
    events: tokio::sync::Mutex<broadcast::Receiver<AppEvent>>,
    stopping: CancellationToken,
    measured: CancellationToken,
}

impl AppViewer {
    /// Starts to serve the stream at `config.source`. If the `player` has a name, the nodes' records
    /// get what it has played.
    ///
    /// # Errors
    /// If the configuration does not work on this machine.
    pub fn start(
        mut config: AgentConfig,
        consent: Consent,
        player: Option<String>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        async move {
            let nodes = Endpoints::new(&config.orchestrators, config.authorities.clone())?;
            let wanted = config.listen.take().unwrap_or(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
            let (listener, address) = listen(wanted).await?;
            let proxy = Proxy::new(&config, Some(address))?;
            let session = Arc::new(AppSession {
                is_measured: player.is_some(),
                ticket: watch::Sender::default(),
                proxy: Arc::clone(&proxy),
            });
            let (profile, token, now) = (config.profile, config.token.clone(), Instant::now());
            let shared = Arc::new(Shared {
                address,
                proxy,
                state: Mutex::new(State {
                    terms: Terms { consent, is_paused: false, profile, token },
                    retry: Retry::default(),
                    playback: Playback::new(now),
                    earlier: Statistics::default(),
                    present: Statistics::default(),
                    shifted: Shifted::default(),
                }),
            });
            config.app = Some(session);
            let (stopping, measured) = (CancellationToken::new(), CancellationToken::new());
            let done = measured.clone().drop_guard();
            let admission = AdmissionClient::new(
                &config,
                Endpoints::new(&config.orchestrators, config.authorities.clone())?,
                Arc::clone(&shared.proxy),
            );
            let (viewer, upload_bps, is_measured) =
                (Arc::clone(&shared), config.upload_bps, player.is_some());
            let caller = move || viewer.state().terms.caller(upload_bps, is_measured);
            tokio::spawn(stopping.clone().run_until_cancelled_owned(admission.run(caller)));
            if let Some(player) = player {
                let meter = meter::Meter::new(Arc::clone(&shared), &config, nodes, player);
                tokio::spawn(meter.run(stopping.clone()).map(|()| drop(done)));
            }
            let ((reviews, asked), (tell, events)) = (mpsc::channel(1), broadcast::channel(EVENTS));
            let source = config.source.clone();
            tokio::spawn(Membership::new(Arc::clone(&shared), config, tell).run(asked, listener));
            Ok(Self { shared, source, reviews, events: events.into(), stopping, measured })
        }
        .boxed()
    }

    /// Returns the address for the player. It never changes.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}/{}/master.m3u8", self.shared.address, self.shared.proxy.folder)
    }

    /// Returns the URL for a player that sends these headers and follows no redirect: [`url`](Self::url) if
    /// the stream plays there, and otherwise the source. Returns `None` when the viewer stops.
    pub async fn choose_url(&self, headers: HeaderMap) -> Option<String> {
        let (local, proxy) = (self.url(), &self.shared.proxy);
        let Some(source) = self.source.clone() else { return Some(local) };
        let trial = Box::pin(url_choice::try_out(&local, headers));
        let outlook = self.stopping.run_until_cancelled(trial).await?;
        // A viewer in the waiting room must not go past it to the full origin.
        let is_waiting = proxy.verdict.borrow().is_some_and(Verdict::is_waiting);
        Some(match outlook {
            Outlook::Redirected => source,
            Outlook::Silent if !is_waiting => {
                let reason = "the player was sent to the CDN: the library got no playlist in time";
                proxy.shell().redirected = Some(reason.to_owned());
                source
            }
            Outlook::Silent | Outlook::Served => local,
        })
    }

    /// Records what the player does, and how much it has buffered.
    pub fn set_player_state(&self, state: PlayerState, buffer: Option<Duration>) {
        self.shared.state().playback.told(state, Instant::now());
        self.shared.proxy.handle(espalier_peer_proxy::Event::Buffer(buffer));
    }

    /// Returns the counters. They are up to a quarter of a second old.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        self.shared.statistics()
    }

    /// Waits for the next event; `None` when the viewer stops.
    pub async fn next_event(&self) -> Option<AppEvent> {
        let next = async {
            let mut events = self.events.lock().await;
            loop {
                match events.recv().await {
                    Err(broadcast::error::RecvError::Lagged(_)) => {}
                    event => return event.ok(),
                }
            }
        };
        self.stopping.run_until_cancelled(next).await?
    }

    /// Changes the terms. A viewer in the tree leaves it, and joins again if the new ones allow that.
    pub fn change(&self, change: impl FnOnce(&mut Terms)) {
        change(&mut self.shared.state().terms);
        // If the queue is full, a review is due anyway.
        drop(self.reviews.try_send(oneshot::channel().0));
    }

    /// Waits until the terms apply and the local server listens.
    pub async fn settled(&self) {
        let (done, waited) = oneshot::channel();
        if self.reviews.send(done).await.is_ok() {
            waited.await.unwrap_or(());
        }
    }

    /// Replaces all connections, because the device has another address.
    pub fn network_changed(&self) {
        self.shared.proxy.reconnect();
    }

    /// Leaves the tree, and sends the last measurement.
    pub async fn stop(&self) {
        self.stopping.cancel();
        timeout(LAST_CALL, self.measured.cancelled()).await.unwrap_or(());
        self.change(|terms| terms.is_paused = true);
        self.settled().await;
    }
}
