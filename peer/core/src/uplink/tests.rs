//! Tests the controller on a simulated line.

use std::collections::VecDeque;

use super::*;

const MS: Duration = Duration::from_millis(1);
const MBIT: u64 = 1_000_000;

/// A peer that has data to send, and its line.
struct Line {
    uplink: Uplink,
    neighbour: Uplink,
    carries_bps: u64,
    shortest: Windowed<i32>,
    now: Duration,
    /// What waits in the router, in bits.
    queue: u64,
    /// What other programs of the household keep in the router's queue, in bits.
    others: u64,
    /// For how long in each two seconds the neighbour's computer answers no ping.
    busy: Duration,
    /// Whether the neighbour reads from the CDN in that time.
    reads: bool,
    /// For how long in each two seconds a segment arrives at 50 Mbit/s.
    download: Duration,
    /// Whether pings are delayed as between two homes with Wi-Fi.
    has_wifi: bool,
    /// Whether both computers are so busy that pings wait for their processors.
    has_full_processors: bool,
    /// The usual round trip, if the peer has several neighbours.
    rtt: Option<Duration>,
    /// The bytes to send in each period, and what is left of them.
    segment: u64,
    unsent: u64,
    period_ms: u64,
    pongs: VecDeque<(Duration, u64)>,
    /// The step in which the way back varies.
    jitter: Duration,
    /// How many messages the router had no room for.
    overflows: u32,
    sent_bits: u64,
    probes: u32,
}

impl Line {
    fn new(is_limited: bool, offer_bps: u64, carries_bps: u64) -> Self {
        let mut uplink = Uplink::new(is_limited);
        uplink.offer(offer_bps, Duration::ZERO);
        Self {
            uplink,
            neighbour: Uplink::new(false),
            carries_bps,
            shortest: Windowed::new(Duration::from_secs(30)),
            now: Duration::ZERO,
            queue: 0,
            others: 0,
            busy: Duration::ZERO,
            reads: false,
            download: Duration::ZERO,
            has_wifi: false,
            has_full_processors: false,
            rtt: None,
            segment: u64::MAX,
            unsent: 0,
            period_ms: 2_000,
            pongs: VecDeque::new(),
            jitter: 10 * MS,
            overflows: 0,
            sent_bits: 0,
            probes: 0,
        }
    }

    /// How long data waits in the router.
    fn wait(&self) -> Duration {
        Duration::from_micros((self.queue + self.others) * MBIT / self.carries_bps)
    }

    /// How long a ping waits for the neighbour's computer.
    fn lateness(&self) -> Duration {
        let is_busy = self.now.as_millis() % 2_000 < self.busy.as_millis();
        let wifi = [2, 9, 4, 18, 1, 3, 12, 7, 1, 40, 5, 2, 6][self.probes as usize % 13];
        let threads = [0, 70, 35, 160, 45, 90, 20, 240, 60, 110, 40][self.probes as usize % 11];
        let neighbour = (60 + self.probes * 37 % 90) * u32::from(is_busy);
        (neighbour
            + wifi * u32::from(self.has_wifi)
            + threads * u32::from(self.has_full_processors))
            * MS
    }

    /// Makes the timers of both peers 15 ms late, and their pings much later.
    fn fill_processors(&mut self) {
        self.has_full_processors = true;
        (0..100).for_each(|turn| self.uplink.lag.on_timer(15 * MS, 200 * MS * turn));
        self.neighbour.lag = self.uplink.lag;
    }

    /// Puts data into the router's queue, which has room for 200 ms.
    fn pass(&mut self, bits: u64) {
        let room = (self.carries_bps / 5).saturating_sub(self.others);
        self.overflows += u32::from(self.queue + bits > room);
        self.queue = (self.queue + bits).min(room);
    }

    /// Sends for so many seconds. Returns the longest wait in the router.
    fn send(&mut self, seconds: u64) -> Duration {
        let mut longest = Duration::ZERO;
        for _ in 0..seconds * 1_000 {
            self.now += MS;
            self.queue = self.queue.saturating_sub(self.carries_bps / 1_000);
            while let Some((_, nonce)) = self.pongs.pop_front_if(|(at, _)| *at <= self.now) {
                self.uplink.on_pong(nonce, &mut self.shortest, self.now);
            }
            if self.now.as_millis() % u128::from(self.period_ms) == 1 {
                self.unsent = self.segment;
            }
            if self.now.as_millis() % 2_000 < self.download.as_millis() {
                self.uplink.read(6_250, self.now);
                self.pass(2_000);
            }
            self.uplink.forget_waiting();
            while self.unsent > 0 && (self.uplink.is_ready(self.now) || self.uplink.is_paused()) {
                if self.uplink.wants_ping(self.now) {
                    let nonce = self.uplink.ping(self.rtt, self.now);
                    let there = self.now + 10 * MS + self.wait() + self.lateness();
                    // The child's clock is another one, and the way back is never the same.
                    let clock = there + Duration::from_secs(7_000);
                    let back = there + 10 * MS + self.jitter * (self.probes % 9);
                    if self.reads && !self.lateness().is_zero() {
                        self.neighbour.read(1, clock);
                    }
                    self.pongs.push_back((back, self.neighbour.answer(nonce, clock)));
                    self.probes += 1;
                }
                if self.uplink.is_paused() {
                    break;
                }
                let length = self.uplink.fragment() as u64;
                self.uplink.take(length, self.now);
                self.unsent = self.unsent.saturating_sub(length);
                self.pass(wire_cost(length) * 8);
                self.sent_bits += wire_cost(length) * 8;
            }
            longest = longest.max(self.wait());
        }
        longest
    }
}

#[test]
fn the_line_is_used_and_others_wait_for_little_more_than_one_message() {
    for carries in [1, 2, 5, 10, 40, 100] {
        let mut line = Line::new(false, 3 * MBIT, carries * MBIT);
        line.send(12);
        line.sent_bits = 0;
        let longest = line.send(20);
        let used = line.sent_bits / (20 * carries * 10_000);
        assert!((85..=102).contains(&used), "{used} % of {carries} Mbit/s");
        // On slow lines, a message takes longer.
        let most = 45 * MS + 100 * MS / u32::try_from(carries).unwrap();
        assert!(longest < most, "{longest:?} at {carries} Mbit/s");
        let spare = line.uplink.spare_bps() * 100 / (carries * MBIT);
        assert!((90..=99).contains(&spare), "{spare} % at {carries} Mbit/s");
    }
}

#[test]
fn an_upload_of_the_viewers_own_gets_most_of_the_line_within_two_seconds() {
    let mut line = Line::new(false, 3 * MBIT, 10 * MBIT);
    line.send(20);
    // It fills a queue of 150 ms.
    line.others = 1_500_000;
    line.send(2);
    assert!(line.uplink.rate_bps < 2_500_000, "{}", line.uplink.rate_bps);
    line.send(10);
    assert!(line.uplink.rate_bps < 500_000, "{}", line.uplink.rate_bps);
    line.others = 0;
    line.send(20);
    assert!(line.uplink.rate_bps > 8 * MBIT, "{}", line.uplink.rate_bps);
}

#[test]
fn the_delays_of_wifi_are_no_queue_and_hide_none() {
    let mut line = Line::new(false, 3 * MBIT, 10 * MBIT);
    line.has_wifi = true;
    line.send(40);
    assert!(line.uplink.spare_bps() > 8 * MBIT, "{}", line.uplink.spare_bps());
    line.others = 1_500_000;
    line.send(2);
    assert!(line.uplink.rate_bps < 2_500_000, "{}", line.uplink.rate_bps);
}

#[test]
fn a_neighbour_that_is_busy_with_each_segment_does_not_make_the_line_look_slow() {
    let mut line = Line::new(false, 3 * MBIT, 10 * MBIT);
    line.send(12);
    line.busy = 800 * MS;
    line.sent_bits = 0;
    line.send(40);
    let spare = line.uplink.spare_bps();
    assert!(spare > 8 * MBIT, "{spare}");
    assert!(line.sent_bits > 40 * 6 * MBIT, "{}", line.sent_bits / 40);
}

#[test]
fn a_full_processor_makes_a_line_look_neither_slow_nor_fast() {
    for carries in [1, 4, 10] {
        let mut line = Line::new(false, 3 * MBIT, carries * MBIT);
        line.fill_processors();
        line.send(20);
        line.sent_bits = 0;
        line.send(20);
        let used = line.sent_bits / (20 * carries * 10_000);
        let spare = line.uplink.spare_bps() * 100 / (carries * MBIT);
        assert!((70..=105).contains(&used), "{used} % of {carries} Mbit/s");
        assert!((70..=120).contains(&spare), "{spare} % at {carries} Mbit/s");
    }
}

#[test]
fn a_loaded_device_claims_what_it_has_sent_and_tries_again_after_a_minute() {
    let [punctual, mut loaded] = [false, true].map(|is_loaded| {
        let mut line = Line::new(false, 3 * MBIT, MBIT / 4);
        if is_loaded {
            line.fill_processors();
        }
        let mut uplink = line.uplink;
        (uplink.has_queued, uplink.used_at) = (true, Some(Duration::ZERO));
        for turn in 1..=10 {
            uplink.is_held = true;
            uplink.take(8_000, 250 * MS * turn);
        }
        uplink
    });
    assert_eq!([punctual.spare_bps(), loaded.spare_bps()], [2_625_000, 375_000]);
    (1..=2).for_each(|turn| loaded.tend(LINE_MEMORY * turn));
    assert_eq!(loaded.spare_bps(), 2_625_000);
}

#[test]
fn an_upload_of_the_viewers_own_is_noticed_on_a_full_processor() {
    let mut line = Line::new(false, 3 * MBIT, 10 * MBIT);
    line.fill_processors();
    line.send(20);
    line.others = 1_500_000;
    line.send(5);
    assert!(line.uplink.rate_bps < 2_500_000, "{}", line.uplink.rate_bps);
}

#[test]
fn a_neighbour_that_reads_from_the_cdn_whenever_data_is_sent_does_not_either() {
    let mut line = Line::new(false, 3 * MBIT, 10 * MBIT);
    line.send(12);
    (line.busy, line.reads, line.segment) = (1_500 * MS, true, 400_000);
    line.send(40);
    let spare = line.uplink.spare_bps();
    assert!(spare > 7 * MBIT, "{spare}");
}

#[test]
fn a_line_that_is_used_for_a_part_of_each_segment_does_not_look_faster_than_it_is() {
    let mut line = Line::new(false, 3 * MBIT, 2 * MBIT);
    line.segment = 150_000;
    line.send(30);
    let longest = line.send(30);
    let spare = line.uplink.spare_bps();
    assert!((1_700_000..2_100_000).contains(&spare), "{spare}");
    assert!(longest < 100 * MS, "{longest:?}");
}

#[test]
fn bursts_that_end_before_the_next_ping_do_not_make_a_line_look_faster_than_it_is() {
    for period_ms in [100, 250, 500, 1_000, 2_000] {
        for used_mbit in 1..=4 {
            let mut line = Line::new(false, 3 * MBIT, 5 * MBIT);
            (line.period_ms, line.segment) = (period_ms, used_mbit * period_ms * 125);
            line.send(30);
            let longest = line.send(30);
            let spare = line.uplink.spare_bps() * 100 / (5 * MBIT);
            let case = format!("{used_mbit} Mbit/s in bursts every {period_ms} ms");
            assert!((70..105).contains(&spare), "{spare} % with {case}");
            assert!(longest < 55 * MS, "{longest:?} with {case}");
        }
    }
}

#[test]
fn acknowledgements_for_a_segment_from_the_cdn_make_no_queue() {
    let mut line = Line::new(false, 3 * MBIT, 10 * MBIT);
    line.download = 400 * MS;
    line.send(12);
    let longest = line.send(40);
    assert!(longest < 55 * MS, "{longest:?}");
}

#[test]
fn idle_links_are_pinged_in_turn_and_the_others_only_if_the_only_one_was_late() {
    for (in_flight, waited_ms, expected) in [
        ([0, 9_000, 300], 0, "acac"),
        ([0, 9_000, 300], 50, "acac"),
        ([0, 9_000, 9_000], 0, "aaaa"),
        ([0, 9_000, 9_000], 50, "abca"),
        ([9_000, 8_000, 9_000], 0, "bbbb"),
        ([9_000, 8_000, 9_000], 50, "abca"),
    ] {
        let mut uplink = Uplink::new(false);
        let neighbours: Vec<_> = "abc".chars().zip(in_flight).collect();
        let next = |_| {
            uplink.waits[0] = waited_ms * MS;
            let turn = uplink.turn(&neighbours);
            uplink.probe(Duration::ZERO);
            turn.unwrap()
        };
        assert_eq!((0..4).map(next).collect::<String>(), expected);
    }
}

#[test]
fn a_limit_that_the_viewer_has_set_is_kept() {
    let mut line = Line::new(true, 4 * MBIT, 100 * MBIT);
    line.send(10);
    assert_eq!(line.uplink.spare_bps(), 4 * MBIT);
    assert!(line.sent_bits <= 41 * MBIT, "{}", line.sent_bits);
    line.uplink.offer(0, line.now);
    line.sent_bits = 0;
    line.send(1);
    assert!(line.sent_bits < MBIT / 2, "{}", line.sent_bits);
}

#[test]
fn a_line_that_was_busy_is_tried_again_after_a_while_without_data() {
    let mut line = Line::new(false, 3 * MBIT, 10 * MBIT);
    line.send(1);
    line.others = 1_500_000;
    line.send(20);
    line.uplink.tend(line.now + 29 * Duration::from_secs(1));
    assert!(line.uplink.rate_bps < 500_000, "{}", line.uplink.rate_bps);
    line.uplink.tend(line.now + 31 * Duration::from_secs(1));
    assert_eq!(line.uplink.rate_bps, 3 * MBIT);
}

#[test]
fn a_message_takes_the_uplink_for_30_ms_or_is_an_eighth_of_a_chunk() {
    for (mbit, length) in
        [(1, 7_680), (5, 15_360), (10, 30_720), (16, 30_720), (17, 61_440), (1_000, 61_440)]
    {
        let line = Line::new(true, mbit * MBIT, MBIT);
        assert_eq!(line.uplink.fragment(), length, "{mbit} Mbit/s");
    }
}

#[test]
fn a_fast_line_is_found_within_three_seconds() {
    let mut line = Line::new(false, 3 * MBIT, 70 * MBIT);
    line.send(3);
    assert!(line.uplink.spare_bps() > 30 * MBIT, "{}", line.uplink.spare_bps());
}

#[test]
fn a_line_with_a_slow_download_begins_slowly_and_still_finds_a_fast_uplink() {
    let mut line = Line::new(false, 3 * MBIT, 10 * MBIT);
    line.uplink.begin(12 * MBIT, Duration::ZERO);
    assert_eq!(line.uplink.rate_bps, MBIT);
    line.send(5);
    assert!(line.uplink.spare_bps() > 8 * MBIT, "{}", line.uplink.spare_bps());
}

#[test]
fn a_start_that_was_disturbed_is_repeated_once() {
    let mut line = Line::new(false, 3 * MBIT, 10 * MBIT);
    line.uplink.begin(12 * MBIT, Duration::ZERO);
    for is_repeated in [true, false] {
        line.others = 6 * MBIT;
        line.send(12);
        line.others = 0;
        line.uplink.tend(line.now);
        assert!(line.uplink.spare_bps() < MBIT / 2, "{}", line.uplink.spare_bps());
        line.now += REPORTED_OVER;
        line.pongs.clear();
        line.uplink.tend(line.now);
        assert_eq!(line.uplink.spare_bps() == 3 * MBIT, is_repeated);
    }
}

#[test]
fn a_stream_without_stripes_is_claimed_until_the_line_proves_slower() {
    for (is_limited, carries, at_first, later) in
        [(false, 20, 9, 17..20), (false, 5, 9, 4..5), (true, 20, 3, 3..4)]
    {
        let mut line = Line::new(is_limited, 3 * MBIT, carries * MBIT);
        line.uplink.need(9 * MBIT, line.now);
        assert_eq!(line.uplink.spare_bps(), at_first * MBIT);
        line.send(20);
        line.uplink.need(10 * MBIT, line.now);
        assert!(later.contains(&(line.uplink.spare_bps() / MBIT)), "{}", line.uplink.spare_bps());
    }
}

#[test]
fn a_peer_that_passes_on_only_sound_keeps_its_rate_or_regains_it() {
    let mut line = Line::new(false, 3 * MBIT, 10 * MBIT);
    (line.period_ms, line.segment, line.has_wifi) = (500, 1, true);
    line.send(60);
    assert_eq!(line.uplink.rate_bps, 3 * MBIT);
    line.uplink.set_rate(MBIT, line.now);
    line.uplink.tend(line.now);
    assert_eq!(line.uplink.rate_bps, 2 * MBIT);
}

/// Sends on a line whose rate changes each second, with a mean of 10 Mbit/s.
fn varying_line(rtt: Option<Duration>) -> Line {
    let mut line = Line::new(false, 3 * MBIT, 10 * MBIT);
    (line.rtt, line.jitter) = (rtt, Duration::ZERO);
    line.send(12);
    for mbit in [12, 16, 6, 10, 14, 14, 5, 7, 10, 6].repeat(4) {
        line.carries_bps = mbit * MBIT;
        line.send(1);
    }
    line
}

#[test]
fn a_line_that_slows_down_at_once_hardly_overflows_and_counts_with_its_mean() {
    let [without_pauses, line] = [None, Some(20 * MS)].map(varying_line);
    assert!(
        line.overflows * 4 < without_pauses.overflows,
        "{} of {}",
        line.overflows,
        without_pauses.overflows
    );
    let spare = line.uplink.spare_bps();
    assert!((7 * MBIT..10 * MBIT).contains(&spare), "{spare}");
}

#[test]
fn the_rate_falls_while_a_standing_queue_makes_all_answers_overdue() {
    let mut line = varying_line(Some(20 * MS));
    line.others = line.carries_bps * 15 / 100;
    line.send(15);
    assert!(line.uplink.spare_bps() < MBIT / 2, "{}", line.uplink.spare_bps());
    line.others = 0;
    line.send(20);
    assert!(line.uplink.rate_bps > 5 * MBIT, "{}", line.uplink.rate_bps);
}

#[test]
fn waits_for_the_processor_are_no_queue() {
    let rates = [Duration::ZERO, 30 * MS].map(|noted| {
        let mut line = Line::new(true, 4 * MBIT, 100 * MBIT);
        line.send(2);
        // From now on, each ping takes 25 ms longer.
        line.others = 100 * MBIT / 40;
        line.uplink.note_scheduling(noted, line.now);
        line.send(3);
        line.uplink.rate_bps
    });
    assert!(rates[0] < 2 * MBIT && rates[1] == 4 * MBIT, "{rates:?}");
}
