//! The orchestrator node: cell actors, gateway, API and signer behind one gRPC port.
//!
//! [`Node::start`] runs a node from a [`NodeConfig`]. The binary adds only the command line. This
//! crate checks requests, translates them between the wire and the core, and executes them. It does
//! not decide what a channel's trees look like (`espalier-orchestrator-core`) or what is signed
//! (`espalier-signer`).
//!
//! | module | contents |
//! |---|---|
//! | `config` | the configuration file and its validation |
//! | `node` | start and shutdown of a node: files, metrics, STUN, and moving peers to other nodes |
//! | `serving` | the listeners, the middleware in front of the services, and the web pages |
//! | `access` | authentication and authorization: tokens, tickets, secrets |
//! | `api` | the gRPC services, and the translation between messages and the core's types |
//! | `channels` | the channels of the cluster, those that run on this node, and their signers |
//! | `events` | events: finding those of channels, and delivering them to webhooks |
//! | `gateway` | the sessions of peers, and their connection to the owners of their channels |
//! | `owner` | the channels that this node owns: one actor each |
//! | `privacy` | which files belong to private streams, and the answers to the operator's web server |
//! | `records` | writing the records of viewers, and reading those of all nodes for reports |
//! | `rehearsal` | silent tests and the self-test: who attends, and what they show about a network |

mod access;
mod api;
mod channels;
mod clock;
mod config;
mod credentials;
mod events;
mod forward;
mod gateway;
mod lookup;
mod metrics;
mod middleware;
mod node;
mod owner;
mod pages;
mod privacy;
mod rates;
mod records;
mod registry;
mod rehearsal;
mod secret;
mod sessions;
mod status;
mod webhooks;
mod website;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use channels::signing::SigningError;
pub use config::TokenHash;
pub use config::{
    ClusterSettings, ConfigMistakes, DEFAULT_ADMIN_PORT, DEFAULT_CLUSTER_PORT, DEFAULT_PORT,
    Limits, LocalityConfig, Mistake, NodeConfig, OnDemandConfig, RecordsConfig, StreamPattern,
    StunConfig, TlsConfig, WebOrigins, WebServerConfig,
};
pub use node::store::StoreError;
pub use node::{Node, StartError};
pub use records::TargetError;
pub use registry::seal::SealError;
pub use registry::{RecordError, SecretsError};
pub use status::ERROR_DOMAIN;

/// Returns the features of a node with this configuration.
fn features(config: &NodeConfig) -> node::Install {
    let website = config.website.clone();
    let own_server =
        website.as_ref().and(config.web_server.as_ref()).map(|server| server.url.to_string());
    let reports = records::ReportsConfig {
        records: config.records.clone(),
        prices: config.prices.clone(),
        own_server,
    };
    Box::new(move |node, additions| {
        records::install(&reports, node, additions)?;
        rehearsal::install(node, additions);
        website::install(website.as_deref(), node, additions);
        Ok(())
    })
}

/// Locks a mutex. No code of this crate panics while it holds a lock, so the data behind a poisoned
/// one is intact.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Replaces a watched value. Receivers are notified only if it has changed.
fn set_if_changed<T: PartialEq>(sender: &tokio::sync::watch::Sender<T>, now: T) {
    sender.send_if_modified(|known| {
        let changed = *known != now;
        *known = now;
        changed
    });
}

/// Formats an error and its chain of sources on one line. Leaves out sources whose text is already
/// part of it.
fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        let more = error.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        source = error.source();
    }
    text
}

// The test module `node::cluster_tests` includes `tests/node/support.rs`, which refers to this
// crate by its external name.
#[cfg(test)]
extern crate self as espalier_orchestrator;
