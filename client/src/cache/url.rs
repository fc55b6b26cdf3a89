//! Reads the URL of a cluster, and the files that it names. No error repeats the URL, which may hold a password.

use crate::{ClientConfig, Consistency, Routing, TlsConfig, Token};
use percent_encoding::percent_decode_str;
use shoal_proto::types::Keyspace;
use std::{collections::BTreeMap, fmt::Display, net::Ipv6Addr, num::NonZero, time::Duration};

const GRPC_PORT: u16 = 7381;

/// What [`Cache::open`](crate::Cache::open) is told.
#[derive(Debug)]
pub(super) struct Url {
    pub(super) addresses: Vec<String>,
    pub(super) config: ClientConfig,
    pub(super) keyspace: Keyspace,
    pub(super) level: Option<Consistency>,
    pub(super) ttl: Option<Duration>,
    pub(super) prefix: String,
    pub(super) max_loads: Option<NonZero<usize>>,
}

impl Url {
    pub(super) fn read(url: &str) -> Result<Self, String> {
        let Some((scheme @ ("shoal" | "shoals"), rest)) = url.split_once("://") else {
            return Err("it must begin with shoal://, or with shoals:// for TLS".into());
        };
        let (login, rest) = rest.rsplit_once('@').map_or((None, rest), |(login, rest)| (Some(login), rest));
        let token = login.map(token).transpose()?;
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (hosts, database) = rest.split_once('/').unwrap_or((rest, ""));
        let keyspace = match database {
            "" => Keyspace::FIRST,
            number => number
                .parse::<u8>()
                .ok()
                .and_then(Keyspace::new)
                .ok_or("a database is a number from 0 to 15")?,
        };
        let (mut query, default) = (Query::parse(query)?, ClientConfig::default());
        let url = Self {
            addresses: hosts.split(',').map(address).collect::<Result<_, _>>()?,
            config: ClientConfig {
                token,
                tls: (scheme == "shoals").then(|| tls(&mut query)).transpose()?,
                timeout: query.take("timeout", duration)?.unwrap_or(default.timeout),
                connect_timeout: query.take("connect_timeout", duration)?.unwrap_or(default.connect_timeout),
                zone: query.take("zone", str::parse)?,
                routing: query.take("routing", routing)?.unwrap_or(default.routing),
                ..default
            },
            keyspace,
            level: query.take("level", str::parse)?,
            ttl: query.take("ttl", duration)?,
            prefix: query.take("prefix", str::parse)?.unwrap_or_default(),
            max_loads: query.take("max_loads", str::parse)?,
        };
        match query.0.into_keys().next() {
            None => Ok(url),
            Some(name @ ("ca" | "cert" | "key" | "server_name")) => Err(format!("{name} needs shoals://")),
            Some(name) => Err(format!("unknown parameter '{name}'")),
        }
    }
}

/// The parameters that have not been taken yet.
struct Query<'a>(BTreeMap<&'a str, String>);

impl<'a> Query<'a> {
    fn parse(query: &'a str) -> Result<Self, String> {
        let mut parameters = BTreeMap::new();
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').ok_or("a parameter is NAME=VALUE")?;
            if parameters.insert(name, unescape(value)?).is_some() {
                return Err(format!("{name} is given twice"));
            }
        }
        Ok(Self(parameters))
    }

    fn take<T, E: Display>(
        &mut self,
        name: &str,
        read: fn(&str) -> Result<T, E>,
    ) -> Result<Option<T>, String> {
        self.0.remove(name).map(|value| read(&value).map_err(|why| format!("{name}: {why}"))).transpose()
    }
}

fn token(login: &str) -> Result<Token, String> {
    // Otherwise a part of the password or of a parameter would be dialled as a host.
    if login.contains(['/', '?']) {
        return Err("write / and ? in a password as %2F and %3F, and @ in a parameter as %40".into());
    }
    let token = match login.split_once(':') {
        Some((user, password)) => Token::of_user(&unescape(user)?, &unescape(password)?),
        None => unescape(login)?.parse(),
    };
    token.map_err(|error| error.to_string())
}

fn address(node: &str) -> Result<String, &'static str> {
    let (host, port) = match node.rsplit_once(':').filter(|_| !node.ends_with(']')) {
        Some((host, port)) => (host, port.parse().map_err(|_| "a port is a number up to 65535")?),
        None => (node, GRPC_PORT),
    };
    let is_valid = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(ip) => ip.parse::<Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it)),
    };
    is_valid.then(|| format!("{host}:{port}")).ok_or("a host is a name, an IPv4 address or [an IPv6 address]")
}

fn tls(query: &mut Query<'_>) -> Result<TlsConfig, String> {
    let mut file = |name| query.take(name, |path| std::fs::read(path));
    let ca = file("ca")?.ok_or("shoals:// needs ?ca=FILE, with the CA of the nodes' certificates")?;
    let (certificate, key) = (file("cert")?, file("key")?);
    if certificate.is_some() != key.is_some() {
        return Err("cert and key need each other".into());
    }
    Ok(TlsConfig { ca, identity: certificate.zip(key), server_name: query.take("server_name", str::parse)? })
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let time = humantime::parse_duration(text).ok().filter(|time| !time.is_zero());
    time.ok_or("expected a time above zero, such as 250ms or 5m")
}

fn routing(text: &str) -> Result<Routing, &'static str> {
    match text {
        "owners" => Ok(Routing::Owners),
        "contact" => Ok(Routing::Contact),
        _ => Err("expected owners or contact"),
    }
}

fn unescape(text: &str) -> Result<String, &'static str> {
    percent_decode_str(text).decode_utf8().map(String::from).map_err(|_| "an escape with % is not UTF-8")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_and_parameters_are_read() {
        assert_eq!(Url::read("shoal://a").unwrap().config, ClientConfig::default());
        let url = "shoals://a,b:1,[::1],[::1]:2/0?timeout=250ms&connect_timeout=2s&zone=eu%201&routing=contact\
                   &max_loads=20&ca=Cargo.toml&cert=src/tls.rs&key=src/seed.rs&server_name=cache";
        let Url { addresses, config, max_loads, .. } = Url::read(url).unwrap();
        assert_eq!(addresses, ["a:7381", "b:1", "[::1]:7381", "[::1]:2"]);
        assert_eq!((config.timeout.as_millis(), config.connect_timeout.as_secs()), (250, 2));
        assert_eq!((config.zone.as_deref(), config.routing), (Some("eu 1"), Routing::Contact));
        assert_eq!(max_loads, NonZero::new(20));
        let [ca, cert, key] =
            ["Cargo.toml", "src/tls.rs", "src/seed.rs"].map(|it| std::fs::read(it).unwrap());
        assert_eq!(
            config.tls,
            Some(TlsConfig { ca, identity: Some((cert, key)), server_name: Some("cache".into()) })
        );
    }

    #[test]
    fn a_login_is_a_token_or_a_user_with_a_password() {
        for (login, header) in [
            ("a%2F@b", "Bearer a/@b"),
            ("app:pass:word", "Basic YXBwOnBhc3M6d29yZA=="),
            (":password", "Basic OnBhc3N3b3Jk"),
        ] {
            let token = Url::read(&format!("shoal://{login}@host")).unwrap().config.token;
            assert_eq!(
                crate::token::request(token.as_ref(), ()).metadata().get("authorization").unwrap(),
                header
            );
        }
    }

    #[test]
    fn an_error_names_the_mistake_and_never_the_password() {
        for (url, expected) in [
            ("redis://:hunter2@a", "must begin with shoal://"),
            ("shoal://hunter2@", "a host is"),
            ("shoal://a,,b", "a host is"),
            ("shoal://::1", "a host is"),
            ("shoal://app:hunter2", "a port is"),
            ("shoal://app:x?hunter2=@a", "%3F"),
            ("shoal://hunter2@a?zone=x@b", "%40"),
            ("shoal://hunter2%FF@a", "not UTF-8"),
            ("shoal://a/16", "from 0 to 15"),
            ("shoal://a?password=hunter2", "unknown parameter 'password'"),
            ("shoal://a?quorum", "NAME=VALUE"),
            ("shoal://a?level=most", "level: unknown consistency level"),
            ("shoal://a?ttl=1s&ttl=2s", "ttl is given twice"),
            ("shoal://a?ttl=0s", "ttl: expected a time"),
            ("shoal://a?timeout=5", "timeout: expected a time"),
            ("shoal://a?max_loads=0", "max_loads: "),
            ("shoal://a?routing=any", "owners or contact"),
            ("shoal://a?ca=Cargo.toml", "ca needs shoals://"),
            ("shoals://a", "needs ?ca=FILE"),
            ("shoals://a?ca=missing.pem", "ca: "),
            ("shoals://a?ca=Cargo.toml&key=Cargo.toml", "need each other"),
        ] {
            let error = Url::read(url).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{url}: {error}");
        }
    }
}
