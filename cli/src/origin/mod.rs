//! An HTTP server for live streams that stands in for an origin and a CDN.
//!
//! It serves one of three streams: the files that ffmpeg writes into a directory, the fragments of
//! an encoder as low-latency HLS, or this repository's sample media in a loop. Ranges, media types
//! and the length of playlists are those of a real CDN. The server counts the bytes that each
//! client reads.

mod content;
mod live_parts;
mod packager;
mod sample;
mod server;
mod traffic;
mod variant;

use std::os::fd::AsFd as _;

use espalier_process::{Failure, OrFail as _, shutdown};

use crate::args::OriginArgs;
use crate::output;

pub(crate) use content::Content;
pub(crate) use live_parts::{LiveParts, PART};
pub(crate) use sample::LoopedSample;
pub(crate) use server::OriginServer;
pub(crate) use traffic::{Traffic, TrafficTotals};

/// Runs `espalier origin`: serves what an encoder writes to stdin, until it ends.
pub(crate) async fn run(args: OriginArgs) -> Result<(), Failure> {
    let parts = LiveParts::new();
    let server = OriginServer::at(args.listen, Content::Parts(parts.clone())).await?;
    output::print(format!("ESPALIER_ORIGIN={}", server.url("master.m3u8")))?;
    let encoder = std::io::stdin().as_fd().try_clone_to_owned().or_fail("stdin cannot be read")?;
    let encoder = tokio::fs::File::from_std(std::fs::File::from(encoder));
    tokio::select! {
        read = parts.read(encoder) => read?,
        _ = shutdown() => return Ok(()),
    }
    if parts.has_begun() {
        return Ok(());
    }
    Err(Failure::failed("there was no stream to serve")
        .because("stdin ended before the first fragment of an MP4 file")
        .next("check the encoder's messages; `espalier origin --help` shows which options ffmpeg needs"))
}
