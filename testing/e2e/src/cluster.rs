//! Parses the output of `espalier cluster status --format json`.

use anyhow::{Context as _, Result};
use serde::Deserialize;

/// The status of a cluster.
#[derive(Clone, Debug, Deserialize)]
pub struct Status {
    /// Format version of the cluster's data.
    pub version: u32,
    /// The nodes, ordered by id.
    pub nodes: Vec<NodeRecord>,
    /// The Raft groups, starting with the meta group.
    pub shards: Vec<ShardRecord>,
}

/// A node of the cluster.
#[derive(Clone, Debug, Deserialize)]
pub struct NodeRecord {
    /// The node's id.
    pub node: u64,
    /// One of `joining`, `active`, `draining` and `leaving`.
    pub state: String,
    /// Whether the node that answered can reach this node.
    pub reachable: bool,
    /// Number of groups that the node leads.
    pub leads: u32,
    /// Number of peers that are attached to the node.
    pub sessions: u32,
}

/// A Raft group.
#[derive(Clone, Debug, Deserialize)]
pub struct ShardRecord {
    /// The group's number, or `meta`.
    pub shard: String,
    /// Id of the leader, or `None` while the group has no leader.
    pub leader: Option<u64>,
    /// Term of the leader.
    pub term: u64,
    /// Number of channels in the group.
    pub channels: u32,
}

impl Status {
    /// Parses the command's JSON output.
    ///
    /// # Errors
    /// When the output does not have the documented form.
    pub fn parse(text: &str) -> Result<Self> {
        serde_json::from_str(text).with_context(|| format!("cluster status: {text}"))
    }

    /// Returns the group with this name.
    #[must_use]
    pub fn shard(&self, name: &str) -> Option<&ShardRecord> {
        self.shards.iter().find(|shard| shard.shard == name)
    }

    /// Returns the only group that has channels, or `None` if several have.
    #[must_use]
    pub fn only_shard(&self) -> Option<&ShardRecord> {
        let mut shards = self.shards.iter().filter(|shard| shard.channels > 0);
        shards.next().filter(|_| shards.next().is_none())
    }

    /// Returns whether all nodes are reachable and active, and all groups have a leader.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        let serves = |node: &NodeRecord| node.reachable && node.state == "active";
        self.nodes.iter().all(serves) && self.shards.iter().all(|shard| shard.leader.is_some())
    }

    /// Returns the terms of all groups. An election increases a group's term.
    #[must_use]
    pub fn terms(&self) -> Vec<(&str, u64)> {
        self.shards.iter().map(|shard| (shard.shard.as_str(), shard.term)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Status;

    #[test]
    fn the_command_s_json_is_read() {
        let text = r#"{"id": "c", "version": 1, "answered_by": 1, "nodes": [
              {"node": 1, "cluster_address": "a:1", "public_uri": "http://a:2", "state": "active",
               "reachable": true, "leads": 1, "sessions": 4, "release": "0.1.0"}],
            "shards": [
              {"shard": "meta", "leader": 1, "term": 3, "applied_index": 9, "voters": [1], "learners": [], "channels": 0},
              {"shard": "7", "leader": null, "term": 2, "applied_index": 9, "voters": [1], "learners": [], "channels": 1}]}"#;
        let status = Status::parse(text).unwrap();
        assert_eq!(status.version, 1);
        assert_eq!(status.only_shard().unwrap().shard, "7");
        assert_eq!(status.terms(), [("meta", 3), ("7", 2)]);
        assert!(!status.is_whole());
        assert!(status.shard("8").is_none());
        assert!(Status::parse("[]").is_err());
    }
}
