//! Cases about pings that are late although the uplink has no queue.

use serde_json::Value;

use super::schedule::{pong, times};
use super::script::{CHILD, LENGTH, Script, id, segment};

/// A root's pings wait for 15 ms while it sends. Before that, they have waited for `idle_wait` ms.
pub(super) fn late_pings(idle_wait: u64) -> Value {
    let name = match idle_wait {
        0 => "pings that are late only while data is sent lower the rate",
        _ => "pings that were as late before any data was sent do not lower the rate",
    };
    let mut script = Script::root(name, &[CHILD]);
    pong(script.link(CHILD), CHILD, 10);
    for (fetch, sequence) in [(2, 3), (3, 4)] {
        for _ in 0..2 {
            pong(script.idle(1_000), CHILD, 10 + idle_wait);
        }
        script.said(&format!("s{sequence}")).answer(fetch, segment(sequence), LENGTH);
    }
    script.subscribed(CHILD, Some((2, 0)), 0, 1);
    for _ in 0..8 {
        pong(&mut script, CHILD, 25);
        script.idle_in_steps(100, 10).received(&[CHILD]);
    }
    let mut case = script.done();
    case["unlimited"] = true.into();
    case
}

#[test]
fn waits_that_an_idle_uplink_has_too_are_no_queue() {
    let [quiet, noisy] = [0, 15].map(|it| times(&late_pings(it), &format!("{} data", id(CHILD))));
    assert!(noisy.len() > quiet.len(), "{quiet:?}, {noisy:?}");
}
