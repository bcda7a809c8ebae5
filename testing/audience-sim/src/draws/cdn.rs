//! A CDN with the traits of a draw: it writes each user's playlists, checks tokens, and logs what it sends.

use std::fmt::Write as _;
use std::time::Duration;

use espalier_media::hls::samples::delta_update;
use http::StatusCode;
use http::header::{AUTHORIZATION, COOKIE, LOCATION, SET_COOKIE};

use super::draw::{Act, Draw, Format, SecondCdn, Token};
use super::stream::{BEGIN, Content, Item, RATES_BPS, SEGMENT, SIGNER};
use crate::device::{Reply, Request, ranged};
use crate::rng::mix;

/// How many segments a live playlist lists: if somebody rewinds, otherwise, and with parts.
const LONG_WINDOW: u64 = 50;
const WINDOW: u64 = 10;
const WINDOW_OF_PARTS: u64 = 4;
/// A delta update leaves out what is older than so many seconds.
const SKIP_UNTIL: f64 = 12.0;
/// All hosts that expect a player's credentials.
pub(super) const HOSTS: [&str; 6] = ["cdn0", "cdn1", "media0", "media1", "edge", "ads"];

#[derive(Debug)]
pub(super) struct Cdn {
    pub(super) draw: Draw,
    sessions: u64,
    pub(super) log: Vec<Sent>,
}

/// Media that the CDN has sent.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sent {
    pub(super) to: u64,
    pub(super) content: Content,
    pub(super) length: u64,
    pub(super) at: Duration,
}

/// What a request says about its sender. The URLs in a playlist repeat it.
#[derive(Debug, Clone, Copy)]
struct Caller {
    user: u64,
    cdn: u64,
    session: u64,
}

impl Cdn {
    pub(super) fn new(draw: Draw) -> Self {
        Self { draw, sessions: 0, log: Vec::new() }
    }

    /// Returns the URL with which a user begins.
    pub(super) fn entry(&self, user: u64) -> String {
        let file = if self.draw.format == Format::Dash { "live.mpd" } else { "master.m3u8" };
        match self.draw.token {
            Token::Path => format!("http://cdn0/t/user{user}/{file}"),
            Token::Header | Token::ByPlayer => format!("http://cdn0/{file}"),
            Token::None if self.draw.ads.is_none() && !self.draw.has_own_keys => {
                format!("http://cdn0/{file}")
            }
            Token::None | Token::Query | Token::Signed | Token::Cookie => {
                format!("http://cdn0/{file}?user=user{user}")
            }
        }
    }

    /// Returns whether the first CDN fails a viewer at a time.
    fn is_out(&self, now: Duration) -> bool {
        let second = now.saturating_sub(BEGIN).as_secs();
        self.draw.outage.as_ref().is_some_and(|outage| outage.time.contains(&second))
    }

    pub(super) fn serve(&mut self, request: &Request, now: Duration) -> Option<Reply> {
        let path = request.url.path();
        let file = path.rsplit('/').next().unwrap_or_default();
        let is_entry = matches!(file, "master.m3u8" | "live.mpd");
        let Some(mut caller) = self.identify(request, file, is_entry) else {
            return Some(Reply::new(StatusCode::FORBIDDEN, ""));
        };
        if is_entry {
            // An MPD is reloaded, and keeps its session.
            self.sessions += 1;
            caller.session = if file == "live.mpd" { request.from.0 } else { self.sessions };
            return Some(self.open(caller));
        }
        if file == "key" {
            return Some(Reply::new(StatusCode::OK, format!("key of user{}", caller.user)));
        }
        let level = file.strip_prefix('v').and_then(|rest| rest.get(..1)?.parse().ok());
        let Some(level) = level.filter(|level| *level < RATES_BPS.len()) else {
            return Some(Reply::new(StatusCode::NOT_FOUND, ""));
        };
        if file.ends_with(".m3u8") {
            let text = self.playlist(caller, level, self.clock(request, now));
            let skips = self.draw.has_deltas && parameter(request, "_HLS_skip").is_some();
            return Some(Reply::new(
                StatusCode::OK,
                if skips { delta_update(&text, SKIP_UNTIL) } else { text },
            ));
        }
        let number = file.split(['-', '.']).nth(1).and_then(|number| number.parse().ok());
        match number.filter(|number| *number < self.draw.published(now)) {
            Some(number) => self.media(request, caller, Item { level, number }, now),
            None => Some(Reply::new(StatusCode::NOT_FOUND, "")),
        }
    }

    /// Returns who sends a request, unless it lacks a token, a session or a signature.
    fn identify(&self, request: &Request, file: &str, is_entry: bool) -> Option<Caller> {
        let draw = &self.draw;
        let header = |name| Some(request.headers.get(name)?.to_str().ok()?.to_owned());
        let host = request.url.host_str()?;
        let name = match draw.token {
            Token::Path => request.url.path().split('/').nth(2).map(str::to_owned),
            Token::Cookie if !is_entry => header(COOKIE),
            Token::Header => header(AUTHORIZATION),
            Token::None => parameter(request, "user").or(Some("user0".to_owned())),
            Token::Query | Token::Signed | Token::Cookie | Token::ByPlayer => {
                parameter(request, "user")
            }
        };
        let user = name?.strip_prefix("user")?.parse().ok()?;
        let session =
            parameter(request, "session").and_then(|hex| u64::from_str_radix(&hex, 16).ok());
        let cdn = match host {
            "edge" | "ads" => parameter(request, "cdn").map_or(0, |cdn| u64::from(cdn == "b")),
            host => u64::from(host.ends_with('1')),
        };
        let is_media = file.ends_with(".ts") || file.ends_with(".m4s");
        let is_signed = draw.token != Token::Signed
            || parameter(request, "signature") == Some(signature(user, file));
        let is_apart = draw.second_cdn == Some(SecondCdn::SignedApart);
        let is_here =
            !is_apart || !host.starts_with("cdn") && parameter(request, "cdn") == Some(letter(cdn));
        let has_session = is_entry || !draw.has_sessions || session.is_some();
        (has_session && (!is_media || is_signed && is_here)).then_some(Caller {
            user,
            cdn,
            session: session.unwrap_or(0),
        })
    }

    /// Returns a URL for a caller. `folder` is empty or ends with a slash.
    fn link(
        &self,
        caller: Caller,
        host: &str,
        folder: &str,
        file: &str,
        is_personal: bool,
    ) -> String {
        let draw = &self.draw;
        let Caller { user, cdn, session } = caller;
        let is_media = !file.ends_with(".m3u8") && file != "key";
        let names_user = match draw.token {
            Token::Query | Token::Signed => true,
            Token::None => is_personal,
            Token::Path | Token::Cookie | Token::Header | Token::ByPlayer => false,
        };
        let parameters = [
            names_user.then(|| format!("user=user{user}")),
            draw.has_sessions.then(|| format!("session={session:x}")),
            (is_media && draw.second_cdn == Some(SecondCdn::SignedApart))
                .then(|| format!("cdn={}", letter(cdn))),
            (is_media && draw.token == Token::Signed)
                .then(|| format!("signature={}", signature(user, file))),
        ];
        let query = parameters.into_iter().flatten().collect::<Vec<_>>().join("&");
        let token =
            if draw.token == Token::Path { format!("t/user{user}/") } else { String::new() };
        format!(
            "http://{host}/{token}{folder}{file}{}{query}",
            if query.is_empty() { "" } else { "?" }
        )
    }

    fn media_link(&self, caller: Caller, file: &str, is_ad: bool) -> String {
        let is_apart = self.draw.second_cdn == Some(SecondCdn::SignedApart);
        let host = format!("{}{}", if is_apart { "media" } else { "cdn" }, caller.cdn);
        match self.draw.ads.as_ref().filter(|_| is_ad) {
            Some(ads) if ads.have_common_names => self.link(caller, "ads", "pod/", file, true),
            Some(_) => self.link(caller, "ads", &format!("ad{}x/", caller.user), file, true),
            None => self.link(caller, &host, "", file, false),
        }
    }

    /// Answers the request with which a user begins.
    fn open(&self, caller: Caller) -> Reply {
        let text =
            if self.draw.format == Format::Dash { self.mpd(caller) } else { self.master(caller) };
        let reply = Reply::new(StatusCode::OK, text);
        match self.draw.token {
            Token::Cookie => reply.with(SET_COOKIE, &format!("user{}", caller.user)),
            _ if self.draw.has_idle_cookie => reply.with(SET_COOKIE, "balancer"),
            Token::None
            | Token::Path
            | Token::Query
            | Token::Signed
            | Token::Header
            | Token::ByPlayer => reply,
        }
    }

    fn master(&self, caller: Caller) -> String {
        let is_personal = self.draw.ads.is_some() || self.draw.has_own_keys;
        let mut text = "#EXTM3U\n".to_owned();
        for cdn in 0..=u64::from(self.draw.second_cdn.is_some()) {
            for (level, bps) in RATES_BPS.iter().enumerate() {
                let file = format!("v{level}.m3u8");
                let url = self.link(
                    Caller { cdn, ..caller },
                    &format!("cdn{cdn}"),
                    "",
                    &file,
                    is_personal,
                );
                text += &format!(
                    "#EXT-X-STREAM-INF:BANDWIDTH={bps},RESOLUTION={}x360\n{url}\n",
                    bps / 1_000
                );
            }
        }
        text
    }

    /// The MPD leaves it to the clock which segments exist.
    fn mpd(&self, caller: Caller) -> String {
        let media =
            self.media_link(caller, "$RepresentationID$-$Number$.m4s", false).replace('&', "&amp;");
        let [high, low] = RATES_BPS;
        format!(
            r#"<MPD type="dynamic" availabilityStartTime="1970-01-01T00:00:00Z" minimumUpdatePeriod="PT2S"
            timeShiftBufferDepth="PT180S"><Period start="PT0S"><AdaptationSet mimeType="video/mp4">
            <SegmentTemplate media="{media}" duration="2" startNumber="0"/>
            <Representation id="v0" bandwidth="{high}" width="600" height="360"/>
            <Representation id="v1" bandwidth="{low}" width="300" height="360"/>
            </AdaptationSet></Period></MPD>"#
        )
    }

    /// Returns the time as of which a request gets its playlist.
    fn clock(&self, request: &Request, now: Duration) -> Duration {
        if request.from.0 == SIGNER {
            return now;
        }
        // A cache is refilled shortly before a new segment appears.
        let period_ms = (self.draw.cache * 1_000).max(1);
        let age_ms = u64::try_from(now.as_millis() + 100).unwrap_or(0) % period_ms;
        now - Duration::from_millis(age_ms) - Duration::from_secs(self.draw.delay)
    }

    fn playlist(&self, caller: Caller, level: usize, now: Duration) -> String {
        let draw = &self.draw;
        let parts = draw.parts();
        let end = draw.published(now);
        let mut acts = draw.visits.iter().flat_map(|visit| &visit.acts);
        let is_rewound = acts.any(|(_, act)| matches!(act, Act::Seek(_) | Act::Pause(15..)));
        let window = match parts {
            1 if is_rewound => LONG_WINDOW,
            1 => WINDOW,
            _ => WINDOW_OF_PARTS,
        };
        let first = if draw.is_recording { 0 } else { (end / parts).saturating_sub(window) };
        let breaks = (0..first).filter(|sequence| draw.is_break(*sequence)).count();
        let mut text = format!(
            "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:{first}\n#EXT-X-DISCONTINUITY-SEQUENCE:{breaks}\n"
        );
        text.extend(
            draw.has_deltas.then(|| format!("#EXT-X-SERVER-CONTROL:CAN-SKIP-UNTIL={SKIP_UNTIL}\n")),
        );
        text.extend((parts > 1).then_some("#EXT-X-PART-INF:PART-TARGET=0.5\n"));
        let key = self.link(caller, &format!("cdn{}", caller.cdn), "", "key", true);
        text.extend(
            draw.has_own_keys.then(|| format!("#EXT-X-KEY:METHOD=AES-128,URI=\"{key}\"\n")),
        );
        for number in first * parts..end {
            let sequence = number / parts;
            let link = |file: String| self.media_link(caller, &file, draw.is_ad(sequence));
            if number % parts == 0 {
                text.extend(draw.is_break(sequence).then_some("#EXT-X-DISCONTINUITY\n"));
                text.extend(
                    (sequence == first || draw.is_break(sequence) || draw.has_deltas)
                        .then(|| date(sequence)),
                );
            }
            let url = link(format!("v{level}-{number}.ts"));
            let written = match parts {
                1 => writeln!(text, "#EXTINF:2,\n{url}"),
                _ if (number + 1) % parts > 0 => {
                    writeln!(text, "#EXT-X-PART:DURATION=0.5,URI=\"{url}\"")
                }
                _ => {
                    let whole = link(format!("whole{level}-{sequence}.ts"));
                    writeln!(text, "#EXT-X-PART:DURATION=0.5,URI=\"{url}\"\n#EXTINF:2,\n{whole}")
                }
            };
            written.expect("invariant: a string takes any text");
        }
        text.extend(draw.is_recording.then_some("#EXT-X-ENDLIST\n"));
        text
    }

    fn media(
        &mut self,
        request: &Request,
        caller: Caller,
        item: Item,
        now: Duration,
    ) -> Option<Reply> {
        let host = request.url.host_str()?;
        if host.ends_with('0') && request.from.0 != SIGNER && self.is_out(now) {
            let hangs = self.draw.outage.as_ref().is_some_and(|outage| outage.hangs);
            return (!hangs).then(|| Reply::new(StatusCode::SERVICE_UNAVAILABLE, ""));
        }
        if host != "edge" && (self.draw.redirects || request.url.path().contains("/pod/")) {
            let query = request.url.query().map(|query| format!("?{query}")).unwrap_or_default();
            let location =
                format!("http://edge{}{query}", request.url.path().replace("/pod/", "/creative/"));
            return Some(Reply::new(StatusCode::FOUND, "").with(LOCATION, &location));
        }
        let content = self.draw.content(caller.user, item);
        let file = self.draw.bytes(content);
        let reply = if self.draw.ignores_ranges {
            Reply::new(StatusCode::OK, file)
        } else {
            ranged(file, request)
        };
        self.log.push(Sent { to: request.from.0, content, length: reply.sent, at: now });
        Some(reply)
    }
}

fn parameter(request: &Request, name: &str) -> Option<String> {
    request.url.query_pairs().find(|(known, _)| known == name).map(|(_, value)| value.into_owned())
}

fn signature(user: u64, file: &str) -> String {
    let hash = file.bytes().fold(user, |hash, byte| mix(hash + u64::from(byte)));
    format!("x{hash:x}")
}

fn letter(cdn: u64) -> String {
    if cdn == 0 { "a" } else { "b" }.to_owned()
}

/// The stream began at the Unix epoch, and is shorter than a day.
fn date(sequence: u64) -> String {
    let seconds = sequence * SEGMENT.as_secs();
    let [hours, minutes] = [seconds / 3_600, seconds / 60 % 60];
    format!("#EXT-X-PROGRAM-DATE-TIME:1970-01-01T{hours:02}:{minutes:02}:{:02}Z\n", seconds % 60)
}
