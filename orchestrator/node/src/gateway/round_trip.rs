//! Measures a peer's round trip: the time from sending an assignment until the peer acknowledges
//! it.
//!
//! No extra messages are sent. The result includes delays by proxies and TLS and the peer's own
//! processing, so a peer can only seem farther away than it is. Each assignment gives at most one
//! sample.

use core::time::Duration;
use std::sync::Mutex;
use std::time::Instant;

use espalier_orchestrator_core::Generation;
use espalier_proto::convert;
use espalier_proto::v1::{self, node_message::Kind};

use crate::lock;

/// The assignment that one peer has not acknowledged yet.
#[derive(Debug, Default)]
pub(crate) struct RoundTrip {
    left: Mutex<Option<(Generation, Instant)>>,
}

impl RoundTrip {
    /// Records the time if the message is an assignment. Called when the message is sent.
    pub(crate) fn sent(&self, message: &v1::NodeMessage) {
        if let Some(Kind::Assignment(assignment)) = &message.kind
            && let Some(generation) = assignment.generation
        {
            *lock(&self.left) = Some((convert::generation(generation), Instant::now()));
        }
    }

    /// Returns the round trip if this is the first acknowledgement of the last assignment.
    pub(crate) fn acknowledged(&self, acknowledged: &Generation) -> Option<Duration> {
        let mut left = lock(&self.left);
        let (_, since) = left.take_if(|(generation, _)| generation == acknowledged)?;
        Some(since.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assignment(index: u64) -> v1::NodeMessage {
        let generation = convert::generation_out(generation(index));
        let assignment =
            v1::Assignment { generation: Some(generation), ..v1::Assignment::default() };
        v1::NodeMessage { kind: Some(Kind::Assignment(assignment)) }
    }

    fn generation(index: u64) -> Generation {
        Generation { index, ..Generation::default() }
    }

    #[test]
    fn only_the_first_answer_to_the_last_assignment_is_a_sample() {
        let trip = RoundTrip::default();
        assert_eq!(trip.acknowledged(&generation(1)), None, "nothing has left");
        trip.sent(&assignment(1));
        trip.sent(&assignment(2));
        assert_eq!(trip.acknowledged(&generation(1)), None, "an older one");
        assert!(trip.acknowledged(&generation(2)).is_some());
        assert_eq!(trip.acknowledged(&generation(2)), None, "a repetition");
    }
}
