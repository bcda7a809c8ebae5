//! The shell of a device's proxy engine. It does what that of the native peer does.

use std::sync::Arc;
use std::time::Duration;

use espalier_peer_core::{self as relay, FetchId, FetchRequest, FetchUpdate, PeerId, Publication};
use espalier_peer_proxy::{
    Access, Answer, Call, CallId, CallKind, CallUpdate, Command, DownloadEnd, DownloadId,
    DownloadSource, Event, Failure, ProxyConfig, ProxyEngine, RequestId, Source,
};
use http::StatusCode;
use http::header::LOCATION;

use super::Reply;
use crate::action::Action;
use crate::lines::Ticket;
use crate::network::Network;

impl Network {
    /// Gives a device a proxy, for its own URL of the stream or else the channel's.
    pub(crate) fn start_proxy(&mut self, peer: PeerId, source: Option<String>, access: Access) {
        let device = self.device(peer);
        device.proxy = Some(ProxyEngine::new(ProxyConfig {
            folder: "demo".to_owned(),
            app_root: None,
            source: source.map(|url| Source { url, ..Source::default() }),
            generated_at: None,
            access,
            cookies: Arc::clone(&device.client.jar) as _,
            secret: [0; 32],
        }));
    }

    pub(crate) fn has_proxy(&self, peer: PeerId) -> bool {
        self.devices.get(&peer).is_some_and(|device| device.proxy.is_some())
    }

    /// Passes an event to a device's proxy, if it has one, and executes its commands.
    pub(crate) fn tell_proxy(&mut self, peer: PeerId, event: Event) {
        let now = self.now;
        let Some(device) = self.devices.get_mut(&peer) else { return };
        let Some(proxy) = &mut device.proxy else { return };
        proxy.handle(event, now);
        let commands: Vec<_> = std::iter::from_fn(|| proxy.poll_command()).collect();
        let due = proxy.poll_timeout();
        if let Some(at) = due.filter(|at| device.wake.is_none_or(|wake| wake > *at || wake <= now))
        {
            device.wake = Some(at);
            self.at(at, Action::tell_proxy(peer, Event::Timeout));
        }
        commands.into_iter().for_each(|command| self.execute_for_proxy(peer, command));
    }

    /// Lets the proxy know what the relay engine is told.
    pub(crate) fn inform_proxy(&mut self, peer: PeerId, event: &relay::Event) {
        if let relay::Event::SessionWelcomed(_) = event {
            let origin = Source { url: self.channel_url(), ..Source::default() };
            self.tell_proxy(peer, Event::Welcomed { origin, viewer_address_parts: Vec::new() });
        } else if let relay::Event::Assignment { assignment, .. } = event {
            self.tell_proxy(
                peer,
                Event::CdnClosed(assignment.mesh.cdn == relay::CdnAccess::Closed),
            );
            self.tell_proxy(peer, Event::Unmarked(assignment.mesh.is_unmarked));
        } else if let relay::Event::PlayerWants { object, .. } = event
            && !self.node(peer).engine.knows(object)
        {
            self.tell_proxy(peer, Event::Published(Publication::Lost { object: *object }));
        }
    }

    fn execute_for_proxy(&mut self, peer: PeerId, command: Command) {
        let now = self.now;
        match command {
            Command::Answer(RequestId(id), answer) => self.answer_player(peer, id, answer),
            Command::Send(id, bytes) => {
                self.at(now, Action::tell_proxy(peer, Event::Sent(id, bytes.len() as u64)));
                self.change_response(peer, id.0, |response| response.pieces.push(bytes));
            }
            Command::End(id) => {
                self.change_response(peer, id.0, |response| response.is_over = true)
            }
            Command::BreakOff(id) => self.change_response(peer, id.0, |response| {
                (response.has_broken_off, response.is_over) = (true, true);
            }),
            Command::Call(id, call) => self.call(peer, id, call),
            Command::CancelCall(id) => {
                self.lines().cancel(peer, |ticket| ticket == Ticket::Call(id))
            }
            Command::Download(DownloadId(id), source) => {
                self.start_download(peer, FetchId(id), source)
            }
            Command::StopDownload(DownloadId(id)) => {
                self.lines().cancel(peer, |ticket| ticket == Ticket::Engine(FetchId(id)));
                self.fail_download(peer, FetchId(id));
            }
            Command::Tell(event) => self.at(now, Action::tell(peer, event)),
            Command::Note(_) => {}
        }
    }

    fn answer_player(&mut self, peer: PeerId, id: u64, answer: Answer) {
        let (status, body) = match answer {
            Answer::Playlist(text) => (StatusCode::OK, Some(text.into())),
            Answer::Streamed(status, _) => (status, None),
            Answer::Whole(status, headers, body) => {
                let location = headers.get(LOCATION).and_then(|value| value.to_str().ok());
                let asked = self.device(peer).responses.get(&id).map(|open| open.headers.clone());
                if let Some((location, asked)) = location.zip(asked) {
                    return self.get_directly(peer, id, location, &asked);
                }
                (status, Some(body))
            }
        };
        self.change_response(peer, id, |response| {
            (response.status, response.is_over) = (status, body.is_some());
            response.pieces.extend(body);
        });
    }

    /// Sends a request with the credentials that the device's proxy allows.
    pub(crate) fn fetch_file(
        &mut self,
        peer: PeerId,
        url: &str,
        range: Option<&str>,
    ) -> Option<Reply> {
        let credentials = self.device(peer).proxy.as_ref().map(ProxyEngine::credentials);
        let credentials = credentials.unwrap_or_default();
        self.send_request(peer, url, range, &|first, hop| credentials.headers(first, hop))
    }

    fn call(&mut self, peer: PeerId, id: CallId, Call { url, kind }: Call) {
        let is_file = matches!(kind, CallKind::File { .. });
        let reply = match kind {
            CallKind::File { range, .. } => self.fetch_file(peer, &url, range.as_deref()),
            CallKind::Playlist { delay, .. } => {
                let credentials = self.device(peer).proxy.as_ref().map(ProxyEngine::credentials);
                let credentials = credentials.unwrap_or_default();
                self.read_playlist(peer, &url, delay, &|first, hop| credentials.headers(first, hop))
            }
        };
        let arrive = move |updates: Vec<CallUpdate>, is_last: bool| {
            Action::at_device(peer, move |network| {
                if is_last {
                    network.lines().finish(peer, Ticket::Call(id));
                }
                updates
                    .into_iter()
                    .for_each(|update| network.tell_proxy(peer, Event::Call(id, update)));
            })
        };
        let pieces = match reply {
            None => Vec::new(),
            Some(Reply { head, sent, .. }) if !is_file && !head.status.is_success() => {
                vec![(sent, arrive(vec![CallUpdate::Failed(Failure::Status(head.status))], true))]
            }
            Some(Reply { head, body, sent }) => vec![
                (0, arrive(vec![CallUpdate::Head(head)], false)),
                (sent, arrive(vec![CallUpdate::Body(body), CallUpdate::End], true)),
            ],
        };
        let now = self.now;
        self.lines().request(peer, Ticket::Call(id), is_file, pieces, now);
    }

    /// Asks the proxy where one of the relay engine's downloads gets its bytes.
    pub(crate) fn locate(&mut self, peer: PeerId, request: FetchRequest) {
        self.device(peer).downloads.insert(request.id, request.clone());
        self.tell_proxy(peer, Event::Download(DownloadId(request.id.0), request));
    }

    fn start_download(&mut self, peer: PeerId, id: FetchId, source: DownloadSource) {
        let Some(request) = self.device(peer).downloads.get(&id).cloned() else { return };
        match source {
            DownloadSource::Url(uri) => self.download(peer, FetchRequest { uri, ..request }),
            DownloadSource::Copy(bytes) => {
                let length = bytes.len() as u64;
                self.device(peer).reused_bytes += length;
                let started =
                    FetchUpdate::Started { partial: request.range.is_some(), length: Some(length) };
                for update in
                    [FetchUpdate::Sent, started, FetchUpdate::Body(bytes), FetchUpdate::End]
                {
                    self.at(self.now, Action::tell(peer, relay::Event::Fetch { id, update }));
                }
                self.device(peer).downloads.remove(&id);
            }
            DownloadSource::Unlisted => self.fail_download(peer, id),
        }
    }

    fn fail_download(&mut self, peer: PeerId, id: FetchId) {
        self.device(peer).downloads.remove(&id);
        let update =
            FetchUpdate::Failed { status: None, reason: "the proxy has stopped it".into() };
        self.at(self.now, Action::tell(peer, relay::Event::Fetch { id, update }));
    }

    /// Tells the proxy how a download has ended.
    pub(crate) fn end_download(&mut self, peer: PeerId, id: FetchId, end: DownloadEnd) {
        if self.devices.get_mut(&peer).and_then(|device| device.downloads.remove(&id)).is_some() {
            self.tell_proxy(peer, Event::DownloadEnded(DownloadId(id.0), end));
        }
    }

    /// Returns how long a download that began at this time would have taken with the connection to itself.
    pub(crate) fn download_time(&self, peer: PeerId, began_at: Duration) -> Duration {
        let running = self.devices.get(&peer).map_or(1, |device| device.downloads.len().max(1));
        (self.now - began_at).div_f64(running as f64)
    }
}
