//! The traits of a CDN, a stream and its viewers, and how a seed chooses among them.

use std::fmt;
use std::ops::Range;

use crate::page::FrontEnd;
use crate::rng::{SimRng, mix};

/// One combination of traits. Times are in seconds from the start of the run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Draw {
    /// The seed of everything that the traits leave open.
    pub seed: u64,
    /// How the CDN learns who a viewer is.
    pub token: Token,
    /// Each load of the master playlist opens a session, which all further URLs carry.
    pub has_sessions: bool,
    /// A load balancer sets a cookie that means nothing.
    pub has_idle_cookie: bool,
    /// Requests for media are redirected to an edge server.
    pub redirects: bool,
    /// The CDN answers a range request with the whole file.
    pub ignores_ranges: bool,
    /// The viewers' playlists are cached for so long.
    pub cache: u64,
    /// The CDN offers delta updates of playlists, and the players ask for them.
    pub has_deltas: bool,
    /// The master playlist lists each rendition at a second CDN too.
    pub second_cdn: Option<SecondCdn>,
    /// The first CDN stops sending media to viewers. The signer is elsewhere, and notices nothing.
    pub outage: Option<Outage>,
    /// How the stream is packaged.
    pub format: Format,
    /// A break in which each viewer gets an ad of its own.
    pub ads: Option<Ads>,
    /// Each viewer has its own URL for the key.
    pub has_own_keys: bool,
    /// Each viewer gets its own sequence of A and B variants.
    pub is_watermarked: bool,
    /// The first viewer gets a regional programme under the same names, without a discontinuity.
    pub regional: Option<Range<i64>>,
    /// The viewers' playlists are so far behind the signer's.
    pub delay: u64,
    /// The stream is a recording of half an hour.
    pub is_recording: bool,
    /// Who watches.
    pub visits: Vec<Visit>,
}

/// Where a viewer's token is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Token {
    /// There is none.
    #[default]
    None,
    /// In a folder of each URL.
    Path,
    /// In the query of each URL.
    Query,
    /// The same, with a signature that differs for each file.
    Signed,
    /// In a cookie, which the master playlist sets.
    Cookie,
    /// In a header, which the player sends.
    Header,
    /// The playlists lack it, and the player adds it to each query.
    ByPlayer,
}

/// A further CDN with the same files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecondCdn {
    /// Its URLs differ only in the host.
    Mirror,
    /// Each CDN has another host for media, and signatures that the other refuses.
    SignedApart,
}

/// A time in which the first CDN fails.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outage {
    /// When.
    pub time: Range<u64>,
    /// Whether it does not answer at all. Otherwise it answers 503.
    pub hangs: bool,
}

/// How a stream is packaged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Format {
    /// HLS with segments of 2 s.
    #[default]
    Segments,
    /// Low-latency HLS with parts of 0.5 s.
    Parts,
    /// DASH with segments of 2 s.
    Dash,
}

/// An ad break.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ads {
    /// When it is live. It may have begun before the run.
    pub time: Range<i64>,
    /// Whether all ads have the same paths, which redirect to each viewer's own.
    pub have_common_names: bool,
}

/// A viewer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Visit {
    /// When it joins, in milliseconds.
    pub start_ms: u64,
    /// How its page uses Espalier; `None` if it has a native peer.
    pub page: Option<FrontEnd>,
    /// Whether its native peer learns its player's buffer, as apps do.
    pub reports_buffer: bool,
    /// Whether a second player shows a small preview of the stream.
    pub has_preview: bool,
    /// What it does, and when.
    pub acts: Vec<(u64, Act)>,
}

/// What a viewer does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Act {
    /// It changes to the other rendition.
    Switch,
    /// It jumps to so many seconds before the end of the playlist, or for 0 to the live edge.
    Seek(u64),
    /// It pauses for so long.
    Pause(u64),
    /// Its device sleeps for so long.
    Sleep(u64),
}

impl Draw {
    /// Returns the draw of a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        use Token::{ByPlayer, Cookie, Header, Path, Query, Signed};
        // Each trait has its own numbers, so that a new trait leaves the others as they are.
        let all = SimRng::new(mix(seed));
        let dice = |name| all.stream(name, 0);
        let has = |name, permille| dice(name).chance(permille);
        let within = |name, first, last| dice(name).stream("value", 0).range(first, last);
        let tokens = [Path, Query, Signed, Cookie, Header, ByPlayer];
        let formats = [Format::Parts, Format::Dash];
        let second = [SecondCdn::Mirror, SecondCdn::SignedApart];
        let period = |name| {
            let start = within(name, 0, 25).cast_signed() * 2 - 20;
            start..start.max(0) + 2 * dice(name).stream("length", 0).range(3, 8).cast_signed()
        };
        let outage_at = within("outage", 25, 45);
        let draw = Self {
            seed,
            token: dice("token")
                .pick(&tokens)
                .copied()
                .filter(|_| has("tokens", 500))
                .unwrap_or_default(),
            has_sessions: has("sessions", 150),
            has_idle_cookie: has("cookie", 150),
            redirects: has("redirects", 150),
            ignores_ranges: has("ranges", 150),
            cache: if has("cache", 150) { within("cache", 1, 2) } else { 0 },
            has_deltas: has("deltas", 150),
            second_cdn: dice("second").pick(&second).copied().filter(|_| has("cdns", 250)),
            outage: has("outage", 300).then(|| Outage {
                time: outage_at..outage_at + within("outage length", 2, 12),
                hangs: has("hangs", 400),
            }),
            format: dice("format")
                .pick(&formats)
                .copied()
                .filter(|_| has("formats", 300))
                .unwrap_or_default(),
            ads: has("ads", 300)
                .then(|| Ads { time: period("ads"), have_common_names: has("names", 500) }),
            has_own_keys: has("keys", 150),
            is_watermarked: has("marks", 120),
            regional: has("regional", 150).then(|| period("regional")),
            delay: if has("delay", 120) { within("delay", 2, 10) * 2 } else { 0 },
            is_recording: has("recording", 150),
            visits: Vec::new(),
        };
        let mut draw = draw.consistent();
        let count = within("viewers", 2, 5);
        draw.visits = (0..count).map(|n| draw.visit(all.stream("visit", n))).collect();
        draw
    }

    /// Returns the same draw, in which each viewer has a page with this chance in percent. A third of the pages have
    /// the script, and all if hls.js cannot play the stream.
    #[must_use]
    pub fn with_pages(mut self, percent: u64) -> Self {
        let mut dice = SimRng::new(mix(self.seed)).stream("pages", 0);
        for visit in &mut self.visits {
            let has_script = dice.chance(333) || self.format == Format::Dash;
            let front_end = if has_script { FrontEnd::Script } else { FrontEnd::Adapter };
            visit.page = dice.chance(percent * 10).then_some(front_end);
        }
        self
    }

    pub(super) fn visit_of(&self, user: u64) -> &Visit {
        &self.visits[usize::try_from(user - 1).expect("invariant: there are few users")]
    }

    /// Drops the traits that the others rule out.
    fn consistent(mut self) -> Self {
        if self.is_recording {
            (self.format, self.ads, self.regional) = (Format::Segments, None, None);
            (self.cache, self.delay, self.has_deltas) = (0, 0, false);
        }
        if self.format != Format::Segments {
            (self.cache, self.has_deltas) = (0, false);
        }
        if self.format == Format::Dash {
            // These need periods, base URLs and DRM, or a URL for each segment.
            (self.ads, self.second_cdn, self.has_own_keys, self.delay) = (None, None, false, 0);
            if matches!(self.token, Token::Signed | Token::ByPlayer) {
                self.token = Token::Query;
            }
        }
        if self.token == Token::None {
            // The CDN cannot tell its viewers apart.
            (self.is_watermarked, self.regional) = (false, None);
        }
        // The manual lists these among what Espalier cannot detect: nothing can be sampled, and the URLs are
        // the same for all.
        let is_unsampled = self.ignores_ranges || self.format == Format::Parts;
        if is_unsampled && matches!(self.token, Token::Cookie | Token::Header | Token::ByPlayer) {
            self.regional = None;
        }
        if let Some(outage) = self.outage.as_mut().filter(|_| self.second_cdn.is_some()) {
            outage.time.end = u64::MAX;
        }
        self
    }

    fn visit(&self, mut dice: SimRng) -> Visit {
        let at = dice.range(20, 45);
        let is_low_latency = self.format == Format::Parts;
        let acts = match dice.below(12) {
            0 => vec![(at, Act::Switch)],
            1 => vec![(at, Act::Switch), (at + dice.range(2, 10), Act::Switch)],
            2 if !is_low_latency => vec![(at, Act::Seek(dice.range(10, 90)))],
            3 if !is_low_latency => {
                vec![(at, Act::Seek(dice.range(10, 90))), (at + 12, Act::Seek(0))]
            }
            4 => vec![(at, Act::Pause(dice.range(2, 25)))],
            5 => vec![(at, Act::Sleep(dice.range(2, 30)))],
            6..=9 if self.is_recording && self.seed.is_multiple_of(2) => {
                (0..10).map(|n| (at / 2 + n * 6, Act::Seek(dice.range(200, 1_700)))).collect()
            }
            _ => Vec::new(),
        };
        Visit {
            start_ms: dice.below(12_000),
            page: None,
            reports_buffer: dice.chance(300),
            has_preview: dice.chance(60),
            acts,
        }
    }
}

impl fmt::Display for Draw {
    /// Lists the traits that a plain stream lacks.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flags = [
            (self.has_sessions, "sessions"),
            (self.has_idle_cookie, "idle cookie"),
            (self.redirects, "redirects"),
            (self.ignores_ranges, "no ranges"),
            (self.cache > 0, "cache"),
            (self.has_deltas, "deltas"),
            (self.has_own_keys, "own keys"),
            (self.is_watermarked, "watermark"),
            (self.is_recording, "recording"),
        ];
        let values = [
            (self.token != Token::None).then(|| format!("token {:?}", self.token)),
            (self.format != Format::Segments).then(|| format!("{:?}", self.format)),
            self.second_cdn.map(|second| format!("{second:?}")),
            self.outage.as_ref().map(|outage| {
                let end = Some(outage.time.end).filter(|end| *end < u64::MAX);
                let end = end.map(|end| end.to_string()).unwrap_or_default();
                format!(
                    "{} {}..{end}",
                    if outage.hangs { "hangs" } else { "503" },
                    outage.time.start
                )
            }),
            self.ads.as_ref().map(|ads| {
                format!(
                    "{} ads {:?}",
                    if ads.have_common_names { "common" } else { "own" },
                    ads.time
                )
            }),
            self.regional.as_ref().map(|time| format!("regional {time:?}")),
            (self.delay > 0).then(|| format!("delay {}", self.delay)),
        ];
        let named =
            flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, name)| name.to_owned());
        let traits: Vec<_> = values.into_iter().flatten().chain(named).collect();
        write!(formatter, "{} |", traits.join(", "))?;
        for visit in &self.visits {
            let client = match visit.page {
                Some(FrontEnd::Adapter) => " adapter",
                Some(FrontEnd::Script) => " script",
                Some(FrontEnd::Plain) => " plain",
                None if visit.reports_buffer => " app",
                None => "",
            };
            let preview = if visit.has_preview { " preview" } else { "" };
            write!(formatter, " [{}{client}{preview}", visit.start_ms / 1_000)?;
            visit
                .acts
                .iter()
                .take(2)
                .try_for_each(|(at, act)| write!(formatter, " {at}:{act:?}"))?;
            formatter.write_str(if visit.acts.len() > 2 { " …]" } else { "]" })?;
        }
        Ok(())
    }
}
