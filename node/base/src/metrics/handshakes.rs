//! TLS handshakes of the frontends.

use super::table::{Label, Labels};

/// A frontend that may have TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecuredFrontend {
    /// RESP.
    Resp,
    /// HTTP.
    Http,
    /// gRPC, for clients and peers.
    Grpc,
    /// Memcached.
    Memcached,
}

/// Why a client of a frontend with TLS was not let in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HandshakeFailure {
    /// It said something else, such as plain text.
    NotTls,
    /// It showed no certificate, or none that is good.
    ClientCertificate,
    /// It refused the node, whose certificate it does not trust perhaps.
    RefusedByClient,
    /// It speaks versions, ciphers or protocols that the frontend does not.
    Incompatible,
    /// It went away.
    HungUp,
    /// It was too slow.
    Timeout,
    /// Too many others came while it hesitated.
    Crowded,
}

impl SecuredFrontend {
    /// Every frontend.
    pub const ALL: [Self; 4] = [Self::Resp, Self::Http, Self::Grpc, Self::Memcached];

    /// Its name as a label.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Resp => "resp",
            Self::Http => "http",
            Self::Grpc => "grpc",
            Self::Memcached => "memcached",
        }
    }
}

impl HandshakeFailure {
    pub(super) const ALL: [Self; 7] = [
        Self::NotTls,
        Self::ClientCertificate,
        Self::RefusedByClient,
        Self::Incompatible,
        Self::HungUp,
        Self::Timeout,
        Self::Crowded,
    ];

    /// Its name as a label.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::NotTls => "not_tls",
            Self::ClientCertificate => "client_certificate",
            Self::RefusedByClient => "refused_by_client",
            Self::Incompatible => "incompatible",
            Self::HungUp => "hung_up",
            Self::Timeout => "timeout",
            Self::Crowded => "crowded",
        }
    }
}

impl Label for SecuredFrontend {
    fn all() -> Vec<Labels> {
        Self::ALL.map(|frontend| vec![("door", frontend.name())]).into()
    }

    fn index(self) -> usize {
        self as usize
    }
}

impl Label for (SecuredFrontend, HandshakeFailure) {
    fn all() -> Vec<Labels> {
        let labels = |frontend: SecuredFrontend, why: HandshakeFailure| {
            vec![("door", frontend.name()), ("reason", why.name())]
        };
        SecuredFrontend::ALL
            .iter()
            .flat_map(|frontend| HandshakeFailure::ALL.map(|why| labels(*frontend, why)))
            .collect()
    }

    fn index(self) -> usize {
        let (frontend, why) = self;
        frontend as usize * HandshakeFailure::ALL.len() + why as usize
    }
}
