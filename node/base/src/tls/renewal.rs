//! Tries new material as the other side of a handshake would, before it replaces material that works.
//!
//! Clients may trust other CAs than the node does, and be less strict than rustls. So apart from its dates, new material is refused only
//! for a test that the old one has passed.

use super::{
    TlsError,
    chain::{Chain, Link},
    error::{Part, flaw},
    material::{Material, host},
};
use std::time::Duration;
use tokio_rustls::rustls::{
    CertificateError, Error,
    pki_types::{ServerName, UnixTime},
};
use x509_cert::der::DateTime;

/// Checks that `new` may replace `old`. `dialled_at` is the address at which other nodes dial this one, if there are any.
pub(super) fn check(
    old: &Material,
    new: &Material,
    dialled_at: Option<&str>,
    now: UnixTime,
) -> Result<(), TlsError> {
    let refuse = |why: String| Err(TlsError::new(Part::Certificate, why));
    // The old one may have expired meanwhile, which says nothing of who trusts it.
    let then = old.chain.valid_from();
    let (before, after) =
        (old.chain.verify_as_server(&old.roots, then), new.chain.verify_as_server(&new.roots, now));
    if let Err(error) = &after {
        if let Some(why) = untimely(&new.chain, now.as_secs()) {
            return refuse(why);
        }
        if !is_foreign(error) {
            if before.as_ref().err().is_none_or(is_foreign) {
                return refuse(words(error));
            }
        } else if let Some(issuer) = dropped_intermediate(&old.chain, &new.chain) {
            return refuse(format!("it lacks the intermediate certificate {issuer}"));
        } else if before.is_ok() && dialled_at.is_some() {
            let why = "other nodes would refuse it: it lacks an intermediate certificate, or tls_ca_file lacks its CA";
            return refuse(why.into());
        }
    }
    let Some(address) = dialled_at else { return Ok(()) };
    if let Ok(name) = ServerName::try_from(new.pem.peer_name.as_deref().unwrap_or_else(|| host(address)))
        && old.chain.verify_name(&name).is_ok()
        && new.chain.verify_name(&name).is_err()
    {
        return refuse(format!("other nodes would refuse it: it lacks the name {}", name.to_str()));
    }
    if let Some((old_clients, new_clients)) = old.clients.as_ref().zip(new.clients.as_ref())
        && old.chain.verify_as_client(&**old_clients, then).is_ok()
        && let Err(error) = new.chain.verify_as_client(&**new_clients, now)
    {
        let why = if is_foreign(&error) { "tls_client_ca_file lacks its CA".into() } else { words(&error) };
        return refuse(format!("other nodes would refuse it from a client: {why}"));
    }
    Ok(())
}

/// Which certificate is not valid `now`.
fn untimely(chain: &Chain, now: u64) -> Option<String> {
    let date = |seconds| {
        DateTime::from_unix_duration(Duration::from_secs(seconds))
            .map(|it| it.to_string())
            .unwrap_or_default()
    };
    chain.path().iter().enumerate().find_map(|(place, link)| {
        let subject = if place == 0 { "it".into() } else { format!("its issuer {}", link.subject) };
        match () {
            () if now > link.ends_at => Some(format!("{subject} expired at {}", date(link.ends_at))),
            () if now < link.begins_at => {
                Some(format!("{subject} is not valid before {}", date(link.begins_at)))
            }
            () => None,
        }
    })
}

/// The intermediate certificate that `old` has shown, and that `new` needs and does not show.
fn dropped_intermediate<'a>(old: &'a Chain, new: &Chain) -> Option<&'a str> {
    let [own] = new.path() else { return None };
    let is_needed = |link: &&Link| link.subject == own.issuer && link.subject != link.issuer;
    old.path()[1..].iter().find(is_needed).map(|link| link.subject.as_str())
}

/// Whether none of the trusted CAs has signed it. One may have the name of its CA.
fn is_foreign(error: &Error) -> bool {
    use CertificateError::{BadSignature, UnknownIssuer, UnsupportedSignatureAlgorithmForPublicKeyContext};
    matches!(
        error,
        Error::InvalidCertificate(
            UnknownIssuer | BadSignature | UnsupportedSignatureAlgorithmForPublicKeyContext { .. }
        )
    )
}

fn words(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(why) => flaw(why),
        other => other.to_string(),
    }
}
