//! Simulated pages. Each runs the bundle that nodes serve, in a browser that has only virtual time.
//!
//! ```text
//!  the simulator's player ─► Input ─► the page's main thread ─► Output ─┬─► http ─┬─► the CDN
//!                              ▲      (a task in `browser/`)            │         └─► gateway ─► planner
//!                              └────────────────────────────────────────┴─► connections ─► other peers
//! ```
//!
//! Invariant: a task runs when its thread has got a core, and its outputs take effect when it has had its time.

mod browser;
mod connections;
pub(crate) mod costs;
mod gateway;
mod http;
mod native_signals;
mod players;
mod protocol;

use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use espalier_orchestrator_core::Locality;
use espalier_peer_core::PeerId;

use self::connections::{Connection, Endpoint};
pub(crate) use self::gateway::Gateway;
pub(crate) use self::native_signals::NativeSignals;
pub use self::protocol::FrontEnd;
pub(crate) use self::protocol::{
    Fragment, Input, Nat, Playback, Settings, Statistics, Steering, millis,
};
use self::protocol::{Output, Task};
use crate::action::Action;
use crate::network::Network;
use crate::processor::{Job, ProcessorId, Thread, Work};

/// Whether to print the pages' notes.
static IS_TRACED: LazyLock<bool> = LazyLock::new(|| std::env::var_os("ESPALIER_TRACE").is_some());

#[derive(Debug)]
pub(crate) struct Page {
    processor: ProcessorId,
    /// Whether the browser has loaded it, and its code has begun to run.
    pub(crate) has_begun: bool,
    /// When its next timer is due, and the time for which the network has an alarm.
    wake: Option<Duration>,
    alarm: Option<Duration>,
    has_timer_task: bool,
    /// The inputs that wait while it is suspended.
    held_back: Option<Vec<(Input, Bytes)>>,
    connections: BTreeMap<u64, Connection>,
    /// The last state of each player that it was shown, and the player of each open request.
    shown: BTreeMap<usize, Playback>,
    loading: BTreeMap<u64, usize>,
    pub(crate) steering: Steering,
}

impl Network {
    /// Opens a page on a device that has a line. It is suspended at first.
    pub(crate) fn open_page(
        &mut self,
        peer: PeerId,
        processor: ProcessorId,
        locality: Locality,
        settings: Settings,
    ) {
        let page = Page {
            processor,
            has_begun: false,
            wake: None,
            alarm: None,
            has_timer_task: false,
            held_back: Some(Vec::new()),
            connections: BTreeMap::new(),
            shown: BTreeMap::new(),
            loading: BTreeMap::new(),
            steering: Steering::default(),
        };
        self.pages.insert(peer, page);
        self.gateway.expect(peer, locality);
        self.tell_page(peer, Input::Open(settings));
    }

    /// Lets a page that was just opened run when its browser has had the time to load it.
    pub(crate) fn load_page(&mut self, peer: PeerId) {
        let loaded = Action::new(move |network| network.suspend_page(peer, false));
        self.work(peer, Thread::Browser, costs::START.of(0), loaded);
    }

    /// Whether a peer is a page, or was one.
    pub(crate) fn is_page(&self, peer: PeerId) -> bool {
        self.gateway.knows(peer)
    }

    /// Queues a task of a page, if there is one.
    pub(crate) fn tell_page(&mut self, peer: PeerId, input: Input) {
        self.send_to_page(peer, input, Bytes::new());
    }

    fn send_to_page(&mut self, peer: PeerId, input: Input, bytes: Bytes) {
        let Some(page) = self.pages.get_mut(&peer) else { return };
        if let Some(held_back) = &mut page.held_back {
            return held_back.push((input, bytes));
        }
        let processor = page.processor;
        let task = Job::Task(Box::new(move |network| network.run_task(peer, &input, &bytes)));
        self.submit(processor, (peer, Thread::Main), task);
    }

    /// Spends CPU time on one of a page's threads. Any other peer needs no time.
    pub(crate) fn work(&mut self, peer: PeerId, thread: Thread, cost: Duration, then: Action) {
        match self.pages.get(&peer) {
            Some(page) => {
                self.submit(page.processor, (peer, thread), Job::Known(Work { cost, then }))
            }
            None => then.0(self),
        }
    }

    /// Lets some bytes pass a page's line, which takes CPU time if a program delays it.
    fn pass_line(&mut self, peer: PeerId, length: usize, then: Action) {
        let processor = self.pages.get(&peer).map(|page| page.processor);
        match processor.is_some_and(|processor| self.processor(processor).delays_lines) {
            true => self.work(peer, Thread::Line, costs::LINE.of(length), then),
            false => then.0(self),
        }
    }

    fn run_task(&mut self, peer: PeerId, input: &Input, bytes: &[u8]) -> Work {
        let now = self.now;
        let nothing = || Work { cost: Duration::ZERO, then: Action::nothing() };
        let Some(page) = self.pages.get_mut(&peer) else { return nothing() };
        if matches!(input, Input::Timer) {
            page.has_timer_task = false;
            // An earlier task may have cleared the timer.
            if page.wake.is_none_or(|wake| wake > now) {
                self.set_alarm(peer);
                return nothing();
            }
        }
        page.has_begun = true;
        let outputs = self.ask_page(peer, input, bytes);
        self.set_alarm(peer);
        let effects = outputs.iter().map(|(output, bytes)| costs::of_output(output, bytes.len()));
        let cost = costs::of_input(input, bytes.len()) + effects.sum::<Duration>();
        let is_last = matches!(input, Input::Hide);
        let then = Action::new(move |network| {
            for (output, bytes) in outputs {
                network.execute_for_page(peer, output, bytes);
            }
            if is_last {
                network.discard_page(peer);
            }
        });
        Work { cost, then }
    }

    /// Runs a task at once.
    fn ask_page(&mut self, peer: PeerId, input: &Input, bytes: &[u8]) -> Vec<(Output, Bytes)> {
        let buffered = self.changed_buffers(peer);
        let task = Task { page: peer.0, now_ms: millis(self.now), buffered, input };
        let outcome = browser::run(&task, bytes);
        self.pages.entry(peer).and_modify(|page| page.wake = outcome.wake);
        outcome.outputs
    }

    /// Queues a task for the page's next timer if that is due, and else sees to it later.
    fn set_alarm(&mut self, peer: PeerId) {
        let now = self.now;
        let Some(page) = self.pages.get_mut(&peer) else { return };
        page.alarm.take_if(|alarm| *alarm <= now);
        let Some(wake) = page.wake.filter(|_| !page.has_timer_task) else { return };
        if wake <= now {
            page.has_timer_task = true;
            self.tell_page(peer, Input::Timer);
        } else if page.alarm.is_none_or(|alarm| alarm > wake) {
            page.alarm = Some(wake);
            self.at(wake, Action::new(move |network| network.set_alarm(peer)));
        }
    }

    fn execute_for_page(&mut self, peer: PeerId, output: Output, bytes: Bytes) {
        let Some(page) = self.pages.get_mut(&peer) else { return };
        let at = |connection| Endpoint { peer, connection };
        match output {
            Output::Work { work, kind, .. } => {
                let (thread, cost) = costs::of_work(kind);
                let done =
                    move |network: &mut Network| network.tell_page(peer, Input::Done { work });
                self.work(peer, thread, cost, Action::new(done));
            }
            Output::Request { request, url, headers, is_streamed } => {
                let request = http::Request { id: request, url, headers, body: bytes, is_streamed };
                self.request_for_page(peer, request);
            }
            Output::Cancel { request } => self.cancel_for_page(peer, request),
            Output::Construct => {}
            Output::Connect { connection, answer } => {
                self.shake_hands(at(connection), Endpoint::described_by(&answer));
            }
            Output::Send { connection, is_ping } => {
                self.send_from_page(at(connection), is_ping, bytes);
            }
            Output::Threshold { connection, threshold } => {
                self.set_threshold(at(connection), threshold);
            }
            Output::Close { connection } => self.close_connection(at(connection)),
            Output::Loaded { request, status, took_ms, has_broken_off } => {
                page.loading.remove(&request);
                let took = took_ms.map(|took_ms| Duration::from_secs_f64(took_ms / 1_000.0));
                self.end_response(peer, request, status, took, has_broken_off, bytes);
            }
            Output::Steer(steering) => page.steering = steering,
            Output::Statistics(_) => unreachable!("invariant: only an inspection has statistics"),
            Output::Note { text } if *IS_TRACED => {
                drop(writeln!(std::io::stderr(), "{:8.2?} page {}: {text}", self.now, peer.0));
            }
            Output::Note { .. } => {}
            Output::Error { text } => panic!("page {} fails at {:.2?}: {text}", peer.0, self.now),
        }
    }

    /// Returns what a page has counted. This takes none of its time.
    pub(crate) fn inspect_page(&mut self, peer: PeerId) -> Statistics {
        if !self.pages[&peer].has_begun {
            return Statistics::default();
        }
        match self.ask_page(peer, &Input::Inspect, &[]).pop() {
            Some((Output::Statistics(statistics), _)) => statistics,
            other => panic!("page {} answers an inspection with {other:?}", peer.0),
        }
    }

    /// Suspends a page, or lets it go on with all that has arrived meanwhile.
    pub(crate) fn suspend_page(&mut self, peer: PeerId, is_suspended: bool) {
        let Some(page) = self.pages.get_mut(&peer) else { return };
        let held_back = page.held_back.take().unwrap_or_default();
        page.held_back = is_suspended.then(Vec::new);
        for (input, bytes) in held_back {
            self.send_to_page(peer, input, bytes);
        }
    }

    /// Closes a page as its viewer would. Its code has one last task.
    pub(crate) fn close_page(&mut self, peer: PeerId) {
        self.tell_page(peer, Input::Hide);
        self.suspend_page(peer, false);
    }

    /// Ends a page without a word from its code. The browser closes its connections.
    pub(crate) fn discard_page(&mut self, peer: PeerId) {
        let Some(page) = self.pages.get(&peer) else { return };
        let has_begun = page.has_begun;
        for connection in Vec::from_iter(page.connections.keys().copied()) {
            self.close_connection(Endpoint { peer, connection });
        }
        if has_begun {
            self.ask_page(peer, &Input::Discard, &[]);
        }
        // Its last requests leave first.
        let hang_up = Action::new(move |network| network.hang_up(peer));
        self.work(peer, Thread::Network, Duration::ZERO, hang_up);
        self.pages.remove(&peer);
    }
}
