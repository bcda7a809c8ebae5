//! Keeps the segments that MediaMTX or ffmpeg writes for a recorded stream, unchanged.
//!
//! It reads the stream like a viewer, so recording never interrupts a show. If the playlist no longer lists
//! the last segment of a recording, the encoder has reconnected or segments were missed, and a new one begins.

use core::time::Duration;
use std::collections::HashMap;
use std::sync::Arc;

use espalier_media::hls::{MediaPlaylist, Playlist, Segment};
use espalier_orchestrator_node::clock::time;
use espalier_orchestrator_node::lock;
use espalier_website::{Recording, Stream, Website};
use futures::FutureExt as _;
use futures::future::join_all;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tonic::Status;

use crate::{WebsiteHost, blocking};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// MediaMTX holds requests until it has a segment.
const LISTING_TIMEOUT: Duration = Duration::from_secs(3);
/// A show has ended if its playlists are missing for this long. Caddy restarts in less.
const ENDS_AFTER: Duration = Duration::from_secs(10);
/// Keeps a playlist of one-second segments within what signers read.
const MAX_DURATION_MS: u64 = 12 * 3_600_000;

/// What a stream lists now. Its tracks number their segments alike.
struct Listing {
    master: String,
    tracks: Vec<MediaPlaylist>,
}

impl WebsiteHost {
    /// Records the streams, and deletes what exceeds the limit, as long as the node has a website.
    pub(crate) async fn keep_recording(self: Arc<Self>) {
        let mut missing_since = HashMap::new();
        let mut pending = HashMap::new();
        let mut round_end = Instant::now();
        while self.folder.is_some() {
            sleep_until(round_end).await;
            round_end = Instant::now() + POLL_INTERVAL;
            let Some(website) = self.website() else { continue };
            // A slow request continues in the next round, so that it does not delay the other streams.
            let listings = join_all(website.streams.iter().map(|stream| {
                let request = pending.remove(&stream.name);
                let mut request = request.unwrap_or_else(|| self.listing(stream.clone()).boxed());
                async move { timeout_at(round_end, &mut request).await.map_err(|_| request) }
            }));
            let listings = listings.await;
            pending.clear();
            let before = std::mem::take(&mut missing_since);
            let mut outcome = Ok(());
            for (stream, listing) in website.streams.iter().zip(listings) {
                let since = before.get(&stream.name).copied().unwrap_or_else(Instant::now);
                if let Err(request) = listing {
                    pending.insert(stream.name.clone(), request);
                    missing_since.insert(stream.name.clone(), since);
                } else if let Ok(Some(listing)) = listing {
                    outcome = outcome.and(Box::pin(self.record(&website, stream, &listing)).await);
                } else if stream.is_recorded && since.elapsed() < ENDS_AFTER {
                    missing_since.insert(stream.name.clone(), since);
                } else {
                    outcome = outcome.and(self.end_recording(stream).await);
                }
            }
            let problem = outcome.and(self.tidy(&website).await).err();
            let problem = problem.map(|status| status.message().to_owned());
            if let (Some(error), None) = (&problem, &*lock(&self.recording_problem)) {
                tracing::warn!(error, "a stream is not being recorded");
            }
            *lock(&self.recording_problem) = problem;
        }
    }

    /// Returns `None` unless the stream is recorded and on the air.
    async fn listing(&self, stream: Stream) -> Option<Listing> {
        let path = stream.is_recorded.then(|| format!("/live/{}/index.m3u8", stream.name))?;
        let uri = self.url(&path)?;
        let Playlist::Master(master) = self.playlist(uri.as_str()).await? else { return None };
        let mut tracks = Vec::new();
        for track in &master.tracks {
            let Playlist::Media(media) = self.playlist(&track.uri).await? else { return None };
            tracks.push(media);
        }
        let names = Vec::from_iter((0..tracks.len()).map(|index| index.to_string()));
        let master = master.playlist(&Vec::from_iter(names.iter().map(String::as_str)));
        Some(Listing { master, tracks })
    }

    async fn playlist(&self, uri: &str) -> Option<Playlist> {
        let origins = self.directory.origins();
        let variables = Default::default();
        timeout(LISTING_TIMEOUT, Box::pin(origins.listing(uri, &variables))).await.ok()?.ok()
    }

    async fn record(
        &self,
        website: &Website,
        stream: &Stream,
        live: &Listing,
    ) -> Result<(), Status> {
        let listed = live.tracks.first().map_or(&[][..], |track| &track.segments);
        let newest = self.archive.newest(&stream.name);
        let last =
            newest.and_then(|old| listed.iter().position(|segment| segment.uri == old.last_uri));
        if last.is_none() {
            self.end_recording(stream).await?;
        }
        let new = listed.iter().skip(last.map_or(0, |position| position + 1));
        for segments in new.filter_map(|segment| live.segments(segment.sequence)) {
            // A show that outgrows the limit is split, so that only its oldest part has to go.
            let continued = self.running(&stream.name).filter(|recording| {
                recording.bytes < website.recording_limit_bytes() / 2
                    && recording.duration_ms() < MAX_DURATION_MS
            });
            if continued.is_none() {
                self.end_recording(stream).await?;
            }
            let recording = continued.map(Arc::unwrap_or_clone);
            let mut recording = recording.unwrap_or_else(|| live.recording(stream, segments[0]));
            stream.shown_title().clone_into(&mut recording.title);
            self.append(recording, &segments).await?;
        }
        Ok(())
    }

    /// Adds one segment to each track.
    async fn append(&self, mut recording: Recording, segments: &[&Segment]) -> Result<(), Status> {
        let number = recording.segments();
        let mut files = Vec::new();
        for (track, segment) in segments.iter().enumerate() {
            if let (0, Some(init)) = (number, &segment.init) {
                files.push((recording.file(track, None), self.fetch(&init.uri).await?));
            }
            files.push((recording.file(track, Some(number)), self.fetch(&segment.uri).await?));
        }
        for (durations, segment) in recording.durations_ms.iter_mut().zip(segments) {
            durations
                .push(u64::try_from((segment.duration.as_micros() + 500) / 1_000).unwrap_or(0));
        }
        recording.bytes += files.iter().map(|file| file.1.len() as u64).sum::<u64>();
        recording.last_uri.clone_from(&segments[0].uri);
        let archive = Arc::clone(&self.archive);
        Ok(blocking(move || archive.store(recording, &files)).await??)
    }

    async fn fetch(&self, uri: &str) -> Result<Vec<u8>, Status> {
        Box::pin(self.directory.origins().file(uri)).await.map_err(Status::unavailable)
    }

    pub(super) fn running(&self, stream: &str) -> Option<Arc<Recording>> {
        self.archive.newest(stream).filter(|recording| !recording.has_ended)
    }

    async fn end_recording(&self, stream: &Stream) -> Result<(), Status> {
        let Some(running) = self.running(&stream.name) else { return Ok(()) };
        let ended = Recording { has_ended: true, ..Arc::unwrap_or_clone(running) };
        let archive = Arc::clone(&self.archive);
        Ok(blocking(move || archive.store(ended, &[])).await??)
    }

    async fn tidy(&self, website: &Website) -> Result<(), Status> {
        for recording in self.archive.unwanted(website) {
            let reason = match website.stream(&recording.stream) {
                Some(_) => "the limit is reached",
                None => "its stream was removed",
            };
            self.delete_recording(recording, reason).await?;
        }
        Ok(())
    }

    pub(super) async fn delete_recording(
        &self,
        recording: Arc<Recording>,
        reason: &str,
    ) -> Result<(), Status> {
        tracing::info!(recording = recording.id, reason, "deleting a recording");
        let archive = Arc::clone(&self.archive);
        Ok(blocking(move || archive.delete(&recording.id)).await??)
    }
}

impl Listing {
    /// Returns a segment of each track, if all have this one.
    fn segments(&self, sequence: u64) -> Option<Vec<&Segment>> {
        let is_wanted = |segment: &&Segment| segment.sequence == sequence && !segment.gap;
        self.tracks.iter().map(|track| track.segments.iter().find(is_wanted)).collect()
    }

    /// Returns an empty recording that begins with a segment of the first track.
    fn recording(&self, stream: &Stream, first: &Segment) -> Recording {
        let since =
            self.tracks[0].segments.iter().filter(|segment| segment.sequence >= first.sequence);
        let started = time() - since.map(|segment| segment.duration).sum::<Duration>();
        let started = started.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        Recording {
            started_ms: i64::try_from(started.as_millis()).unwrap_or(0),
            master: self.master.clone(),
            is_mp4: first.init.is_some(),
            durations_ms: vec![Vec::new(); self.tracks.len()],
            ..Recording::new(&stream.name)
        }
    }
}
