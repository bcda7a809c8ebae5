//! A simulated origin that lists the parts of its newest segments.

use std::fmt::Write as _;

use axum::body::Bytes;
use tokio::sync::watch;

use crate::support::{Origin, Resource};

/// The number of parts of a segment.
pub(crate) const PARTS: u32 = 4;

/// How the origin behaves.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Style {
    /// Whether parts are byte ranges of their segment's file.
    pub(crate) ranges: bool,
    /// Bytes at the beginning of each segment that its parts do not contain.
    pub(crate) extra: &'static [u8],
    /// How the origin answers requests for a hinted part. `None`: it has no hints.
    pub(crate) hints: Option<Hinted>,
    /// Whether the playlist is longer and supports delta updates.
    pub(crate) skips: bool,
}

/// How the origin answers a request for a hinted part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hinted {
    /// The part, as soon as it exists.
    Part,
    /// An error at once.
    Nothing,
    /// The beginning of the part at once, because its file is still being written.
    Beginning,
}

/// A live playlist that lists its newest segments in parts of 0.25 seconds.
pub(crate) struct LowLatency {
    pub(crate) origin: Origin,
    /// The segment that is being written, and the number of its parts so far.
    pub(crate) now: (u64, u32),
    style: Style,
    /// The file of the segment that is being written.
    file: watch::Sender<Bytes>,
    /// Segments that are listed without parts.
    bare: Vec<u64>,
}

impl LowLatency {
    pub(crate) async fn start(style: Style) -> Self {
        let mut live = Self {
            origin: Origin::start().await,
            now: (0, 0),
            style,
            file: watch::Sender::default(),
            bare: Vec::new(),
        };
        live.open();
        for _ in 0..live.window() / 2 * PARTS {
            live.add();
        }
        live
    }

    /// Returns how many whole segments the playlist lists.
    fn window(&self) -> u32 {
        if self.style.skips { 12 } else { 6 }
    }

    pub(crate) fn part_bytes(segment: u64, part: u32) -> Vec<u8> {
        let seed = u8::try_from(segment % 200).expect("small") ^ u8::try_from(part).expect("small");
        vec![seed; 20_000 + 1_000 * part as usize]
    }

    /// Returns the path of a part that is a file.
    pub(crate) fn part_path(segment: u64, part: u32) -> String {
        format!("/live/{segment}.{part}.ts")
    }

    fn segment_path(&self) -> String {
        format!("/live/{}.ts", self.now.0)
    }

    /// Begins the file of the next segment.
    fn open(&mut self) {
        self.file = watch::Sender::new(Bytes::from_static(self.style.extra));
        let file = Resource::Growing(self.file.subscribe());
        self.origin.put(&self.segment_path(), file);
    }

    /// Adds the next part.
    pub(crate) fn add(&mut self) {
        let (segment, part) = self.now;
        let bytes = Bytes::from(Self::part_bytes(segment, part));
        let file = [&self.file.borrow()[..], &bytes].concat();
        self.file.send_replace(Bytes::from(file));
        let path = Self::part_path(segment, part);
        self.origin.put(&path, Resource::Bytes(bytes));
        if part + 1 == PARTS {
            let whole = Resource::Bytes(self.file.borrow().clone());
            self.origin.put(&self.segment_path(), whole);
            self.now = (segment + 1, 0);
            self.open();
        } else {
            self.now = (segment, part + 1);
        }
        self.announce();
        self.origin.put_text("/live/index.m3u8", &self.text());
    }

    /// Prepares the answers to requests for the part that comes next.
    fn announce(&self) {
        let (segment, part) = self.now;
        let answer = match self.style.hints {
            Some(Hinted::Part) => Resource::Coming,
            Some(Hinted::Beginning) => {
                Resource::Bytes(Bytes::from(Self::part_bytes(segment, part)).slice(..9_000))
            }
            Some(Hinted::Nothing) | None => return,
        };
        self.origin.put(&Self::part_path(segment, part), answer);
    }

    /// Adds a whole segment without parts.
    pub(crate) fn add_bare(&mut self) {
        self.bare.push(self.now.0);
        let whole = Resource::Bytes(Bytes::from_static(b"an advertisement"));
        self.origin.put(&self.segment_path(), whole);
        self.now = (self.now.0 + 1, 0);
        self.open();
        self.origin.put_text("/live/index.m3u8", &self.text());
    }

    fn place(&self, segment: u64, part: u32) -> String {
        if self.style.ranges { format!("{segment}.ts") } else { format!("{segment}.{part}.ts") }
    }

    pub(crate) fn text(&self) -> String {
        let (newest, count) = self.now;
        let first = newest.saturating_sub(self.window().into());
        let skips = if self.style.skips { ",CAN-SKIP-UNTIL=6" } else { "" };
        let mut text = format!(
            "#EXTM3U\n#EXT-X-TARGETDURATION:1\n#EXT-X-VERSION:9\n\
             #EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=0.75{skips}\n\
             #EXT-X-PART-INF:PART-TARGET=0.25\n#EXT-X-MEDIA-SEQUENCE:{first}\n"
        );
        let mut offset = 0;
        for segment in first..=newest {
            let is_whole = segment < newest;
            let listed = if is_whole { PARTS } else { count };
            text += "#EXT-X-PROGRAM-DATE-TIME:2026-01-01T00:00:";
            let _infallible = writeln!(text, "{:02}.000Z", segment % 60);
            offset = 0;
            let in_parts = segment + 3 > newest && !self.bare.contains(&segment);
            for part in (0..listed).filter(|_| in_parts) {
                let first = if part == 0 { ",INDEPENDENT=YES" } else { "" };
                let length = Self::part_bytes(segment, part).len();
                let place = self.place(segment, part);
                let range = if self.style.ranges {
                    format!(",BYTERANGE=\"{length}@{offset}\"")
                } else {
                    String::new()
                };
                offset += length;
                let _infallible = writeln!(text, "# has {segment}.{part}");
                let _infallible =
                    writeln!(text, "#EXT-X-PART:DURATION=0.25,URI=\"{place}\"{range}{first}");
            }
            if is_whole {
                let _infallible = writeln!(text, "#EXTINF:1.0,\n{segment}.ts");
            }
        }
        if self.style.hints.is_some() {
            let place = self.place(newest, count);
            let range = if self.style.ranges {
                format!(",BYTERANGE-START={offset}")
            } else {
                String::new()
            };
            let _infallible =
                writeln!(text, "#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"{place}\"{range}");
        }
        text
    }
}
