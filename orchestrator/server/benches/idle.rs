//! Measures the cost of channels that nobody watches: memory, CPU time and requests to their
//! origins.
//!
//! ```sh
//! cargo bench --profile release -p espalier-orchestrator --bench idle
//! ```
//!
//! One node owns all channels. A channel costs its owner more than any other node, so the results
//! are upper limits.

#![expect(clippy::print_stdout, reason = "a benchmark prints its figures")]

#[path = "support/dev_node.rs"]
mod dev_node;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use espalier_proto::v1;
use espalier_proto::v1::channel_service_client::ChannelServiceClient;
use tonic::Request;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;

use dev_node::Node;

const CHANNELS: u64 = 5_000;
const BATCH: u64 = 1_000;
/// How long to wait until the channels are idle. After a request about a channel, the node reads
/// its origin for another minute. Then it closes the connections and frees the memory.
const REST: Duration = Duration::from_secs(160);
const MEASURED: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() -> Result<()> {
    let reads = Arc::new(AtomicU64::new(0));
    let origin = origin(Arc::clone(&reads)).await?;
    let (node, endpoint, token) = Node::start()?;
    let line = Channel::from_shared(endpoint)?.connect().await?;
    let bearer: MetadataValue<Ascii> = format!("Bearer {token}").parse()?;
    let mut channels = ChannelServiceClient::with_interceptor(line, move |mut call: Request<()>| {
        call.metadata_mut().insert("authorization", bearer.clone());
        Ok(call)
    });
    let mut create = async |first: u64, count: u64| {
        let request = |number| v1::CreateChannelRequest {
            channel_id: format!("idle-{number}"),
            channel: Some(v1::Channel {
                origin_uri: format!("http://{origin}/{number}/live.m3u8"),
                ..v1::Channel::default()
            }),
        };
        let requests = (first..first + count).map(request).collect();
        let batch = v1::BatchCreateChannelsRequest { requests };
        let results = channels.batch_create_channels(batch).await?.into_inner().results;
        let failed = results.iter().find(|result| result.code != 0);
        ensure!(failed.is_none(), "{failed:?}");
        Ok(())
    };
    create(0, 1).await?;
    tokio::time::sleep(REST).await;
    let before = node.memory()?;
    let alone = node.time()?;
    tokio::time::sleep(MEASURED).await;
    let alone = node.time()? - alone;
    let started = Instant::now();
    for batch in 0..CHANNELS / BATCH {
        create(1 + batch * BATCH, BATCH).await?;
    }
    let creation = started.elapsed().as_secs_f64();
    let awake = node.memory()?;
    tokio::time::sleep(REST).await;
    let after = node.memory()?;
    let (time, read) = (node.time()?, reads.load(Ordering::Relaxed));
    tokio::time::sleep(MEASURED).await;
    let time = node.time()? - time;
    let read = reads.load(Ordering::Relaxed) - read;
    let each = |memory: u64| memory.saturating_sub(before) / CHANNELS;
    let seconds = MEASURED.as_secs();
    println!("{CHANNELS} channels that nobody watches, at the one node that owns them:");
    println!("  created in batches in  {creation:>6.1} s");
    println!("  memory a channel       {:>6} kB; the node alone {before} kB", each(after));
    println!("  just after creation    {:>6} kB", each(awake));
    println!(
        "  processor time         {:>6.2} % of a core; the node alone {:.2} %",
        time as f64 / seconds as f64,
        alone as f64 / seconds as f64
    );
    println!("  reads of all origins   {read:>6} in {seconds} s");
    Ok(())
}

/// Serves live streams of 100 kbit/s, and counts the requests for their playlists.
async fn origin(reads: Arc<AtomicU64>) -> Result<std::net::SocketAddr> {
    let counted = Arc::clone(&reads);
    let playlist = move || {
        counted.fetch_add(1, Ordering::Relaxed);
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let first = now.unwrap_or_default().as_secs() / 2;
        let segments: String =
            (first..first + 4).map(|it| format!("#EXTINF:2.0,\n{it}.ts\n")).collect();
        let text = format!(
            "#EXTM3U\n#EXT-X-VERSION:3\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:{first}\n{segments}"
        );
        async move { text }
    };
    let segment = move || {
        reads.fetch_add(1, Ordering::Relaxed);
        async { (StatusCode::OK, vec![1_u8; 25_000]) }
    };
    let router = Router::new()
        .route("/{channel}/live.m3u8", get(playlist))
        .route("/{channel}/{segment}", get(segment));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move { axum::serve(listener, router).await });
    Ok(address)
}
