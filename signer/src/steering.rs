//! Finds the CDNs that only a steering server knows: its pathway clones (RFC 8216bis, section 7.2).
//!
//! The signer asks the server only while a track fails, and ignores its priorities.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use url::Url;

/// The shortest time between two requests to the server.
const INTERVAL: Duration = Duration::from_secs(5);
const MAX_CLONES: usize = 8;
const MAX_MANIFEST_LEN: usize = 64 << 10;

/// A master playlist's steering server.
#[derive(Debug, Default)]
pub(crate) struct Steering {
    uri: Option<String>,
    next: Duration,
}

impl Steering {
    /// Finds the server in a master playlist whose URIs are absolute.
    pub(crate) fn read(&mut self, master: &str) {
        let tag = master.lines().find(|line| line.starts_with("#EXT-X-CONTENT-STEERING:"));
        self.uri = tag
            .and_then(|it| it.split_once("SERVER-URI=\"")?.1.split('"').next())
            .map(str::to_owned);
    }

    /// Returns the server's URL if it may be asked now.
    pub(crate) fn start(&mut self, now: Duration) -> Option<String> {
        let uri = self.uri.clone().filter(|_| now >= self.next)?;
        self.next = now + INTERVAL;
        Some(uri)
    }
}

/// How the URLs of a clone differ from those of its pathway.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) struct Replacement {
    host: Option<String>,
    #[serde(default)]
    params: BTreeMap<String, String>,
}

impl Replacement {
    /// Returns the clones in a steering manifest; `None` if it is none.
    pub(crate) fn all_in(manifest: &[u8]) -> Option<Vec<Self>> {
        let manifest = Some(manifest).filter(|it| it.len() <= MAX_MANIFEST_LEN)?;
        let manifest: serde_json::Value = serde_json::from_slice(manifest).ok()?;
        let clones = manifest["PATHWAY-CLONES"].as_array().into_iter().flatten().take(MAX_CLONES);
        Some(clones.filter_map(|it| Self::deserialize(&it["URI-REPLACEMENT"]).ok()).collect())
    }

    pub(crate) fn apply(&self, uri: &str) -> Option<String> {
        let mut url = Url::parse(uri).ok()?;
        if let Some(host) = &self.host {
            let named = Url::parse(&format!("{}://{host}", url.scheme())).ok()?;
            url.set_host(named.host_str()).ok()?;
            url.set_port(named.port().or(url.port())).ok()?;
            // Credentials belong to the host for which they were given.
            url.set_username("").and(url.set_password(None)).ok()?;
        }
        // The other parameters may be signed, so they keep their encoding.
        let is_kept =
            |pair: &&str| !self.params.keys().any(|it| pair.split('=').next() == Some(it));
        let kept = url.query().unwrap_or_default().split_terminator('&').filter(is_kept);
        let added = self.params.iter().map(|(name, value)| format!("{name}={value}"));
        let query = kept.map(str::to_owned).chain(added).collect::<Vec<_>>().join("&");
        url.set_query(Some(query.as_str()).filter(|it| !it.is_empty()));
        Some(url.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clone_replaces_the_host_and_parameters() {
        for (replacement, expected) in [
            (r#"{"HOST": "not a host"}"#, None),
            (r#"{"HOST": "b"}"#, Some("http://b:81/v?s=a~/*&t=1")),
            (r#"{"HOST": "b:82", "PARAMS": {"t": "2"}}"#, Some("http://b:82/v?s=a~/*&t=2")),
        ] {
            let clone: Replacement = serde_json::from_str(replacement).unwrap();
            assert_eq!(clone.apply("http://user:secret@a:81/v?s=a~/*&t=1").as_deref(), expected);
        }
    }
}
