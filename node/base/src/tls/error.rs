use crate::metrics::HandshakeFailure;
use std::{error::Error, fmt, io, iter};
use tokio_rustls::rustls::{self, AlertDescription, CertificateError, InvalidMessage};

const NOTHING_SHARED: &str = "it shares no version of TLS or no cipher with us";

/// Part of what TLS is made of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The own certificate.
    Certificate,
    /// Its key.
    Key,
    /// Who must have signed the certificates of those who are dialled.
    Ca,
    /// Who must have signed the certificates of clients.
    ClientCa,
    /// The name that certificates must hold.
    Name,
}

/// TLS cannot be spoken with this.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{part}: {why}")]
pub struct TlsError {
    /// What is of no use.
    pub part: Part,
    /// Why.
    pub why: String,
}

impl TlsError {
    pub(super) fn new(part: Part, why: impl Into<String>) -> Self {
        Self { part, why: why.into() }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Certificate => "certificate",
            Self::Key => "key",
            Self::Ca => "CA",
            Self::ClientCa => "CA of clients",
            Self::Name => "name",
        })
    }
}

/// Says which part an error is about.
pub(super) trait Fault<T> {
    fn of(self, part: Part) -> Result<T, TlsError>;
}

impl<T, E: Error> Fault<T> for Result<T, E> {
    fn of(self, part: Part) -> Result<T, TlsError> {
        self.map_err(|error| TlsError::new(part, error.to_string()))
    }
}

/// Why a client was not let in.
#[must_use]
pub fn refusal(error: &io::Error) -> HandshakeFailure {
    match find(error) {
        Some(rustls::Error::InvalidMessage(_)) => HandshakeFailure::NotTls,
        Some(rustls::Error::NoCertificatesPresented | rustls::Error::InvalidCertificate(_)) => {
            HandshakeFailure::ClientCertificate
        }
        Some(rustls::Error::AlertReceived(_)) => HandshakeFailure::RefusedByClient,
        Some(_) => HandshakeFailure::Incompatible,
        None => HandshakeFailure::HungUp,
    }
}

/// What went wrong with TLS, if it was that, in words for who dialled.
#[must_use]
pub fn fault(error: &(dyn Error + 'static)) -> Option<String> {
    Some(match find(error)? {
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the other side does not speak TLS".to_owned()
        }
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "the certificate of the other side is not signed by the CA".to_owned()
        }
        rustls::Error::InvalidCertificate(why) => {
            format!("the certificate of the other side is no good: {}", flaw(why))
        }
        rustls::Error::AlertReceived(alert) => format!("the other side refused: {}", objection(*alert)),
        rustls::Error::PeerIncompatible(_) => format!("the other side is incompatible: {NOTHING_SHARED}"),
        other => other.to_string(),
    })
}

/// Why a certificate and its key are of no use.
pub(super) fn unusable_identity(error: rustls::Error) -> TlsError {
    match error {
        rustls::Error::InvalidCertificate(why) => TlsError::new(Part::Certificate, flaw(&why)),
        rustls::Error::InconsistentKeys(_) => {
            TlsError::new(Part::Key, "it does not belong to the certificate")
        }
        other => TlsError::new(Part::Key, other.to_string()),
    }
}

/// rustls has words for only some flaws.
pub(super) fn flaw(error: &CertificateError) -> String {
    match error {
        CertificateError::BadEncoding => "it is malformed".into(),
        CertificateError::BadSignature => {
            "a signature is wrong, or comes from an RSA key below 2048 bits".into()
        }
        CertificateError::InvalidPurpose => "its extended key usage forbids this use".into(),
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "it uses an unsupported algorithm, such as SHA-1 or P-521".into()
        }
        // It does not export the type of these.
        CertificateError::Other(other) => match other.to_string().as_str() {
            "CaUsedAsEndEntity" => "it is the certificate of a CA".into(),
            "EndEntityUsedAsCa" => "its issuer is no CA".into(),
            "NameConstraintViolation" => "its CA may not sign for its names".into(),
            "PathLenConstraintViolated" => "its chain is longer than its CA allows".into(),
            "UnsupportedCertVersion" => "it is of X.509 version 1".into(),
            "UnsupportedCriticalExtension" => "it has an unknown critical extension".into(),
            words => words.into(),
        },
        other => other.to_string(),
    }
}

fn objection(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::CertificateRequired => "it requires a client certificate".into(),
        AlertDescription::UnknownCA => "it does not trust the CA of our certificate".into(),
        AlertDescription::CertificateExpired => "our certificate has expired".into(),
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::DecryptError
        | AlertDescription::UnsupportedCertificate => "it does not accept our certificate".into(),
        AlertDescription::HandshakeFailure => {
            format!("it requires a client certificate, or {NOTHING_SHARED}")
        }
        AlertDescription::ProtocolVersion | AlertDescription::InsufficientSecurity => NOTHING_SHARED.into(),
        other => format!("it sends the alert {other:?}"),
    }
}

/// An error with its causes: the outer ones often say only that there was one.
#[must_use]
pub fn with_causes(error: &(dyn Error + 'static)) -> String {
    let causes: Vec<_> = causes(error).map(ToString::to_string).collect();
    causes.join(": ")
}

fn find<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    causes(error).find_map(|cause| {
        let inner = cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        inner.and_then(|inner| inner.downcast_ref()).or_else(|| cause.downcast_ref())
    })
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(Some(error), |&error| error.source())
}
