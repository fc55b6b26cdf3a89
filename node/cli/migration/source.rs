//! The Redis or Valkey from which keys come: its URL and its shards.
//!
//! `--source-ca` also admits these certificates:
//!
//! - **self-signed, marked as a CA, or of X.509 version 1,** if the file holds it or its direct issuer
//! - **without subjectAltName,** if its common name is the host or `--source-name`, or the file holds it

use super::connection::{Access, Connection, Reply};
use crate::{output::printable, settings::HostPort, tls_options::TlsOptions};
use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use percent_encoding::percent_decode_str;
use shoal_membership::ring;
use shoal_node::tls::{Connector, Trust};
use std::{collections::BTreeMap, env, ops::RangeInclusive, path::PathBuf};

/// It does not repeat the URL, which may hold a password.
const MALFORMED: &str = "the source must have the form redis[s]://[USER:PASSWORD@]HOST[:PORT][/DATABASE]";
const SYSTEM_CAS: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

#[derive(Debug, Default, Args)]
pub(super) struct SourceTls {
    /// PEM file with the CA of a rediss source, or with its own certificate [default: those of the system]
    #[arg(long, value_name = "FILE")]
    source_ca: Option<PathBuf>,
    /// PEM file with a certificate to show to the source
    #[arg(long, value_name = "FILE", requires = "source_key")]
    source_cert: Option<PathBuf>,
    /// PEM file with the private key of that certificate
    #[arg(long, value_name = "FILE", requires = "source_cert")]
    source_key: Option<PathBuf>,
    /// Name that the certificates of the source must hold [default: the host that is dialled]
    #[arg(long, value_name = "NAME")]
    source_name: Option<String>,
    /// Accept any name in a certificate that --source-ca vouches for, as redis-cli does
    #[arg(long, requires = "source_ca", conflicts_with = "source_name")]
    source_any_name: bool,
}

impl SourceTls {
    fn connector(&self) -> Result<Option<Connector>> {
        let ca = self
            .source_ca
            .clone()
            .or_else(|| SYSTEM_CAS.map(PathBuf::from).into_iter().find(|it| it.exists()));
        let options = TlsOptions {
            tls_ca: Some(ca.context("the system has no CAs: give --source-ca")?),
            tls_cert: self.source_cert.clone(),
            tls_key: self.source_key.clone(),
            tls_name: self.source_name.clone(),
        };
        let trust = match (&self.source_ca, self.source_any_name) {
            (None, _) => Trust::PublicCas,
            (Some(_), false) => Trust::ChosenCas,
            (Some(_), true) => Trust::ChosenCasAnyName,
        };
        options
            .read()?
            .map(|client| Connector::for_redis(&client, trust))
            .transpose()
            .context("TLS of the source")
    }
}

pub(super) struct Source {
    pub(super) address: String,
    /// The one database to take; `None` for all.
    pub(super) database: Option<u64>,
    access: Access,
}

/// A server with keys of its own.
#[derive(Debug, Clone, Default)]
pub(super) struct Shard {
    pub(super) address: String,
    /// Its slots, in order. A server outside a Redis Cluster has none.
    pub(super) slots: Vec<RangeInclusive<i64>>,
}

impl Shard {
    pub(super) fn holds(&self, key: &[u8]) -> bool {
        self.slots.is_empty() || self.slots.iter().any(|slots| slots.contains(&ring::slot(key).into()))
    }
}

impl Source {
    pub(super) fn new(url: &str, tls: &SourceTls) -> Result<Self> {
        let (scheme, rest) = url.trim().split_once("://").context(MALFORMED)?;
        let tls = match scheme.to_ascii_lowercase().as_str() {
            "rediss" | "valkeys" => tls.connector()?,
            "redis" | "valkey" if tls.source_ca.is_none() && tls.source_cert.is_none() => None,
            "redis" | "valkey" => {
                bail!("--source-ca and --source-cert need a source that begins with rediss://")
            }
            _ => bail!(MALFORMED),
        };
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (host, database) = rest.split_once('/').unwrap_or((rest, ""));
        let address =
            host.parse::<HostPort>().or_else(|_| format!("{host}:6379").parse()).ok().context(MALFORMED)?;
        let database =
            (!database.is_empty()).then(|| database.parse()).transpose().ok().context(MALFORMED)?;
        let variable = env::var("REDISCLI_AUTH").ok().filter(|password| !password.is_empty());
        // A single word is the password, as for redis-cli, unless the variable holds that.
        let (user, password) =
            login.split_once(':').unwrap_or(if variable.is_some() { (login, "") } else { ("", login) });
        let [user, password] = [user, password].map(|text| percent_decode_str(text).collect::<Vec<u8>>());
        let password = Some(password).filter(|it| !it.is_empty()).or(variable.map(String::into_bytes));
        Ok(Self { address: address.to_string(), database, access: Access { tls, user, password } })
    }

    pub(super) fn takes(&self, database: u64) -> bool {
        self.database.is_none_or(|only| only == database)
    }

    pub(super) async fn connect(&self, address: &str) -> Result<Connection> {
        Connection::open(address, &self.access).await
    }

    /// All shards, as the server at `address` knows them.
    pub(super) async fn shards(&self, address: &str) -> Result<Vec<Shard>> {
        let asked = async {
            let mut connection = self.connect(address).await?;
            refuse_sentinel(&mut connection).await?;
            match connection.info("cluster").await?.get("cluster_enabled").is_some_and(|it| it == "1") {
                true => shards(&connection.ask("CLUSTER SLOTS").await?, address),
                false => Ok(vec![Shard { address: address.into(), slots: Vec::new() }]),
            }
        };
        asked.await.map_err(|error| {
            let advice = self.advice(&error.to_string());
            error.context(format!("source {address}{advice}"))
        })
    }

    /// A server that differs on TLS just hangs up, or waits.
    fn advice(&self, why: &str) -> &'static str {
        match self.access.tls {
            Some(_) if why.contains("certificate") => {
                " (see --source-ca, --source-name, --source-any-name and --source-cert)"
            }
            Some(_) if why.contains("in time") => " (if it has no TLS, use redis://)",
            None if why.contains("reset") || why.contains("has ended") => " (if it has TLS, use rediss://)",
            _ => "",
        }
    }
}

async fn refuse_sentinel(connection: &mut Connection) -> Result<()> {
    let info = connection.info("sentinel").await?;
    let addresses = info.values().flat_map(|it| it.split(',')).filter_map(|it| it.strip_prefix("address="));
    let primaries: String = addresses.map(|it| format!(" redis://{}", printable(it.as_bytes()))).collect();
    ensure!(!info.contains_key("sentinel_masters"), "it is a Sentinel: import from its primary{primaries}");
    Ok(())
}

/// The primaries in an answer to `CLUSTER SLOTS` from the server at `asked`.
pub(super) fn shards(ranges: &Reply, asked: &str) -> Result<Vec<Shard>> {
    let mut slots = BTreeMap::<String, Vec<_>>::new();
    for range in ranges.items()? {
        let (host, port) = (range.at(2)?.at(0)?.text().unwrap_or_default(), range.at(2)?.at(1)?.number()?);
        let address = match str::from_utf8(&host)? {
            "" | "?" => format!("{}:{port}", asked.rsplit_once(':').map_or(asked, |(host, _)| host)),
            host if host.contains(':') => format!("[{host}]:{port}"),
            host => format!("{host}:{port}"),
        };
        slots.entry(address).or_default().push(range.at(0)?.number()?..=range.at(1)?.number()?);
    }
    ensure!(!slots.is_empty(), "no node of its cluster has slots");
    Ok(slots.into_iter().map(|(address, slots)| Shard { address, slots }).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_as_people_type_them_and_never_repeated() {
        for (url, address, user, password, database) in [
            (" REDIS://:p%40ss@old/ ", "old:6379", "", "p@ss", None),
            ("valkey://ada:a/b@c:d@[::1]/3", "[::1]:6379", "ada", "a/b@c:d", Some(3)),
            ("redis://ada:x@old:7000/0", "old:7000", "ada", "x", Some(0)),
        ] {
            let source = Source::new(url, &SourceTls::default()).unwrap();
            assert_eq!((&source.address[..], source.database), (address, database));
            assert_eq!((source.access.user, source.access.password), (user.into(), Some(password.into())));
        }
        for url in ["http://:secret@old", "redis://ada:secret", "redis://old/secret", "redis://"] {
            assert_eq!(format!("{:#}", Source::new(url, &SourceTls::default()).err().unwrap()), MALFORMED);
        }
    }
}
