//! The channel that the benchmarks use, and what else they share.

pub(crate) mod compared;
pub(crate) mod session;

use std::time::{Duration, Instant};

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use espalier_proto::v1;
use espalier_proto::v1::channel_service_client::ChannelServiceClient;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Endpoint;
use tonic::{Request, Status};

/// The channel's id.
pub(crate) const CHANNEL: &str = "news";

/// Creates the channel, waits until every node knows its tracks, and returns a viewer token for it.
pub(crate) async fn viewer_token(endpoints: &[Endpoint], token: &str) -> anyhow::Result<String> {
    let bearer: MetadataValue<Ascii> = format!("Bearer {token}").parse()?;
    let mut channels = Vec::new();
    for endpoint in endpoints {
        let line = endpoint.connect().await?;
        let bearer = bearer.clone();
        channels.push(ChannelServiceClient::with_interceptor(
            line,
            move |mut request: Request<()>| {
                let metadata = request.metadata_mut();
                metadata.insert("authorization", bearer.clone());
                Ok(request)
            },
        ));
    }
    let channel = v1::Channel { origin_uri: origin().await?, ..v1::Channel::default() };
    let create =
        v1::CreateChannelRequest { channel_id: CHANNEL.to_owned(), channel: Some(channel) };
    let first = &channels[0];
    until_done(async || first.clone().create_channel(create.clone()).await).await?;
    let name = format!("channels/{CHANNEL}");
    for channel in &channels {
        let request = v1::GetChannelRequest { name: name.clone() };
        until_done(async || {
            let found = channel.clone().get_channel(request.clone()).await?;
            let known = !found.get_ref().tracks.is_empty();
            known.then_some(()).ok_or(Status::unavailable("no tracks"))
        })
        .await?;
    }
    let ttl = Some(prost_types::Duration { seconds: 3600, nanos: 0 });
    let issue =
        v1::IssueViewerTokenRequest { channel: name, ttl, role: v1::PeerRole::Relay.into() };
    let issued = until_done(async || first.clone().issue_viewer_token(issue.clone()).await).await?;
    Ok(issued.into_inner().token)
}

/// Repeats a call until it succeeds. New nodes may not have elected all leaders yet.
async fn until_done<T>(call: impl AsyncFn() -> Result<T, Status>) -> Result<T, Status> {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        match call().await {
            Err(_) if Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            done => return done,
        }
    }
}

/// Starts a static origin of 100 kbit/s and returns its URI.
async fn origin() -> anyhow::Result<String> {
    let playlist = "#EXTM3U\n#EXT-X-VERSION:3\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:1\n\
                    #EXTINF:2.0,\n1.ts\n#EXTINF:2.0,\n2.ts\n#EXTINF:2.0,\n3.ts\n#EXTINF:2.0,\n4.ts\n";
    let router = Router::new()
        .route("/live.m3u8", get(move || async move { playlist }))
        .route("/{name}", get(|| async { (StatusCode::OK, vec![0x47_u8; 25_000]) }));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move { axum::serve(listener, router).await });
    Ok(format!("http://{address}/live.m3u8"))
}
