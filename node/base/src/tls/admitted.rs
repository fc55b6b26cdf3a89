//! The connections of clients that have shown a certificate. They end when its CA is no longer trusted.

use std::{collections::BTreeMap, sync::Weak};
use tokio_rustls::rustls::{
    pki_types::{CertificateDer, UnixTime},
    server::danger::ClientCertVerifier,
};

/// A connection that can be ended from outside.
pub trait Revocable: Send + Sync {
    fn revoke(&self);
}

/// Closed ones are dropped before it grows, so the limits on connections bound it.
#[derive(Default)]
pub(super) struct Admitted(Vec<Client>);

pub(super) struct Client {
    pub(super) chain: Vec<CertificateDer<'static>>,
    /// The time of its handshake. A certificate that has expired since then ends no connection.
    pub(super) since: UnixTime,
    pub(super) connection: Weak<dyn Revocable>,
}

impl Client {
    pub(super) fn is_trusted_by(&self, verifier: &dyn ClientCertVerifier) -> bool {
        let chain = self.chain.split_first();
        chain.is_some_and(|(own, issuers)| verifier.verify_client_cert(own, issuers, self.since).is_ok())
    }

    pub(super) fn revoke(&self) {
        self.connection.upgrade().iter().for_each(|connection| connection.revoke());
    }
}

impl Admitted {
    pub(super) fn add(&mut self, client: Client) {
        if self.0.len() == self.0.capacity() {
            self.0.retain(|it| it.connection.strong_count() > 0);
            self.0.reserve(self.0.len());
        }
        self.0.push(client);
    }

    pub(super) fn revoke_untrusted(&self, verifier: &dyn ClientCertVerifier) {
        // Many connections share a certificate, and each verification checks signatures.
        let mut known = BTreeMap::new();
        for client in self.0.iter().filter(|it| it.connection.strong_count() > 0) {
            let chain = Vec::from_iter(client.chain.iter().map(|it| &it[..]));
            if !*known.entry(chain).or_insert_with(|| client.is_trusted_by(verifier)) {
                client.revoke();
            }
        }
    }
}

impl Revocable for crate::cores::permits::Holder {
    fn revoke(&self) {
        self.withdraw();
    }
}
