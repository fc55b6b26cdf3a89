use super::*;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    date_time_ymd,
};

const IN_2100: u64 = 4_102_444_800;
const PEERS: Option<&str> = Some("node.example:7381");

/// Signed by itself, and valid until 2100.
fn signed() -> (Vec<u8>, Vec<u8>) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(["node.example".to_owned()]).unwrap();
    params.not_after = date_time_ymd(2100, 1, 1);
    (params.self_signed(&key).unwrap().pem().into(), key.serialize_pem().into())
}

fn pem() -> Pem {
    let (certificate, key) = signed();
    Pem { ca: certificate.clone(), certificate, key, client_ca: None, peer_name: None }
}

#[test]
fn what_is_of_no_use_is_named() {
    let (_, other_key) = signed();
    let broken = b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n".to_vec();
    let cases = [
        (Pem { certificate: Vec::new(), ..pem() }, Part::Certificate, "no certificate"),
        (Pem { certificate: broken.clone(), ..pem() }, Part::Certificate, ""),
        (Pem { key: b"text".to_vec(), ..pem() }, Part::Key, "no private key"),
        (Pem { key: other_key, ..pem() }, Part::Key, "does not belong to the certificate"),
        (Pem { ca: Vec::new(), ..pem() }, Part::Ca, "no certificate"),
        (Pem { ca: broken, ..pem() }, Part::Ca, ""),
        (Pem { client_ca: Some(b"text".to_vec()), ..pem() }, Part::ClientCa, "no certificate"),
        (Pem { peer_name: Some("no name".to_owned()), ..pem() }, Part::Name, "name"),
    ];
    for (pem, part, why) in cases {
        let error = Tls::new(&pem).unwrap_err();
        assert_eq!(error.part, part, "{error}");
        assert!(error.to_string().to_lowercase().contains(why), "{error}");
    }
}

#[test]
fn what_is_of_no_use_replaces_nothing() {
    let tls = Tls::new(&pem()).unwrap();
    let before = tls.material.load_full();
    assert!(tls.replace(&Pem { key: Vec::new(), ..pem() }).is_err());
    assert!(Arc::ptr_eq(&before, &tls.material.load_full()));
    assert_eq!(tls.replace(&pem()), Ok(true));
    assert!(!Arc::ptr_eq(&before, &tls.material.load_full()));
}

#[test]
fn the_end_of_the_certificate_is_told_and_its_key_is_not() {
    let pem = pem();
    let tls = Tls::new(&pem).unwrap();
    assert_eq!(tls.expires_at(), IN_2100);
    assert_eq!(format!("{pem:?} {tls:?}"), "Pem { .. } Tls { expires_at: 4102444800, .. }");
}

#[test]
fn the_host_of_an_address_has_neither_port_nor_brackets() {
    for (address, host) in
        [("a.example:1", "a.example"), ("10.0.0.1:7381", "10.0.0.1"), ("[::1]:7381", "::1")]
    {
        assert_eq!(material::host(address), host);
    }
}

type Ca = CertifiedIssuer<'static, KeyPair>;

fn ca(name: &str, issuer: Option<&Ca>, last_year: i32) -> Ca {
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params.distinguished_name.push(DnType::CommonName, name);
    (params.is_ca, params.not_after) =
        (IsCa::Ca(BasicConstraints::Unconstrained), date_time_ymd(last_year, 1, 1));
    match issuer {
        Some(issuer) => CertifiedIssuer::signed_by(params, key, issuer).unwrap(),
        None => CertifiedIssuer::self_signed(params, key).unwrap(),
    }
}

fn joined(cas: &[&Ca]) -> Vec<u8> {
    cas.iter().flat_map(|ca| ca.pem().into_bytes()).collect()
}

/// A certificate of `issuer`, followed by those that are `shown`.
fn issued(issuer: &Ca, shown: &[&Ca], trusted: &[&Ca], change: fn(&mut CertificateParams)) -> Pem {
    let (mut params, key) =
        (CertificateParams::new(["node.example".to_owned()]).unwrap(), KeyPair::generate().unwrap());
    change(&mut params);
    let certificate = [params.signed_by(&key, issuer).unwrap().pem().into_bytes(), joined(shown)].concat();
    Pem {
        certificate,
        key: key.serialize_pem().into(),
        ca: joined(trusted),
        client_ca: None,
        peer_name: None,
    }
}

#[test]
fn a_renewal_is_refused_if_the_other_side_would_refuse_it() {
    let (root, other, namesake) =
        (&ca("root", None, 2200), &ca("other", None, 2200), &ca("root", None, 2200));
    let (middle, stale) = (&ca("middle", Some(root), 2200), &ca("stale", Some(root), 2001));
    let of_root = |change| issued(root, &[], &[root], change);
    let plain = |issuer, shown: &[&Ca], trusted: &[&Ca]| issued(issuer, shown, trusted, |_| ());
    let (good, chained, untrusted) =
        (of_root(|_| ()), plain(middle, &[middle], &[root]), plain(other, &[], &[root]));
    let expired = of_root(|it| it.not_after = date_time_ymd(2001, 1, 1));
    let for_servers = of_root(|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]);
    let mutual = |pem: &Pem, ca| Pem { client_ca: Some(joined(&[ca])), ..pem.clone() };
    // The old and the new, and why the new is refused by a node that is alone, and by one among others.
    let cases = [
        (&good, expired.clone(), [Some("it expired at 2001-01-01"); 2]),
        (&good, of_root(|it| it.not_before = date_time_ymd(2100, 1, 1)), [Some("not valid before 2100"); 2]),
        (&good, plain(stale, &[stale], &[root]), [Some("CN=stale expired"); 2]),
        (
            &untrusted,
            issued(other, &[], &[root], |it| it.not_after = date_time_ymd(2001, 1, 1)),
            [Some("expired"); 2],
        ),
        (
            &good,
            of_root(|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth]),
            [Some("extended key usage"); 2],
        ),
        (&chained, plain(middle, &[], &[root]), [Some("lacks the intermediate certificate CN=middle"); 2]),
        (&good, plain(middle, &[], &[root]), [None, Some("lacks an intermediate")]),
        (&expired, plain(middle, &[], &[root]), [None, Some("lacks an intermediate")]),
        (&good, Pem { ca: joined(&[other]), ..good.clone() }, [None, Some("tls_ca_file lacks its CA")]),
        (&good, plain(namesake, &[], &[root]), [None, Some("tls_ca_file lacks its CA")]),
        (&good, of_root(|it| it.subject_alt_names.clear()), [None, Some("lacks the name node.example")]),
        (&mutual(&good, root), mutual(&for_servers, root), [None, Some("from a client")]),
        (&mutual(&good, root), mutual(&good, other), [None, Some("tls_client_ca_file lacks its CA")]),
        (&good, for_servers.clone(), [None; 2]),
        (&expired, good.clone(), [None; 2]),
        (&good, chained.clone(), [None; 2]),
        (&good, plain(root, &[stale], &[root]), [None; 2]),
        // The steps of a rotation of the CA, and all of them at once.
        (&good, Pem { ca: joined(&[root, other]), ..good.clone() }, [None; 2]),
        (&good, plain(other, &[], &[root, other]), [None; 2]),
        (&good, plain(namesake, &[], &[root, namesake]), [None; 2]),
        (&good, plain(other, &[], &[other]), [None; 2]),
        // Only the others trust its CA.
        (&untrusted, plain(other, &[], &[root]), [None; 2]),
    ];
    for (number, (old, new, refusals)) in cases.into_iter().enumerate() {
        for (dialled_at, refusal) in [None, PEERS].into_iter().zip(refusals) {
            let tls = Tls::new(old).unwrap();
            match (tls.replace_in_cluster(&new, dialled_at), refusal) {
                (Ok(true), None) => assert!(tls.material.load().pem == new),
                (Err(error), Some(why)) if error.why.contains(why) => {
                    assert!(tls.material.load().pem == *old)
                }
                (outcome, _) => panic!("case {number}, dialled at {dialled_at:?}: {outcome:?}"),
            }
        }
    }
}

#[test]
fn a_chain_ends_with_the_first_certificate_that_it_needs() {
    let (root, short, namesake) =
        (&ca("root", None, 2200), &ca("short", None, 2100), &ca("short", None, 2200));
    let (middle, stale) = (&ca("middle", Some(root), 2100), &ca("stale", Some(root), 2001));
    for (issuer, shown, trusted) in [
        (middle, &[stale, middle][..], &[root][..]),
        (middle, &[middle], &[namesake]),
        (short, &[], &[stale, namesake, short]),
    ] {
        assert_eq!(Tls::new(&issued(issuer, shown, trusted, |_| ())).unwrap().expires_at(), IN_2100);
    }
    assert!(Tls::new(&issued(namesake, &[], &[short, namesake], |_| ())).unwrap().expires_at() > IN_2100);
}

#[test]
fn a_certificate_of_a_few_days_is_due_later_than_a_lasting_one() {
    const DAY: u64 = 24 * 3600;
    let root = &ca("root", None, 2200);
    let brief = issued(root, &[], &[root], |it| {
        (it.not_before, it.not_after) = (date_time_ymd(2099, 12, 27), date_time_ymd(2100, 1, 1));
    });
    let lasting = issued(root, &[], &[root], |it| it.not_after = date_time_ymd(2100, 1, 1));
    for (pem, notice_days) in [(brief, 1), (lasting, 14)] {
        let due_at = chain::Chain::new(&pem).unwrap().due_at(std::time::Duration::from_secs(14 * DAY));
        assert_eq!(due_at, IN_2100 - notice_days * DAY);
    }
}
