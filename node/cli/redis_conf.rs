//! Pure: says for each line of a `redis.conf` what Shoal has in its place. It repeats only values that it understands, so no password.

use crate::{
    foreign_conf::{self, Line, UNKNOWN, numbered},
    settings::ByteSize,
};
use shoal_node::store::MemoryPolicy;
use shoal_proto::types::EventClasses;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Advice that does not depend on the value. A `*` at one end of a name stands for any text, and the first row that matches counts.
const ADVICE: &[(&str, &str)] = &[
    ("requirepass", "put a password of at least 16 bytes into password_file"),
    ("aclfile", "run `shoal import` on that file"),
    ("user", "save `redis-cli ACL LIST` to a file, and run `shoal import` on it"),
    ("rename-command", "deny the command with ACL SETUSER instead"),
    (
        "protected-mode",
        "none needed: a node without a password stays on loopback, unless insecure_bind is set",
    ),
    ("include", "check that file too"),
    (
        "save appendonly",
        "set snapshot_dir for orderly restarts, and run `shoal backup --every`; no log of writes exists",
    ),
    ("dir", "set state_dir, and snapshot_dir if you want snapshots"),
    ("replicaof slaveof cluster-enabled", "give all nodes the same seed; replicas is the number of copies"),
    ("masterauth masteruser primaryauth primaryuser", "give all nodes the same secret_file"),
    ("min-replicas-* min-slaves-*", "set write_consistency to QUORUM if a write must reach most copies"),
    ("cluster-announce-* replica-announce-* slave-announce-*", "set advertise_resp"),
    ("sentinel", "set sentinel and sentinel_names on the nodes; no other process is needed"),
    ("tls-port", "set resp; with tls_cert_file, all TCP ports speak only TLS"),
    ("tls-auth-clients", "set tls_client_ca_file if clients must show a certificate"),
    ("tls-replication tls-cluster", "none needed: nodes with TLS use it among themselves"),
    ("io-threads*", "none needed: a node uses all cores, unless it runs with --threads"),
    ("logfile syslog-*", "none needed: a node logs to standard error"),
    ("daemonize pidfile supervised", "none needed: a node runs in the foreground"),
    ("databases", "cannot be set: there are 16"),
    ("unixsocket* loadmodule", "not supported"),
    (
        "tls-* slowlog-* commandlog-* acl* proto-max-bulk-len lua-time-limit busy-reply-threshold client-query-buffer-limit",
        "cannot be set",
    ),
    (
        "rdb* aof-* auto-aof-* append* no-appendfsync-* dbfilename stop-writes-*",
        "none needed: a running node writes no RDB file and no log of writes",
    ),
    ("repl-* replica-* slave-* cluster-*", "none needed: Shoal replicates by itself"),
    (
        "hash-max-* list-* set-* zset-max-* hll-* stream-node-* lazyfree-* active* *hz lfu-* maxmemory-* jemalloc-* \
         oom-score-* disable-thp tcp-backlog latency-* always-show-logo proc-title-* locale-collate crash-*",
        "none needed",
    ),
];

/// `None` unless the text looks more like a `redis.conf` than like a `shoal.toml` with a mistake.
pub(crate) fn translate(text: &str) -> Option<Vec<Line>> {
    let lines = Vec::from_iter(numbered(text).map(|(number, line)| {
        let (name, value) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        (number, name.to_ascii_lowercase(), value.trim().trim_matches(['"', '\'']))
    }));
    let last = |wanted| lines.iter().rfind(|(_, name, _)| name == wanted).map(|(_, _, value)| *value);
    let port = last("port").unwrap_or("6379");
    let port = last("tls-port").filter(|_| port == "0").unwrap_or(port);
    let hosts = last("bind").unwrap_or("*").split_whitespace().take_while(|it| !it.starts_with('#'));
    let resp = foreign_conf::listen("resp", hosts.map(|host| address(host, port)));
    let (mut translated, mut known, mut assignments) = (Vec::new(), 0, 0);
    for (line, name, value) in lines {
        let is_assignment = name.contains('=') || value.starts_with('=');
        let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        let shoal = (is_name && !is_assignment).then(|| counterpart(&name, value, &resp)).flatten();
        known += usize::from(shoal.is_some());
        assignments += usize::from(is_assignment);
        // A word by itself may be a password that has slipped to the next line.
        let directive = if shoal.is_some() || (is_name && !value.is_empty()) { name } else { String::new() };
        translated.push(Line { line, directive, shoal: shoal.unwrap_or_else(|| UNKNOWN.into()) });
    }
    (known > assignments).then_some(translated)
}

/// Advice on the defaults of Redis that the file relies on, and that Shoal does not share.
pub(crate) fn defaults(lines: &[Line]) -> Vec<&'static str> {
    let has = |directive| lines.iter().any(|line| line.directive == directive);
    let rows = [
        (
            !has("maxmemory-policy"),
            r#"Redis evicts nothing by default; for that, set eviction_policy = "noeviction""#,
        ),
        (
            has("tls-port") && !has("tls-auth-clients"),
            "Redis asks clients for a certificate by default; for that, set tls_client_ca_file",
        ),
    ];
    rows.into_iter().filter_map(|(applies, advice)| applies.then_some(advice)).collect()
}

fn counterpart(name: &str, value: &str, resp: &str) -> Option<String> {
    let lower = value.to_ascii_lowercase();
    let seconds = || value.parse::<u32>().ok().map(|seconds| format!("{seconds}s"));
    let (setting, text) = match (name, &Vec::from_iter(lower.split_whitespace())[..]) {
        ("save", []) | ("appendonly" | "cluster-enabled", ["no"]) => return Some("none needed".into()),
        ("maxmemory", _) if size(&lower) == Some(ByteSize(0)) => {
            return Some("set max_memory: a node always has a limit".into());
        }
        ("bind" | "port", _) => return Some(resp.into()),
        ("maxmemory", _) => return Some(foreign_conf::max_memory(size(&lower))),
        ("maxmemory-clients", _) => ("client_memory", size(&lower).map(|it| it.to_string())),
        ("maxmemory-policy", _) => {
            ("eviction_policy", MemoryPolicy::named(&lower).map(|it| it.name().into()))
        }
        ("maxclients", _) => ("max_clients", value.parse::<u32>().ok().map(|count| count.to_string())),
        ("timeout", _) => ("idle_timeout", seconds()),
        ("tcp-keepalive", _) => ("tcp_keepalive", seconds()),
        ("client-output-buffer-limit", ["normal", hard, ..]) => {
            ("output_limit", size(hard).map(|it| it.to_string()))
        }
        ("client-output-buffer-limit", _) => return Some("cannot be set for this class of clients".into()),
        ("notify-keyspace-events", _) => {
            ("notify_keyspace_events", value.parse::<EventClasses>().ok().map(|_| value.into()))
        }
        ("loglevel", _) => ("log", log_level(&lower).map(str::to_owned)),
        ("tls-cert-file", _) => ("tls_cert_file", Some(value.into())),
        ("tls-key-file", _) => ("tls_key_file", Some(value.into())),
        ("tls-ca-cert-file", _) => ("tls_ca_file", Some(value.into())),
        _ => return advice(name).map(str::to_owned),
    };
    Some(foreign_conf::setting(setting, text))
}

fn advice(name: &str) -> Option<&'static str> {
    let matches = |pattern: &str| match pattern.split_once('*') {
        Some((start, end)) => name.starts_with(start) && name.ends_with(end),
        None => name == pattern,
    };
    ADVICE.iter().find(|(names, _)| names.split(' ').any(matches)).map(|(_, advice)| *advice)
}

fn address(host: &str, port: &str) -> Option<SocketAddr> {
    let host = match host.trim_start_matches('-') {
        "*" => Ipv4Addr::UNSPECIFIED.into(),
        host => host.parse::<IpAddr>().ok()?,
    };
    Some(SocketAddr::new(host, port.parse().ok().filter(|port| *port > 0)?))
}

/// For Redis, `1k` is 1,000 bytes, and `1kb` 1,024.
fn size(text: &str) -> Option<ByteSize> {
    let decimal = [('k', 1_000), ('m', 1_000_000), ('g', 1_000_000_000)]
        .into_iter()
        .find_map(|(unit, bytes)| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(bytes));
    decimal.map(ByteSize).or_else(|| text.parse().ok())
}

fn log_level(level: &str) -> Option<&'static str> {
    match level {
        "debug" | "verbose" => Some("debug"),
        "notice" => Some("info"),
        "warning" => Some("warn"),
        "nothing" => Some("off"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{Flags, Layers};
    use foreign_conf::BAD_VALUE;

    #[test]
    fn values_become_settings_that_a_node_takes() {
        for (redis, shoal) in [
            (
                "bind 127.0.0.1 -::1 10.0.0.1\nport 7000",
                r#"resp = "10.0.0.1:7000" # a node listens on only one of these addresses"#,
            ),
            ("bind ::1", r#"resp = "[::1]:6379""#),
            ("bind ::1 # or 10.0.0.1", r#"resp = "[::1]:6379""#),
            ("MAXMEMORY\t2GB", r#"max_memory = "2GiB""#),
            ("maxmemory 102400k", r#"max_memory = "100000KiB""#),
            ("maxmemory 1024k", r#"max_memory = "16MiB" # a node needs at least this much"#),
            ("maxmemory-policy allkeys-lru", r#"eviction_policy = "lru""#),
            ("maxclients 50", r#"max_clients = "50""#),
            ("timeout 30", r#"idle_timeout = "30s""#),
            ("client-output-buffer-limit normal 1mb 0 0", r#"output_limit = "1MiB""#),
            ("notify-keyspace-events \"Ex\"", r#"notify_keyspace_events = "Ex""#),
            ("loglevel nothing", r#"log = "off""#),
        ] {
            assert_eq!(translate(redis).unwrap()[0].shoal, shoal);
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, shoal).unwrap();
            let flags = Flags { config: Some(file.path().into()), ..Flags::default() };
            assert!(Layers::read(&flags, &Default::default()).unwrap().settings().is_ok(), "{shoal}");
        }
    }

    #[test]
    fn no_limit_of_memory_is_not_taken_for_a_small_one() {
        for zero in ["0", "0mb", "0k"] {
            let advice = &translate(&format!("maxmemory {zero}")).unwrap()[0].shoal;
            assert_eq!(advice, "set max_memory: a node always has a limit");
        }
    }

    #[test]
    fn each_line_is_answered_by_its_number_and_without_its_password() {
        let lines =
            translate("# ours\r\n\r\nrequirepass hunter2\r\nhunter2\nhz 10\nmaxmemory 1,5gb\n\x1b[2J x")
                .unwrap();
        let named = Vec::from_iter(lines.iter().map(|it| (it.line, &*it.directive)));
        assert_eq!(named, [(3, "requirepass"), (4, ""), (5, "hz"), (6, "maxmemory"), (7, "")]);
        assert_eq!([&lines[1].shoal, &lines[2].shoal], [UNKNOWN, "none needed"]);
        assert!(lines[3].shoal.ends_with(BAD_VALUE) && !format!("{lines:?}").contains("hunter2"));
    }

    #[test]
    fn a_shoal_toml_with_a_mistake_is_no_redis_conf() {
        for text in ["", "zone a", "sentinel = 127.0.0.1:1", "zone='a'\nport 1"] {
            assert!(translate(text).is_none(), "{text}");
        }
    }
}
