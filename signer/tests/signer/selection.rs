//! Tests which segments a signer reads while its audience grows and shrinks.

use espalier_media::{StatementKey, TrackIndex};
use espalier_signer::{Selection, SharedConfig, SharedSigner, SignerState, Sources, Work};
use tokio::sync::watch;

use crate::support::{Live, Origin, Reader, anywhere, segments};

fn reading(tracks: &[TrackIndex]) -> Sources {
    let selection =
        Selection::Only { tracks: tracks.iter().copied().collect(), samples: true, trials: false };
    Sources { work: Some(Work::Sign), selection: Some(selection), ..Sources::default() }
}

#[tokio::test]
async fn only_a_sample_and_shared_segments_are_read() {
    let origin = Origin::start().await;
    let mut live = Live::new(&origin, "/live/");
    live.publish(10..14);
    let key = StatementKey::from_seed(&[9; 32]);
    let address = watch::Sender::new(espalier_signer::Origin::open(live.url()));
    let config = SharedConfig {
        channel: "news".to_owned(),
        origin: address.subscribe(),
        keys: vec![key.public_key()],
        key: Some(key),
        client: anywhere(),
        state: Box::new(SignerState::default),
    };
    let sources = watch::Sender::new(reading(&[]));
    let signer = SharedSigner::start(config, sources.subscribe()).unwrap();
    let mut reader = Reader::new(&signer);
    reader.until_segment(0, 13).await;
    assert!(signer.status().tracks[0].rate_bps > 0);
    for number in 14..18 {
        sources.send_replace(reading(if number < 17 { &[TrackIndex(0)] } else { &[] }));
        live.publish([number]);
        reader.until_segment(0, number).await;
    }
    let reads: Vec<_> = (10..18).map(|number| origin.hits(&live.segment_path(number))).collect();
    assert_eq!(reads, [1, 0, 0, 0, 2, 2, 1, 0]);
    let unread = segments(&reader.events).filter(|it| it.is_unread).map(|it| it.key.sequence);
    assert_eq!(unread.collect::<Vec<_>>(), [11, 12, 13, 17]);
    signer.shutdown().await;
}
