//! Reads the node that a certificate belongs to. `espalier cluster certs` writes it as a URI,
//! `espalier://CLUSTER/nodes/ID`.

use crate::groups::RaftNodeId;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// The cluster and node that a certificate names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeName {
    /// The cluster's id.
    pub cluster: String,
    /// The node's id.
    pub node: RaftNodeId,
}

impl NodeName {
    /// Returns the node that a certificate names. `None` if it names none, as in certificates that
    /// `espalier cluster certs` did not create.
    pub(crate) fn of(certificate: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
        let names = certificate.subject_alternative_name().ok()??;
        let names = names.value.general_names.iter();
        let mut uris = names.filter_map(|name| {
            let GeneralName::URI(uri) = name else {
                return None;
            };
            Some(*uri)
        });
        uris.find_map(Self::read)
    }

    fn read(uri: &str) -> Option<Self> {
        let (cluster, node) = uri.strip_prefix("espalier://")?.split_once("/nodes/")?;
        Some(Self { cluster: cluster.to_owned(), node: node.parse().ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_nodes_are_parsed() {
        let found = NodeName::read("espalier://c0ffee/nodes/3").unwrap();
        assert_eq!((found.cluster.as_str(), found.node), ("c0ffee", 3));
        for other in [
            "https://c0ffee/nodes/3",
            "espalier://c0ffee/nodes/",
            "espalier://c0ffee/nodes/x",
            "espalier://c0ffee",
        ] {
            assert_eq!(NodeName::read(other), None, "{other}");
        }
    }
}
