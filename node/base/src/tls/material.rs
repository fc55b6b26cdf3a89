//! PEM texts, and what rustls makes of them.

use super::{
    Connector, TlsError,
    chain::Chain,
    error::{Fault as _, Part, unusable_identity},
};
use crate::metrics::SecuredFrontend;
use std::{fmt, sync::Arc};
use tokio_rustls::rustls::{
    ClientConfig, ConfigBuilder, RootCertStore, ServerConfig, WantsVerifier,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject as _},
    server::{WebPkiClientVerifier, danger::ClientCertVerifier},
};
use tonic_real::transport::{Certificate, ClientTlsConfig, Identity};

/// What a node's TLS is made of, as PEM texts.
#[derive(Clone, PartialEq, Eq)]
pub struct Pem {
    /// The node's certificate, followed by those that lead to its CA.
    pub certificate: Vec<u8>,
    /// The certificate's private key.
    pub key: Vec<u8>,
    /// Who must have signed the certificates of peers.
    pub ca: Vec<u8>,
    /// Who must have signed the certificates of clients; `None` asks clients for none.
    pub client_ca: Option<Vec<u8>>,
    /// The name that peers' certificates must hold; `None` takes the host that is dialled.
    pub peer_name: Option<String>,
}

/// What a client of nodes speaks TLS with, as PEM texts.
#[derive(Clone, PartialEq, Eq)]
pub struct Client {
    /// Who must have signed the certificates of nodes.
    pub ca: Vec<u8>,
    /// A certificate of the client's and its key, for nodes that ask for one.
    pub identity: Option<(Vec<u8>, Vec<u8>)>,
    /// The name that nodes' certificates must hold; `None` takes the host that is dialled.
    pub name: Option<String>,
}

/// Shows nothing: it holds a private key.
impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pem").finish_non_exhaustive()
    }
}

/// Shows nothing: it may hold a private key.
impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

/// What a node speaks TLS with, checked.
pub(super) struct Material {
    pub(super) pem: Pem,
    /// As [`SecuredFrontend`] counts them.
    pub(super) frontends: Vec<Arc<ServerConfig>>,
    pub(super) dialling: Dialling,
    pub(super) peer_connector: Connector,
    pub(super) chain: Chain,
    /// The CAs of peers.
    pub(super) roots: RootCertStore,
    /// `None` asks clients for no certificate.
    pub(super) clients: Option<Arc<dyn ClientCertVerifier>>,
}

/// How peers are dialled with gRPC.
pub(super) struct Dialling {
    config: ClientTlsConfig,
    name: Option<String>,
}

impl Material {
    pub(super) fn new(pem: &Pem) -> Result<Self, TlsError> {
        let chain = Chain::new(pem)?;
        let clients = pem.client_ca.as_deref().map(client_verifier).transpose()?;
        let secured = |frontend| Ok(Arc::new(secure(pem, &chain, clients.clone(), frontend)?));
        let client = Client {
            ca: pem.ca.clone(),
            identity: Some((pem.certificate.clone(), pem.key.clone())),
            name: pem.peer_name.clone(),
        };
        let peer_connector = Connector::new(&client)?;
        Ok(Self {
            pem: pem.clone(),
            frontends: SecuredFrontend::ALL.into_iter().map(secured).collect::<Result<_, _>>()?,
            dialling: Dialling {
                config: ClientTlsConfig::new()
                    .ca_certificate(Certificate::from_pem(&pem.ca))
                    .identity(Identity::from_pem(&pem.certificate, &pem.key)),
                name: client.name,
            },
            peer_connector,
            chain,
            roots: roots(&pem.ca, Part::Ca)?,
            clients,
        })
    }
}

impl Dialling {
    pub(super) fn to(&self, address: &str) -> ClientTlsConfig {
        let name = self.name.as_deref().unwrap_or_else(|| host(address));
        self.config.clone().domain_name(name)
    }
}

/// The host of `host:port`, an IPv6 address without its brackets.
pub(super) fn host(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']'])
}

/// # Errors
/// Names the part that is of no use.
pub(super) fn client_config(client: &Client) -> Result<ClientConfig, TlsError> {
    let builder = client_builder(client)?.with_root_certificates(roots(&client.ca, Part::Ca)?);
    let Some((certificate, private)) = &client.identity else { return Ok(builder.with_no_client_auth()) };
    let chain = certificates(certificate, Part::Certificate)?;
    builder.with_client_auth_cert(chain, key(private)?).map_err(unusable_identity)
}

pub(super) fn client_builder(
    client: &Client,
) -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, TlsError> {
    if let Some(name) = &client.name {
        ServerName::try_from(name.as_str()).of(Part::Name)?;
    }
    ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .of(Part::Certificate)
}

fn client_verifier(ca: &[u8]) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let roots = Arc::new(roots(ca, Part::ClientCa)?);
    WebPkiClientVerifier::builder_with_provider(roots, provider()).build().of(Part::ClientCa)
}

fn secure(
    pem: &Pem,
    chain: &Chain,
    clients: Option<Arc<dyn ClientCertVerifier>>,
    frontend: SecuredFrontend,
) -> Result<ServerConfig, TlsError> {
    let builder = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .of(Part::Certificate)?;
    let builder = match clients {
        None => builder.with_no_client_auth(),
        Some(verifier) => builder.with_client_cert_verifier(verifier),
    };
    let mut config =
        builder.with_single_cert(chain.shown().to_vec(), key(&pem.key)?).map_err(unusable_identity)?;
    config.alpn_protocols = match frontend {
        // It has no name there.
        SecuredFrontend::Resp | SecuredFrontend::Memcached => Vec::new(),
        SecuredFrontend::Http => vec![b"http/1.1".to_vec()],
        SecuredFrontend::Grpc => vec![b"h2".to_vec()],
    };
    Ok(config)
}

/// Bytes from the system's secure generator. A node's seed has only 64 bits, which is too few for a password.
pub fn random_bytes(len: usize) -> Option<Vec<u8>> {
    let mut bytes = vec![0; len];
    provider().secure_random.fill(&mut bytes).ok().map(|()| bytes)
}

pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

pub(super) fn certificates(pem: &[u8], part: Part) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let chain: Vec<_> = CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().of(part)?;
    if chain.is_empty() {
        return Err(TlsError::new(part, "it holds no certificate in PEM"));
    }
    Ok(chain)
}

pub(super) fn roots(pem: &[u8], part: Part) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(pem, part)? {
        roots.add(certificate).of(part)?;
    }
    Ok(roots)
}

pub(super) fn key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_slice(pem).map_err(|_| match String::from_utf8_lossy(pem).contains("ENCRYPTED") {
        true => TlsError::new(Part::Key, "it is encrypted: decrypt it with openssl pkey"),
        false => TlsError::new(Part::Key, "it holds no private key in PEM"),
    })
}
