//! TLS certificates: for connections between nodes, and for listeners that serve other clients.

mod certificates;
mod names;
mod renewal;

use std::path::PathBuf;

pub(crate) use certificates::Loaded;
pub use certificates::{CertificateError, Certificates, days_until};
pub use names::NodeName;

/// A certificate, and the files that it is from.
#[derive(Clone, Debug)]
pub struct TlsConfig {
    /// The contents of the files.
    pub pems: CertificatePems,
    /// The files. If set, they are read again while the node runs.
    pub files: Option<CertificateFiles>,
}

/// The paths of a certificate's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The authority that must have signed client certificates. `None` if clients need none.
    pub authority: Option<PathBuf>,
    /// The certificate chain.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

/// The contents of a certificate's files, in PEM format.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct CertificatePems {
    /// The authority that must have signed client certificates. `None` if clients need none.
    pub authority: Option<Vec<u8>>,
    /// The certificate chain.
    pub certificate: Vec<u8>,
    /// The private key.
    pub key: Vec<u8>,
}

impl core::fmt::Debug for CertificatePems {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("CertificatePems")
    }
}

#[expect(
    deprecated,
    reason = "ring lacks post-quantum key exchange, but builds for all our systems"
)]
fn cryptography() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
