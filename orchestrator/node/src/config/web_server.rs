//! The `[web_server]` section: the web server that asks the node before it serves a stream's files.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use url::Url;

use super::reader::Section;

/// The web server in front of the operator's own streams.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebServerConfig {
    /// Its scheme and host, as viewers use them.
    pub url: Url,
    /// The media server behind it, which has the same paths.
    pub upstream: Option<Url>,
    /// Where the node answers it.
    pub listen: SocketAddr,
    /// Whether each stream has a folder of its own, with nothing else in it.
    pub whole_folders: bool,
    /// The URLs of streams that are public without a channel.
    pub public: Vec<String>,
    /// The folder in which the node marks public files.
    pub marks: Option<PathBuf>,
}

pub(super) fn read(mut section: Section<'_>, base: &Path) -> Option<WebServerConfig> {
    let url = section.required_text("url");
    let listen = section.required_text("listen");
    let url =
        url.and_then(|text| section.parse("url", &text, "a URL such as https://tv.example.org"));
    let listen =
        listen.and_then(|text| section.parse("listen", &text, "an address such as 127.0.0.1:7312"));
    let upstream = section.text("upstream");
    let upstream = upstream
        .and_then(|text| section.parse("upstream", &text, "a URL such as http://127.0.0.1:8080"));
    let whole_folders = section.flag("whole_folders");
    let public = section.texts("public").into_iter();
    let public = public.filter_map(|(key, text)| section.parse::<Url>(&key, &text, "a URL"));
    let public = public.map(String::from).collect();
    let marks = section.text("marks").map(|path| base.join(path));
    Some(WebServerConfig { url: url?, upstream, listen: listen?, whole_folders, public, marks })
}
