//! Tests of real links on loopback. They run one at a time, because some count the process's
//! sockets.

#![expect(clippy::wildcard_enum_match_arm, reason = "a test names the events that it expects")]

use std::assert_matches;
use std::collections::HashSet;
use std::time::Duration;

use sha2::{Digest, Sha256};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, MutexGuard, mpsc};
use tokio::time::timeout;

use super::link::{MAX_CANDIDATE_BYTES, MAX_CANDIDATES, MAX_QUEUED};
use super::*;

const DEADLINE: Duration = Duration::from_secs(30);

/// Longer than any reaction in these tests takes. If nothing arrives in this time, nothing more is
/// coming.
const QUIET: Duration = Duration::from_millis(500);

static ALONE: Mutex<()> = Mutex::const_new(());

async fn alone() -> MutexGuard<'static, ()> {
    ALONE.lock().await
}

fn config() -> TransportConfig {
    TransportConfig { bind: vec!["127.0.0.1".parse().unwrap()], ..TransportConfig::default() }
}

fn transport() -> Transport {
    Transport::new(config())
}

/// One side of a link.
struct End {
    link: Link,
    events: mpsc::Receiver<TransportEvent>,
}

impl End {
    async fn next(&mut self) -> LinkEvent {
        timeout(DEADLINE, self.events.recv()).await.expect("an event in time").expect("an event").1
    }

    async fn frame(&mut self) -> Bytes {
        loop {
            match self.next().await {
                LinkEvent::Frame(bytes) => return bytes,
                LinkEvent::Closed(reason) => panic!("closed: {reason}"),
                _ => {}
            }
        }
    }

    /// Sends a message, and waits for room if necessary. Drops the events that arrive in the
    /// meantime.
    async fn send(&mut self, message: &[u8]) {
        while !self.link.send(&[message]) {
            while self.next().await != LinkEvent::Acknowledged {}
        }
    }

    async fn closed(&mut self) -> CloseReason {
        let reason = loop {
            if let LinkEvent::Closed(reason) = self.next().await {
                break reason;
            }
        };
        assert!(self.events.try_recv().is_err(), "nothing follows Closed");
        reason
    }
}

/// The order in which the answering side's signals reach the offering side.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    AsSent,
    CandidatesFirst,
    /// Only the candidates of the shared port arrive.
    OnlyPublic,
}

/// Connects two transports as an agent does. Returns the child's end and the parent's end.
async fn connect(child: &Transport, parent: &Transport) -> (End, End) {
    connect_with(child, (parent, &Handle::current()), Order::AsSent, 64).await
}

async fn connect_with(
    child: &Transport,
    (parent, runtime): (&Transport, &Handle),
    order: Order,
    capacity: usize,
) -> (End, End) {
    let (child_sender, mut child_events) = mpsc::channel(capacity);
    let (parent_sender, mut parent_events) = mpsc::channel(capacity);
    let mut offering = child.open(LinkId(PeerId(0), 1), None, child_sender);
    let mut accepting: Option<Link> = None;
    let (mut child_open, mut parent_open) = (false, false);
    let mut held_answer = None;
    let handshake = async {
        while !(child_open && parent_open) {
            tokio::select! {
                Some((_, event)) = child_events.recv() => match event {
                    LinkEvent::Signal(Signal::OfferSdp(sdp)) => {
                        let (sender, _entered) = (parent_sender.clone(), runtime.enter());
                        accepting = Some(parent.open(LinkId(PeerId(0), 2), Some(sdp), sender));
                    }
                    LinkEvent::Signal(_) if order == Order::OnlyPublic => {}
                    LinkEvent::Signal(signal) => {
                        accepting.as_mut().expect("the offer comes first").signal(signal).unwrap();
                    }
                    LinkEvent::Open => child_open = true,
                    other => panic!("unexpected {other:?}"),
                },
                Some((_, event)) = parent_events.recv() => match event {
                    LinkEvent::Signal(Signal::AnswerSdp(sdp))
                        if order == Order::CandidatesFirst =>
                    {
                        held_answer = Some(sdp);
                    }
                    LinkEvent::Signal(Signal::Candidate(json))
                        if order == Order::OnlyPublic && !json.contains("127.0.0.2") => {}
                    LinkEvent::Signal(signal) => {
                        let last = signal == Signal::Candidate(String::new());
                        offering.signal(signal).unwrap();
                        if last && let Some(sdp) = held_answer.take() {
                            offering.signal(Signal::AnswerSdp(sdp)).unwrap();
                        }
                    }
                    LinkEvent::Open => parent_open = true,
                    other => panic!("unexpected {other:?}"),
                },
            }
        }
    };
    timeout(DEADLINE, handshake).await.expect("the link opens in time");
    let accepting = accepting.expect("there was an offer");
    (End { link: offering, events: child_events }, End { link: accepting, events: parent_events })
}

/// Creates a link. Returns its offer and this end of it.
async fn offer_of(transport: &Transport) -> (String, End) {
    let (sender, events) = mpsc::channel(64);
    let mut end = End { link: transport.open(LinkId(PeerId(0), 1), None, sender), events };
    match end.next().await {
        LinkEvent::Signal(Signal::OfferSdp(sdp)) => (sdp, end),
        other => panic!("the offer comes first, not {other:?}"),
    }
}

fn udp_sockets() -> HashSet<String> {
    let mut known = HashSet::new();
    for table in ["/proc/self/net/udp", "/proc/self/net/udp6"] {
        let text = std::fs::read_to_string(table).unwrap_or_default();
        known.extend(
            text.lines().skip(1).filter_map(|l| l.split_whitespace().nth(9)).map(str::to_owned),
        );
    }
    std::fs::read_dir("/proc/self/fd")
        .unwrap()
        .filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok())
        .filter_map(|target| {
            let target = target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.to_owned();
            known.contains(&target).then_some(target)
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn carries_frames_and_pings_both_ways() {
    let _alone = alone().await;
    let (a, b) = (transport(), transport());
    let (mut child, mut parent) = connect(&a, &b).await;
    assert_eq!((child.link.id(), parent.link.id()), (LinkId(PeerId(0), 1), LinkId(PeerId(0), 2)));
    assert!(child.link.send(&[b"head", b"+body"]));
    assert_eq!(parent.frame().await, Bytes::from_static(b"head+body"));
    assert!(parent.link.send(&[&[], &vec![7; MAX_MESSAGE_BYTES]]));
    assert_eq!(child.frame().await, Bytes::from(vec![7; MAX_MESSAGE_BYTES]));
    for (from, to) in [(&mut child, &mut parent)] {
        from.link.ping(b"12345678");
        loop {
            if let LinkEvent::Ping(bytes, _) = to.next().await {
                assert_eq!(bytes, Bytes::from_static(b"12345678"));
                break;
            }
        }
    }
    assert!(!child.link.send(&[&[0], &vec![0; MAX_MESSAGE_BYTES]]));
    child.link.ping(&[0; 1025]);
    assert_matches!(parent.closed().await, CloseReason::Failed(_), "the ping is too large");
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn opens_when_candidates_come_before_the_answer() {
    let _alone = alone().await;
    let (a, b) = (transport(), transport());
    let (child, mut parent) =
        connect_with(&a, (&b, &Handle::current()), Order::CandidatesFirst, 64).await;
    assert!(child.link.send(&[b"x", b""]));
    assert_eq!(parent.frame().await, Bytes::from_static(b"x"));
    a.shutdown().await;
    b.shutdown().await;
}

/// The crate loses messages that arrive on a channel just before it has opened that channel.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_sent_right_after_opening_arrive() {
    let _alone = alone().await;
    let (a, b) = (transport(), transport());
    for _ in 0..20 {
        let (child_sender, mut child_events) = mpsc::channel(64);
        let (parent_sender, mut parent_events) = mpsc::channel(64);
        let mut child = a.open(LinkId(PeerId(0), 1), None, child_sender);
        let mut parent: Option<Link> = None;
        let (mut from_parent, mut from_child) = (None, None);
        let exchange = async {
            while from_parent.is_none() || from_child.is_none() {
                tokio::select! {
                    Some((_, event)) = child_events.recv() => match event {
                        LinkEvent::Signal(Signal::OfferSdp(sdp)) => {
                            parent = Some(b.open(LinkId(PeerId(0), 2), Some(sdp), parent_sender.clone()));
                        }
                        LinkEvent::Signal(signal) => {
                            parent.as_mut().unwrap().signal(signal).unwrap();
                        }
                        LinkEvent::Open => assert!(child.send(&[b"hello", b""])),
                        LinkEvent::Frame(bytes) => from_parent = Some(bytes),
                        LinkEvent::Acknowledged => {}
                        other => panic!("unexpected {other:?}"),
                    },
                    Some((_, event)) = parent_events.recv() => match event {
                        LinkEvent::Signal(signal) => child.signal(signal).unwrap(),
                        LinkEvent::Open => {
                            assert!(parent.as_mut().unwrap().send(&[b"hello", b""]));
                        }
                        LinkEvent::Frame(bytes) => from_child = Some(bytes),
                        LinkEvent::Acknowledged => {}
                        other => panic!("unexpected {other:?}"),
                    },
                }
            }
        };
        timeout(DEADLINE, exchange).await.expect("both first frames arrive");
        assert_eq!(from_child, Some(Bytes::from_static(b"hello")));
        assert_eq!(from_parent, Some(Bytes::from_static(b"hello")));
    }
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_transfer_arrives_whole_and_in_order() {
    const MESSAGES: u32 = 400;
    const BYTES: usize = 61_440;
    let _alone = alone().await;
    let (a, b) = (transport(), transport());
    let (mut child, mut parent) = connect(&a, &b).await;
    let sending = tokio::spawn(async move {
        let mut hash = Sha256::new();
        for number in 0..MESSAGES {
            let mut message = vec![u8::try_from(number % 251).unwrap(); BYTES];
            message[..4].copy_from_slice(&number.to_be_bytes());
            hash.update(&message);
            parent.send(&message).await;
        }
        (hash.finalize(), parent)
    });
    let mut hash = Sha256::new();
    for number in 0..MESSAGES {
        let frame = child.frame().await;
        assert_eq!(frame.len(), BYTES);
        assert_eq!(frame[..4], number.to_be_bytes());
        hash.update(&frame);
    }
    let (sent, mut parent) = timeout(DEADLINE, sending).await.unwrap().unwrap();
    assert_eq!(hash.finalize(), sent);
    let acknowledged = async {
        while parent.link.buffered() > 0 {
            parent.next().await;
        }
    };
    timeout(DEADLINE, acknowledged).await.expect("all of it is acknowledged in the end");
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receiver_that_does_not_drain_stops_the_sender_and_loses_nothing() {
    const BYTES: usize = 61_440;
    const CAPACITY: usize = 4;
    let _alone = alone().await;
    let (a, b) = (transport(), transport());
    let (mut child, mut parent) =
        connect_with(&a, (&b, &Handle::current()), Order::AsSent, CAPACITY).await;
    let mut accepted: u32 = 0;
    loop {
        if parent.link.send(&[&accepted.to_be_bytes(), &[0; BYTES]]) {
            accepted += 1;
        } else if timeout(QUIET, parent.events.recv()).await.is_err() {
            break;
        }
        assert!(parent.link.buffered() <= MAX_QUEUED.1);
    }
    // The child's event channel, twice the crate's queue of 256 messages (it holds as many again),
    // SCTP's window, this transport's queue, and the messages that tasks hold in between.
    let bound = CAPACITY + 2 * 256 + (256 * 1024 + MAX_QUEUED.1) / BYTES + 8;
    assert!(usize::try_from(accepted).unwrap() <= bound, "{accepted} were taken, over {bound}");
    // Pings have a channel of their own but share the association's window. All frames must arrive.
    for number in 0..accepted {
        assert_eq!(child.frame().await[..4], number.to_be_bytes());
    }
    parent.send(b"still alive").await;
    assert_eq!(child.frame().await, Bytes::from_static(b"still alive"));
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_close_delivers_what_was_sent_before_and_is_heard() {
    let _alone = alone().await;
    let (a, b) = (transport(), transport());
    let (mut child, mut parent) = connect(&a, &b).await;
    assert!(parent.link.send(&[b"bye", b""]));
    parent.link.shared.closing.cancel();
    assert_eq!(child.frame().await, Bytes::from_static(b"bye"));
    assert_eq!(child.closed().await, CloseReason::Remote);
    assert_eq!(parent.closed().await, CloseReason::Local);
    assert!(parent.link.send(&[b"x"]), "a closed link is not taken for a full one");
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closed_links_leave_no_task_and_no_socket() {
    let _alone = alone().await;
    let tasks = || Handle::current().metrics().num_alive_tasks();
    let (tasks_before, sockets_before) = (tasks(), udp_sockets());
    let (a, b) = (transport(), transport());
    for _ in 0..5 {
        let (mut child, mut parent) = connect(&a, &b).await;
        assert!(udp_sockets().len() >= sockets_before.len() + 2);
        child.link.shared.closing.cancel();
        assert_eq!(child.closed().await, CloseReason::Local);
        assert_eq!(parent.closed().await, CloseReason::Remote);
    }
    let (child, parent) = connect(&a, &b).await;
    let (_sdp, unanswered) = offer_of(&a).await;
    drop((child, parent, unanswered));
    a.shutdown().await;
    b.shutdown().await;
    assert_eq!(udp_sockets(), sockets_before);
    // A task's future ends a moment before the runtime stops counting the task.
    let ended = async {
        while tasks() > tasks_before {
            tokio::task::yield_now().await;
        }
    };
    timeout(DEADLINE, ended).await.expect("every task ends");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropping_the_handle_closes_the_link() {
    let _alone = alone().await;
    let (a, b) = (transport(), transport());
    let (End { link, mut events }, mut parent) = connect(&a, &b).await;
    drop(link);
    assert_eq!(parent.closed().await, CloseReason::Remote);
    let last = timeout(DEADLINE, async {
        let mut last = None;
        while let Some(event) = events.recv().await {
            last = Some(event);
        }
        last
    });
    let closed = (LinkId(PeerId(0), 1), LinkEvent::Closed(CloseReason::Local));
    assert_eq!(last.await.unwrap(), Some(closed));
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_that_nobody_answers_fails_in_time() {
    let _alone = alone().await;
    let quick = TransportConfig { open_timeout: Duration::from_millis(200), ..config() };
    let a = Transport::new(quick);
    let (_sdp, mut end) = offer_of(&a).await;
    assert_eq!(end.closed().await, CloseReason::Failed("it did not open in time".to_owned()));
    a.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_vanishes_ends_the_link() {
    let _alone = alone().await;
    let a = transport();
    // The parent runs on a runtime that ends without notice, like a killed process.
    let other = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let (mut child, parent) =
        connect_with(&a, (&transport(), other.handle()), Order::AsSent, 64).await;
    // Its workers must have stopped, or they would close the dropped link in good order.
    tokio::task::spawn_blocking(move || drop(other)).await.unwrap();
    drop(parent);
    match child.closed().await {
        CloseReason::Failed(_) => {}
        reason => panic!("closed as {reason:?}"),
    }
    a.shutdown().await;
}

#[tokio::test]
async fn bad_signals_are_refused() {
    let _alone = alone().await;
    let a = transport();
    let (sdp, mut end) = offer_of(&a).await;
    let candidate = |json: &str| Signal::Candidate(json.to_owned());
    let good = r#"{"candidate":"candidate:1 1 udp 2130706431 127.0.0.1 9 typ host","sdpMid":""}"#;
    let malformed = [
        "{",
        "null",
        r#"{"candidate":"candidate:x"}"#,
        r#"{"candidate":"candidate:1 1 udp 2130706431 127.0.0.1 99999 typ host"}"#,
        r#"{"candidate":"candidate:1 1 udp 1 127.0.0.1 9 typ srflx raddr 1 rport"}"#,
    ];
    for json in malformed {
        let result = end.link.signal(candidate(json));
        assert_matches!(result, Err(SignalError::Malformed(_)), "{json}: {result:?}");
    }
    let large = "x".repeat(MAX_CANDIDATE_BYTES + 1);
    assert_matches!(end.link.signal(candidate(&large)), Err(SignalError::Unexpected));
    assert_eq!(end.link.signal(Signal::OfferSdp(sdp.clone())), Err(SignalError::Unexpected));
    for _ in malformed.len()..MAX_CANDIDATES {
        assert_eq!(end.link.signal(candidate(good)), Ok(()));
    }
    assert_matches!(end.link.signal(candidate(good)), Err(SignalError::Unexpected));
    assert_eq!(end.link.signal(candidate("")), Ok(()), "the end of candidates is no candidate");
    let large = "x".repeat(MAX_SDP_BYTES + 1);
    assert_matches!(
        end.link.signal(Signal::AnswerSdp(large.clone())),
        Err(SignalError::Unexpected)
    );
    assert_eq!(end.link.signal(Signal::AnswerSdp("garbage".to_owned())), Ok(()));
    assert_eq!(end.link.signal(Signal::AnswerSdp(sdp)), Err(SignalError::Unexpected));
    assert_matches!(end.closed().await, CloseReason::BadSignal(_));
    let (sender, events) = mpsc::channel(1);
    let mut end = End { link: a.open(LinkId(PeerId(0), 3), Some(large), sender), events };
    assert_matches!(end.closed().await, CloseReason::BadSignal(_));
    a.shutdown().await;
}

/// Whatever is wrong with an offer, the other side answers it or closes the link, and does not
/// panic.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mangled_offers_end_in_an_answer_or_a_close() {
    let _alone = alone().await;
    let a = transport();
    let (sdp, _end) = offer_of(&a).await;
    let lines: Vec<&str> = sdp.lines().collect();
    let mut offers = vec![String::new(), "v=0".to_owned(), "\0".to_owned(), "é".repeat(500)];
    offers.extend((0..sdp.len()).step_by(37).map(|cut| sdp[..cut].to_owned()));
    for leave_out in 0..lines.len() {
        let rest = lines.iter().enumerate().filter(|(at, _)| *at != leave_out);
        offers.push(rest.map(|(_, line)| format!("{line}\r\n")).collect());
    }
    for (from, to) in [
        ("m=application", "m=audio"),
        ("setup:actpass", "setup:active"),
        ("setup:actpass", "setup:holdconn"),
        ("sha-256", "md5"),
        ("ice-pwd:", "ice-pwd"),
        ("a=sctp-port:5000", "a=sctp-port:99999999"),
        ("a=max-message-size:", "a=max-message-size:-"),
        ("a=group:BUNDLE", "a=group:LS"),
    ] {
        offers.push(sdp.replace(from, to));
    }
    for offer in offers {
        let (sender, events) = mpsc::channel(64);
        let mut end =
            End { link: a.open(LinkId(PeerId(0), 5), Some(offer.clone()), sender), events };
        match end.next().await {
            LinkEvent::Signal(Signal::AnswerSdp(_)) => end.link.shared.closing.cancel(),
            LinkEvent::Closed(CloseReason::BadSignal(_)) => continue,
            other => panic!("{other:?} after {offer:?}"),
        }
        assert_eq!(end.closed().await, CloseReason::Local);
    }
    a.shutdown().await;
}

/// Answers one STUN binding request (RFC 8489) with a mapped address that no machine has.
async fn answer_binding(server: tokio::net::UdpSocket) {
    let mut request = [0; 512];
    let (length, from) = server.recv_from(&mut request).await.unwrap();
    assert!(length >= 20 && request[..2] == [0, 1], "a binding request");
    let mut answer = vec![1, 1, 0, 12, 0x21, 0x12, 0xa4, 0x42];
    answer.extend_from_slice(&request[8..20]);
    // XOR-MAPPED-ADDRESS: IPv4, 203.0.113.7 port 4242.
    answer.extend_from_slice(&[0, 0x20, 0, 8, 0, 1]);
    answer.extend_from_slice(&(4242_u16 ^ 0x2112).to_be_bytes());
    answer.extend([203, 0, 113, 7].iter().zip([0x21, 0x12, 0xa4, 0x42]).map(|(a, b)| a ^ b));
    server.send_to(&answer, from).await.unwrap();
}

#[tokio::test]
async fn a_stun_server_that_the_node_names_gives_a_reflexive_candidate() {
    let _alone = alone().await;
    let server = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let mut transport = transport();
    let uri = format!("stun:{}", server.local_addr().unwrap());
    transport.use_stun(&["turn:ignored.example".to_owned(), uri]);
    tokio::spawn(answer_binding(server));
    let (events, received) = mpsc::channel(64);
    let link = transport.open(LinkId(PeerId(0), 1), None, events);
    let mut end = End { link, events: received };
    loop {
        if let LinkEvent::Signal(Signal::Candidate(candidate)) = end.next().await
            && candidate.contains("srflx")
        {
            assert!(candidate.contains("203.0.113.7 4242"), "{candidate}");
            break;
        }
    }
    end.link.shared.closing.cancel();
    end.closed().await;
    transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn links_share_one_port_over_udp_and_over_tcp() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let _alone = alone().await;
    let (children, parent) = (transport(), transport());
    let socket = tokio::net::UdpSocket::bind("127.0.0.2:0").await.unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.2:0").await.unwrap();
    let (udp, tcp) = (socket.local_addr().ok(), listener.local_addr().ok());
    let port = Arc::clone(&parent.port);
    tokio::spawn(async move { port.serve(socket, listener).await });

    let mut stranger = tokio::net::TcpStream::connect(tcp.unwrap()).await.unwrap();
    stranger.write_all(b"\0\x05hello").await.unwrap();
    assert_eq!(timeout(DEADLINE, stranger.read(&mut [0])).await.unwrap().unwrap(), 0);

    let mut links = Vec::new();
    for (udp, tcp) in [(udp, None), (udp, None), (None, tcp), (None, tcp)] {
        parent.port.public.send_replace(PublicAddresses { udp, tcp });
        links.push(
            connect_with(&children, (&parent, &Handle::current()), Order::OnlyPublic, 64).await,
        );
    }
    for (number, (child, parent)) in (0..).zip(&mut links) {
        let message = vec![number; MAX_MESSAGE_BYTES];
        parent.send(&message).await;
        assert_eq!(child.frame().await, message);
        child.send(&message).await;
        assert_eq!(parent.frame().await, message);
    }
}
