//! Tests an origin whose URI changes or which requires headers.

use espalier_media::StatementKey;
use espalier_signer::{
    OriginHeaders, OriginState, SharedConfig, SharedSigner, SignerHandle, SignerState, Sources,
};
use tokio::sync::watch;

use crate::support::{Live, Origin, Reader, Resource, anywhere, segments, wait_for};

/// A signer whose origin can be changed.
struct Movable {
    signer: SignerHandle,
    origin: watch::Sender<espalier_signer::Origin>,
    _sources: watch::Sender<Sources>,
}

fn start(origin: espalier_signer::Origin) -> Movable {
    let key = StatementKey::from_seed(&[9; 32]);
    let (moving, origin) = watch::channel(origin);
    let config = SharedConfig {
        channel: "news".to_owned(),
        origin,
        keys: vec![key.public_key()],
        key: Some(key),
        client: anywhere(),
        state: Box::new(SignerState::default),
    };
    let (sources, told) =
        watch::channel(Sources { work: Some(espalier_signer::Work::Sign), ..Sources::default() });
    Movable {
        signer: SharedSigner::start(config, told).expect("a signer"),
        origin: moving,
        _sources: sources,
    }
}

fn with_key(uri: String, key: &str) -> espalier_signer::Origin {
    espalier_signer::Origin { uri, headers: OriginHeaders::new([("X-Key", key)]).expect("headers") }
}

#[tokio::test]
async fn a_stream_continues_at_another_address_without_a_gap() {
    let (old, new) = (Origin::start().await, Origin::start().await);
    let mut here = Live::new(&old, "/live/");
    here.publish(10..14);
    let mut there = Live::new(&new, "/other/");
    there.prefix = "media-".to_owned();
    there.same_as = Some(Box::new(here.clone()));
    there.publish(10..15);
    let channel = start(espalier_signer::Origin::open(here.url()));
    let mut reader = Reader::new(&channel.signer);
    reader.until_segment(0, 13).await;
    // The old origin lists a segment that it never delivers.
    here.list(14, "");
    channel.origin.send_replace(espalier_signer::Origin::open(there.url()));
    reader.until_segment(0, 14).await;
    old.put(&here.path(), Resource::Status(410));
    there.publish([15, 16]);
    reader.until_segment(0, 16).await;
    assert_eq!(reader.segment_numbers(0), [10, 11, 12, 13, 14, 15, 16]);
    let last = segments(&reader.events).last().map(|it| it.uri.clone());
    assert_eq!(last, Some(new.url("/other/media-16.ts")));
    assert_eq!(channel.signer.origin_uri(), there.url());
}

#[tokio::test]
async fn an_address_that_does_not_answer_is_named_while_the_old_one_is_read_on() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish([1]);
    let channel = start(espalier_signer::Origin::open(live.url()));
    let mut reader = Reader::new(&channel.signer);
    reader.until_segment(0, 1).await;
    channel.origin.send_replace(espalier_signer::Origin::open(origin.url("/nothing.m3u8")));
    wait_for("its problem", || {
        let now = channel.signer.status().origin;
        (now.state == OriginState::Unreachable && now.problem == "HTTP 404").then_some(())
    })
    .await;
    live.publish([2]);
    reader.until_segment(0, 2).await;
}

#[tokio::test]
async fn headers_are_shown_to_their_origin_and_to_no_other() {
    let (origin, media) = (Origin::start().await, Origin::start().await);
    let mut live = Live::new(&media, "/live/");
    live.publish([1]);
    origin.put("/entry.m3u8", Resource::Redirect("/moved.m3u8".to_owned()));
    let text = live.text().replace("seg1", &media.url("/live/seg1"));
    origin.put_text("/moved.m3u8", &text);
    let channel = start(with_key(origin.url("/entry.m3u8"), "first"));
    let mut reader = Reader::new(&channel.signer);
    reader.until_segment(0, 1).await;
    assert!(origin.log().iter().all(|hit| hit.key == "first"));
    assert!(origin.hits("/moved.m3u8") > 0);
    assert!(media.log().iter().all(|hit| hit.key.is_empty()));
    assert!(media.hits("/live/seg1.ts") > 0);
    channel.origin.send_replace(with_key(origin.url("/entry.m3u8"), "second"));
    wait_for("the new key", || {
        let last = origin.log().last().map(|hit| hit.key.clone());
        (last.as_deref() == Some("second")).then_some(())
    })
    .await;
    // After a redirect to another host, the headers are not sent.
    origin.put("/entry.m3u8", Resource::Redirect(live.url()));
    wait_for("the other host", || media.log().into_iter().find(|hit| hit.path == live.path()))
        .await;
    assert!(media.log().iter().all(|hit| hit.key.is_empty()));
}

#[tokio::test]
async fn until_a_new_host_answers_the_old_one_is_shown_its_own_headers() {
    let (old, new) = (Origin::start().await, Origin::start().await);
    let mut live = Live::new(&old, "/live/");
    live.publish([1]);
    let channel = start(with_key(live.url(), "old"));
    let mut reader = Reader::new(&channel.signer);
    reader.until_segment(0, 1).await;
    channel.origin.send_replace(with_key(new.url("/live/index.m3u8"), "new"));
    wait_for("the new host is asked", || (new.hits("/live/index.m3u8") > 0).then_some(())).await;
    live.publish([2]);
    reader.until_segment(0, 2).await;
    assert!(old.log().iter().all(|hit| hit.key == "old"));
    assert!(new.log().iter().all(|hit| hit.key == "new"));
}

#[tokio::test]
async fn cookies_that_the_origin_sets_replace_the_configured_ones_within_their_path() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish(10..14);
    origin.put("/login", Resource::Login(live.url(), "pass=new; Path=/live"));
    let headers = OriginHeaders::new([("Cookie", "pass=old; other=1")]).expect("headers");
    let channel = start(espalier_signer::Origin { uri: origin.url("/login"), headers });
    Reader::new(&channel.signer).until_segment(0, 13).await;
    for hit in origin.log() {
        let pass = if hit.path == "/login" { "old" } else { "new" };
        assert_eq!(hit.cookie, format!("pass={pass}; other=1"), "{}", hit.path);
    }
}

#[tokio::test]
async fn a_url_that_reports_an_ad_and_redirects_is_requested_once() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    origin.put("/ad.ts", Resource::Bytes(live.segment_bytes(0)));
    for number in [10, 11] {
        origin.put(&live.segment_path(number), Resource::Redirect(origin.url("/ad.ts")));
    }
    live.list(10, "");
    let channel = start(espalier_signer::Origin::open(live.url()));
    let mut reader = Reader::new(&channel.signer);
    reader.until_segment(0, 10).await;
    live.list(11, "");
    reader.until_segment(0, 11).await;
    assert_eq!([10, 11].map(|it| origin.hits(&live.segment_path(it))), [1, 1]);
}
