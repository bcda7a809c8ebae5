//! Tests `espalier status` with a cluster of real nodes.

use std::process::Output;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::cluster::{Cluster, Node, espalier, free_port};

/// The time after which the test gives up waiting.
const TIMEOUT: Duration = Duration::from_secs(60);

fn run(token: &str, at: &Node, words: &[&str]) -> Output {
    let mut command = espalier(words);
    command.env("ESPALIER_ENDPOINT", format!("http://127.0.0.1:{}", at.public));
    command.env("ESPALIER_TOKEN", token);
    command.output().unwrap()
}

/// Runs `espalier status`, and checks its exit code and words of its output.
fn check(token: &str, at: &Node, code: i32, words: &[&str]) {
    let output = run(token, at, &["status"]);
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    for word in words {
        assert!(text.contains(word), "{word} is missing in {text}");
    }
}

#[test]
fn the_status_lists_what_runs_what_is_missing_and_the_next_steps() {
    let cluster = Cluster::new();
    let mut nodes = cluster.found();
    let admin = cluster.token();
    let empty = ["3 nodes, 3 up", "`admin` may do everything", "Next steps"];
    check(&admin, &nodes[0], 0, &empty);
    check(&admin, &nodes[0], 0, &["`espalier channel create"]);

    check("guess", &nodes[0], 1, &["not accepted", "ESPALIER_TOKEN"]);
    let create = ["auth", "create", "app", "--can", "channels:read"];
    let app = String::from_utf8(run(&admin, &nodes[0], &create).stdout).unwrap();
    let until = Instant::now() + TIMEOUT;
    // The other nodes accept the new token within a second.
    while !run(&app, &nodes[0], &["channel", "list"]).status.success() {
        assert!(Instant::now() < until, "the token is never accepted");
    }
    check(&app, &nodes[0], 1, &["it lacks `cluster:read`"]);

    // Nothing listens at this port.
    let origin = format!("http://127.0.0.1:{}/master.m3u8", free_port());
    let create = ["channel", "create", "news", "--origin", &origin];
    assert!(run(&admin, &nodes[0], &create).status.success());
    let lost = ["news: the origin is unreachable", "why:  cannot connect"];
    check(&admin, &nodes[1], 1, &lost);

    drop(nodes.pop());
    let status = ["status", "--format", "json"];
    let until = Instant::now() + TIMEOUT;
    let seen = loop {
        let output = run(&admin, &nodes[0], &status);
        let seen: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        if seen["cluster"]["nodes"][2]["reachable"] == false {
            break seen;
        }
        assert!(Instant::now() < until, "the node is never missed: {seen}");
    };
    let first = &seen["findings"][0];
    assert_eq!(first["severity"], "problem", "{seen}");
    assert!(first["what"].as_str().unwrap().contains("node 3"), "{seen}");
}
