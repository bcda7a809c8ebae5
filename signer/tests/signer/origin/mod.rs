//! Tests the signer with a real HTTP origin on loopback: valid playlists and all kinds of faults.

mod faults;
mod first_answers;
mod kinds;
mod numbering;
mod objects;
mod polls;

use espalier_media::StatementKey;
use espalier_signer::{OriginState, Signer, SignerConfig, SignerHandle, SignerState};

use crate::support::{Live, Origin, Resource, wait_for, whole_init};

fn key() -> StatementKey {
    StatementKey::from_seed(&[9; 32])
}

fn start_with(url: String, state: SignerState) -> SignerHandle {
    Signer::start(SignerConfig {
        origin: espalier_signer::Origin::open(url),
        key: key(),
        state,
        client: espalier_signer::OriginClient::new(None).expect("a client"),
    })
    .expect("a signer")
}

pub(crate) fn start(url: String) -> SignerHandle {
    start_with(url, SignerState::default())
}

async fn until_state(signer: &SignerHandle, state: OriginState) -> String {
    wait_for(&format!("{state:?}"), || {
        let origin = signer.status().origin;
        (origin.state == state).then_some(origin.problem)
    })
    .await
}

/// Creates an fMP4 master playlist with two variants and an audio rendition.
fn cmaf(origin: &Origin) -> Vec<Live> {
    origin.put_text(
        "/cmaf/master.m3u8",
        "#EXTM3U\n#EXT-X-VERSION:7\n\
         #EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",NAME=\"en\",DEFAULT=YES,URI=\"en/index.m3u8\"\n\
         #EXT-X-STREAM-INF:BANDWIDTH=900000,AUDIO=\"a\"\nhi/index.m3u8\n\
         #EXT-X-STREAM-INF:BANDWIDTH=300000,AUDIO=\"a\"\nlo/index.m3u8\n",
    );
    let track = |name: &str| {
        let folder = format!("/cmaf/{name}/");
        origin.put(&format!("{folder}init.mp4"), Resource::Bytes(whole_init(name)));
        let mut live = Live::new(origin, &folder);
        live.head += "#EXT-X-MAP:URI=\"init.mp4\"\n";
        live
    };
    ["hi", "lo", "en"].map(track).into()
}
