//! Takes certificates that OpenSSL, and so Redis, accepts and webpki refuses: those of X.509 version 1, those marked as a CA, and
//! those that name their host only in the common name. Who imports from a server often cannot change its certificate.

use super::{
    Client, Part, TlsError,
    error::{Fault as _, unusable_identity},
    material::{certificates, client_builder, key, provider, roots},
};
use std::{io, sync::Arc};
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, InconsistentKeys, OtherError,
    RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{self, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime},
    server::ParsedCertificate,
    sign::{CertifiedKey, SingleCertAndKey},
};
use x509_cert::{
    Certificate, TbsCertificate, Version,
    der::{
        self, AnyRef, Decode as _, Encode as _, EncodeValue as _, Reader as _, SliceReader,
        oid::db::{rfc4519::COMMON_NAME, rfc5280::ID_KP_SERVER_AUTH},
    },
    ext::pkix::{BasicConstraints, ExtendedKeyUsage, NameConstraints, SubjectAltName},
    spki::AlgorithmIdentifierOwned,
};

/// Which certificates of a server of Redis a client accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Trust {
    /// The CAs sign for anybody, so a certificate must keep all rules.
    PublicCas,
    /// The user has chosen the CAs, or the server's own certificate. Certificates may have the legacy forms.
    ChosenCas,
    /// The same, whichever names they hold.
    ChosenCasAnyName,
}

pub(super) fn client_config(client: &Client, trust: Trust) -> Result<ClientConfig, TlsError> {
    let (builder, roots) = (client_builder(client)?, roots(&client.ca, Part::Ca)?);
    let builder = match trust {
        Trust::PublicCas => builder.with_root_certificates(roots),
        _ => builder.dangerous().with_custom_certificate_verifier(Arc::new(Verifier {
            roots,
            trusted: certificates(&client.ca, Part::Ca)?,
            checks_name: trust == Trust::ChosenCas,
            is_name_chosen: client.name.is_some(),
            algorithms: provider().signature_verification_algorithms,
        })),
    };
    let Some((certificate, private)) = &client.identity else { return Ok(builder.with_no_client_auth()) };
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity(certificate, private)?))))
}

/// Only the server judges a client's certificate, so any version will do.
fn identity(certificate: &[u8], private: &[u8]) -> Result<CertifiedKey, TlsError> {
    let chain = certificates(certificate, Part::Certificate)?;
    let private = provider().key_provider.load_private_key(key(private)?).of(Part::Key)?;
    if let (Ok(parsed), Some(public)) = (Certificate::from_der(&chain[0]), private.public_key())
        && parsed.tbs_certificate.subject_public_key_info.to_der().of(Part::Certificate)? != *public
    {
        return Err(unusable_identity(InconsistentKeys::KeyMismatch.into()));
    }
    Ok(CertifiedKey::new(chain, private))
}

#[derive(Debug)]
struct Verifier {
    roots: RootCertStore,
    /// The same certificates, whole.
    trusted: Vec<CertificateDer<'static>>,
    checks_name: bool,
    /// The user has said which name the certificate must hold.
    is_name_chosen: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn verify_chain(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = Certificate::from_der(leaf).ok();
        let Some(parsed) = parsed.filter(|it| self.trusts(leaf) || is_legacy(&it.tbs_certificate)) else {
            let (leaf, all) = (leaf.try_into()?, self.algorithms.all);
            return verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, intermediates, now, all);
        };
        if parsed.tbs_certificate.version != Version::V1 {
            // It refuses unknown critical extensions.
            ParsedCertificate::try_from(leaf)?;
        }
        verify_use(&parsed.tbs_certificate, now)?;
        if self.trusts(leaf) || self.is_signed_by_a_root(leaf, &parsed).map_err(malformed)? {
            Ok(())
        } else {
            Err(flawed("it is of X.509 version 1 or a CA, so the CA file must hold it or its direct issuer"))
        }
    }

    fn trusts(&self, certificate: &CertificateDer<'_>) -> bool {
        self.trusted.iter().any(|trusted| **trusted == **certificate)
    }

    /// Only webpki knows the rules for intermediates and name constraints, so neither counts here.
    fn is_signed_by_a_root(&self, leaf: &[u8], parsed: &Certificate) -> der::Result<bool> {
        let signed = SliceReader::new(AnyRef::from_der(leaf)?.value())?.tlv_bytes()?;
        let (algorithm, signature) = (identifier(&parsed.signature_algorithm)?, parsed.signature.raw_bytes());
        let fitting =
            || self.algorithms.all.iter().copied().filter(|it| *it.signature_alg_id() == *algorithm);
        Ok(self.trusted.iter().filter_map(|it| contents(it)).any(|root| {
            root.subject == parsed.tbs_certificate.issuer
                && !constrains_names(&root)
                && has_signed(&root, fitting(), signed, signature)
        }))
    }

    fn verify_name(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
    ) -> Result<(), Error> {
        let Some(nameless) = contents(leaf).filter(|it| matches!(it.get::<SubjectAltName>(), Ok(None)))
        else {
            return verify_server_name(&leaf.try_into()?, name);
        };
        // The user has named this very certificate, and it claims no host.
        if self.trusts(leaf) && !self.is_name_chosen {
            return Ok(());
        }
        // webpki has checked name constraints against no common name.
        let mut issuers = intermediates.iter().map(|it| &it[..]).chain(self.trusted.iter().map(|it| &it[..]));
        if issuers.any(|it| contents(it).is_some_and(|issuer| constrains_names(&issuer))) {
            return Err(flawed("it has no subjectAltName, which a CA with name constraints requires"));
        }
        let (name, mut attributes) = (name.to_str(), nameless.subject.0.iter().flat_map(|it| it.0.iter()));
        let common = attributes.rfind(|it| it.oid == COMMON_NAME).map_or(&[][..], |it| it.value.value());
        if common.eq_ignore_ascii_case(name.as_bytes()) {
            return Ok(());
        }
        let common = common.escape_ascii();
        Err(flawed(&format!("it has no subjectAltName, and its common name is \"{common}\", not \"{name}\"")))
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_chain(leaf, intermediates, now)?;
        if self.checks_name {
            self.verify_name(leaf, intermediates, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(leaf) = contents(leaf).filter(|it| it.version == Version::V1) else {
            return crypto::verify_tls12_signature(message, leaf, signed, &self.algorithms);
        };
        let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        match has_signed(&leaf, schemes.flat_map(|(_, it)| it.iter().copied()), message, signed.signature()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(leaf) = contents(leaf).filter(|it| it.version == Version::V1) else {
            return crypto::verify_tls13_signature(message, leaf, signed, &self.algorithms);
        };
        let key = leaf.subject_public_key_info.to_der().map_err(malformed)?.into();
        crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn contents(certificate: &[u8]) -> Option<TbsCertificate> {
    Certificate::from_der(certificate).ok().map(|it| it.tbs_certificate)
}

fn is_legacy(leaf: &TbsCertificate) -> bool {
    leaf.version == Version::V1 || matches!(leaf.get(), Ok(Some((_, BasicConstraints { ca: true, .. }))))
}

fn constrains_names(issuer: &TbsCertificate) -> bool {
    !matches!(issuer.get::<NameConstraints>(), Ok(None))
}

/// Whether a server may show the certificate at `now`.
fn verify_use(leaf: &TbsCertificate, now: UnixTime) -> Result<(), Error> {
    let [not_before, not_after] = [leaf.validity.not_before, leaf.validity.not_after]
        .map(|time| UnixTime::since_unix_epoch(time.to_unix_duration()));
    let usages = leaf.get::<ExtendedKeyUsage>().map_err(malformed)?;
    let flaw = match usages {
        _ if now < not_before => CertificateError::NotValidYetContext { time: now, not_before },
        _ if now > not_after => CertificateError::ExpiredContext { time: now, not_after },
        Some((_, usages)) if !usages.0.contains(&ID_KP_SERVER_AUTH) => CertificateError::InvalidPurpose,
        _ => return Ok(()),
    };
    Err(flaw.into())
}

fn has_signed(
    signer: &TbsCertificate,
    algorithms: impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = &signer.subject_public_key_info;
    let Ok(key_type) = identifier(&key.algorithm) else { return false };
    let mut fitting = algorithms.filter(|it| *it.public_key_alg_id() == *key_type);
    fitting.any(|it| it.verify_signature(key.subject_public_key.raw_bytes(), message, signature).is_ok())
}

/// An algorithm as rustls names it.
fn identifier(algorithm: &AlgorithmIdentifierOwned) -> der::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    algorithm.encode_value(&mut bytes).map(|()| bytes)
}

fn malformed(_: der::Error) -> Error {
    CertificateError::BadEncoding.into()
}

fn flawed(why: &str) -> Error {
    CertificateError::Other(OtherError(Arc::new(io::Error::other(why.to_owned())))).into()
}
