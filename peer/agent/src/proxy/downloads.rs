//! Asks the engine where the downloads of the relay engine and of the disk cache get their bytes.

use std::sync::Arc;

use espalier_media::Descriptor;
use espalier_peer_core::{FetchId, FetchRequest};
use espalier_peer_proxy::{Command, Credentials, DownloadEnd, DownloadId, DownloadSource, Event};
use tokio::sync::mpsc;

use super::{Proxy, calls};
use crate::cdn::read_body;

/// A download that the engine knows of. Dropping it reports its `end`.
#[derive(Debug)]
pub(crate) struct Download {
    proxy: Arc<Proxy>,
    id: DownloadId,
    commands: mpsc::UnboundedReceiver<Command>,
    pub(crate) end: DownloadEnd,
}

impl Download {
    pub(crate) fn new(proxy: &Arc<Proxy>, request: FetchRequest) -> Self {
        let (sender, commands) = mpsc::unbounded_channel();
        let id = DownloadId(proxy.shell().next_id());
        proxy.shell().downloads.insert(id, sender);
        proxy.handle(Event::Download(id, request));
        Self { proxy: Arc::clone(proxy), id, commands, end: DownloadEnd::Cancelled }
    }

    pub(crate) async fn source(&mut self) -> DownloadSource {
        match self.commands.recv().await {
            Some(Command::Download(_, source)) => source,
            Some(_) | None => DownloadSource::Unlisted,
        }
    }

    pub(crate) fn credentials(&self) -> Arc<Credentials> {
        self.proxy.shell().engine.credentials()
    }

    /// Waits until the engine stops the download, after it has named its source.
    pub(crate) async fn stopped(&mut self) {
        self.commands.recv().await;
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        self.proxy.shell().downloads.remove(&self.id);
        self.proxy.handle(Event::DownloadEnded(self.id, self.end.clone()));
    }
}

impl Proxy {
    /// Downloads a whole segment for the disk.
    pub(crate) async fn download(self: &Arc<Self>, segment: &Descriptor) -> Option<Vec<u8>> {
        let range = segment.byte_range;
        let request =
            FetchRequest { id: FetchId(0), object: segment.key, uri: segment.uri.clone(), range };
        let mut download = Download::new(self, request);
        let url = match download.source().await {
            DownloadSource::Url(url) => url,
            DownloadSource::Copy(bytes) => return Some(bytes.into()),
            DownloadSource::Unlisted => return None,
        };
        let client = self.client().with(download.credentials());
        let range = range.map(|range| range.http_value());
        let response = calls::fetch(&client, &url, range, true).await.ok()?;
        let body = read_body(response, segment.length).await.ok()?;
        self.shell().stored_bytes += body.len() as u64;
        Some(body)
    }
}
