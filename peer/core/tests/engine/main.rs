//! Tests of the relay engine through its public interface: a single engine with hostile peers,
//! trees of engines on a network in memory, and the test vectors and conformance suite that it
//! shares with the engine for browsers.

mod bypass;
mod conformance;
mod faults;
mod hostile;
mod mixed;
mod parts;
mod planned;
mod slow_links;
mod start;
mod stripes;
mod striping;
mod tree;
mod vectors;
