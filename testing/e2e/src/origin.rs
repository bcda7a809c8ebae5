//! Produces a live stream like a packager: ffmpeg writes HLS, and a [`Publisher`] publishes it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;

use crate::binaries::tool;
use crate::process::Process;
use crate::publisher::{Fault, Published, Publisher};
use crate::wait::wait_until;

/// Duration of a segment.
pub const SEGMENT: Duration = Duration::from_secs(2);

/// The format of the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// MPEG-TS segments and one media playlist.
    TransportStream,
    /// The same, with filler data in the video.
    Padded {
        /// Rate of the video, in Mbit/s.
        mbit: u32,
    },
    /// CMAF (fragmented MP4) segments with init sections, two renditions and a master playlist.
    TwoRenditions,
}

impl Form {
    /// Returns the name of the playlist with which a channel is created.
    #[must_use]
    pub fn entry(self) -> &'static str {
        match self {
            Self::TransportStream | Self::Padded { .. } => "live.m3u8",
            Self::TwoRenditions => "master.m3u8",
        }
    }

    /// Returns the name prefixes of the segments, one per rendition, in the order of the master
    /// playlist.
    #[must_use]
    pub fn renditions(self) -> &'static [&'static str] {
        match self {
            Self::TransportStream | Self::Padded { .. } => &["seg"],
            Self::TwoRenditions => &["v0", "v1"],
        }
    }

    fn extension(self) -> &'static str {
        match self {
            Self::TransportStream | Self::Padded { .. } => "ts",
            Self::TwoRenditions => "m4s",
        }
    }
}

/// A running packager and the files that it has published.
#[derive(Debug)]
pub struct Origin {
    form: Form,
    work: PathBuf,
    run: u32,
    packager: Process,
    publisher: Publisher,
}

impl Origin {
    /// Starts a stream. Its files are published in `served`. The packager works in a subdirectory
    /// of `directory`.
    ///
    /// # Errors
    /// When ffmpeg is missing, or a directory cannot be created.
    pub fn start(form: Form, directory: &Path, served: &Path) -> Result<Self> {
        let work = directory.join("packager");
        fs::create_dir_all(&work)?;
        fs::create_dir_all(served)?;
        let publisher = Publisher::start(&work, served)?;
        let packager = start_packager(form, &work, 0)?;
        Ok(Self { form, work, run: 0, packager, publisher })
    }

    /// Returns the format of the stream.
    #[must_use]
    pub fn form(&self) -> Form {
        self.form
    }

    /// Returns the name of a published segment of the packager's current run.
    #[must_use]
    pub fn segment_name(&self, rendition: &str, sequence: u64) -> String {
        format!("{rendition}-{}-{sequence}.{}", self.run, self.form.extension())
    }

    /// Returns the hash, the length and the publication time of a segment of the current run, if it
    /// was published.
    #[must_use]
    pub fn segment(&self, rendition: &str, sequence: u64) -> Option<Published> {
        self.publisher.published(&self.segment_name(rendition, sequence))
    }

    /// Returns the hash, the length and the publication time of any published file.
    #[must_use]
    pub fn published(&self, name: &str) -> Option<Published> {
        self.publisher.published(name)
    }

    /// Returns how many segments the current run has published in each rendition.
    #[must_use]
    pub fn published_count(&self) -> usize {
        let all = self.publisher.all();
        let count = |rendition: &&str| {
            let prefix = format!("{rendition}-{}-", self.run);
            all.keys().filter(|name| name.starts_with(&prefix)).count()
        };
        self.form.renditions().iter().map(count).min().unwrap_or(0)
    }

    /// Returns the segments of the first rendition that were published since `since_ms`, in order.
    /// Each entry has the sequence number and the time in milliseconds since the Unix epoch.
    #[must_use]
    pub fn appeared_since(&self, since_ms: i64) -> Vec<(u64, i64)> {
        let prefix = format!("{}-{}-", self.form.renditions()[0], self.run);
        let files = self.publisher.all().into_iter();
        let recent = files.filter(|(_, published)| published.appeared_ms >= since_ms);
        let mut segments: Vec<(u64, i64)> = recent
            .filter_map(|(name, published)| {
                let number = name.strip_prefix(&prefix)?.split('.').next()?;
                Some((number.parse().ok()?, published.appeared_ms))
            })
            .collect();
        segments.sort_unstable();
        segments
    }

    /// Returns the name of the published file with this hash, if there is one.
    #[must_use]
    pub fn name_of(&self, sha256: &str) -> Option<String> {
        let mut all = self.publisher.all().into_iter();
        all.find(|(_, published)| published.sha256 == sha256).map(|(name, _)| name)
    }

    /// Waits until the current run has published `count` segments in each rendition.
    ///
    /// # Errors
    /// When the deadline passes. The error contains ffmpeg's log.
    pub fn wait_for_segments(&mut self, count: usize, within: Duration) -> Result<()> {
        let what = format!("ffmpeg publishes {count} segments");
        let log = |origin: &Self| origin.packager.log();
        wait_until(&what, within, || Ok((self.published_count() >= count).then_some(())))
            .map_err(|error| error.context(log(self)))
    }

    /// Simulates a fault of the origin.
    ///
    /// # Errors
    /// When the served files cannot be written.
    pub fn set_fault(&self, fault: Fault) -> Result<()> {
        self.publisher.set_fault(fault)
    }

    /// Stops the packager and starts a new one. Its sequence numbers start at 0 again.
    ///
    /// # Errors
    /// When the new packager does not start.
    pub fn restart_packager(&mut self) -> Result<()> {
        self.packager.kill()?;
        self.run += 1;
        self.packager = start_packager(self.form, &self.work, self.run)?;
        Ok(())
    }
}

fn start_packager(form: Form, work: &Path, run: u32) -> Result<Process> {
    let mut arguments = words("-nostdin -hide_banner -loglevel warning");
    arguments.extend(words("-re -f lavfi -i testsrc2=size=320x180:rate=25"));
    // Each run has a different tone. Otherwise a new packager could produce the same bytes as the
    // old one, and tests could not tell them apart.
    let pitch = 440 + 110 * run;
    arguments.extend(words(&format!("-re -f lavfi -i sine=frequency={pitch}:sample_rate=48000")));
    arguments.extend(match form {
        Form::TransportStream => transport_stream(run, "1400k"),
        Form::Padded { mbit } => transport_stream(run, &format!("{mbit}M")),
        Form::TwoRenditions => two_renditions(run),
    });
    Process::start(&format!("ffmpeg-{run}"), &tool("ffmpeg")?, arguments, work)
}

fn transport_stream(run: u32, rate: &str) -> Vec<String> {
    let mut arguments = words(ENCODER);
    arguments
        .extend(words(&format!("-b:v {rate} -minrate {rate} -maxrate {rate} -bufsize {rate}")));
    arguments.extend(words("-c:a aac -b:a 64k"));
    arguments.extend(words(HLS));
    arguments.extend(words(&format!("-hls_segment_filename seg-{run}-%d.ts live.m3u8")));
    arguments
}

fn two_renditions(run: u32) -> Vec<String> {
    let mut arguments = words("-map 0:v -map 1:a -map 0:v -map 1:a");
    arguments.extend(words(ENCODER));
    for (index, rate) in [(0, "1400k"), (1, "500k")] {
        arguments.extend(words(&format!(
            "-b:v:{index} {rate} -minrate:v:{index} {rate} -maxrate:v:{index} {rate} -bufsize:v:{index} {rate}"
        )));
    }
    arguments.extend(words("-c:a aac -b:a 64k -hls_segment_type fmp4"));
    arguments.extend(words(HLS));
    arguments.push("-var_stream_map".to_owned());
    arguments.push("v:0,a:0 v:1,a:1".to_owned());
    arguments.extend(words(&format!(
        "-master_pl_name master.m3u8 -hls_fmp4_init_filename init-{run}-%v.mp4 \
         -hls_segment_filename v%v-{run}-%d.m4s v%v.m3u8"
    )));
    arguments
}

/// Constant bit rate within each segment, and a key frame every two seconds.
const ENCODER: &str = "-c:v libx264 -preset ultrafast -tune zerolatency -g 50 -keyint_min 50 \
                       -sc_threshold 0 -x264-params nal-hrd=cbr";

const HLS: &str = "-f hls -hls_time 2 -hls_list_size 10 -hls_delete_threshold 8 -hls_flags \
                   delete_segments+program_date_time+temp_file+independent_segments";

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}
