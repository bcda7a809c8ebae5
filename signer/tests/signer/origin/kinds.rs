//! Tests kinds of streams whose size, format or server is unusual.

use espalier_signer::{FeedEvent, OriginState};

use super::{start, until_state};
use crate::support::{Live, Origin, Reader, Resource, segments, wait_for, whole_init};

/// Some firewalls refuse requests without one.
#[tokio::test]
async fn every_request_has_a_user_agent() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish([1]);
    let signer = start(live.url());
    Reader::new(&signer).until_segment(0, 1).await;
    for hit in origin.log() {
        assert!(hit.agent.starts_with("espalier-signer/"), "{hit:?}");
    }
}

#[tokio::test]
async fn all_tracks_of_24_languages_are_signed() {
    let origin = Origin::start().await;
    let mut master = "#EXTM3U\n".to_owned();
    let mut folders = Vec::new();
    for (kind, group) in [("AUDIO", "aac"), ("AUDIO", "ec3"), ("SUBTITLES", "text")] {
        for language in 0..24 {
            master += &format!(
                "#EXT-X-MEDIA:TYPE={kind},GROUP-ID=\"{group}\",NAME=\"l{language}\",\
                 URI=\"{group}{language}/index.m3u8\"\n"
            );
            folders.push(format!("/{group}{language}/"));
        }
    }
    for (bandwidth, audio) in [(1, "aac"), (2, "aac"), (3, "ec3")] {
        master += &format!(
            "#EXT-X-STREAM-INF:BANDWIDTH={bandwidth},AUDIO=\"{audio}\",SUBTITLES=\"text\"\n\
             video{bandwidth}/index.m3u8\n"
        );
        folders.push(format!("/video{bandwidth}/"));
    }
    folders.iter().for_each(|folder| Live::new(&origin, folder).publish([1]));
    origin.put_text("/master.m3u8", &master);
    let signer = start(origin.url("/master.m3u8"));
    let mut reader = Reader::new(&signer);
    reader.until("all tracks", |events| segments(events).count() == folders.len()).await;
    for folder in folders {
        let uri = origin.url(&format!("{folder}seg1.ts"));
        assert!(segments(&reader.events).any(|segment| segment.uri == uri), "{uri}");
    }
}

#[tokio::test]
async fn a_sliding_playlist_without_numbers_is_refused_with_the_cause() {
    let origin = Origin::start().await;
    let playlist = |first: u64| {
        let head = "#EXTM3U\n#EXT-X-TARGETDURATION:1\n".to_owned();
        (first..first + 3).fold(head, |text, number| format!("{text}#EXTINF:1,\n{number}.ts\n"))
    };
    origin.put_text("/live.m3u8", &playlist(1));
    let signer = start(origin.url("/live.m3u8"));
    wait_for("a poll", || (origin.hits("/live.m3u8") > 0).then_some(())).await;
    origin.put_text("/live.m3u8", &playlist(2));
    let problem = until_state(&signer, OriginState::Invalid).await;
    assert!(problem.contains("has no EXT-X-MEDIA-SEQUENCE"), "{problem}");
}

/// Serves an MPD with so many video representations, each with three segments under `/a/` and `/b/`.
fn ladder(origin: &Origin, bases: &str, count: usize) -> String {
    let mut representations = String::new();
    for id in 1..=count {
        representations += &format!(r#"<Representation id="{id}" bandwidth="{id}000"/>"#);
        for base in ["a", "b"] {
            origin.put(&format!("/{base}/{id}/init.mp4"), Resource::Bytes(whole_init("video")));
            (1..=3).for_each(|number| origin.put_text(&format!("/{base}/{id}/{number}"), "media"));
        }
    }
    let text = format!(
        r#"<MPD type="dynamic" minimumUpdatePeriod="PT1S">{bases}<Period>
        <AdaptationSet mimeType="video/mp4">
        <SegmentTemplate media="$RepresentationID$/$Number$" initialization="$RepresentationID$/init.mp4">
        <SegmentTimeline><S t="0" d="1" r="2"/></SegmentTimeline></SegmentTemplate>
        {representations}</AdaptationSet></Period></MPD>"#
    );
    origin.put_text("/live.mpd", &text);
    origin.url("/live.mpd")
}

fn last_segments(events: &[FeedEvent]) -> usize {
    segments(events).filter(|segment| segment.uri.ends_with("/3") && segment.length > 0).count()
}

#[tokio::test]
async fn the_tracks_of_an_mpd_share_its_loads() {
    let origin = Origin::start().await;
    let signer = start(ladder(&origin, "<BaseURL>a/</BaseURL>", 12));
    Reader::new(&signer).until("all tracks", |events| last_segments(events) == 12).await;
    // However slow the machine is, loads are 300 ms apart.
    let log = origin.log();
    let elapsed = log[log.len() - 1].at - log[0].at;
    let loads = log.iter().filter(|hit| hit.path == "/live.mpd").count();
    assert!(loads as u128 <= 2 + elapsed.as_millis() / 250, "{loads} loads in {elapsed:?}");
}

#[tokio::test]
async fn an_mpd_is_read_from_its_second_cdn_if_the_first_fails() {
    let origin = Origin::start().await;
    let failing = Origin::start().await;
    for file in ["init.mp4", "1", "2", "3"] {
        failing.put(&format!("/a/1/{file}"), Resource::Status(502));
    }
    let bases = format!("<BaseURL>{}</BaseURL><BaseURL>b/</BaseURL>", failing.url("/a/"));
    let signer = start(ladder(&origin, &bases, 1));
    Reader::new(&signer).until("the last segment", |events| last_segments(events) == 1).await;
    assert!(!failing.log().is_empty() && origin.hits("/b/1/3") > 0);
}
