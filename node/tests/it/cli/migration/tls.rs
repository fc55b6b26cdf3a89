//! An import takes the certificates that servers of Redis have, and no others.

use super::{Redis, ask, cluster, run, shoal};
use crate::support::{certificates::Signed, ports::free_addresses};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer,
    KeyPair, NameConstraints, SigningKey as _, date_time_ymd,
};
use shoal_node::tls::{self, Client, Connector, Trust};
use std::{fs, sync::Arc};
use tempfile::tempdir;
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ALL_VERSIONS, ServerConfig,
        crypto::ring,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
        sign::{CertifiedKey, SingleCertAndKey},
    },
};
use x509_cert::{
    Certificate, Version,
    der::{Decode as _, Encode as _, EncodePem as _, asn1::BitString, pem::LineEnding},
};

/// A certificate with the common name and the traits in `description`. Without an issuer it signs itself.
fn certificate(description: &str, issuer: Option<&Signed>) -> Signed {
    let (name, traits) = description.split_once(':').unwrap_or((description, ""));
    let names = traits.split(' ').filter_map(|it| it.strip_prefix("san=")).map(String::from);
    let (mut params, key) =
        (CertificateParams::new(names.collect::<Vec<_>>()).unwrap(), KeyPair::generate().unwrap());
    params.distinguished_name.push(DnType::CommonName, name);
    for word in traits.split(' ') {
        match word {
            "ca" => params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained),
            "expired" => params.not_after = date_time_ymd(2001, 1, 1),
            "client-only" => params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth],
            "constrained" => {
                let permitted_subtrees = vec![GeneralSubtree::DnsName("example.org".into())];
                params.name_constraints =
                    Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
            }
            _ => {}
        }
    }
    let signer = KeyPair::from_pem(&issuer.map_or_else(|| key.serialize_pem(), |it| it.key.clone())).unwrap();
    let mut issuer_params = params.clone();
    if issuer.is_some() {
        issuer_params.distinguished_name.push(DnType::CommonName, "CA");
    }
    let signed = params.signed_by(&key, &Issuer::new(issuer_params, &signer)).unwrap();
    let mut parsed = Certificate::from_der(signed.der()).unwrap();
    if traits.contains("v1") {
        (parsed.tbs_certificate.version, parsed.tbs_certificate.extensions) = (Version::V1, None);
        let signature = signer.sign(&parsed.tbs_certificate.to_der().unwrap()).unwrap();
        parsed.signature = BitString::from_bytes(&signature).unwrap();
    }
    Signed { certificate: parsed.to_pem(LineEnding::LF).unwrap(), key: key.serialize_pem() }
}

/// Dials `localhost` with TLS 1.2 and 1.3. An empty `flaw` expects success.
async fn check(shown: &Signed, trusted: &Signed, trust: Trust, flaw: &str) {
    let client = Client { ca: trusted.certificate.clone().into(), identity: None, name: None };
    let (connector, provider) =
        (Connector::for_redis(&client, trust).unwrap(), Arc::new(ring::default_provider()));
    for version in ALL_VERSIONS {
        let chain = vec![CertificateDer::from_pem_slice(shown.certificate.as_bytes()).unwrap()];
        let key = provider
            .key_provider
            .load_private_key(PrivateKeyDer::from_pem_slice(shown.key.as_bytes()).unwrap());
        let identity = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key.unwrap())));
        let server = ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[version]);
        let acceptor =
            TlsAcceptor::from(Arc::new(server.unwrap().with_no_client_auth().with_cert_resolver(identity)));
        let (near, far) = tokio::io::duplex(1 << 16);
        let (dialled, _) = tokio::join!(connector.connect("localhost:1", near), acceptor.accept(far));
        let said = dialled.err().map(|error| tls::fault(&error).unwrap()).unwrap_or_default();
        assert!(
            said.contains(flaw) && said.is_empty() == flaw.is_empty(),
            "{version:?}: {said:?}, not {flaw:?}"
        );
    }
}

#[tokio::test]
async fn a_certificate_vouches_for_itself_only_if_the_user_has_named_it() {
    for (description, flaw) in [
        ("redis: ca san=localhost", ""),
        ("redis: ca", ""),
        ("redis: v1", ""),
        ("redis", ""),
        ("localhost: ca san=elsewhere", "not valid for name"),
        ("redis: ca expired", "expired"),
        ("redis: v1 expired", "expired"),
        ("redis: ca client-only", "extended key usage"),
    ] {
        let own = certificate(description, None);
        check(&own, &own, Trust::ChosenCas, flaw).await;
    }
    for description in ["redis: ca", "redis: v1"] {
        let (own, twin) = (certificate(description, None), certificate(description, None));
        check(&twin, &own, Trust::ChosenCasAnyName, "the CA file must hold it").await;
        check(&Signed { key: twin.key, ..own.clone() }, &own, Trust::ChosenCas, "signature is wrong").await;
    }
}

#[tokio::test]
async fn a_chosen_ca_may_sign_legacy_certificates_and_a_public_one_may_not() {
    use Trust::{ChosenCas, ChosenCasAnyName, PublicCas};
    let (ca, twin) = (certificate("CA: ca", None), certificate("CA: ca", None));
    let constrained = certificate("CA: ca constrained", None);
    for (description, trust, flaw) in [
        ("redis: san=localhost", ChosenCas, ""),
        ("redis: ca san=localhost", ChosenCas, ""),
        ("localhost", ChosenCas, ""),
        ("localhost: v1", ChosenCas, ""),
        ("Generic cert", ChosenCas, r#"its common name is "Generic cert", not "localhost""#),
        ("Generic cert: v1", ChosenCas, "its common name is"),
        ("localhost: san=elsewhere", ChosenCas, "not valid for name"),
        ("Generic cert: v1", ChosenCasAnyName, ""),
        ("redis: san=elsewhere", ChosenCasAnyName, ""),
        ("redis: expired", ChosenCasAnyName, "expired"),
        ("redis: v1 expired", ChosenCasAnyName, "expired"),
        ("redis: san=localhost", PublicCas, ""),
        ("localhost", PublicCas, "not valid for name"),
        ("localhost: v1", PublicCas, "it is of X.509 version 1"),
        ("redis: ca san=localhost", PublicCas, "it is the certificate of a CA"),
    ] {
        check(&certificate(description, Some(&ca)), &ca, trust, flaw).await;
    }
    check(&certificate("localhost", Some(&twin)), &ca, ChosenCasAnyName, "signature is wrong").await;
    check(&certificate("localhost: v1", Some(&twin)), &ca, ChosenCasAnyName, "direct issuer").await;
    check(&certificate("localhost", Some(&constrained)), &constrained, ChosenCas, "name constraints").await;
    check(&certificate("localhost: v1", Some(&constrained)), &constrained, ChosenCas, "direct issuer").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis or Valkey"]
async fn an_import_and_redis_show_each_other_certificates_of_version_1() {
    let (folder, port, ca) = (tempdir().unwrap(), free_addresses().resp.port(), certificate("CA: ca", None));
    let write = |name: &str, signed: &Signed| {
        let path = folder.path().join(name);
        fs::write(&path, format!("{}{}", signed.certificate, signed.key)).unwrap();
        path.display().to_string()
    };
    let [server, client] =
        ["server", "client"].map(|name| write(name, &certificate(&format!("{name}: v1"), Some(&ca))));
    let ca = write("ca", &ca);
    let options =
        format!("--tls-port {port} --tls-cert-file {server} --tls-key-file {server} --tls-ca-cert-file {ca}");
    let redis = Redis::start(&options).await;
    run(&redis.client, "SET k v").await;
    let (cluster, target) = cluster(1).await;
    for (options, code, words) in [
        (String::new(), 2, "--source-any-name"),
        ("--source-any-name".into(), 2, "it requires a client certificate"),
        (format!("--source-any-name --source-cert {client} --source-key {server}"), 2, "does not belong"),
        (
            format!("--source-name other --source-cert {client} --source-key {client}"),
            2,
            "its common name is",
        ),
        (format!("--source-name server --source-cert {client} --source-key {client}"), 0, ""),
        (format!("--source-any-name --source-cert {client} --source-key {client}"), 0, ""),
    ] {
        let line = format!("import rediss://127.0.0.1:{port} --once --source-ca {ca} {options}");
        let said = shoal(&cluster, line.trim_end(), code).await.stderr;
        assert!(said.contains(words), "{options}: {said}");
    }
    let said = shoal(&cluster, &format!("import redis://127.0.0.1:{port}"), 2).await.stderr;
    assert!(said.contains("TLS"), "{said}");
    assert_eq!(ask::<String>(&target, "GET k").await, "v");
}
