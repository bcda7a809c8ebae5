//! What one or more runs have measured.

use std::time::Duration;

use espalier_peer_core::Reason;

/// Sums over the visits of one or more runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Figures {
    /// The time from each viewer's arrival to the first picture, or to the end of a visit without one.
    pub starts: Vec<Duration>,
    /// The number of visits of ten seconds or more without a picture.
    pub never_started: u64,
    /// The number of viewers who gave up or reloaded.
    pub gave_up: u64,
    /// The number of stalls of viewers whose own connection had no outage in the ten seconds before.
    pub stalls_without_outage: u64,
    /// The stalled time of each run.
    pub(super) stalled_by_run: Vec<Duration>,
    /// The duration of the media that players got.
    pub(super) played: Duration,
    /// The number of stalls.
    pub stalls: u64,
    /// The number of stalls that began more than 20 s after a viewer's arrival.
    pub later_stalls: u64,
    /// The length of all stalls, and of the visits that never started.
    pub stalled: Duration,
    /// The time of those stalls that began in the steady part.
    pub steady_stalled: Duration,
    /// The number of outages of viewers' lines.
    pub outages: u64,
    /// How often a peer gave up its link to a neighbour that was still watching.
    pub lost_links: u64,
    /// The number of honest viewers that are in quarantine at the end.
    pub quarantined: u64,
    /// The time from each viewer's arrival to its first bytes from a peer, if it got any.
    pub(super) fed_after: Vec<Duration>,
    /// How often a viewer lost a parent that was still watching.
    pub(super) changes_of_parent: u64,
    /// The length of all visits after the waiting room, and how long the budget and the uplinks would allow.
    pub(super) watched: Duration,
    pub(super) possible_watched: Duration,
    /// The time in the waiting room.
    pub waited: Duration,
    /// The part of that time in the steady part.
    pub(super) steady_waited: Duration,
    /// The length of the steady part.
    pub(super) steady: Duration,
    /// The number of viewers who have joined the trees.
    pub joined: u64,
    /// The number of WebRTC connections that each page has begun.
    pub(super) links_begun: Vec<u64>,
    /// The time for which the pages' CPUs have worked.
    pub(super) cpu_time: Duration,
    /// The length of the runs.
    pub(super) length: Duration,
    /// The origin's highest load in ten seconds, in percent of its budget.
    pub peak_load_percent: u64,
    pub(super) cdn_bytes: u64,
    pub(super) cdn_bytes_by_reason: [u64; 4],
    pub(super) played_bytes: u64,
    pub(super) duplicate_bytes: u64,
    pub(super) steady_played_bytes: u64,
    pub(super) steady_cdn_bytes: u64,
    pub(super) steady_possible_bytes: u64,
    /// How long pings from the first home waited in its line's queues.
    pub(super) pings: Vec<Duration>,
    /// The percentage of its uplink that the first home's own upload had, from its fourth second on.
    pub own_uploads: Vec<u64>,
    /// What each office's line carried in the steady part, in percent of one stream.
    pub office_percents: Vec<u64>,
}

impl Figures {
    /// Returns the offload of the steady part in percent: what players got, less what the CDN sent.
    #[must_use]
    pub fn offload(&self) -> f64 {
        100.0 - 100.0 * self.steady_cdn_bytes as f64 / self.steady_played_bytes.max(1) as f64
    }

    /// Returns the offload that the uplinks and NATs of the last viewers allow, in percent.
    #[must_use]
    pub fn possible_offload(&self) -> f64 {
        100.0 * self.steady_possible_bytes as f64 / self.steady_played_bytes.max(1) as f64
    }

    /// Returns the offload of the whole time in percent, with all starts.
    #[must_use]
    pub fn total_offload(&self) -> f64 {
        100.0 - 100.0 * self.cdn_bytes as f64 / self.played_bytes.max(1) as f64
    }

    /// Returns the time with a moving picture, in percent of what the budget and the uplinks allow.
    #[must_use]
    pub fn watched_of_possible(&self) -> f64 {
        let still = self.stalled + self.starts.iter().sum::<Duration>();
        100.0 * self.watched.saturating_sub(still).div_duration_f64(self.possible_watched)
    }

    /// Returns the origin's mean load in the steady part, in Mbit/s.
    #[must_use]
    pub fn load(&self) -> f64 {
        8e-6 * self.steady_cdn_bytes as f64 / self.steady.as_secs_f64()
    }

    /// Returns the mean number of viewers in the waiting room in the steady part.
    #[must_use]
    pub fn waiting(&self) -> f64 {
        self.steady_waited.div_duration_f64(self.steady)
    }

    /// Returns the stalled time in percent of the time watched.
    #[must_use]
    pub fn stalled_percent(&self) -> f64 {
        100.0 * self.stalled.div_duration_f64(self.watched)
    }

    /// Returns how often per hour a viewer lost a parent that was still watching.
    #[must_use]
    pub fn changes_per_hour(&self) -> f64 {
        self.changes_of_parent as f64 * 3_600.0 / self.watched.as_secs_f64().max(1.0)
    }

    /// Returns a percentile of the time from a viewer's arrival to its first bytes from a peer.
    #[must_use]
    pub fn fed_after(&self, percent: usize) -> Duration {
        percentile(&self.fed_after, percent)
    }

    /// Returns what engines took from the CDN for a reason, in percent of what players got.
    #[must_use]
    pub fn from_cdn(&self, reason: Reason) -> f64 {
        100.0 * self.cdn_bytes_by_reason[reason as usize] as f64 / self.played_bytes.max(1) as f64
    }

    pub(super) fn add_reasons(&mut self, bytes: [u64; 4]) {
        self.cdn_bytes_by_reason.iter_mut().zip(bytes).for_each(|(sum, more)| *sum += more);
    }

    /// Returns what was received twice, in percent of what players got.
    #[must_use]
    pub fn received_twice(&self) -> f64 {
        100.0 * self.duplicate_bytes as f64 / self.played_bytes.max(1) as f64
    }

    /// Returns the mean time to the first picture.
    #[must_use]
    pub fn first_picture(&self) -> Duration {
        self.starts.iter().sum::<Duration>().div_f64(self.starts.len().max(1) as f64)
    }

    /// Returns a percentile of the time to the first frame.
    #[must_use]
    pub fn start(&self, percent: usize) -> Duration {
        percentile(&self.starts, percent)
    }

    /// Returns a percentile of the runs' stalled times.
    #[must_use]
    pub fn stalled_in_run(&self, percent: usize) -> Duration {
        percentile(&self.stalled_by_run, percent)
    }

    /// Returns the mean bitrate of what players got, in Mbit/s.
    #[must_use]
    pub fn bitrate(&self) -> f64 {
        8e-6 * self.played_bytes as f64 / self.played.as_secs_f64()
    }

    /// Returns the mean number of WebRTC connections that a page has begun.
    #[must_use]
    pub fn links_per_visit(&self) -> f64 {
        self.links_begun.iter().sum::<u64>() as f64 / self.links_begun.len() as f64
    }

    /// Returns how many cores of the pages' CPUs were busy on average.
    #[must_use]
    pub fn cores_busy(&self) -> f64 {
        self.cpu_time.div_duration_f64(self.length)
    }

    /// Returns the 95th percentile of the time that pings from the first home waited.
    #[must_use]
    pub fn ping(&self) -> Duration {
        percentile(&self.pings, 95)
    }
}

fn percentile(times: &[Duration], percent: usize) -> Duration {
    let mut times = times.to_vec();
    times.sort_unstable();
    times.get(times.len() * percent / 100).or(times.last()).copied().unwrap_or_default()
}

impl std::iter::Sum for Figures {
    fn sum<I: Iterator<Item = Self>>(runs: I) -> Self {
        runs.fold(Self::default(), |mut sum, run| {
            sum.starts.extend(run.starts);
            sum.never_started += run.never_started;
            sum.gave_up += run.gave_up;
            sum.stalls_without_outage += run.stalls_without_outage;
            sum.stalled_by_run.extend(run.stalled_by_run);
            sum.played += run.played;
            sum.stalls += run.stalls;
            sum.later_stalls += run.later_stalls;
            sum.stalled += run.stalled;
            sum.steady_stalled += run.steady_stalled;
            sum.outages += run.outages;
            sum.lost_links += run.lost_links;
            sum.quarantined += run.quarantined;
            sum.fed_after.extend(run.fed_after);
            sum.changes_of_parent += run.changes_of_parent;
            sum.watched += run.watched;
            sum.possible_watched += run.possible_watched;
            sum.waited += run.waited;
            sum.steady_waited += run.steady_waited;
            sum.steady += run.steady;
            sum.joined += run.joined;
            sum.links_begun.extend(run.links_begun);
            sum.cpu_time += run.cpu_time;
            sum.length += run.length;
            sum.peak_load_percent = sum.peak_load_percent.max(run.peak_load_percent);
            sum.add_reasons(run.cdn_bytes_by_reason);
            sum.cdn_bytes += run.cdn_bytes;
            sum.played_bytes += run.played_bytes;
            sum.duplicate_bytes += run.duplicate_bytes;
            sum.steady_played_bytes += run.steady_played_bytes;
            sum.steady_cdn_bytes += run.steady_cdn_bytes;
            sum.steady_possible_bytes += run.steady_possible_bytes;
            sum.pings.extend(run.pings);
            sum.own_uploads.extend(run.own_uploads);
            sum.office_percents.extend(run.office_percents);
            sum
        })
    }
}
