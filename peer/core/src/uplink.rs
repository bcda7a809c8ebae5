//! Learns how fast the uplink may send, and paces what is sent to children.
//!
//! The uplink also carries what else the viewer's household sends. The engine therefore notices its
//! own queue before packets are lost, like LEDBAT (RFC 6817): it pings a neighbour directly before
//! it sends a message. An uplink that keeps up is empty at that time. After a pause, any uplink is
//! empty, so a ping waits for a message that the pacer has held back. The answer has the time at
//! which the ping arrived, on the neighbour's clock. So a later arrival than the earliest one,
//! compared with the time of sending, shows how long data waits. The rate then changes:
//!
//! | how long data waits | effect on the rate |
//! |---|---|
//! | up to [`TARGET`], at the last two pings | returns to what the uplink has carried lately, and rises by up to 6 % ([more](FIRST_RISE) at first) if data waits for the pacer and the rate is [in use](IN_USE) |
//! | longer | falls by 10 %, but not below what the uplink has carried lately |
//! | longer, at the last [`PROBES`] pings | falls by 10 % for each [`TARGET`] of the shortest wait, by half at most, unless the newest of them waited least |
//! | longer than [`PROBE_INTERVAL`], at the last two pings | falls to a quarter |
//!
//! Until the uplink has been full once, the second row does not apply, and each punctual ping brings the
//! whole rise. An audience that arrives quickly needs its uplinks before the server's line is full.
//!
//! Wi-Fi delays pings too. Two published methods tell such noise from a standing queue. The table
//! uses the shortest of several waits, as LEDBAT++ does. And the threshold adapts to the noise, as in
//! Google Congestion Control (GCC): it rises to three times [`TARGET`] while more than about one ping
//! in eight is late in a way that no queue explains, or while pings of the idle uplink are late too.
//!
//! The table needs a second to react, and the rate of Wi-Fi can halve at once. The queue would
//! overflow, and each link that loses its last packets would stop for a second. So further pings go
//! between these *probes*, and nothing is sent while [an answer is overdue](Unanswered). For the same
//! reason, the peer reports [its mean rate](Throughput) if that is far below its best one.
//!
//! An upload of the viewer's own, which fills the queue, gets most of the line.
//!
//! A ping is also late if the neighbour's computer is busy, or a segment waits in its downlink. A
//! punctual one, however, proves that the uplink is free. So the neighbours are pinged in turn, and
//! a single punctual answer ends a fall. All roots of a stream read from the CDN at the same time,
//! though. So an answer says whether the neighbour does, and then does not count if it is late.
//!
//! A busy device sends its pings late, and a busy neighbour reads them late. So the [slack](Lag::slack)
//! is taken out of each wait, and a neighbour that lags says so as one that reads does. The slack might hide a
//! queue, so a wait that needs more than half of it raises no rate. With slack, bursts and messages are larger and
//! pings rarer: fine pacing would cost processor time, and the processor would undo it.
//!
//! What the peer receives takes a part of the uplink too, for acknowledgements. A segment that the
//! CDN sends at 50 Mbit/s takes 2 Mbit/s. The pacer counts this, because pings would show it too late.
//!
//! This module does not decide what is sent, or to which child.

mod noise;
mod nonce;
mod throughput;
mod unanswered;

use core::time::Duration;

use espalier_media::CHUNK_SIZE;

use self::noise::Noise;
pub(crate) use self::nonce::timed;
use self::nonce::{TIMED, clock, halves, note_way, says_reading};
use self::throughput::Throughput;
use self::unanswered::Unanswered;
use crate::backlog::BEHIND;
use crate::lag::Lag;
use crate::liveness::SILENT_AFTER;
use crate::pacer::TokenBucket;
use crate::timing::LINE_MEMORY;
use crate::windowed::Windowed;

/// How long data may wait in the uplink's queue.
const TARGET: Duration = Duration::from_millis(6);
/// How many pings must have waited before the rate falls.
const PROBES: usize = 4;
/// The longest time between two pings while data waits.
const PING_INTERVAL: Duration = Duration::from_millis(100);
/// The time between two probes. It is half as long after one that has waited.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// After so many of these intervals, a ping is also sent after a pause.
const OVERDUE: u32 = 3;
/// The changes of the rate per mille: the highest rise, the fall for each [`TARGET`], and the
/// deepest fall.
const RISE: u64 = 60;
const FALL: u64 = 100;
const DEEPEST_FALL: u64 = 500;
/// The highest rise until the uplink has been full, if half of the rate is in use.
const FIRST_RISE: u64 = 200;
/// The same if the answer took less than [`TARGET`], as in a LAN. On a longer path, the transport's
/// congestion window would hide a queue for too long.
const NEAR_RISE: u64 = 500;
/// The rate rises only if one part in so many was used since the last ping. A ping after a pause
/// finds no queue, however slow the line is.
const IN_USE: u64 = 3;
/// The rate in bit/s to begin with if the line is not known. Hardly any line carries less.
const FIRST: u64 = 3_000_000;
/// Home lines download up to so many times as fast as they upload.
const ASYMMETRY: u64 = 12;
/// The rate does not fall below this one in bit/s, so that pings still show when the line is free.
const LOWEST: u64 = 256_000;
/// The best rates of at least this long count in the report. The rate rises and falls a little all
/// the time.
const REPORTED_OVER: Duration = Duration::from_secs(5);
/// What the uplink has carried counts for at least this long, which is more than a segment.
const CARRIED_OVER: Duration = Duration::from_secs(3);
/// How long a message occupies the uplink at most. Other traffic of the household waits as long.
const LONGEST_MESSAGE: Duration = Duration::from_millis(30);
/// The largest number of messages for a chunk.
const MOST_FRAGMENTS: u64 = 8;
/// The size of the pacer's burst, as time on the uplink. Timers are accurate to about a millisecond.
/// Without a burst, a fast uplink would wait for a timer after every message.
const AT_ONCE: Duration = Duration::from_millis(5);

/// With so many bytes in flight, a link still sends a ping at once: SCTP's window is never smaller.
const IDLE: u64 = 2_400;

/// For so many received bytes, about one byte of acknowledgements is sent, by TCP as by SCTP.
const ACKNOWLEDGED: u64 = 25;

/// For this long after data from the CDN, or to a child, a ping may have waited behind it.
const READING: Duration = Duration::from_millis(100);

/// A ping that measures the queue.
#[derive(Debug, Clone, Copy)]
struct Probe {
    number: u32,
    at: Duration,
    /// The bytes that were sent since the ping before, and the time since that one.
    bytes: u64,
    span: Duration,
}

/// The pace of everything that a peer sends to its children.
#[derive(Debug)]
pub(crate) struct Uplink {
    pacer: TokenBucket,
    /// The upload that the peer has offered. It is the highest rate if the viewer has set it.
    offer_bps: u64,
    is_limited: bool,
    /// The rate below which this peer can serve nobody; 0 if the stream has stripes.
    needed_bps: u64,
    rate_bps: u64,
    best_bps: Windowed<u64>,
    /// The highest rate at which data has passed the uplink between two pings.
    carried_bps: Windowed<u64>,
    /// The highest such rate ever without a queue.
    proven_bps: u64,
    /// The bytes that were sent since the last ping.
    sent: u64,
    /// When the last message was sent, and the bytes that were received since then.
    sent_at: Duration,
    received: u64,
    /// When data from the CDN arrived last.
    read_at: Option<Duration>,
    /// Whether the rate is still rising to [the first one](Self::first_bps).
    is_cautious: bool,
    /// When to begin a second time; [`Duration::MAX`] once that was done.
    restart_at: Option<Duration>,
    /// Whether a ping has ever waited.
    has_queued: bool,
    /// Whether [`PROBES`] pings in a row have ever waited, or two for much longer than the noise.
    was_full: bool,
    /// How long data waited at the last pings, the newest first.
    waits: [Duration; PROBES],
    noise: Noise,
    /// How late the engine's timers are.
    pub(crate) lag: Lag,
    /// How long the transport has lately waited for a processor.
    scheduling: Windowed<Duration>,
    /// The last ping that was not answered.
    probe: Option<Probe>,
    probes: u32,
    probed_at: Option<Duration>,
    /// The number of pings, probes included, and when the next one is due.
    pings: u32,
    next_ping: Duration,
    unanswered: Unanswered,
    /// While an answer is overdue: when to ping another neighbour.
    paused_until: Option<Duration>,
    /// What the uplink has carried since it was full for the first time.
    throughput: Throughput,
    /// When the rate was last in use, or was raised for another try.
    used_at: Option<Duration>,
    /// Whether data has waited for the pacer since the last answer.
    has_waited: bool,
    /// Whether data waits for the pacer now.
    waits_now: bool,
    /// Whether the pacer has held back the next message.
    is_held: bool,
}

impl Uplink {
    /// Creates an uplink that sends nothing until [`Self::offer`] is called. If `is_limited`, the
    /// rate never exceeds the offer.
    pub(crate) fn new(is_limited: bool) -> Self {
        Self {
            pacer: TokenBucket::new(0, 0, Duration::ZERO),
            offer_bps: 0,
            is_limited,
            needed_bps: 0,
            rate_bps: 0,
            best_bps: Windowed::new(REPORTED_OVER),
            carried_bps: Windowed::new(CARRIED_OVER),
            proven_bps: 0,
            sent: 0,
            sent_at: Duration::ZERO,
            received: 0,
            read_at: None,
            has_queued: false,
            was_full: false,
            is_cautious: false,
            restart_at: None,
            waits: [Duration::ZERO; PROBES],
            noise: Noise::default(),
            lag: Lag::default(),
            scheduling: Windowed::new(SILENT_AFTER),
            probe: None,
            probes: 0,
            probed_at: None,
            pings: 0,
            next_ping: Duration::ZERO,
            unanswered: Unanswered::default(),
            paused_until: None,
            throughput: Throughput::default(),
            used_at: None,
            has_waited: false,
            waits_now: false,
            is_held: false,
        }
    }

    /// Sets the upload that the peer has offered to the orchestrator, in wire bit/s.
    pub(crate) fn offer(&mut self, offer_bps: u64, now: Duration) {
        if offer_bps != self.offer_bps {
            self.offer_bps = offer_bps;
            self.set_rate(self.first_bps(), now);
        }
    }

    /// Returns the rate to begin with. A viewer who has set a limit probably knows the line.
    fn first_bps(&self) -> u64 {
        if self.is_limited || self.offer_bps == 0 {
            return self.offer_bps;
        }
        self.offer_bps.min(FIRST).max(self.needed_bps)
    }

    /// Sets the rate that one child needs. The uplink claims it until pings show that the line is slower.
    /// Otherwise it would never get a child with which to find that out.
    pub(crate) fn need(&mut self, needed_bps: u64, now: Duration) {
        let (before, is_untried) = (self.first_bps(), self.needed_bps == 0 || !self.has_queued);
        self.needed_bps = needed_bps;
        if is_untried && self.first_bps() > before.max(self.rate_bps) {
            self.begin_again(now);
        } else if self.is_cautious && self.first_bps() < before {
            self.best_bps = Windowed::new(REPORTED_OVER);
            self.set_rate(self.rate_bps, now);
        }
    }

    /// Lets a narrow line begin below [`FIRST`]. Too much data in its uplink would delay its download.
    pub(crate) fn begin(&mut self, download_bps: u64, now: Duration) {
        if self.probed_at.is_none() && !self.is_limited && download_bps / ASYMMETRY < self.rate_bps
        {
            self.is_cautious = true;
            self.set_rate((download_bps / ASYMMETRY).max(FIRST / 4), now);
        }
    }

    fn set_rate(&mut self, rate_bps: u64, now: Duration) {
        let most = if self.is_limited || self.offer_bps == 0 { self.offer_bps } else { u64::MAX };
        self.rate_bps = rate_bps.max(LOWEST).min(most);
        let at_once = AT_ONCE + (self.lag.usual().min(TARGET) * 2).max(self.lag.slack() / 2);
        let at_once = u128::from(self.rate_bps) * at_once.as_millis() / 8_000;
        let burst = u64::try_from(at_once).unwrap_or(u64::MAX);
        if self.pacer.rate_bps() == 0 {
            self.pacer = TokenBucket::new(self.rate_bps, burst, now);
        } else {
            self.pacer.configure(self.rate_bps, burst, now);
        }
        let rate_bps = if self.is_cautious { self.first_bps() } else { self.rate_bps };
        self.best_bps.note(rate_bps, now, u64::max);
    }

    /// Returns the rate that the uplink can spare, in wire bit/s. Once data has waited, it is an eighth
    /// below the best rate, which is a little more than the line carries. A line that varies
    /// counts with its mean. That changes slowly, so it takes at most half of the best rate away.
    /// On a loaded device, the mean is the only good measure: the slack lets the rate stay far above a slow line's.
    pub(crate) fn spare_bps(&self) -> u64 {
        let best = self.best_bps.best(u64::max).unwrap_or(self.rate_bps);
        let is_at_limit = self.is_limited && best == self.offer_bps;
        let mean = self.throughput.bps().map_or(best, |bps| bps + bps / 20);
        let least = best / if self.lag.is_loaded() { 8 } else { 2 };
        if self.has_queued && !is_at_limit { mean.max(least).min(best / 8 * 7) } else { best }
    }

    /// Returns whether the uplink sends a chunk soon enough to help a neighbour.
    pub(crate) fn has_spare(&self) -> bool {
        self.spare_bps() >= FIRST / 3
    }

    /// Returns whether data has lately waited even at the lowest rate.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.has_queued && self.best_bps.best(u64::max) == Some(LOWEST)
    }

    /// Returns whether the uplink may be one of the slowest.
    pub(crate) fn is_slow(&self) -> bool {
        self.rate_bps <= FIRST
    }

    /// Returns whether the uplink has yet to show that it carries more than acknowledgements.
    pub(crate) fn is_unproven(&self) -> bool {
        self.is_slow() && self.proven_bps < FIRST / 3
    }

    /// Returns how many bytes a link needs in flight at this rate. They cannot be cancelled any more.
    pub(crate) fn most_in_flight(&self) -> u64 {
        (self.rate_bps / 8 / 5).max(BEHIND * 3 / 2)
    }

    /// Returns the size of the messages into which chunks are divided. Large ones cost less
    /// processor time, but other traffic has to wait for them.
    pub(crate) fn fragment(&self) -> usize {
        let chunk = CHUNK_SIZE as u64 * 8 * 1_000;
        let most = LONGEST_MESSAGE.max(self.lag.slack() / 2).as_millis();
        let most = u64::try_from(most).unwrap_or(u64::MAX);
        let fitting = self.rate_bps.saturating_mul(most).max(1);
        let fragments = chunk.div_ceil(fitting).clamp(1, MOST_FRAGMENTS);
        CHUNK_SIZE.div_ceil(usize::try_from(fragments).unwrap_or(1))
    }

    /// Returns whether a message may be sent now.
    pub(crate) fn is_ready(&mut self, now: Duration) -> bool {
        let next_ping = if now < self.next_ping { self.next_ping } else { now + PING_INTERVAL };
        self.paused_until = self.unanswered.has_overdue(now).then_some(next_ping);
        let is_ready = self.pacer.is_ready(now) && !self.is_paused();
        self.waits_now = !is_ready;
        self.has_waited |= !is_ready;
        self.is_held |= !is_ready;
        is_ready
    }

    /// Returns whether a message waits for the answer to a ping.
    pub(crate) fn is_paused(&self) -> bool {
        self.paused_until.is_some()
    }

    /// Forgets that a message waited, because it may have been cancelled.
    pub(crate) fn forget_waiting(&mut self) {
        self.waits_now = false;
    }

    /// Returns when a message that waits can be sent.
    pub(crate) fn ready_at(&self) -> Option<Duration> {
        self.paused_until.or(self.pacer.ready_at()).filter(|_| self.waits_now)
    }

    /// Records that media have arrived. Their acknowledgements do not count against a viewer's limit.
    pub(crate) fn receive(&mut self, length: u64) {
        if !self.is_limited || self.rate_bps < self.offer_bps {
            self.received += length;
        }
    }

    /// Records that media have arrived from the CDN.
    pub(crate) fn read(&mut self, length: u64, now: Duration) {
        self.read_at = Some(now);
        self.receive(length);
    }

    /// Records that a message of this length is sent, and the acknowledgements before it. Those that
    /// exceed a third of the message are from a pause, and have left the uplink.
    pub(crate) fn take(&mut self, length: u64, now: Duration) {
        let acknowledgements = core::mem::take(&mut self.received) / ACKNOWLEDGED;
        let bytes = wire_cost(length) + acknowledgements.min(length / 3);
        self.pacer.take(bytes, now);
        self.sent += bytes;
        let pause = now.saturating_sub(core::mem::replace(&mut self.sent_at, now));
        if self.was_full || self.has_queued && self.lag.is_loaded() {
            self.throughput.note(bytes, self.is_held, pause);
        }
        self.is_held = false;
    }

    /// Returns whether a neighbour should be pinged before the next message.
    pub(crate) fn wants_ping(&self, now: Duration) -> bool {
        self.wants_probe(now) || self.is_held && now >= self.next_ping
    }

    fn wants_probe(&self, now: Duration) -> bool {
        let has_waited = self.waits[0] > TARGET;
        let interval = if has_waited { PROBE_INTERVAL / 2 } else { PROBE_INTERVAL };
        let is_due = |at: Duration| now >= at + interval * if self.is_held { 1 } else { OVERDUE };
        let is_lost = |probe: Probe| now >= probe.at + SILENT_AFTER;
        self.probed_at.is_none_or(is_due) && self.probe.is_none_or(is_lost)
    }

    /// Returns which of the neighbours gets the next ping. Each comes with the bytes in flight to it.
    /// On a slow link a ping waits behind these, so the idle links take turns, or else the one with
    /// the least is asked. If that is only one, the others are asked too after a late answer, because
    /// its neighbour may be busy.
    pub(crate) fn turn<T: Copy>(&self, neighbours: &[(T, u64)]) -> Option<T> {
        let most = neighbours.iter().map(|it| it.1).min()?.max(IDLE);
        let idle: Vec<_> = neighbours.iter().filter(|it| it.1 <= most).copied().collect();
        let is_enough = idle.len() > usize::from(self.waits[0] > TARGET || self.is_paused());
        let among = if is_enough { &idle } else { neighbours };
        let further = self.unanswered.count().saturating_sub(usize::from(self.probe.is_some()));
        let turn = (self.probes as usize).wrapping_add(further).checked_rem(among.len())?;
        among.get(turn).map(|(neighbour, _)| *neighbour)
    }

    /// Returns the nonce of a ping that is sent now, on a link with this round trip. Without one,
    /// or if a fast uplink has never had a queue, no data waits for the answer.
    pub(crate) fn ping(&mut self, rtt: Option<Duration>, now: Duration) -> u64 {
        self.pings = self.pings.wrapping_add(1);
        self.next_ping = now + PING_INTERVAL + self.lag.slack() * 4;
        // The numbers of probes rise, and those of the other pings fall.
        let number = if self.wants_probe(now) { self.probe(now) } else { !self.pings };
        if let Some(rtt) = rtt.filter(|_| self.has_queued || self.is_slow()) {
            self.unanswered.add(number, now + rtt + self.lag.usual().max(self.lag.slack()) * 2);
        }
        timed(number.into())
    }

    /// Returns the number of a ping that measures the queue.
    fn probe(&mut self, now: Duration) -> u32 {
        // A ping without an answer counts as late, because a full queue drops packets.
        if let Some(lost) = self.probe {
            self.learn(lost, SILENT_AFTER, now);
        }
        self.probes = self.probes.wrapping_add(1);
        self.probe = Some(Probe {
            number: self.probes,
            at: now,
            bytes: core::mem::take(&mut self.sent),
            span: self.probed_at.map_or(Duration::MAX, |at| now.saturating_sub(at)),
        });
        self.probed_at = Some(now);
        self.used_at.get_or_insert(now);
        self.probes
    }

    /// Forgets what was learned about a busy line if little was sent for a while. The orchestrator
    /// would otherwise never let this peer try again. A line that was always slow gets twice the rate.
    pub(crate) fn tend(&mut self, now: Duration) {
        self.restart(now);
        let is_old = |at: Duration| now >= at + LINE_MEMORY;
        let is_low = self.rate_bps < self.first_bps();
        if !(is_low || self.lag.is_loaded()) || !self.used_at.is_some_and(is_old) {
            return;
        }
        self.used_at = Some(now);
        if self.lag.is_loaded() {
            self.throughput.double();
        }
        if is_low {
            self.set_rate(self.proven_bps.max(self.rate_bps * 2).min(self.first_bps()), now);
        }
    }

    /// Begins again after the first deep fall. Its cause is often a neighbour that has just started
    /// too, and at so low a rate this peer gets no children with which to find that out.
    fn restart(&mut self, now: Duration) {
        let first = self.first_bps();
        let useful =
            if first > FIRST && !self.is_limited { first / 4 * 3 } else { first.min(FIRST) / 3 };
        let has_fallen = !self.is_cautious && self.rate_bps < useful;
        if has_fallen && now >= *self.restart_at.get_or_insert(now + REPORTED_OVER) {
            self.restart_at = Some(Duration::MAX);
            self.begin_again(now);
        }
    }

    fn begin_again(&mut self, now: Duration) {
        (self.is_cautious, self.has_queued, self.was_full) = (true, false, false);
        (self.waits, self.throughput) = Default::default();
        self.set_rate(self.rate_bps, now);
    }

    /// Returns the nonce of the answer to a ping that has just arrived: the same, or with the time in
    /// its first half if the ping asks for it. The time is odd while this peer reads from the CDN, or lags.
    pub(crate) fn answer(&self, nonce: u64, now: Duration) -> u64 {
        let (TIMED, number) = halves(nonce) else {
            return nonce;
        };
        let reads =
            self.read_at.is_some_and(|at| now < at + READING) || self.lag.usual() > TARGET * 2;
        u64::from(clock(now) & !1 | u32::from(reads)) << 32 | u64::from(number)
    }

    /// Handles the answer to a ping that was `sent` to check a link.
    pub(crate) fn on_link_pong(
        &mut self,
        nonce: u64,
        sent: Duration,
        shortest: &mut Windowed<i32>,
        now: Duration,
    ) {
        let waits = note_way(nonce, sent, shortest, now);
        if sent > self.sent_at + READING && !says_reading(nonce) {
            self.noise.note_idle(waits);
        }
    }

    /// Records a wait for a processor. A ping can wait as long before it leaves, which is no queue.
    pub(crate) fn note_scheduling(&mut self, delay: Duration, now: Duration) {
        self.scheduling.note(delay, now, Duration::max);
    }

    /// Handles the answer to a ping. `shortest` has the shortest ways to the same peer.
    pub(crate) fn on_pong(&mut self, nonce: u64, shortest: &mut Windowed<i32>, now: Duration) {
        let (_, number) = halves(nonce);
        self.unanswered.on_answer(number);
        let Some(probe) = self.probe.take_if(|probe| probe.number == number) else {
            return;
        };
        let own = self.scheduling.best(Duration::max).unwrap_or_default();
        let own = own.max(self.lag.usual() * 2).max(self.lag.slack());
        // The shortest way of a new link may include a queue, but no path has so long a round trip.
        let waited = note_way(nonce, probe.at, shortest, now)
            .max(now.saturating_sub(probe.at + SILENT_AFTER / 2));
        let waits = waited.saturating_sub(own.min(PING_INTERVAL));
        if self.lag.is_loaded() && !self.is_cautious && waited > TARGET + self.lag.slack() / 2 {
            self.has_waited = false;
        }
        // Neighbours that are busy or on narrow lines say so all the time, and would hide this peer's own queue.
        let is_unsure = self.is_cautious || self.lag.is_loaded();
        let is_telling = waits <= TARGET + self.noise.level || is_unsure && waits > READING;
        if is_telling || !says_reading(nonce) {
            self.learn(probe, waits, now);
        }
    }

    /// Returns a wait without its noise. A queue shrinks only as fast as the line is faster than the sender.
    fn without_noise(&mut self, probe: Probe, waits: Duration) -> Duration {
        let line_bps = self.best_bps.best(u64::max).unwrap_or(0).max(1);
        let sending = Duration::from_micros(probe.bytes * 8_000_000 / line_bps);
        self.noise.filter(waits, probe.span.saturating_sub(sending))
    }

    /// Doubles the rate of a narrow line after each punctual ping, until two in a row are late or
    /// one is very late.
    fn rise_to_first(&mut self, now: Duration) {
        let [is_late, was_late, ..] = self.waits.map(|wait| wait > TARGET * 3);
        let mut rate_bps = self.rate_bps;
        let is_long = is_long(&self.waits[0]) || self.waits[0].min(self.waits[1]) > PROBE_INTERVAL;
        if is_late && was_late || is_long {
            (self.has_queued, self.best_bps) = (true, Windowed::new(REPORTED_OVER));
            rate_bps /= if is_long { 8 } else { 2 };
        } else if !is_late && core::mem::take(&mut self.has_waited) {
            rate_bps = self.first_bps().min(rate_bps * 2);
        }
        self.is_cautious = !self.has_queued && rate_bps < self.first_bps();
        self.set_rate(rate_bps, now);
    }

    /// Returns the highest rise after a ping with this round trip, before which this rate has passed.
    fn rise(&self, round_trip: Duration, passed_bps: u64) -> u64 {
        if self.was_full {
            RISE
        } else if round_trip < TARGET {
            NEAR_RISE
        } else if passed_bps >= self.rate_bps / 2 {
            FIRST_RISE
        } else {
            RISE
        }
    }

    /// Adapts the rate after a ping has waited this long.
    fn learn(&mut self, probe: Probe, waits: Duration, now: Duration) {
        let took = probe.span.saturating_add(waits).as_micros().max(1);
        let passed = u64::try_from(u128::from(probe.bytes) * 8_000_000 / took).unwrap_or(u64::MAX);
        if self.has_waited && passed >= self.rate_bps / IN_USE {
            self.used_at = Some(now);
        } else if !self.has_waited && passed < LOWEST && !is_long(&waits) {
            // So little, such as sound alone, never raises the rate. Noise must not lower it either.
            return;
        }
        self.carried_bps.note(passed.min(self.rate_bps), now, u64::max);
        let waits = self.without_noise(probe, waits);
        if waits <= TARGET {
            self.proven_bps = self.proven_bps.max(passed);
        }
        self.waits.rotate_right(1);
        self.waits[0] = waits;
        if self.is_cautious {
            return self.rise_to_first(now);
        }
        let has_waited = core::mem::replace(&mut self.has_waited, self.waits_now);
        let queue = self.waits.iter().copied().fold(waits, Duration::min);
        let is_shrinking = self.waits[1..].iter().all(|earlier| waits < *earlier);
        let safe = self.carried_bps.best(u64::max).unwrap_or(0) / 8 * 7;
        let changed = |per_mille: u64| self.rate_bps / 1_000 * per_mille;
        let is_full = queue > TARGET || waits.min(self.waits[1]) > TARGET + self.noise.level * 2;
        let is_used = has_waited && passed >= self.rate_bps / IN_USE;
        let rise = self.rise(now - probe.at, passed);
        let rate_bps = if self.waits[..2].iter().all(is_long) {
            changed(1_000 - DEEPEST_FALL) / 2
        } else if queue > TARGET && !is_shrinking {
            changed(1_000 - part(queue, FALL).min(DEEPEST_FALL))
        } else if !self.was_full && !is_full {
            if is_used && waits <= TARGET { changed(1_000 + rise) } else { self.rate_bps }
        } else if waits > TARGET {
            safe.clamp(changed(1_000 - FALL), self.rate_bps)
        } else if self.waits[1] > TARGET {
            self.rate_bps
        } else if is_used {
            safe.max(changed(1_000 + part(TARGET - waits, rise)))
        } else {
            safe.max(self.rate_bps)
        };
        self.has_queued |= waits > TARGET;
        if !self.was_full && is_full {
            // The fast rise has gone beyond what the line carries.
            (self.was_full, self.best_bps) = (true, Windowed::new(REPORTED_OVER));
        }
        self.set_rate(rate_bps, now);
    }
}

/// Returns whether a wait shows a long queue. A lost ping counts as a still longer wait, but may have
/// other causes.
fn is_long(wait: &Duration) -> bool {
    *wait > PROBE_INTERVAL && *wait < SILENT_AFTER - PROBE_INTERVAL
}

/// Returns `pace` for each [`TARGET`] in this time.
fn part(time: Duration, pace: u64) -> u64 {
    let parts = time.as_micros() * u128::from(pace) / TARGET.as_micros();
    u64::try_from(parts).unwrap_or(u64::MAX)
}

/// Returns the size of a message on the wire. The headers of SCTP, DTLS, UDP and IP are a twelfth of
/// the data.
fn wire_cost(length: u64) -> u64 {
    length + length / 12
}

#[cfg(test)]
mod tests;
