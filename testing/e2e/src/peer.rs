//! Runs an `espalier-peer` process.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::http::Http;
use crate::logs::first_logged_ms;
use crate::process::Process;
use crate::stats::Stats;

/// Maximum time until a peer reports that it is ready.
const START: Duration = Duration::from_secs(30);
/// Maximum time for a response of the peer's local server.
const ANSWER: Duration = Duration::from_secs(10);

/// Whether a peer plays the stream, relays it, or both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Plays and relays.
    Contributor,
    /// Only plays.
    Consumer,
    /// Only relays.
    Relay,
}

/// Options for starting a peer.
#[derive(Clone, Debug)]
pub struct PeerOptions {
    /// Path of the program, which must have the command line of `espalier-peer`.
    pub program: PathBuf,
    /// Value of `--upload`.
    pub upload: String,
    /// Whether the peer plays, relays, or both.
    pub role: Role,
    /// Address to which the peer's local server and its links are bound.
    pub address: String,
    /// Additional arguments.
    pub more: Vec<String>,
}

/// A running peer.
#[derive(Debug)]
pub struct Peer {
    /// The id that the peer has announced.
    pub id: String,
    /// The peer's process.
    pub process: Process,
    master_url: String,
    http: Http,
}

/// What a peer needs to join a channel.
#[derive(Clone, Debug)]
pub struct Invitation {
    /// Endpoints of the nodes. The peer connects to the first one.
    pub endpoints: Vec<String>,
    /// Id of the channel.
    pub channel: String,
    /// A viewer token for the channel.
    pub token: String,
}

impl PeerOptions {
    /// Returns the command-line arguments for the program.
    #[must_use]
    pub fn arguments(&self, invitation: &Invitation) -> Vec<String> {
        let mut arguments = vec![
            if self.role == Role::Relay { "relay" } else { "play" }.to_owned(),
            "--orchestrator".to_owned(),
            invitation.endpoints.join(","),
            "--channel".to_owned(),
            invitation.channel.clone(),
            "--token".to_owned(),
            invitation.token.clone(),
            "--listen".to_owned(),
            any_port(&self.address),
            "--upload".to_owned(),
            self.upload.clone(),
            "--bind".to_owned(),
            self.address.clone(),
        ];
        if self.role == Role::Consumer {
            arguments.push("--consumer".to_owned());
        }
        arguments.extend(self.more.iter().cloned());
        arguments
    }
}

impl Peer {
    /// Waits until a launched process has announced its id and its URL.
    ///
    /// # Errors
    /// When the process ends, or the deadline passes.
    pub fn attach(mut process: Process, http: &Http) -> Result<Self> {
        let id = process.wait_for_announced("ESPALIER_PEER", START)?;
        let master_url = process.wait_for_announced("ESPALIER_URL", START)?;
        Ok(Self { id, process, master_url, http: http.clone() })
    }

    /// Returns the URL of the master playlist, which players open.
    #[must_use]
    pub fn master_url(&self) -> &str {
        &self.master_url
    }

    /// Returns the URL of a track's media playlist.
    #[must_use]
    pub fn track_url(&self, track: &str) -> String {
        let base = self.master_url.rsplit_once('/').map_or("", |(base, _)| base);
        format!("{base}/{track}/index.m3u8")
    }

    /// Returns when the peer's log first had a line that contains all `words`, in milliseconds
    /// since the Unix epoch.
    #[must_use]
    pub fn logged_ms(&self, words: &[&str]) -> Option<i64> {
        first_logged_ms(&self.process.log(), words)
    }

    /// Returns the peer's `/stats`.
    ///
    /// # Errors
    /// When the peer does not respond, or the response does not have the documented form.
    pub fn stats(&self) -> Result<Stats> {
        let (_, rest) = self.master_url.split_once("://").context("the peer's URL")?;
        let authority = rest.split('/').next().unwrap_or_default();
        self.http.get_json(&format!("http://{authority}/stats"), ANSWER)
    }
}

/// Returns the address with port 0, in the notation of `--listen`. An IPv6 address is put in
/// brackets.
fn any_port(address: &str) -> String {
    match address.parse::<IpAddr>() {
        Ok(address) => SocketAddr::new(address, 0).to_string(),
        Err(_) => format!("{address}:0"),
    }
}

#[cfg(test)]
mod tests {
    use super::any_port;

    #[test]
    fn an_address_of_either_kind_gets_a_port() {
        assert_eq!(any_port("127.0.0.1"), "127.0.0.1:0");
        assert_eq!(any_port("::1"), "[::1]:0");
    }
}
