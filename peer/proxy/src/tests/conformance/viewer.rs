//! Stands in for the shell, the player, the relay engine and the CDN of a recorded case.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use espalier_media::{ChunkIndex, Statement};
use espalier_peer_core::{self as relay, PeerRole, Publication, TrackName};
use http::StatusCode;
use http::header::CONTENT_RANGE;
use serde_json::{Value, json};

use super::stream::{MASTER, Stream};
use crate::{
    Access, Answer, Call, CallId, CallKind, CallUpdate, Command, CookieJar, Event, Head,
    PlayerRequest, ProxyConfig, ProxyEngine, RequestId, Source, whole_ms,
};

/// No request of a case takes longer.
const LONGEST: Duration = Duration::from_secs(60);
/// No sample is longer.
const SAMPLE: usize = 2_048;

pub(super) struct Viewer {
    pub(super) stream: Stream,
    pub(super) now: Duration,
    engine: ProxyEngine,
    ignores_ranges: bool,
    /// The events to come, in the order in which they were added.
    agenda: Vec<(Duration, Event)>,
    /// When the current step began, and what its CDN has unless it fails.
    began_at: Duration,
    own_bytes: Option<Bytes>,
    cdn_bps: u64,
    receives: String,
    seen: Seen,
}

/// What the engine has done in the current step.
#[derive(Default)]
struct Seen {
    has_sampled: bool,
    downloads: Vec<&'static str>,
    at: Option<u64>,
    within: Option<u64>,
    receives: Vec<String>,
    seeks: bool,
}

#[derive(Debug)]
struct Cookies(bool);

impl CookieJar for Cookies {
    fn has_any(&self, _: &url::Url) -> bool {
        self.0
    }
}

impl Viewer {
    pub(super) fn new(case: &Value) -> Self {
        let config = ProxyConfig {
            folder: "news".to_owned(),
            app_root: None,
            source: Some(Source { url: MASTER.to_owned(), ..Source::default() }),
            generated_at: None,
            access: Access::default(),
            cookies: Arc::new(Cookies(case["has_cookie"] == true)),
            secret: [0; 32],
        };
        let mut viewer = Self {
            stream: Stream::new(case),
            now: Duration::ZERO,
            engine: ProxyEngine::new(config),
            ignores_ranges: case["ignores_ranges"] == true,
            agenda: Vec::new(),
            began_at: Duration::ZERO,
            own_bytes: None,
            cdn_bps: 0,
            receives: "nothing".to_owned(),
            seen: Seen::default(),
        };
        viewer.plan(0, Event::AgentStarted(PeerRole::Contributor));
        viewer.publish(0, Publication::Header(Arc::new(viewer.stream.master_header())));
        let first = case["first"].as_u64().unwrap_or(4);
        viewer.stream.listed = (1..first).map(|_| case["steps"][0].clone()).collect();
        (first - 3..first).for_each(|number| viewer.plan_tree(0, number, &Value::Null));
        viewer.get(0, "master.m3u8");
        viewer
    }

    /// Plays one object, and returns what a step may compare.
    pub(super) fn play(&mut self, step: &Value) -> Value {
        let number_of = |key: &str, default: u64| step[key].as_u64().unwrap_or(default);
        let interval = number_of("interval", whole_ms(self.stream.duration()));
        self.now = self.now.max(self.began_at + Duration::from_millis(interval));
        self.began_at = self.now;
        self.seen = Seen::default();
        self.stream.listed.push(step.clone());
        self.stream.ahead = 10;
        let rendition = number_of("rendition", 0).try_into().unwrap();
        let number = self.stream.listed.len() as u64 - number_of("behind", 0);
        self.cdn_bps = number_of("cdn_bps", 8_000_000);
        self.own_bytes = match step["cdn"].as_str() {
            Some("other") => Some(self.stream.bytes(number + 100)),
            Some("fails") => None,
            _ => Some(self.stream.bytes(number)),
        };
        self.plan(0, Event::CdnClosed(step["is_cdn_closed"] == true));
        self.plan_tree(rendition, number, step);
        // With a choice of renditions, a reload would be held back, and the request would not wait.
        if self.stream.renditions().len() == 1 {
            self.playlist(rendition);
        }
        let requested = number_of("requested", 0);
        self.plan(
            requested,
            Event::Buffer(Some(Duration::from_millis(number_of("buffer", 6_000)))),
        );
        let file = self.stream.key(rendition, number).file_name("m4s");
        let body = self.get(requested, &format!("v{rendition}/{file}"));
        assert!(body.as_deref() == self.own_bytes.as_deref(), "the CDN has other bytes: {step}");
        let Seen { has_sampled, downloads, at, within, receives, seeks } = &self.seen;
        let prefix = if *has_sampled { "sampled " } else { "" };
        let source = if downloads.is_empty() { "tree".to_owned() } else { downloads.join(" ") };
        let answer = format!("{prefix}{source}");
        json!({ "answer": answer, "at": at, "within": within, "receives": receives, "seeks": seeks })
    }

    pub(super) fn playlist(&mut self, rendition: u32) -> String {
        String::from_utf8(self.get(0, &format!("v{rendition}/index.m3u8")).unwrap()).unwrap()
    }

    /// Starts another relay engine, and returns what it is told first.
    pub(super) fn restart_agent(&mut self) -> Vec<relay::Event> {
        self.engine.handle(Event::AgentEnded, self.now);
        while self.engine.poll_command().is_some() {}
        self.engine.handle(Event::AgentStarted(PeerRole::Contributor), self.now);
        let told = |command| if let Command::Tell(event) = command { Some(event) } else { None };
        std::iter::from_fn(|| self.engine.poll_command()).filter_map(told).collect()
    }

    pub(super) fn finding(&self) -> Option<&'static str> {
        let statistics = self.engine.statistics(self.now);
        let marked = statistics.is_marked.then_some("marked");
        marked.or(statistics.cannot_sample.then_some("cannot_sample"))
    }

    fn plan(&mut self, ms: u64, event: Event) {
        self.agenda.push((self.began_at + Duration::from_millis(ms), event));
    }

    fn publish(&mut self, ms: u64, publication: Publication) {
        self.plan(ms, Event::Published(publication));
    }

    /// Plans what the relay engine publishes about an object.
    fn plan_tree(&mut self, rendition: u32, number: u64, step: &Value) {
        if let Some(ms) = step["bypassed"].as_u64() {
            let track = format!("v{rendition}").parse().unwrap();
            self.publish(ms, Publication::Bypass { track, active: true });
        }
        if step["signed"] == "never" {
            return;
        }
        let signed = step["signed"].as_u64().unwrap_or(0);
        for each in self.stream.renditions() {
            let statement = Statement::Object(self.stream.descriptor(each, number));
            self.publish(signed, Publication::Listed(Arc::new(statement)));
        }
        let object = self.stream.key(rendition, number);
        if step["is_lost"] == true {
            return self.publish(signed, Publication::Lost { object });
        }
        let times: Vec<u64> = serde_json::from_value(step["chunks"].clone()).unwrap_or(vec![0, 0]);
        let all = self.stream.bytes(number);
        for ((index, ms), chunk) in (0..).zip(times).zip(all.chunks(object.kind.chunk_size())) {
            let bytes = all.slice_ref(chunk);
            self.publish(ms, Publication::Chunk { object, index: ChunkIndex(index), bytes });
        }
    }

    /// Sends a request at a time of the step. Returns the body of a successful response.
    fn get(&mut self, ms: u64, path: &str) -> Option<Vec<u8>> {
        let request = PlayerRequest { path: format!("/news/{path}"), ..PlayerRequest::default() };
        self.plan(ms, Event::Request(RequestId(0), request));
        let mut body = Vec::new();
        let mut response = None;
        loop {
            match self.engine.poll_command() {
                Some(Command::Answer(_, Answer::Playlist(text))) => {
                    response = Some(Some(text.into()));
                }
                Some(Command::Answer(_, Answer::Whole(status, _, bytes))) => {
                    response = Some(status.is_success().then(|| bytes.into()));
                }
                Some(Command::Answer(..)) => self.seen.at = self.seen.at.or(Some(self.elapsed())),
                Some(Command::Send(id, bytes)) => {
                    body.extend(&bytes);
                    self.engine.handle(Event::Sent(id, bytes.len() as u64), self.now);
                }
                Some(Command::End(_)) => response = Some(Some(std::mem::take(&mut body))),
                Some(Command::Call(id, call)) => self.answer(id, call),
                Some(Command::Tell(event)) => self.hear(&event),
                Some(_) => {}
                None => match response {
                    Some(response) => return response,
                    None => self.advance(),
                },
            }
        }
    }

    /// Goes on to the next event or timeout.
    fn advance(&mut self) {
        let timeout = self.engine.poll_timeout().unwrap_or(Duration::MAX);
        let due = self.agenda.iter().enumerate().filter(|(_, (at, _))| *at <= timeout);
        let next = due.min_by_key(|(_, (at, _))| *at).map(|(index, _)| index);
        let (at, event) = next.map_or((timeout, Event::Timeout), |index| self.agenda.remove(index));
        assert!(at < self.began_at + LONGEST, "a request is forgotten");
        self.now = self.now.max(at);
        self.engine.handle(event, self.now);
    }

    fn elapsed(&self) -> u64 {
        whole_ms(self.now - self.began_at)
    }

    fn hear(&mut self, event: &relay::Event) {
        self.seen.seeks |= matches!(event, relay::Event::PlayerSeeks(_));
        if let relay::Event::PlayerWants { within, .. } = event {
            self.seen.within = within.map(|time| whole_ms(time + Duration::from_micros(500)));
        }
        if let relay::Event::TracksWanted { tracks } = event {
            let real = tracks.iter().filter(|name| **name != TrackName::none());
            let names: Vec<_> = real.map(TrackName::as_str).collect();
            let names = if names.is_empty() { "nothing".to_owned() } else { names.join(",") };
            if names != self.receives {
                self.seen.receives.push(format!("{names} at {}", self.elapsed()));
                self.receives = names;
            }
        }
    }

    fn answer(&mut self, id: CallId, Call { url, kind }: Call) {
        let (head, body, ms) = match kind {
            CallKind::Playlist { .. } => (Head::default(), self.stream.playlist(&url).into(), 0),
            CallKind::File { range, .. } => self.file(range.as_deref()),
        };
        let head = Head { url, length: Some(body.len() as u64), ..head };
        // The first bytes come with the head, so that an overlap is compared at once.
        let first = body.slice(..body.len().min(SAMPLE));
        let rest = body.slice(first.len()..);
        let now = self.elapsed();
        self.plan(now, Event::Call(id, CallUpdate::Head(head)));
        self.plan(now, Event::Call(id, CallUpdate::Body(first)));
        self.plan(now + ms, Event::Call(id, CallUpdate::Body(rest)));
        self.plan(now + ms, Event::Call(id, CallUpdate::End));
    }

    /// Returns the CDN's response, and how many ms it takes.
    fn file(&mut self, range: Option<&str>) -> (Head, Bytes, u64) {
        let ends = range.and_then(|range| range.trim_start_matches("bytes=").split_once('-'));
        let range = ends.map(|(first, last)| {
            first.parse::<usize>().unwrap()..last.parse::<usize>().unwrap() + 1
        });
        let is_sample = range.as_ref().is_some_and(|range| range.len() <= SAMPLE);
        self.seen.has_sampled |= is_sample;
        if !is_sample {
            self.seen.downloads.push(if range.is_some() { "rest" } else { "cdn" });
            self.seen.at = Some(self.elapsed());
        }
        let mut head = Head::default();
        let Some(mut body) = self.own_bytes.clone() else {
            return (Head { status: StatusCode::SERVICE_UNAVAILABLE, ..head }, Bytes::new(), 0);
        };
        if let Some(range) = range.filter(|_| !self.ignores_ranges) {
            let end = range.end.min(body.len());
            let stated = format!("bytes {}-{}/{}", range.start, end - 1, body.len());
            head.status = StatusCode::PARTIAL_CONTENT;
            head.headers.insert(CONTENT_RANGE, stated.parse().unwrap());
            body = body.slice(range.start..end);
        }
        let ms = if is_sample { 0 } else { body.len() as u64 * 8_000 / self.cdn_bps };
        (head, body, ms)
    }
}
