//! TLS: the one place that knows rustls.
//!
//! - [`Tls`] is how one node speaks TLS, at its frontends and to its peers, and is replaced as a whole while the node runs.
//! - [`Pem`] is what that is made of, and [`Connector`] what a client needs.
//! - `Trust` lets an import take the certificates that servers of Redis have.
//! - [`Stream`] is a connection, secured or not.
//!
//! A frontend with TLS speaks nothing else, and each peer is dialled as any client is: its certificate must be signed by the
//! node's CA and hold the name or address that was dialled.
//!
//! Each port runs up to 512 handshakes of up to 5 s; one more ends the oldest.

mod admitted;
mod chain;
mod connect;
mod error;
mod legacy;
mod material;
mod renewal;
mod stream;

pub use admitted::Revocable;
pub use connect::Connector;
pub use error::{Part, TlsError, fault, refusal, with_causes};
#[doc(hidden)]
pub use legacy::Trust;
pub use material::{Client, Pem, random_bytes};
pub use stream::Stream;

use crate::metrics::SecuredFrontend;
use admitted::Admitted;
use arc_swap::ArcSwap;
use material::Material;
use parking_lot::Mutex;
use std::{
    fmt, io,
    sync::{Arc, Weak},
};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_rustls::{TlsAcceptor, rustls::pki_types::UnixTime};
use tonic_real::transport::ClientTlsConfig;

/// Bytes that a client may send after its handshake has failed.
const PARTING_BYTES: u64 = 64 * 1024;

/// How one node speaks TLS. What it is made of may be replaced. Connections that stand keep what they began with, unless the CA
/// of their client's certificate is no longer trusted.
pub struct Tls {
    material: ArcSwap<Material>,
    admitted: Mutex<Admitted>,
}

impl Tls {
    /// # Errors
    /// Names the part that is of no use.
    pub fn new(pem: &Pem) -> Result<Self, TlsError> {
        Ok(Self { material: ArcSwap::from_pointee(Material::new(pem)?), admitted: Mutex::default() })
    }

    /// From the next connection on, speaks TLS with this. True when that is something else than before.
    ///
    /// # Errors
    /// Names the part that is of no use, such as a certificate that has expired; then nothing has changed.
    pub fn replace(&self, pem: &Pem) -> Result<bool, TlsError> {
        self.replace_in_cluster(pem, None)
    }

    /// The same. It also refuses what other nodes would, if there are any: they dial this one at `dialled_at`.
    ///
    /// # Errors
    /// As [`Tls::replace`].
    #[doc(hidden)]
    pub fn replace_in_cluster(&self, pem: &Pem, dialled_at: Option<&str>) -> Result<bool, TlsError> {
        let old = self.material.load_full();
        if old.pem == *pem {
            return Ok(false);
        }
        let new = Arc::new(Material::new(pem)?);
        renewal::check(&old, &new, dialled_at, UnixTime::now())?;
        self.material.store(new.clone());
        if let Some(verifier) = new.clients.as_ref().filter(|_| old.pem.client_ca != pem.client_ca) {
            self.admitted.lock().revoke_untrusted(&**verifier);
        }
        Ok(true)
    }

    /// When the node's certificate or the first of its issuers expires, in seconds of Unix time.
    #[must_use]
    pub fn expires_at(&self) -> u64 {
        self.material.load().chain.expires_at()
    }

    /// From when its operator is told of that, at most `notice` before.
    #[doc(hidden)]
    #[must_use]
    pub fn due_at(&self, notice: std::time::Duration) -> u64 {
        self.material.load().chain.due_at(notice)
    }

    /// Shakes hands with a client.
    ///
    /// # Errors
    /// When the client does not speak TLS as this node does; [`refusal`] says how so.
    pub async fn accept<S>(&self, frontend: SecuredFrontend, stream: S) -> io::Result<Stream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.admit(frontend, stream, None, |_| ()).await
    }

    /// The same for a `connection` that ends with the trust in its client. `refused` hears of an error at once, while the client may
    /// take its time to close.
    #[doc(hidden)]
    pub async fn admit<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        frontend: SecuredFrontend,
        stream: S,
        connection: Option<Weak<dyn Revocable>>,
        refused: impl FnOnce(&io::Error),
    ) -> io::Result<Stream<S>> {
        let material = self.material.load_full();
        let acceptor = TlsAcceptor::from(material.frontends[frontend as usize].clone());
        match acceptor.accept(stream).into_fallible().await {
            Ok(stream) => {
                if let Some((chain, connection)) = stream.get_ref().1.peer_certificates().zip(connection) {
                    self.keep(
                        admitted::Client { chain: chain.to_vec(), since: UnixTime::now(), connection },
                        &material,
                    );
                }
                Ok(Stream::Tls(Box::new(stream.into())))
            }
            Err((error, stream)) => {
                refused(&error);
                part(stream).await;
                Err(error)
            }
        }
    }

    /// Keeps a client whose handshake has `used` this material, which may have been replaced meanwhile.
    fn keep(&self, client: admitted::Client, used: &Arc<Material>) {
        let mut admitted = self.admitted.lock();
        let material = self.material.load();
        match &material.clients {
            Some(verifier) if !Arc::ptr_eq(&material, used) && !client.is_trusted_by(&**verifier) => {
                client.revoke()
            }
            _ => admitted.add(client),
        }
    }

    /// How to dial the peer at `address` (`host:port`).
    #[must_use]
    pub fn dialling(&self, address: &str) -> ClientTlsConfig {
        self.material.load().dialling.to(address)
    }

    /// The same for a stream of frames.
    #[doc(hidden)]
    pub fn peer_connector(&self) -> Connector {
        self.material.load().peer_connector.clone()
    }
}

/// Closes so that the client gets to read what it was told, an alert perhaps: not before it has closed, too, or sent much
/// more than that.
async fn part<S: AsyncRead + AsyncWrite + Unpin>(mut stream: S) {
    // Whatever goes wrong now, the connection ends.
    let _ = stream.shutdown().await;
    let _ = tokio::io::copy(&mut stream.take(PARTING_BYTES), &mut tokio::io::sink()).await;
}

/// Holds a private key, and shows nothing of it.
impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("expires_at", &self.expires_at()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
