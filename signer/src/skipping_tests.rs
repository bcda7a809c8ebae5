//! Tests that the watcher publishes the same statements whether or not the origin leaves out known
//! segments.

use std::time::Duration;

use bytes::Bytes;
use espalier_media::hls::samples::delta_update;
use espalier_media::{ObjectHasher, StatementKey};
use proptest::prelude::*;

use crate::fetch::PlaylistAnswer;
use crate::pipeline::RequestId;
use crate::shared::Work;
use crate::state::SignerState;
use crate::watcher::{Command, OriginWatcher};

const ORIGIN: &str = "http://origin.example/live/index.m3u8";
const WINDOW: usize = 12;
/// The watcher waits a second before it reads a new segment, and may read it again.
const SIGNED_WITHIN: Duration = Duration::from_millis(1_500);

/// The next change of the origin.
#[derive(Debug, Clone)]
enum Step {
    /// It lists another segment with these lines before it.
    List(String),
    /// It restarts with other file names, at this number.
    Restart(u64),
    /// It is silent for this many seconds.
    Silence(u64),
}

fn step() -> impl Strategy<Value = Step> {
    let lines = prop_oneof![
        6 => Just(String::new()),
        1 => Just("#EXT-X-DISCONTINUITY\n".to_owned()),
        1 => (0u8..3).prop_map(|n| format!("#EXT-X-MAP:URI=\"init{n}.mp4\"\n")),
        1 => (0u8..60).prop_map(|s| format!("#EXT-X-PROGRAM-DATE-TIME:2026-01-01T00:00:{s:02}Z\n")),
        1 => (0u8..9).prop_map(|n| format!("#EXT-X-DATERANGE:ID=\"{n}\",CLASS=\"x\"\n")),
        1 => Just("#EXT-X-BITRATE:900\n".to_owned()),
        1 => Just("#EXT-X-CUE-OUT:30\n".to_owned()),
    ];
    prop_oneof![
        20 => lines.prop_map(Step::List),
        1 => (0u64..40).prop_map(Step::Restart),
        1 => (1u64..20).prop_map(Step::Silence),
    ]
}

/// A watcher, and a shell that answers each request at once.
struct Side {
    watcher: OriginWatcher,
    /// Whether the origin leaves out known segments if it is asked to.
    leaves_out: bool,
    updates: usize,
    polls: Vec<(RequestId, String)>,
    objects: Vec<(RequestId, String)>,
    told: Vec<Bytes>,
    now: Duration,
}

impl Side {
    fn new(leaves_out: bool) -> Self {
        let key = StatementKey::from_seed(&[3; 32]);
        let state = SignerState::default();
        Self {
            watcher: OriginWatcher::new(ORIGIN.to_owned(), key, state, Work::Sign, Duration::ZERO),
            leaves_out,
            updates: 0,
            polls: Vec::new(),
            objects: Vec::new(),
            told: Vec::new(),
            now: Duration::ZERO,
        }
    }

    fn drain(&mut self) {
        while let Some(command) = self.watcher.poll_command() {
            match command {
                Command::FetchPlaylist { request, uri, .. } => self.polls.push((request, uri)),
                Command::FetchObject { request, uri, .. } => self.objects.push((request, uri)),
                Command::Tell(signed) => self.told.push(signed.encoded().clone()),
                Command::CancelObject(request) => {
                    self.objects.retain(|(pending, _)| *pending != request);
                }
                Command::Announce(_)
                | Command::Origin(_)
                | Command::State(_)
                | Command::Position(..)
                | Command::Trial { .. }
                | Command::Preload { .. }
                | Command::Compare { .. } => {}
            }
        }
    }

    /// Answers everything that is requested. Returns whether the playlist was among it.
    fn answer(&mut self, text: &str) -> bool {
        let now = self.now;
        self.drain();
        let mut was_polled = false;
        while let Some((request, uri)) = self.polls.pop() {
            was_polled = true;
            let mut text = text.to_owned();
            if self.leaves_out && uri.contains("_HLS_skip=YES") {
                text = delta_update(&text, 12.0);
                self.updates += usize::from(text.contains("EXT-X-SKIP"));
            }
            let answer = PlaylistAnswer::Body { text: Bytes::from(text), uri, etag: None };
            self.watcher.handle_playlist(request, Ok(answer), now);
            self.drain();
        }
        while let Some((request, uri)) = self.objects.pop() {
            let mut object = ObjectHasher::new();
            object.push(uri.as_bytes()).expect("short");
            self.watcher.handle_object(request, Ok(object.finish().into()), now);
            self.drain();
        }
        was_polled
    }

    /// Lets the time pass until `end`, and on until the playlist has been read and its new segment signed.
    /// The two sides poll at different times.
    fn pass(&mut self, text: &str, end: Duration) {
        let mut polled = self.answer(text).then_some(self.now);
        while let Some(at) = self.watcher.poll_timeout()
            && polled.is_none_or(|polled| at <= end.max(polled + SIGNED_WITHIN))
        {
            self.now = self.now.max(at);
            self.watcher.handle_timeout(self.now);
            polled = polled.or(self.answer(text).then_some(self.now));
        }
        self.now = self.now.max(end);
    }
}

/// A segment that the origin lists.
#[derive(Default)]
struct Listed {
    number: u64,
    /// The `EXT-X-MAP` line that applies to it.
    map: String,
    lines: String,
}

struct World {
    listed: Vec<Listed>,
    generation: u32,
    now: Duration,
    sides: [Side; 2],
}

impl World {
    fn text(&self) -> String {
        let first = self.listed.first().map_or(0, |first| first.number);
        let mut before = "";
        let lines = self.listed.iter().map(|Listed { number, map, lines }| {
            let name = format!("{}-{number}.m4s", self.generation);
            let is_new = std::mem::replace(&mut before, map) != map;
            let map = if is_new { map } else { "" };
            format!("{map}{lines}#EXTINF:2,\n{name}\n")
        });
        format!(
            "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-SERVER-CONTROL:CAN-SKIP-UNTIL=12\n\
             #EXT-X-MEDIA-SEQUENCE:{first}\n{}",
            lines.collect::<String>()
        )
    }

    fn step(&mut self, step: Step) {
        let mut duration = Duration::from_secs(2);
        match step {
            Step::List(lines) => {
                let last = self.listed.last();
                let number = last.map_or(0, |last| last.number + 1);
                let map = last.map_or(String::new(), |last| last.map.clone());
                let (map, lines) = match lines.starts_with("#EXT-X-MAP") {
                    true => (lines, String::new()),
                    false => (map, lines),
                };
                self.listed.push(Listed { number, map, lines });
                let surplus = self.listed.len().saturating_sub(WINDOW);
                self.listed.drain(..surplus);
            }
            Step::Restart(first) => {
                self.generation += 1;
                self.listed = vec![Listed { number: first, ..Listed::default() }];
                // Both sides need a few requests to be certain of it.
                duration = Duration::from_secs(10);
            }
            Step::Silence(seconds) => duration = Duration::from_secs(seconds),
        }
        let (text, end) = (self.text(), self.now + duration);
        for side in &mut self.sides {
            side.pass(&text, end);
        }
        self.now = end;
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn viewers_get_the_same_with_delta_updates(steps in proptest::collection::vec(step(), 10..50)) {
        let listed = (0..10).map(|number| Listed { number, ..Listed::default() });
        let mut world = World {
            listed: listed.collect(),
            generation: 0,
            now: Duration::ZERO,
            sides: [Side::new(true), Side::new(false)],
        };
        let start = std::iter::repeat_n(Step::List(String::new()), 3);
        for step in start.chain(steps) {
            world.step(step);
        }
        let [with, without] = &world.sides;
        prop_assert!(with.updates > 0, "nothing was left out");
        prop_assert_eq!(&with.told, &without.told);
    }
}
