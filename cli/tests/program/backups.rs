//! Tests that a new cluster can continue from a backup after all disks are lost.

use std::process::Output;

use serde_json::Value;

use crate::cluster::{Cluster, Node, espalier, free_port};
use crate::formats::refusal;

fn run(cluster: &Cluster, at: &Node, words: &[&str]) -> Output {
    let mut command = espalier(words);
    command.env("ESPALIER_ENDPOINT", endpoint(at));
    command.env("ESPALIER_TOKEN", cluster.token());
    command.output().unwrap()
}

fn ok(cluster: &Cluster, at: &Node, words: &[&str]) -> String {
    let output = run(cluster, at, words);
    assert_eq!(output.status.code(), Some(0), "{words:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn endpoint(node: &Node) -> String {
    format!("http://127.0.0.1:{}", node.public)
}

/// Returns the settings of all channels, without their current state.
fn channels(cluster: &Cluster, at: &Node) -> Vec<Value> {
    let text = ok(cluster, at, &["channel", "list", "--format", "json"]);
    let mut list: Vec<Value> = serde_json::from_str(&text).unwrap();
    for channel in &mut list {
        let channel = channel.as_object_mut().unwrap();
        let stays = |name: &str| {
            let settings = ["name", "origin", "signer", "policy", "public_keys"];
            settings.contains(&name) || ["create_time", "etag"].contains(&name)
        };
        channel.retain(|name, _| stays(name));
    }
    list
}

#[tokio::test]
async fn a_new_cluster_continues_from_a_backup() {
    let cluster = Cluster::new();
    let nodes = cluster.found();
    // Nothing listens at this port.
    let port = free_port();
    for number in 0..20 {
        let name = if number == 0 { "live".to_owned() } else { format!("other-{number}") };
        let origin = format!("http://127.0.0.1:{port}/{name}.m3u8");
        ok(&cluster, &nodes[0], &["channel", "create", &name, "--origin", &origin]);
    }
    let token = ok(&cluster, &nodes[1], &["token", "issue", "--channel", "live", "--ttl", "1h"]);
    let before = channels(&cluster, &nodes[0]);
    let file = cluster.dir.path().join("a.backup");
    let file = file.to_str().unwrap();
    // The backup contains all shards, even if the node does not lead all of them.
    let said = ok(&cluster, &nodes[2], &["cluster", "backup", file]);
    assert!(said.starts_with("20 channels"), "{said}");
    let bytes = std::fs::read(file).unwrap();
    assert!(!bytes.windows(6).any(|it| it == b"other-"), "it is sealed");
    let again = run(&cluster, &nodes[0], &["cluster", "backup", file]);
    assert_eq!(again.status.code(), Some(1), "nothing is written over");

    drop(nodes);
    let nodes = cluster.found();
    assert!(channels(&cluster, &nodes[0]).is_empty());
    assert!(refusal(&endpoint(&nodes[0]), &token).await.is_some());
    for _ in 0..2 {
        // The second time, nothing changes.
        let said = ok(&cluster, &nodes[1], &["cluster", "restore", file]);
        assert!(said.starts_with("20 channels"), "{said}");
    }
    assert_eq!(channels(&cluster, &nodes[0]), before);
    for node in &nodes {
        assert_eq!(refusal(&endpoint(node), &token).await, None);
    }

    // Another cluster has a different key.
    let other = Cluster::new();
    let nodes = other.found();
    let refused = run(&other, &nodes[0], &["cluster", "restore", file]);
    let text = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(1), "{text}");
    assert!(text.contains("cluster.key"), "{text}");
}
