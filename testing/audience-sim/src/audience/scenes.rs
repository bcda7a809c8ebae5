//! The scenes: who watches which stream on which lines.

use espalier_peer_core::PeerId;

use super::faulty::Fault;
use super::hardware::Machine;
use crate::internet::Transport;
use crate::page::FrontEnd;

/// Something that real audiences have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ingredient {
    /// 14 % of the NATs are symmetric, and 4 % block UDP.
    Nats,
    /// A third of the viewers have no NAT, or one that lets everybody in.
    OpenNats,
    /// Half of the viewers have IPv6, whatever their NAT is.
    Ipv6,
    /// Uplinks have 0.5 to 1,000 Mbit/s with a median of 20, and 40 % of the devices are telephones.
    Unequal,
    /// Viewers come and go. A third of the visits end without notice.
    Churn,
    /// The first viewer and every second one leave when the steady part begins, a third without notice.
    MassDeparture,
    /// 70 % have Wi-Fi: another rate each second, and about every two minutes 1 to 3 s of total loss.
    Radio,
    /// Wi-Fi adds to each home's round trips: 3 ms in the median, and 20 ms at the 90th percentile.
    Jitter,
    /// Segments have up to twice the mean size.
    VariableRate,
    /// Other scripts block the engine for 150 ms in every 750.
    BusyPage,
    /// From the steady part on, other programs block the first viewer's engine for 600 ms in every 750.
    BusyProcessor,
    /// The first home uploads a file in the last ten seconds. Nobody else serves.
    OwnUpload,
    /// Segments are published in parts of 0.5 s.
    Parts,
    /// The origin answers a request for a range with the whole object, as MediaMTX does.
    NoRanges,
    /// There are two more renditions with a half and a quarter of the bitrate, and the players adapt.
    Ladder,
    /// About once a minute, the CDN holds back a viewer's media for 3 to 8 s.
    Hiccups,
    /// After 10 s without video, half of the viewers give up and the others reload.
    Impatience,
    /// As on the web, 65 % of the viewers have phones, and 4 % have browsers that cannot take part.
    WebDevices,
    /// Each home has one visit after the other, which last half to one and a half times the usual stay.
    ShortVisits,
    /// Pages have a cookie for the stream's host.
    Cookie,
    /// The policy has `allow_on_wifi`. Half of the viewers have Android, the only phones that tell pages their
    /// state, and 60 % of those on Wi-Fi have enough battery. They hide the page for 15 s every three minutes.
    PhonesOnWifi,
    /// A tenth of the viewers have computers whose routers map a port.
    MappedPorts,
}

/// An audience, its lines and its stream. Rates are in Mbit/s, and times in seconds.
#[derive(Debug, Clone, Copy)]
pub struct Scene {
    /// The scene's name.
    pub name: &'static str,
    /// The length of a run.
    pub(super) seconds: u64,
    pub(super) stream_kbit: u64,
    /// The duration of a segment.
    pub(super) segment: u64,
    /// How many segments behind live the players start, in turn.
    pub(super) behind: &'static [u64],
    /// How long the stream has run before the scene.
    pub(super) recorded: u64,
    /// When the steady part begins.
    pub(super) steady: u64,
    pub(super) homes: usize,
    /// The uplinks and downlinks that the homes get in turn.
    pub(super) lines: &'static [(f64, f64)],
    /// The median length of a visit, if viewers come and go.
    pub(super) stay: u64,
    /// The viewers of each office. They come after those at home.
    pub(super) offices: &'static [usize],
    /// The rate of an office's line for every fifty viewers, or part of fifty.
    pub(super) office_line: u64,
    /// The time within which each of these groups arrives.
    pub(super) arrival: u64,
    /// The time between the homes' arrivals, if they come in turn.
    pub(super) apart: Option<u64>,
    /// The shortest and the longest round trip between homes, in milliseconds.
    pub(super) round_trip_ms: (u64, u64),
    /// How many of a million packets between homes are lost.
    pub(super) loss_ppm: u64,
    pub(super) origin_uplink: u64,
    /// Whether that rate is the origin's configured budget.
    pub(super) is_capacity_set: bool,
    /// Whether the uplink is in fact much wider, so that only the budget limits the load.
    pub(super) is_uplink_wider: bool,
    /// The policy's `share_when_needed`.
    pub(super) shares_when_needed: bool,
    /// The percentage of viewers who agree to share. The others read from the CDN.
    pub(super) consent: u64,
    /// The CDN's congestion control; `None` if it changes with the seed.
    pub(super) tcp: Option<Transport>,
    pub(super) with: &'static [Ingredient],
    /// Whether the viewers have no tokens.
    pub(super) are_guests: bool,
    /// The number of faulty guests, and their fault; `None`: each fault in turn.
    pub(super) faulty: (usize, Option<Fault>),
    /// The percentage of viewers who have pages. The others have native peers.
    pub(super) pages: u64,
    pub(super) front_end: FrontEnd,
    /// The computer that all pages share; `None` if each has its own device.
    pub(super) machine: Option<Machine>,
    /// A factor on the speed of each CPU.
    pub(super) speed: f64,
}

impl Scene {
    /// Returns the scene with a steady part that is so many minutes longer.
    #[must_use]
    pub fn longer(self, minutes: u64) -> Self {
        Self { seconds: self.seconds + minutes * 60, ..self }
    }

    /// Returns the same scene with another number of viewers at home.
    #[must_use]
    pub fn with_homes(self, homes: usize) -> Self {
        Self { homes, ..self }
    }

    /// Returns the same scene with another uplink of the origin.
    #[must_use]
    pub fn with_origin(self, origin_uplink: u64) -> Self {
        Self { origin_uplink, ..self }
    }

    /// Returns the same scene with another percentage of viewers who agree to share.
    #[must_use]
    pub fn with_consent(self, consent: u64) -> Self {
        Self { consent, ..self }
    }

    /// Returns the same scene with the policy's `share_when_needed`.
    #[must_use]
    pub fn when_needed(self) -> Self {
        Self { shares_when_needed: true, ..self }
    }

    /// Returns the same scene with an uplink that is much wider than the origin's budget.
    #[must_use]
    pub fn with_wider_uplink(self) -> Self {
        Self { is_uplink_wider: true, ..self }
    }

    /// Returns the same scene with a node that has to learn the origin's capacity.
    #[must_use]
    pub fn without_capacity(self) -> Self {
        Self { is_capacity_set: false, ..self }
    }

    /// Returns the same scene on a public channel, with so many faulty guests beside its viewers. They
    /// all have this fault, or else each of the faults in turn.
    #[must_use]
    pub fn public(self, faulty: usize, fault: Option<Fault>) -> Self {
        Self { are_guests: true, faulty: (faulty, fault), ..self }
    }

    /// Returns the same scene with this percentage of pages. The other viewers have native peers.
    #[must_use]
    pub fn with_pages(self, pages: u64) -> Self {
        Self { pages, ..self }
    }

    /// Returns the same scene with pages that use Espalier in another way.
    #[must_use]
    pub fn with_front_end(self, front_end: FrontEnd) -> Self {
        Self { front_end, ..self }
    }

    /// Returns the same scene with CPUs that are so many times as fast.
    #[must_use]
    pub fn with_speed(self, speed: f64) -> Self {
        Self { speed, ..self }
    }

    /// Returns the same scene with another number of cores, if its pages share a computer.
    #[must_use]
    pub fn with_cores(self, cores: u32) -> Self {
        Self { machine: self.machine.map(|machine| Machine { cores, ..machine }), ..self }
    }

    /// Spreads the pages evenly among the viewers.
    pub(super) fn has_page(&self, viewer: PeerId) -> bool {
        viewer.0 * self.pages % 100 < self.pages
    }

    /// Whether a run takes minutes instead of seconds.
    #[must_use]
    pub fn is_large(&self) -> bool {
        self.homes + self.offices.iter().sum::<usize>() > 100
    }

    /// Whether the origin could not serve all viewers at once.
    #[must_use]
    pub fn has_small_origin(&self) -> bool {
        bps(self.origin_uplink) < self.stream_bps() * self.homes as u64
    }

    /// Returns the stream's bitrate in Mbit/s.
    #[must_use]
    pub fn stream_mbps(&self) -> f64 {
        self.stream_kbit as f64 / 1_000.0
    }

    pub(super) fn has(&self, ingredient: Ingredient) -> bool {
        self.with.contains(&ingredient)
    }

    pub(super) fn stream_bps(&self) -> u64 {
        self.stream_kbit * 1_000
    }
}

/// Converts a rate from Mbit/s to bit/s.
pub(super) fn bps(mbit: u64) -> u64 {
    mbit * 1_000_000
}

/// The viewers in each office of a company.
const COMPANY: [usize; 50] = [
    500, 200, 100, 80, 60, 50, 40, 40, 30, 30, 25, 25, 20, 20, 20, 15, 15, 15, 12, 12, 12, 10, 10,
    10, 10, 9, 9, 9, 8, 8, 8, 8, 7, 7, 7, 7, 6, 6, 6, 6, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5,
];

/// Returns all scenes.
#[must_use]
#[rustfmt::skip]
pub fn scenes() -> Vec<Scene> {
    use Ingredient::{BusyPage, BusyProcessor, Churn, Cookie, ShortVisits, Hiccups, Impatience, Ipv6, Jitter, Ladder, MappedPorts, WebDevices, PhonesOnWifi, MassDeparture, Nats, NoRanges, OpenNats, OwnUpload, Parts, Radio, Unequal, VariableRate};
    let hd = Scene {
        name: "hd", seconds: 90, stream_kbit: 6_000, segment: 2, behind: &[3], recorded: 0, steady: 30, homes: 4, lines: &[(10.0, 50.0)], stay: 90, offices: &[], arrival: 12,
        round_trip_ms: (20, 20), loss_ppm: 0, origin_uplink: 10_000, is_capacity_set: true, is_uplink_wider: false, shares_when_needed: false, consent: 100, office_line: 18, tcp: None, with: &[], are_guests: false, faulty: (0, None),
        apart: None, pages: 0, front_end: FrontEnd::Adapter, machine: None, speed: 1.0,
    };
    let many = Scene { seconds: 150, steady: 60, homes: 30, lines: &[(20.0, 100.0)], arrival: 30, round_trip_ms: (20, 80), ..hd };
    let office = Scene { name: "office", seconds: 70, steady: 40, homes: 4, offices: &[20], arrival: 10, ..many };
    let thousand = Scene {
        name: "thousand", seconds: 300, steady: 120, homes: 1_000, stay: 600, arrival: 60, origin_uplink: 100_000,
        with: &[Nats, OpenNats, Unequal, Churn, Radio, Jitter, VariableRate], ..many
    };
    let homes = Scene { name: "homes", with: &[Nats, Unequal, Churn, Radio, VariableRate], ..many };
    let one_server = Scene { name: "one-server", stream_kbit: 4_500, origin_uplink: 1_000, ..thousand };
    let small_server = Scene { name: "small-server", seconds: 120, steady: 80, homes: 40, origin_uplink: 36, ..one_server };
    let world = Scene {
        name: "world", seconds: 180, stream_kbit: 4_500, are_guests: true, pages: 100,
        with: &[WebDevices, Nats, OpenNats, Unequal, Churn, Radio, Jitter, VariableRate], ..thousand
    };
    let budget = Scene {
        name: "budget", seconds: 150, steady: 80, homes: 60, origin_uplink: 100, shares_when_needed: true,
        with: &[Nats, OpenNats, Unequal, Churn, Radio, Jitter], ..one_server
    };
    let replay = Scene {
        name: "replay", seconds: 660, steady: 0, homes: 500, arrival: 600, stream_kbit: 4_500, behind: &[u64::MAX], recorded: 3_600, ..thousand
    };
    let browsers = Scene {
        name: "browsers-hd", seconds: 58, steady: 28, apart: Some(3), round_trip_ms: (1, 1), tcp: Some(Transport::Cubic), pages: 100,
        with: &[Cookie], machine: Some(Machine { cores: 2, speed: 1.3, playing: 0.105, frame_rate: 15, others: 0.125 }), ..hd
    };
    vec![
        browsers,
        Scene { name: "browsers-wifi", round_trip_ms: (20, 20), with: &[Cookie, Jitter], ..browsers },
        Scene {
            name: "visits", seconds: 120, steady: 0, stream_kbit: 800, homes: 8, stay: 60, apart: Some(2), with: &[ShortVisits, Cookie],
            lines: &[(4.0, 30.0), (0.25, 30.0), (1.0, 30.0), (10.0, 30.0), (0.5, 30.0), (2.0, 30.0), (0.25, 30.0), (1.5, 30.0)],
            machine: Some(Machine { cores: 2, speed: 1.25, playing: 0.034, frame_rate: 5, others: 0.19 }), ..browsers
        },
        Scene { name: "alone-9", seconds: 24, steady: 12, homes: 1, lines: &[(9.0, 9.0)], arrival: 2, ..hd },
        Scene { name: "alone-12", seconds: 24, steady: 12, homes: 1, lines: &[(12.0, 12.0)], arrival: 2, ..hd },
        hd,
        Scene { name: "hd-slow", lines: &[(5.0, 25.0)], ..hd },
        Scene { name: "hd-parts", with: &[Parts], ..hd },
        Scene { name: "hd-parts-lossy", round_trip_ms: (40, 40), loss_ppm: 10_000, tcp: Some(Transport::Bbr), with: &[Parts], ..hd },
        Scene { name: "hd-far-lossy", seconds: 150, round_trip_ms: (80, 80), loss_ppm: 10_000, tcp: Some(Transport::Bbr), ..hd },
        Scene { name: "no-ranges", with: &[NoRanges], ..hd },
        Scene { name: "no-ranges-parts", stream_kbit: 4_500, with: &[NoRanges, Parts], ..hd },
        Scene { name: "low-latency-home", homes: 8, lines: &[(20.0, 80.0)], with: &[Parts], ..hd },
        Scene { name: "wired", seconds: 65, steady: 25, homes: 3, arrival: 9, ..hd },
        Scene { name: "wifi", seconds: 65, steady: 25, homes: 3, arrival: 9, with: &[Jitter], ..hd },
        Scene { name: "busy-page", with: &[BusyPage], ..hd },
        Scene { name: "busy-processor", with: &[BusyProcessor], ..hd },
        Scene { name: "tight", lines: &[(10.0, 50.0), (1.0, 9.0)], ..hd },
        Scene { name: "one-weak", lines: &[(1.0, 50.0), (10.0, 50.0), (10.0, 50.0), (10.0, 50.0)], ..hd },
        Scene { name: "country", homes: 8, lines: &[(20.0, 100.0)], round_trip_ms: (40, 240), loss_ppm: 5_000, tcp: Some(Transport::Bbr), ..hd },
        Scene { name: "house", with: &[OwnUpload], ..hd },
        office,
        Scene { name: "office-wifi", with: &[Jitter], ..office },
        Scene { name: "small-office", seconds: 32, steady: 22, homes: 2, offices: &[6], arrival: 3, ..office },
        Scene { name: "wide-office", homes: 0, offices: &[8], office_line: 200, ..office },
        Scene { name: "family", seconds: 70, steady: 40, homes: 0, offices: &[2], office_line: 25, ..hd },
        Scene { name: "half-leave", seconds: 80, steady: 45, homes: 20, with: &[MassDeparture], ..many },
        Scene { name: "narrow-origin", seconds: 120, steady: 80, homes: 20, arrival: 60, origin_uplink: 20, ..many },
        Scene { name: "outages", homes: 12, with: &[Radio], ..many },
        homes,
        Scene { name: "mapped-ports", with: &[MappedPorts, Nats, Unequal, Churn, Radio, VariableRate], ..homes },
        Scene { name: "homes-behind", behind: &[6], ..homes },
        Scene { name: "long-segments", segment: 6, ..homes },
        Scene { name: "hiccups", homes: 12, with: &[Hiccups], ..many },
        small_server,
        Scene {
            name: "web", behind: &[3, 3, 4, 6], origin_uplink: 100, pages: 100,
            with: &[WebDevices, Ladder, Impatience, Nats, OpenNats, Unequal, Churn, Radio, Jitter, VariableRate], ..small_server
        },
        Scene { name: "ipv6", with: &[Ipv6, Nats, Unequal, Churn, Radio, VariableRate], ..many },
        thousand,
        Scene { name: "two-hundred", seconds: 120, steady: 60, homes: 200, arrival: 30, ..thousand },
        one_server,
        Scene { name: "rewind", behind: &[3, 3, 30], recorded: 120, with: &[Unequal, Radio, VariableRate], ..many },
        Scene { name: "small-replay", seconds: 70, steady: 30, homes: 12, arrival: 24, with: &[Unequal, VariableRate], recorded: 200, ..replay },
        replay,
        world,
        Scene { name: "world-on-wifi", with: &[PhonesOnWifi, WebDevices, Nats, OpenNats, Unequal, Churn, Radio, Jitter, VariableRate], ..world },
        Scene { name: "half-refuse", consent: 50, ..thousand },
        budget,
        Scene { name: "budget-ladder", pages: 100, with: &[WebDevices, PhonesOnWifi, Ladder, Nats, OpenNats, Unequal, Churn, Radio, Jitter], ..budget },
        Scene { name: "website", seconds: 180, steady: 120, are_guests: true, pages: 100, with: &[WebDevices, PhonesOnWifi, Nats, OpenNats, Unequal, Churn, Radio, Jitter], ..budget },
        Scene { name: "home-show", homes: 50, stream_kbit: 2_500, origin_uplink: 20, ..budget },
        Scene { name: "company", seconds: 100, steady: 70, homes: 0, offices: &COMPANY, arrival: 25, ..office },
    ]
}
