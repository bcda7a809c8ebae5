//! A node's identity: its cluster and its id, in a file beside its data.

use std::path::Path;

use crate::groups::RaftNodeId;
use crate::json_file::{self, FileError};
use serde::{Deserialize, Serialize};

const FILE: &str = "node.json";

/// The ids of a node and its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The cluster's id.
    pub cluster: String,
    /// The node's id. The cluster never gives it to another node.
    pub node: RaftNodeId,
    /// The number of shards of the cluster, which never changes.
    pub shards: u32,
    /// Whether the node's groups have started. From then on, the node may only run under this id
    /// with its data.
    #[serde(default)]
    pub has_data: bool,
}

impl Identity {
    /// Creates the identity of a node whose groups have not started yet.
    #[must_use]
    pub fn new(cluster: String, node: RaftNodeId, shards: u32) -> Self {
        Identity { cluster, node, shards, has_data: false }
    }

    /// Reads the identity from a directory, if there is one.
    pub(crate) fn load(dir: &Path) -> Result<Option<Self>, FileError> {
        json_file::read(&dir.join(FILE))
    }

    /// Writes the identity. When this returns, it survives a power failure.
    pub(crate) fn keep(&self, dir: &Path) -> Result<(), FileError> {
        json_file::write(&dir.join(FILE), self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_is_kept_and_a_damaged_one_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Identity::load(dir.path()).unwrap(), None);
        let identity = Identity::new("c0ffee".into(), 3, 16);
        identity.keep(dir.path()).unwrap();
        assert_eq!(Identity::load(dir.path()).unwrap(), Some(identity));
        std::fs::write(dir.path().join(FILE), "{").unwrap();
        assert!(Identity::load(dir.path()).is_err());
    }
}
