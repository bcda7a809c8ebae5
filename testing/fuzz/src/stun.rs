//! The input is a datagram.

#[path = "../../../orchestrator/api/src/node/stun/answer.rs"]
mod answer;

use std::net::{Ipv6Addr, SocketAddr};

/// What an IPv6 address adds to an answer, in bytes.
const MAX_GROWTH: usize = 24;

pub(crate) fn run(input: &[u8]) {
    let from = SocketAddr::from((Ipv6Addr::LOCALHOST, 5));
    if let Some(response) = answer::answer(input, from) {
        assert!(response.len() <= input.len() + MAX_GROWTH);
        assert_eq!(response[4..20], input[4..20], "the cookie and the transaction");
        assert_eq!(answer::answer(&response, from), None, "two servers would never stop");
        answer::is_for_other_port(input);
    }
}
