use std::{error::Error, fmt, sync::Arc};
use tokio::net::TcpStream;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto::CryptoProvider, crypto::ring};
use tokio_rustls::{Connect, TlsConnector};
use tonic_real::transport::{Certificate, ClientTlsConfig, Identity};

/// How nodes are spoken to over TLS. All texts are PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct TlsConfig {
    /// The CAs that must have signed the certificates of nodes.
    pub ca: Vec<u8>,
    /// The certificate that the client shows, followed by those that lead to its CA, and its private key; for nodes that
    /// ask for one.
    pub identity: Option<(Vec<u8>, Vec<u8>)>,
    /// The name that the certificates of nodes must hold; `None` takes the host of the address that is dialled.
    pub server_name: Option<String>,
}

impl TlsConfig {
    /// Trusts nodes whose certificates are signed by one of these CAs.
    #[must_use]
    pub fn trusting(ca: impl Into<Vec<u8>>) -> Self {
        Self { ca: ca.into(), identity: None, server_name: None }
    }

    /// How to dial `address` (`host:port`).
    pub(crate) fn dialling(&self, address: &str) -> ClientTlsConfig {
        let config = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(&self.ca))
            .domain_name(self.name(address));
        match &self.identity {
            Some((certificate, key)) => config.identity(Identity::from_pem(certificate, key)),
            None => config,
        }
    }

    /// Makes the TLS handshake on a socket that gRPC does not own.
    pub(crate) fn secure(
        &self,
        address: &str,
        socket: TcpStream,
    ) -> Result<Connect<TcpStream>, Box<dyn Error + Send + Sync>> {
        let certificates = |pem| CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(&self.ca)?);
        let provider =
            CryptoProvider::get_default().cloned().unwrap_or_else(|| ring::default_provider().into());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let config = match &self.identity {
            Some((chain, key)) => {
                config.with_client_auth_cert(certificates(chain)?, PrivateKeyDer::from_pem_slice(key)?)?
            }
            None => config.with_no_client_auth(),
        };
        Ok(TlsConnector::from(Arc::new(config)).connect(self.name(address).to_owned().try_into()?, socket))
    }

    /// The name that the certificate of the node at `address` must hold.
    fn name<'a>(&'a self, address: &'a str) -> &'a str {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        self.server_name.as_deref().unwrap_or(host)
    }
}

/// Shows no key.
impl fmt::Debug for TlsConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsConfig").field("server_name", &self.server_name).finish_non_exhaustive()
    }
}
