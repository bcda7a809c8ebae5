//! Checks a renewed certificate as those who connect to the node would.
//!
//! A node cannot see the files of the others, so its files in use stand in for them: the old and the
//! new ones must accept each other. Likewise, the old public certificate shows which hosts clients
//! use. Which authorities those clients trust is unknown.

use std::sync::Arc;

use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, Error, RootCertStore};
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;
use x509_parser::prelude::{ASN1Time, X509Certificate};

use super::NodeName;

/// A certificate, and the authorities that its node trusts.
pub(super) struct Credentials {
    pub(super) certificate: CertificateDer<'static>,
    pub(super) intermediates: Vec<CertificateDer<'static>>,
    /// `None` for a public certificate.
    pub(super) roots: Option<Arc<RootCertStore>>,
}

/// How the other nodes know a member of their cluster.
pub(super) struct Known {
    pub(super) name: NodeName,
    pub(super) host: String,
}

impl Credentials {
    /// Returns why these credentials must not replace `old`. A node that is not `known` yet may
    /// still change its authority and its names.
    pub(super) fn check_renewal(&self, old: &Self, known: Option<&Known>) -> Result<(), String> {
        self.check()?;
        let (Some(roots), Some(old_roots)) = (&self.roots, &old.roots) else {
            return self.check_shares_a_host(old);
        };
        let Some(known) = known else { return Ok(()) };
        self.check_names(old, known)?;
        // Old files that do not work, such as expired ones, say nothing about the other nodes.
        if old.check().is_ok() && self.verify(old_roots).and(old.verify(roots)).is_err() {
            return Err("its authority is not the one in use: first give all nodes a CA file \
                        with both authorities"
                .to_owned());
        }
        Ok(())
    }

    /// Returns why nobody would accept the certificate now.
    pub(super) fn check(&self) -> Result<(), String> {
        let certificate = self.parsed()?;
        let (validity, now) = (certificate.validity(), ASN1Time::now());
        if now < validity.not_before {
            return Err(format!("it is not valid before {}", validity.not_before));
        }
        if now > validity.not_after {
            return Err(format!("it expired on {}", validity.not_after));
        }
        let usage = certificate.extended_key_usage().ok().flatten();
        if usage.is_some_and(|usage| !usage.value.server_auth) {
            return Err("it does not allow server authentication".to_owned());
        }
        match self.roots.as_ref().map(|roots| self.verify(roots)) {
            None | Some(Ok(())) => Ok(()),
            Some(Err(Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            ))) => Err("it is not signed by an authority in the CA file".to_owned()),
            Some(Err(Error::InvalidCertificate(error))) => Err(error.to_string()),
            Some(Err(error)) => Err(error.to_string()),
        }
    }

    /// Verifies the chain in both roles, because a node both accepts and opens connections.
    fn verify(&self, roots: &Arc<RootCertStore>) -> Result<(), Error> {
        let (provider, now) = (super::cryptography(), UnixTime::now());
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(&self.certificate)?,
            roots,
            &self.intermediates,
            now,
            provider.signature_verification_algorithms.all,
        )?;
        WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider.into())
            .build()
            .map_err(|error| Error::General(error.to_string()))?
            .verify_client_cert(&self.certificate, &self.intermediates, now)?;
        Ok(())
    }

    fn check_names(&self, old: &Self, known: &Known) -> Result<(), String> {
        if !self.is_valid_for(&known.host) {
            return Err(format!("it is not valid for {}, the host in `advertise`", known.host));
        }
        let before = NodeName::of(&old.certificate);
        let is_other = |name: &NodeName| *name != known.name && Some(name) != before.as_ref();
        match NodeName::of(&self.certificate).filter(is_other) {
            Some(name) => Err(format!("it is for node {} of cluster {}", name.node, name.cluster)),
            None => Ok(()),
        }
    }

    /// A public certificate may drop some hosts, but one without any of them is meant for another server.
    fn check_shares_a_host(&self, old: &Self) -> Result<(), String> {
        let (new_one, old_one) = (self.parsed()?, old.parsed()?);
        if new_one.is_ca() && !old_one.is_ca() {
            return Err("it is marked as a CA certificate".to_owned());
        }
        let (new_names, old_names) = (names(&new_one), names(&old_one));
        let shares = old_names.iter().any(|name| new_names.contains(name) || self.covers(name))
            || new_names.iter().any(|name| old.covers(name));
        if shares || old_names.is_empty() {
            return Ok(());
        }
        Err("it has none of the old one's hosts: if that is intended, restart the node".to_owned())
    }

    fn covers(&self, name: &GeneralName<'_>) -> bool {
        matches!(name, GeneralName::DNSName(host) if self.is_valid_for(host))
    }

    fn is_valid_for(&self, host: &str) -> bool {
        match (ParsedCertificate::try_from(&self.certificate), ServerName::try_from(host)) {
            (Ok(certificate), Ok(host)) => verify_server_name(&certificate, &host).is_ok(),
            _ => false,
        }
    }

    fn parsed(&self) -> Result<X509Certificate<'_>, String> {
        let parsed = parse_x509_certificate(&self.certificate);
        Ok(parsed.map_err(|error| format!("it cannot be read: {error}"))?.1)
    }
}

fn names<'a>(certificate: &X509Certificate<'a>) -> Vec<GeneralName<'a>> {
    let names = certificate.subject_alternative_name().ok().flatten();
    names.map(|names| names.value.general_names.clone()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    use rcgen::{
        BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType, date_time_ymd,
    };

    use super::*;

    type Authority = CertifiedIssuer<'static, KeyPair>;
    type Change = fn(&mut CertificateParams);

    const SAME: Change = |_| {};
    const EXPIRED: Change = |it| it.not_after = date_time_ymd(2000, 1, 1);
    const CA: Change = |it| it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);

    fn authority() -> Authority {
        let mut params = CertificateParams::default();
        CA(&mut params);
        Authority::self_signed(params, KeyPair::generate().unwrap()).unwrap()
    }

    fn name(params: &mut CertificateParams, host: &str, node: &str) {
        let uri = SanType::URI(format!("espalier://{node}").try_into().unwrap());
        params.subject_alt_names = vec![SanType::DnsName(host.try_into().unwrap()), uri];
    }

    fn issue(by: &Authority, trusted: &[&Authority], change: Change) -> Credentials {
        let mut params = CertificateParams::default();
        name(&mut params, "a.example.org", "c/nodes/1");
        change(&mut params);
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().map(|it| it.der().clone()));
        Credentials {
            certificate: params.signed_by(&KeyPair::generate().unwrap(), by).unwrap().into(),
            intermediates: Vec::new(),
            roots: (!roots.is_empty()).then(|| roots.into()),
        }
    }

    /// Returns why a member refuses the renewal, or `accepted`.
    fn renew(old: &Credentials, new: &Credentials) -> String {
        let name = NodeName { cluster: "c".to_owned(), node: 1 };
        let known = Known { name, host: "a.example.org".to_owned() };
        new.check_renewal(old, Some(&known)).err().unwrap_or_else(|| "accepted".to_owned())
    }

    #[test]
    fn a_certificate_that_others_would_refuse_is_refused() {
        // The change, and its result between nodes and in public.
        let table: [(Change, &str, &str); 10] = [
            (SAME, "accepted", "accepted"),
            (EXPIRED, "expired", "expired"),
            (|it| it.not_before = date_time_ymd(3000, 1, 1), "before", "before"),
            (|it| it.extended_key_usages = vec![ClientAuth], "server auth", "server auth"),
            (|it| it.extended_key_usages = vec![ServerAuth], "client auth", "accepted"),
            (CA, "CaUsedAsEndEntity", "CA certificate"),
            (|it| name(it, "b.example.org", "c/nodes/2"), "a.example.org", "hosts"),
            (|it| name(it, "*.example.org", "c/nodes/2"), "node 2", "accepted"),
            (|it| name(it, "*.example.org", "c/nodes/1"), "accepted", "accepted"),
            (|it| name(it, "a.example.org", "d/nodes/1"), "cluster d", "accepted"),
        ];
        let ca = authority();
        for (change, between_nodes, public) in table {
            for (trusted, expected) in [(&[&ca][..], between_nodes), (&[], public)] {
                let result = renew(&issue(&ca, trusted, SAME), &issue(&ca, trusted, change));
                assert!(result.contains(expected), "{result}, instead of {expected}");
            }
        }
    }

    #[test]
    fn the_authority_changes_only_step_by_step() {
        let (old, new) = (&authority(), &authority());
        let steps = [(old, &[old][..]), (old, &[old, new]), (new, &[old, new]), (new, &[new])]
            .map(|(by, trusted)| issue(by, trusted, SAME));
        for (from, to) in (0..4_usize).flat_map(|from| (0..4).map(move |to| (from, to))) {
            let result = renew(&steps[from], &steps[to]);
            assert_eq!(result == "accepted", from.abs_diff(to) <= 1, "{from} to {to}: {result}");
        }
        for mixed in [issue(new, &[old], SAME), issue(old, &[new], SAME)] {
            assert!(renew(&steps[0], &mixed).contains("not signed"));
        }
        assert_eq!(renew(&issue(old, &[old], EXPIRED), &steps[3]), "accepted");
        assert_eq!(steps[3].check_renewal(&steps[0], None), Ok(()), "not a member yet");
    }
}
