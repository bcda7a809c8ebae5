//! Measures what the measurements of 10,000 viewers in browsers cost a node, beside the same node
//! without them, and how long a forecast of this audience takes.
//!
//! Each viewer makes its two calls once a minute, over HTTP/2 without TLS. A viewer in a tree has
//! its connection anyway, and so has one behind a proxy.

use std::time::{Duration, Instant};

use anyhow::Result;
use espalier_e2e::scene::CHANNEL;
use espalier_e2e::session::authorized;
use espalier_proto::v1;
use espalier_proto::v1::measurement_service_client::MeasurementServiceClient;
use espalier_proto::v1::report_service_client::ReportServiceClient;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use crate::cluster::{Cluster, Layout};

const VIEWERS: u32 = 10_000;
const MINUTE: Duration = Duration::from_secs(60);

fn measurement(viewer: u32, minute: u64) -> v1::MeasureRequest {
    let totals = |minutes: u64| v1::PlaybackTotals {
        age_ms: minutes * 60_000,
        watched_ms: minutes * 60_000,
        bytes_from_cdn: minutes * (45_000_000 + u64::from(viewer)),
        ..v1::PlaybackTotals::default()
    };
    v1::MeasureRequest {
        channel: CHANNEL.to_owned(),
        peer: format!("{viewer:016x}"),
        player: "hls.js".to_owned(),
        measurements: vec![v1::Measurement {
            before: Some(totals(minute)),
            after: Some(totals(minute + 1)),
            rendition: "1080p".to_owned(),
            download_bps: 10_000_000 * u64::from(1 + viewer % 8),
            ..v1::Measurement::default()
        }],
        ..v1::MeasureRequest::default()
    }
}

/// Makes the calls of one viewer: over a shared connection in the first minute, then over its own.
async fn watch(lines: [Channel; 2], token: String, viewer: u32, start: Instant) -> Result<()> {
    for minute in 0..3 {
        let mut client = MeasurementServiceClient::new(lines[usize::from(minute > 0)].clone());
        tokio::time::sleep_until((start + MINUTE * minute + MINUTE * viewer / VIEWERS).into())
            .await;
        client.measure(v1::MeasureRequest::default()).await?;
        client.measure(authorized(measurement(viewer, minute.into()), &token)?).await?;
    }
    // The connection stays open until the measurement is over.
    tokio::time::sleep_until((start + MINUTE * 3).into()).await;
    Ok(())
}

pub(crate) async fn run() -> Result<()> {
    let mut cluster = Cluster::start(Layout::default()).await?;
    let (endpoint, token) = (&cluster.endpoints[0], &cluster.viewer);
    let admin = cluster.nodes[0].token.clone();
    let node = cluster.nodes[0].process();
    let load = || node.cpu_percent(MINUTE);
    let (idle, memory) = (load().await?, node.resident_kib()?);
    let (start, shared) = (Instant::now(), endpoint.connect().await?);
    let watching = |it| watch([shared.clone(), endpoint.connect_lazy()], token.clone(), it, start);
    let viewers: JoinSet<_> = (0..VIEWERS).map(watching).collect();
    let [calls, _connecting, own] = [load().await?, load().await?, load().await?];
    let memory = (node.resident_kib()? - memory) / f64::from(VIEWERS);
    viewers.join_all().await.into_iter().collect::<Result<()>>()?;
    println!(
        "% of a core: {idle:.1} without viewers, {calls:.1} with their calls, {own:.1} with a connection each"
    );
    println!("memory: {memory:.0} kB for each viewer");
    let request =
        v1::GetForecastRequest { channel: format!("channels/{CHANNEL}"), ..Default::default() };
    let began = Instant::now();
    let forecast = ReportServiceClient::new(endpoint.connect().await?)
        .get_forecast(authorized(request, &admin)?)
        .await?;
    println!(
        "forecast: an offload of {:.3} after {:.1?}",
        forecast.get_ref().offload,
        began.elapsed()
    );
    Ok(())
}
