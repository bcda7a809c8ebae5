//! The messages between the benchmark's processes. Each is a line of JSON on a pipe.

use espalier_peer::transport::Signal;
use serde::{Deserialize, Serialize};

/// A signal on its way between two peers.
#[derive(Debug, Clone)]
pub(crate) struct Envelope {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) signal: Signal,
}

/// A message between the conductor and a process, in either direction.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Line {
    Signal {
        from: u64,
        to: u64,
        kind: Kind,
        text: String,
    },
    /// From a process: all of its links are open.
    Ready,
    /// To a process: the stream starts, and the measurement with it.
    Begin,
    /// To a process: send a report and exit.
    Finish,
    /// From a process: what it has measured.
    Report(NodeReport),
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Kind {
    Offer,
    Answer,
    Candidate,
}

/// What one process has used and measured.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct NodeReport {
    pub(crate) cpu_seconds: f64,
    pub(crate) peak_rss_kib: i64,
    /// Payload that arrived at this process, over all of its peers, in bytes.
    pub(crate) bytes: u64,
    pub(crate) gaps: u64,
    pub(crate) longest_gap_ms: f64,
    /// The number of events that must not occur: corrupt data, missed objects, or data from another
    /// source.
    pub(crate) faults: u64,
}

impl From<Envelope> for Line {
    fn from(Envelope { from, to, signal }: Envelope) -> Self {
        let (kind, text) = match signal {
            Signal::Offer(text) => (Kind::Offer, text),
            Signal::Answer(text) => (Kind::Answer, text),
            Signal::Candidate(text) => (Kind::Candidate, text),
        };
        Self::Signal { from, to, kind, text }
    }
}

impl Kind {
    pub(crate) fn signal(self, text: String) -> Signal {
        match self {
            Self::Offer => Signal::Offer(text),
            Self::Answer => Signal::Answer(text),
            Self::Candidate => Signal::Candidate(text),
        }
    }
}
