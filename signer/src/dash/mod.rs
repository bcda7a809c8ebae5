//! Translates an MPD (ISO/IEC 23009-1) into HLS playlists, so that the rest of the signer knows only
//! one protocol.
//!
//! The MPD's own address gives the master playlist. Each video and audio representation is a track,
//! whose address is that of the MPD with a fragment. The fragment also has two examples of the
//! segments' addresses, by which a page recognizes the track that its player reads.
//!
//! Only the current period is listed.

mod stream;
#[cfg(test)]
mod tests;
mod timeline;

use std::time::{Duration, SystemTime};

use dash_mpd_core::{MPD, Period, is_audio_adaptation, is_video_adaptation};
use url::{Url, form_urlencoded};

use self::stream::Stream;
use self::timeline::Timeline;

/// Why an MPD cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MpdError {
    #[error("the MPD cannot be read: {0}")]
    Syntax(String),
    #[error("the MPD lists no video or audio segments yet")]
    Empty,
    #[error("the MPD has no SegmentTemplate; SegmentList and SegmentBase are not supported")]
    NoTemplate,
    #[error("the MPD no longer has this representation")]
    Gone,
}

/// Returns whether an origin's answer is an MPD.
pub(crate) fn is_mpd(body: &[u8]) -> bool {
    let start = String::from_utf8_lossy(&body[..body.len().min(4_096)]);
    let start = start.trim_start_matches('\u{feff}').trim_start();
    start.starts_with('<') && start.contains("<MPD")
}

/// Returns the playlist at the address `asked`. `base` is where the MPD was found, after redirects.
pub(crate) fn playlist(
    body: &[u8],
    (asked, base): (&str, &Url),
    now: SystemTime,
) -> Result<String, MpdError> {
    let mpd = dash_mpd_core::parse(&String::from_utf8_lossy(body))
        .map_err(|error| MpdError::Syntax(error.to_string()))?;
    let (period, streams) = current(&mpd, base, now)?;
    let (address, fragment) = asked.split_once('#').unwrap_or((asked, ""));
    let mut pairs = form_urlencoded::parse(fragment.as_bytes());
    let Some((_, id)) = pairs.find(|(name, _)| name == "representation") else {
        return Ok(master(address, &streams));
    };
    let stream = streams.iter().find(|stream| stream.id == id).ok_or(MpdError::Gone)?;
    Ok(media(stream, &period, &streams[0], is_live(&mpd)))
}

fn is_live(mpd: &MPD) -> bool {
    mpd.mpdtype.as_deref() == Some("dynamic")
}

/// The time of a period.
#[derive(Debug, Clone, Copy)]
struct Span {
    /// When it starts, from the start of the stream.
    start: Duration,
    /// How much of it has passed.
    passed: Duration,
    /// How much of the past the origin keeps.
    kept: Option<Duration>,
    is_over: bool,
}

/// Returns the last period that has a segment, and its streams: first video, then audio.
fn current(mpd: &MPD, base: &Url, now: SystemTime) -> Result<(Span, Vec<Stream>), MpdError> {
    let since = mpd.availabilityStartTime.map(SystemTime::from);
    let clock = since.map(|since| now.duration_since(since).unwrap_or_default());
    let end = clock.filter(|_| is_live(mpd));
    let end = end.or(mpd.mediaPresentationDuration);
    let mut next = Duration::ZERO;
    let span = |period: &Period| {
        let start = period.start.unwrap_or(next);
        next = start.saturating_add(period.duration.unwrap_or_default());
        let passed = end.map(|end| end.saturating_sub(start));
        let lengths = [passed, period.duration].into_iter().flatten();
        Span {
            start,
            passed: lengths.min().unwrap_or_default(),
            kept: mpd.timeShiftBufferDepth,
            is_over: !is_live(mpd) || period.duration.is_some_and(|it| Some(it) <= passed),
        }
    };
    let spans: Vec<Span> = mpd.periods.iter().map(span).collect();
    let mut problem = MpdError::Empty;
    for (period, span) in mpd.periods.iter().zip(spans).rev() {
        let video = period.adaptations.iter().filter(is_video_adaptation);
        let audio = period.adaptations.iter().filter(is_audio_adaptation);
        let sets = video
            .map(|it| (it, true))
            .chain(audio.map(|it| (it, false)))
            .filter(|(set, _)| !stream::is_trick_mode(set));
        let mut streams = Vec::new();
        for (set, is_video) in sets {
            for one in &set.representations {
                match Stream::new(base, (mpd, period, set, one), is_video, &span) {
                    Some(stream) => streams.push(stream),
                    None => problem = MpdError::NoTemplate,
                }
            }
        }
        if streams.first().is_some_and(|it| !it.timeline.segments.is_empty()) {
            return Ok((span, streams));
        }
    }
    Err(problem)
}

fn master(address: &str, streams: &[Stream]) -> String {
    let has_video = streams.iter().any(|stream| stream.is_video);
    let sound = streams.iter().find(|stream| has_video && !stream.is_video);
    let mut text = String::from("#EXTM3U\n#EXT-X-VERSION:6\n");
    for stream in streams {
        let mut fragment = form_urlencoded::Serializer::new(String::new());
        fragment.append_pair("representation", &stream.id);
        fragment.extend_pairs(stream.examples().map(|example| ("example", example)));
        let uri = format!("{address}#{}", fragment.finish());
        text += &if has_video && !stream.is_video {
            let is_first = sound.is_some_and(|first| first.id == stream.id);
            format!(
                "#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"audio\",NAME=\"{}\",DEFAULT={},URI=\"{uri}\"\n",
                quotable(&stream.id),
                if is_first { "YES" } else { "NO" },
            )
        } else {
            let played = [Some(stream), sound].into_iter().flatten();
            let bandwidth = played.clone().map(|it| it.bandwidth);
            let codecs: Vec<&str> = played.map(|it| it.codecs.as_str()).collect();
            format!(
                "#EXT-X-STREAM-INF:BANDWIDTH={},NAME=\"{}\",CODECS=\"{}\"{}\n{uri}\n",
                bandwidth.fold(0, u64::saturating_add),
                quotable(&stream.id),
                quotable(&codecs.join(",")),
                sound.map_or("", |_| ",AUDIO=\"audio\""),
            )
        };
    }
    text
}

/// Removes what cannot be in a quoted string of a playlist.
fn quotable(text: &str) -> String {
    text.replace(['"', '\r', '\n'], "")
}

/// `first` is the period's first stream, by which segments without numbers get them.
fn media(stream: &Stream, period: &Span, first: &Stream, is_live: bool) -> String {
    let Timeline { segments, .. } = &stream.timeline;
    let longest = segments.iter().map(|it| it.seconds).fold(1.0, f64::max);
    let sequence = stream.timeline.sequence(&first.timeline, period.start);
    let mut lines = vec![
        "#EXTM3U\n#EXT-X-VERSION:6".to_owned(),
        format!("#EXT-X-TARGETDURATION:{}", longest.round()),
        format!("#EXT-X-MEDIA-SEQUENCE:{sequence}"),
    ];
    lines.extend(stream.init().map(|uri| format!("#EXT-X-MAP:URI=\"{uri}\"")));
    lines.extend(segments.iter().filter_map(|segment| {
        let uri = stream.segment(segment.number, segment.time)?;
        Some(format!("#EXTINF:{:.3},\n{uri}", segment.seconds))
    }));
    lines.extend((!is_live).then(|| "#EXT-X-ENDLIST".to_owned()));
    lines.join("\n") + "\n"
}
