//! The protocols of one connection (ICE, DTLS, SCTP and two data channels), without any I/O.
//!
//! The connection's task passes it packets and signals, calls [`Association::advance`], and then sends its
//! packets and events.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use rtc::data_channel::RTCDataChannelId;
use rtc::peer_connection::RTCPeerConnection;
use rtc::peer_connection::event::{RTCDataChannelEvent, RTCPeerConnectionEvent};
use rtc::peer_connection::message::RTCMessage;
use rtc::peer_connection::sdp::RTCSessionDescription;
use rtc::peer_connection::state::{RTCIceGatheringState, RTCPeerConnectionState};
use rtc::peer_connection::transport::RTCIceCandidateInit;
use rtc::sansio::Protocol as _;
use rtc::shared::{TaggedBytesMut, TransportContext, TransportProtocol};

use super::clock::LinkClock;
use super::sockets::LONGEST_WAIT;
use super::{
    CloseReason, LinkEvent, MAX_MESSAGE_BYTES, MAX_SDP_BYTES, Signal, TransportConfig, settings,
};

/// The largest message on the lossy channel, in bytes.
const MAX_PING_BYTES: usize = 1024;
/// SCTP gets no further frame while so many bytes are outstanding, because pings would wait behind them.
const SEND_LIMIT: usize = 196 * 1024;
const SEVERAL_PACKETS: usize = 4 * 1024;
/// A longer packet has a part of a message, for which SCTP owes an acknowledgement.
pub(super) const LONGEST_CONTROL_PACKET: usize = 256;

#[derive(Debug)]
pub(super) struct Association {
    rtc: Rtc,
    clock: LinkClock,
    data: RTCDataChannelId,
    ping: RTCDataChannelId,
    is_offering: bool,
    open_channels: u8,
    /// Whether the other side has sent something, so that its channels are open too.
    has_heard: bool,
    pub(super) is_open: bool,
    /// The bytes of frames that SCTP holds.
    outstanding: usize,
    /// Why the connection is over, once its last messages are read.
    end: Option<CloseReason>,
    pub(super) events: VecDeque<LinkEvent>,
}

/// The crate's state, which cannot be printed.
struct Rtc(Box<RTCPeerConnection>);

impl std::fmt::Debug for Rtc {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("RTCPeerConnection")
    }
}

impl Association {
    /// Accepts an offer, or else makes one. Returns this side's session description too.
    pub(super) fn new(
        config: &TransportConfig,
        offer: Option<String>,
        now: Instant,
    ) -> Result<(Self, String), CloseReason> {
        let mut rtc = Box::new(settings::build(config, now).map_err(failed)?);
        let mut create =
            |name, init| rtc.create_data_channel(name, Some(init)).map(|channel| channel.id());
        let data = create("data", settings::data_channel()).map_err(failed)?;
        let ping = create("ping", settings::ping_channel()).map_err(failed)?;
        let is_offering = offer.is_none();
        let own = match offer {
            None => rtc.create_offer(None).map_err(failed)?,
            Some(sdp) if sdp.len() > MAX_SDP_BYTES => return Err(bad_signal("it is too large")),
            Some(sdp) => {
                let offer = RTCSessionDescription::offer(sdp).map_err(bad_signal)?;
                rtc.set_remote_description(now, offer).map_err(bad_signal)?;
                rtc.create_answer(None).map_err(bad_signal)?
            }
        };
        let sdp = own.sdp.clone();
        rtc.set_local_description(now, own).map_err(failed)?;
        let signal = if is_offering { Signal::OfferSdp } else { Signal::AnswerSdp };
        let association = Self {
            rtc: Rtc(rtc),
            clock: LinkClock::default(),
            data,
            ping,
            is_offering,
            open_channels: 0,
            has_heard: false,
            is_open: false,
            outstanding: 0,
            end: None,
            events: VecDeque::from([LinkEvent::Signal(signal(sdp.clone()))]),
        };
        Ok((association, sdp))
    }

    pub(super) fn take_answer(&mut self, sdp: String, now: Instant) -> Result<(), CloseReason> {
        let answer = RTCSessionDescription::answer(sdp).map_err(bad_signal)?;
        self.rtc.0.set_remote_description(self.clock.at(now), answer).map_err(bad_signal)
    }

    /// Adds a candidate of this side, which is also signalled. An empty one is the last.
    pub(super) fn add_local(&mut self, candidate: RTCIceCandidateInit) {
        if let Err(error) = self.rtc.0.add_local_candidate(candidate) {
            tracing::warn!(%error, "a local candidate is not used");
        }
    }

    pub(super) fn add_remote(&mut self, candidate: RTCIceCandidateInit) {
        // This does no harm. For example, this machine may lack the candidate's address family.
        if let Err(error) = self.rtc.0.add_remote_candidate(candidate) {
            tracing::debug!(%error, "a candidate is not used");
        }
    }

    pub(super) fn receive(
        &mut self,
        packet: &[u8],
        from: SocketAddr,
        to: SocketAddr,
        now: Instant,
    ) {
        if packet.len() > LONGEST_CONTROL_PACKET {
            self.clock.on_data(now);
        }
        let transport = TransportContext {
            local_addr: to,
            peer_addr: from,
            transport_protocol: TransportProtocol::UDP,
            ecn: None,
        };
        let packet = TaggedBytesMut { now: self.clock.at(now), transport, message: packet.into() };
        if let Err(error) = self.rtc.0.handle_read(packet) {
            tracing::debug!(%error, "a packet is dropped");
        }
    }

    /// Does what the packets and the time call for. Returns how many bytes of frames were acknowledged.
    ///
    /// It reads messages only while no event waits, so a caller that leaves them slows the other peer down.
    /// That takes a while: the crate queues 256 messages before SCTP's receive window closes.
    pub(super) fn advance(&mut self, now: Instant) -> Result<usize, CloseReason> {
        let may_read = self.events.is_empty();
        self.take_events()?;
        let held = self.held(self.data).min(self.outstanding);
        let before = std::mem::replace(&mut self.outstanding, held);
        self.clock.on_outstanding(before, held, now);
        if may_read && self.open_channels == 2 {
            self.read_messages(now)?;
            self.take_events()?;
        }
        let at = self.clock.at(now);
        // The crate releases the first flight of DTLS only in this call, and sets no timer for that.
        if !self.is_open || self.rtc.0.poll_timeout().is_some_and(|due| due <= at) {
            // DTLS gives its handshake up with an error that does not say so.
            let reason = |error| if self.is_open { failed(error) } else { not_opened() };
            self.rtc.0.handle_timeout(at).map_err(reason)?;
            self.take_events()?;
        }
        self.open(now)?;
        match self.end.clone().filter(|_| may_read) {
            Some(reason) => Err(reason),
            None => Ok(before - held),
        }
    }

    fn held(&mut self, channel: RTCDataChannelId) -> usize {
        self.rtc.0.data_channel(channel).map_or(0, |channel| channel.outstanding_bytes())
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the crate's events are not exhaustive")]
    fn take_events(&mut self) -> Result<(), CloseReason> {
        use RTCPeerConnectionEvent as Event;
        while let Some(event) = self.rtc.0.poll_event() {
            match event {
                Event::OnIceCandidateEvent(event) => {
                    let init = event.candidate.to_json().map_err(failed)?;
                    self.signal(serde_json::to_string(&init).map_err(failed)?);
                }
                Event::OnIceGatheringStateChangeEvent(RTCIceGatheringState::Complete) => {
                    self.signal(String::new());
                }
                Event::OnConnectionStateChangeEvent(
                    state @ (RTCPeerConnectionState::Failed | RTCPeerConnectionState::Closed),
                ) => drop(self.end.get_or_insert(failed(format!("the connection is {state}")))),
                Event::OnDataChannel(RTCDataChannelEvent::OnOpen(id))
                    if [self.data, self.ping].contains(&id) =>
                {
                    self.open_channels += 1;
                }
                Event::OnDataChannel(
                    RTCDataChannelEvent::OnClosing(id) | RTCDataChannelEvent::OnClose(id),
                ) if [self.data, self.ping].contains(&id) => self.end = Some(CloseReason::Remote),
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn signal(&mut self, candidate: String) {
        self.events.push_back(LinkEvent::Signal(Signal::Candidate(candidate)));
    }

    fn read_messages(&mut self, now: Instant) -> Result<(), CloseReason> {
        let mut has_read = false;
        while let Some(read) = self.rtc.0.poll_read() {
            let RTCMessage::DataChannelMessage(channel, message) = read.message else { continue };
            (has_read, self.has_heard) = (true, true);
            self.open(now)?;
            let limit = if channel == self.data { MAX_MESSAGE_BYTES } else { MAX_PING_BYTES };
            if message.data.len() > limit {
                return Err(failed("the other peer sent too large a message"));
            }
            let bytes = message.data.freeze();
            if channel == self.data && !bytes.is_empty() {
                self.events.push_back(LinkEvent::Frame(bytes));
            } else if channel == self.ping && !bytes.is_empty() {
                let waited = self.clock.at(now).saturating_duration_since(read.now);
                self.events.push_back(LinkEvent::Ping(bytes, waited.min(LONGEST_WAIT)));
            }
        }
        if has_read {
            let is_idle = self.outstanding == 0 && self.held(self.ping) == 0;
            self.clock.on_message(is_idle, now);
        }
        Ok(())
    }

    /// Opens the link when both channels are open and, on the accepting side, a message has arrived.
    ///
    /// The crate opens negotiated channels a moment after the SCTP handshake has ended. In older versions,
    /// which neighbours may run, the two sides treat messages that arrive within that moment differently:
    /// - The side that started the handshake drops them. That is the offering side (see the DTLS
    ///   role in `settings`).
    /// - On the accepting side they make the channel reliable and ordered, which is wrong for
    ///   pings.
    ///
    /// Therefore each side sends an empty frame when it opens the link. The offering side may
    /// send frames early, but drops its pings until it has received a message.
    fn open(&mut self, now: Instant) -> Result<(), CloseReason> {
        if !self.is_open && self.open_channels == 2 && (self.has_heard || self.is_offering) {
            self.is_open = true;
            self.send_frame(BytesMut::new(), now)?;
            self.events.push_back(LinkEvent::Open);
        }
        Ok(())
    }

    /// Returns whether several packets wait for their acknowledgement.
    pub(super) fn sends_media(&self) -> bool {
        self.outstanding > SEVERAL_PACKETS
    }

    pub(super) fn takes_frame(&self) -> bool {
        self.is_open && self.end.is_none() && self.outstanding < SEND_LIMIT
    }

    pub(super) fn send_frame(&mut self, frame: BytesMut, now: Instant) -> Result<(), CloseReason> {
        self.clock.on_outstanding(self.outstanding, self.outstanding + frame.len(), now);
        self.outstanding += frame.len();
        self.send(self.data, frame, now)
    }

    pub(super) fn send_ping(&mut self, ping: BytesMut, now: Instant) -> Result<(), CloseReason> {
        if self.has_heard && self.end.is_none() { self.send(self.ping, ping, now) } else { Ok(()) }
    }

    fn send(
        &mut self,
        id: RTCDataChannelId,
        message: BytesMut,
        now: Instant,
    ) -> Result<(), CloseReason> {
        let mut channel = self.rtc.0.data_channel(id).ok_or(CloseReason::Remote)?;
        channel.send(self.clock.at(now), message).map_err(|_| CloseReason::Remote)
    }

    pub(super) fn poll_packet(&mut self) -> Option<TaggedBytesMut> {
        self.rtc.0.poll_write()
    }

    /// Returns how long [`Self::advance`] can wait, or nothing if only ICE has a timer on an open link. The
    /// crate would check its consent five times a second, but it sends something only every few seconds.
    pub(super) fn patience(&mut self, now: Instant) -> Option<Duration> {
        let is_quiet =
            self.is_open && self.outstanding == 0 && !self.clock.owes_acknowledgement(now);
        let due = self.rtc.0.poll_timeout().filter(|_| !is_quiet)?;
        Some(due.saturating_duration_since(self.clock.at(now)))
    }

    /// Makes the packets that tell the other side of the end.
    pub(super) fn close(&mut self) {
        if let Err(error) = self.rtc.0.close() {
            tracing::debug!(%error, "closing a peer connection");
        }
    }
}

pub(super) fn failed(error: impl ToString) -> CloseReason {
    CloseReason::Failed(error.to_string())
}

pub(super) fn not_opened() -> CloseReason {
    failed("it did not open in time")
}

fn bad_signal(error: impl ToString) -> CloseReason {
    CloseReason::BadSignal(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::super::gatherer::host;
    use super::*;

    #[test]
    fn a_link_opens_without_waiting_for_any_timer() {
        let (config, now) = (TransportConfig::default(), Instant::now());
        let addresses: [SocketAddr; 2] = [4001, 4002].map(|port| ([127, 0, 0, 1], port).into());
        let (mut offering, offer) = Association::new(&config, None, now).unwrap();
        let (accepting, answer) = Association::new(&config, Some(offer), now).unwrap();
        offering.take_answer(answer, now).unwrap();
        let mut ends = [offering, accepting];
        for (own, other) in [(0, 1), (1, 0)] {
            ends[own].add_local(host(addresses[own]));
            ends[own].add_remote(host(addresses[other]));
        }
        let now = now + Duration::from_millis(1);
        for (own, other) in [(0, 1), (1, 0)].repeat(30) {
            ends[own].events.clear();
            ends[own].advance(now).unwrap();
            while let Some(packet) = ends[own].poll_packet() {
                ends[other].receive(&packet.message, addresses[own], addresses[other], now);
            }
        }
        assert_eq!(ends.map(|end| end.is_open), [true, true]);
    }
}
