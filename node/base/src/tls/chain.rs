//! A node's certificate and its issuers, as the other side of a handshake sees them.

use super::{
    TlsError,
    error::{Fault as _, Part},
    material::{Pem, certificates, provider},
};
use std::time::Duration;
use tokio_rustls::rustls::{
    Error, RootCertStore,
    client::{verify_server_cert_signed_by_trust_anchor, verify_server_name},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::danger::ClientCertVerifier,
};
use x509_cert::{Certificate, TbsCertificate, der::Decode as _};

pub(super) struct Chain {
    /// All that the node shows. The first is its own.
    shown: Vec<CertificateDer<'static>>,
    /// Its own certificate and then each issuer, as far as the files hold them. A superfluous certificate is not among them.
    path: Vec<Link>,
    /// The end of the CA that signs it, if the node has that.
    ca_ends_at: Option<u64>,
}

/// Tools renew a certificate before the last of so many parts of its life.
const LAST_PART: u64 = 5;

/// One certificate. Times are seconds of Unix time.
pub(super) struct Link {
    pub(super) subject: String,
    pub(super) issuer: String,
    pub(super) begins_at: u64,
    pub(super) ends_at: u64,
}

impl Link {
    fn of(certificate: &[u8]) -> Result<Self, x509_cert::der::Error> {
        let TbsCertificate { subject, issuer, validity, .. } =
            Certificate::from_der(certificate)?.tbs_certificate;
        Ok(Self {
            subject: subject.to_string(),
            issuer: issuer.to_string(),
            begins_at: validity.not_before.to_unix_duration().as_secs(),
            ends_at: validity.not_after.to_unix_duration().as_secs(),
        })
    }
}

impl Chain {
    pub(super) fn new(pem: &Pem) -> Result<Self, TlsError> {
        let shown = certificates(&pem.certificate, Part::Certificate)?;
        let own = Link::of(&shown[0]).of(Part::Certificate)?;
        let mut unused = Vec::from_iter(shown[1..].iter().filter_map(|it| Link::of(it).ok()));
        unused.sort_by_key(|link| link.ends_at);
        let cas = certificates(&pem.ca, Part::Ca)?;
        let cas = Vec::from_iter(cas.iter().filter_map(|ca| Some((ca, Link::of(ca).ok()?))));
        let mut chain = Self { shown, path: vec![own], ca_ends_at: None };
        while let Some(last) = chain.path.last() {
            // In a rotation, two CAs may have the same name.
            let signers = cas.iter().filter(|(ca, link)| link.subject == last.issuer && chain.leads_to(ca));
            chain.ca_ends_at = signers.map(|(_, link)| link.ends_at).max();
            match unused.iter().rposition(|link| link.subject == last.issuer) {
                Some(place) if chain.ca_ends_at.is_none() => chain.path.push(unused.remove(place)),
                _ => break,
            }
        }
        Ok(chain)
    }

    pub(super) fn shown(&self) -> &[CertificateDer<'static>] {
        &self.shown
    }

    pub(super) fn path(&self) -> &[Link] {
        &self.path
    }

    /// The earliest end. rustls ignores that of a CA, but most clients do not.
    pub(super) fn expires_at(&self) -> u64 {
        self.path.iter().map(|link| link.ends_at).chain(self.ca_ends_at).min().unwrap_or_default()
    }

    /// When it is time to renew one of them. A certificate that lasts for days is renewed later than `notice` before its end.
    pub(super) fn due_at(&self, notice: Duration) -> u64 {
        let notice = notice.as_secs();
        let due =
            |link: &Link| link.ends_at - notice.min(link.ends_at.saturating_sub(link.begins_at) / LAST_PART);
        self.path
            .iter()
            .map(due)
            .chain(self.ca_ends_at.map(|it| it.saturating_sub(notice)))
            .min()
            .unwrap_or_default()
    }

    /// The first time at which no certificate of the path is too young, so that its other flaws show.
    pub(super) fn valid_from(&self) -> UnixTime {
        let seconds = self.path.iter().map(|link| link.begins_at).max().unwrap_or_default();
        UnixTime::since_unix_epoch(Duration::from_secs(seconds))
    }

    fn leads_to(&self, ca: &CertificateDer<'static>) -> bool {
        let mut roots = RootCertStore::empty();
        roots.add(ca.clone()).is_ok() && self.verify_as_server(&roots, self.valid_from()).is_ok()
    }

    pub(super) fn verify_as_server(&self, roots: &RootCertStore, at: UnixTime) -> Result<(), Error> {
        let (own, algorithms) = ((&self.shown[0]).try_into()?, provider().signature_verification_algorithms);
        verify_server_cert_signed_by_trust_anchor(&own, roots, &self.shown[1..], at, algorithms.all)
    }

    pub(super) fn verify_as_client(
        &self,
        verifier: &dyn ClientCertVerifier,
        at: UnixTime,
    ) -> Result<(), Error> {
        verifier.verify_client_cert(&self.shown[0], &self.shown[1..], at).map(drop)
    }

    pub(super) fn verify_name(&self, name: &ServerName<'_>) -> Result<(), Error> {
        verify_server_name(&(&self.shown[0]).try_into()?, name)
    }
}
