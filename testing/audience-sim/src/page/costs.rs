//! The CPU time that Chromium needs for what a page does.
//!
//! `node testing/compare/costs/main.mjs` measures these. They are those of Chromium 156 on a core of a Xeon with
//! 2 GHz, on which that command's fixed workload takes 490 ms.

use std::time::Duration;

use super::protocol::{Input, Output, WorkKind};
use crate::processor::Thread;

/// A time in microseconds, and a further one for each kilobyte.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cost {
    fixed: f64,
    per_kilobyte: f64,
}

impl Cost {
    const fn new(fixed: f64, per_kilobyte: f64) -> Self {
        Self { fixed, per_kilobyte }
    }

    pub(crate) fn of(self, bytes: usize) -> Duration {
        Duration::from_secs_f64((self.fixed + self.per_kilobyte * bytes as f64 / 1_000.0) / 1e6)
    }
}

/// What something costs on the page's main thread, and on the browser's other threads.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Costs {
    pub(crate) main: Cost,
    pub(crate) others: Cost,
}

const fn costs(main: (f64, f64), others: (f64, f64)) -> Costs {
    Costs { main: Cost::new(main.0, main.1), others: Cost::new(others.0, others.1) }
}

/// Espalier's own code in a task. This is the mean of a run of `visits`.
const CODE: Cost = Cost::new(150.0, 0.0);
const TIMER: Cost = Cost::new(265.0, 0.0);
pub(super) const SEND: Costs = costs((40.0, 6.7), (600.0, 134.0));
pub(super) const RECEIVE: Costs = costs((135.0, 4.2), (475.0, 113.0));
pub(super) const REQUEST: Costs = costs((1_320.0, 0.0), (4_260.0, 0.0));
pub(super) const RESPONSE: Costs = costs((0.0, 1.8), (0.0, 2.6));
/// Chromium runs WebCrypto on the main thread, and answers in a later task.
const HASH: Cost = Cost::new(115.0, 4.1);
const SIGNATURE: Cost = Cost::new(250.0, 0.0);
/// A connection in all, from its construction until it is open.
const CONNECTION: Costs = costs((4_200.0, 0.0), (20_000.0, 0.0));
/// Loading a page and starting its player.
pub(super) const START: Cost = Cost::new(500_000.0, 0.0);
/// The comparison's program that delays a line, for what passes it. This is half of the program's own time,
/// because a browser needs less for packets that arrive together.
pub(super) const LINE: Cost = Cost::new(0.0, 30.0);
/// The longest task of hls.js, in which it converts a segment. Its ES module does that without a worker.
const SEGMENT: Cost = Cost::new(0.0, 15.0);
/// The share of the main thread that hls.js needs besides.
pub(crate) const PLAYING: f64 = 0.019;

/// Each side of a connection has three calls that negotiate, six for candidates, and six messages of the handshake.
const CONNECTION_STEPS: u32 = 15;

pub(super) fn of_connection_step() -> Duration {
    CONNECTION.others.of(0) / CONNECTION_STEPS
}

pub(super) fn of_input(input: &Input, length: usize) -> Duration {
    let own = match input {
        Input::Timer => TIMER.of(0),
        Input::Message { .. } => RECEIVE.main.of(length),
        Input::Response { .. } => RESPONSE.main.of(length),
        // The simulator's player loads the playlists itself.
        Input::Master { .. } | Input::Playlist { .. } => REQUEST.main.of(0),
        Input::Open(_)
        | Input::Done { .. }
        | Input::Opened { .. }
        | Input::Drained { .. }
        | Input::Closed { .. }
        | Input::Load { .. }
        | Input::Abandon { .. }
        | Input::Playback { .. }
        | Input::Spare { .. }
        | Input::Inspect
        | Input::Hide
        | Input::Discard => Duration::ZERO,
    };
    CODE.of(0) + own
}

pub(super) fn of_output(output: &Output, length: usize) -> Duration {
    match output {
        Output::Send { .. } => SEND.main.of(length),
        Output::Request { .. } => REQUEST.main.of(length),
        Output::Construct => CONNECTION.main.of(0),
        Output::Loaded { .. } => SEGMENT.of(length),
        Output::Work { kind: WorkKind::Hash, length, .. } => HASH.of(*length),
        Output::Work { kind: WorkKind::Signature, .. } => SIGNATURE.of(0),
        Output::Work { .. }
        | Output::Cancel { .. }
        | Output::Connect { .. }
        | Output::Threshold { .. }
        | Output::Close { .. }
        | Output::Steer(_)
        | Output::Statistics(_)
        | Output::Note { .. }
        | Output::Error { .. } => Duration::ZERO,
    }
}

pub(super) fn of_work(kind: WorkKind) -> (Thread, Duration) {
    match kind {
        WorkKind::Negotiation | WorkKind::Candidate => (Thread::WebRtc, of_connection_step()),
        WorkKind::Hash | WorkKind::Signature | WorkKind::Post => (Thread::Main, Duration::ZERO),
    }
}
