//! Which settings can be changed, under which names, and what all of them are.

use super::{AS_STARTED, MemorySettings, RuntimeConfig, notation::Notation};
use crate::{config::NodeConfig, limits};
use shoal_commands::rdb::Format;
use shoal_proto::{copies::MAX_KEEP, types::Consistency};
use shoal_store::Codec;
use std::{
    ops::RangeInclusive,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// One live setting.
pub(super) struct Row {
    /// Its name among the node's settings.
    pub(super) name: &'static str,
    /// Redis's name for it; empty where Redis has no such thing.
    redis: &'static str,
    pub(super) notation: Notation,
    range: RangeInclusive<u64>,
    pub(super) field: fn(&RuntimeConfig) -> &AtomicU64,
}

/// The last place in [`Consistency::LEVELS`].
const LAST_LEVEL: u64 = Consistency::LEVELS.len() as u64 - 1;
const FOREVER: u64 = i32::MAX as u64;

/// Makes [`Values`] and [`ROWS`] of one list: name, Redis's name, notation, range, and the value at the start.
macro_rules! live_settings {
    (|$config:ident| $($name:ident, $redis:literal, $notation:ident, $range:expr => $first:expr;)*) => {
        /// The live settings, each as the number that its [`Notation`] reads and writes.
        #[derive(Debug)]
        pub(super) struct Values {
            $(pub(super) $name: AtomicU64,)*
        }

        impl Values {
            pub(super) fn new($config: &NodeConfig) -> Self {
                Self { $($name: AtomicU64::new($first),)* }
            }
        }

        pub(super) const ROWS: &[Row] = &[$(Row {
            name: stringify!($name),
            redis: $redis,
            notation: Notation::$notation,
            range: $range,
            field: |live| &live.values.$name,
        }),*];
    };
}

live_settings! { |config|
    request_timeout, "", Span, 1..=limits::REQUEST_TIMEOUT.as_millis() as u64 => config.request_timeout.as_millis() as u64;
    read_consistency, "", Level, 0..=LAST_LEVEL => config.read_consistency as u64;
    write_consistency, "", Level, 0..=LAST_LEVEL => config.write_consistency as u64;
    hot_key_rate, "", Count, 0..=u32::MAX as u64 => first(config, "hot_key_rate", Notation::Count).unwrap_or(1_000);
    hot_copy, "", Span, 1..=MAX_KEEP.as_millis() as u64 => first(config, "hot_copy", Notation::Span).unwrap_or(100);
    max_memory, "maxmemory", Bytes, limits::MIN_MEMORY_BYTES..=u64::MAX => config.max_memory;
    compression, "", Codec, 0..=Codec::ALL.len() as u64 - 1 => first(config, "compression", Notation::Codec).unwrap_or(0);
    source_loads, "", Count, 0..=u32::MAX as u64 => first(config, "source_loads", Notation::Count).unwrap_or(0);
    max_clients, "maxclients", Count, 1..=limits::MAX_CLIENTS => config.clients.max_clients as u64;
    idle_timeout, "timeout", Seconds, 0..=FOREVER => config.clients.idle_timeout.as_secs();
    tcp_keepalive, "tcp-keepalive", Seconds, 0..=limits::MAX_TCP_KEEPALIVE => config.clients.tcp_keepalive.as_secs();
    output_limit, "client-output-buffer-limit", OutputLimit, 0..=u64::MAX => config.clients.output_limit;
    client_memory, "maxmemory-clients", Bytes, 0..=u64::MAX => config.clients.client_memory;
    notify_keyspace_events, "notify-keyspace-events", Events, 0..=u64::MAX => first(config, "notify_keyspace_events", Notation::Events).unwrap_or(0);
    cluster_pubsub, "", Switch, 0..=1 => first(config, "cluster_pubsub", Notation::Switch).unwrap_or(0);
    cluster_strict, "", Switch, 0..=1 => first(config, "cluster_strict", Notation::Switch).unwrap_or(0);
    redeliver_pops, "", Switch, 0..=1 => first(config, "redeliver_pops", Notation::Switch).unwrap_or(0);
    pipeline_order, "", Order, 0..=1 => first(config, "pipeline_order", Notation::Order).unwrap_or(0);
    dump_format, "", Format, 0..=Format::ALL.len() as u64 - 1 => first(config, "dump_format", Notation::Format).unwrap_or(Format::Valkey9 as u64);
    log, "loglevel", Log, 0..=5 => AS_STARTED;
}

/// [`NodeConfig`] has no field for newer settings, because programs of the first release name all its fields.
fn first(config: &NodeConfig, setting: &str, notation: Notation) -> Option<u64> {
    let told = config.told.iter().find(|(name, _)| *name == setting);
    told.and_then(|(_, text)| notation.parse(text.trim()).ok())
}

/// What tools of Redis look for, and what cannot be otherwise here.
const FIXED: &[(&str, &str)] = &[
    ("appendonly", "no"),
    ("cluster-enabled", "yes"),
    ("cluster-slot-stats-enabled", "no"),
    ("commandlog-execution-slower-than", "10000"),
    ("commandlog-reply-larger-than", "1048576"),
    ("commandlog-request-larger-than", "1048576"),
    ("databases", "16"),
    ("proto-max-bulk-len", "8388608"),
    ("save", ""),
    ("slowlog-log-slower-than", "10000"),
    ("slowlog-max-len", "128"),
];
const _: () = assert!(
    limits::SLOW_COMMAND.as_micros() == 10_000
        && limits::SLOW_COMMANDS == 128
        && limits::LARGE_COMMAND_BYTES == 1_048_576,
    "FIXED repeats these limits"
);

/// What Redis calls the eviction policy.
const REDIS_POLICY: &str = "maxmemory-policy";

/// Why nothing was changed. Texts that Redis has are Redis's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SetError {
    /// There is no such setting.
    #[error("Unknown option or number of arguments for CONFIG SET - '{0}'")]
    Unknown(String),
    /// The setting cannot be this.
    #[error("CONFIG SET failed (possibly related to argument '{name}') - {why}")]
    Refused {
        /// The setting.
        name: String,
        /// What is wrong.
        why: String,
    },
}

impl RuntimeConfig {
    /// Changes settings, all of them or, if one cannot be what it is told, none.
    ///
    /// # Errors
    /// Names the setting that is unknown, is read at start alone, or has no such value.
    pub fn set(&self, pairs: &[(&str, &str)]) -> Result<(), SetError> {
        let overridden = self.overridden.lock();
        let mut changes: Vec<(&Row, u64)> = Vec::with_capacity(pairs.len());
        for (name, text) in pairs {
            let refused = |why: &str| SetError::Refused { name: (*name).to_owned(), why: why.to_owned() };
            let Some(row) = ROWS.iter().find(|row| row.is_called(name)) else {
                match self.constant(name) {
                    None => return Err(SetError::Unknown((*name).to_owned())),
                    Some(value) if value == *text => continue,
                    Some(value) if FIXED.iter().any(|(fixed, _)| fixed.eq_ignore_ascii_case(name)) => {
                        return Err(refused(&format!("it is always '{value}' in Shoal")));
                    }
                    Some(_) => {
                        return Err(refused("it is read at start alone: set it there, and restart the node"));
                    }
                }
            };
            if changes.iter().any(|(earlier, _)| earlier.name == row.name) {
                return Err(refused("duplicate parameter"));
            }
            let value = self.parse(row, text).map_err(|why| refused(&why))?;
            if overridden.contains_key(row.name) && value != (row.field)(self).load(Relaxed) {
                return Err(refused(
                    "the cluster sets it for all nodes: use 'shoal config set' or 'shoal config unset'",
                ));
            }
            changes.push((row, value));
        }
        if let Some((row, _)) = changes.iter().find(|(row, _)| MemorySettings::include(row.name)) {
            let refused = |why| SetError::Refused { name: row.name.into(), why: format!("this node {why}") };
            self.check_room(&changes).map_err(refused)?;
        }
        for (row, value) in changes {
            (row.field)(self).store(value, Relaxed);
        }
        self.changes.send_replace(());
        Ok(())
    }

    /// Reads a value that this node can apply.
    pub(super) fn parse(&self, row: &Row, text: &str) -> Result<u64, String> {
        let value = row.notation.parse(text)?;
        if !row.range.contains(&value) {
            let (least, most) = (row.notation.show(*row.range.start()), row.notation.show(*row.range.end()));
            return Err(format!("argument must be between {least} and {most} inclusive"));
        }
        if row.name == "max_clients" && value > self.most_clients().max(self.max_clients() as u64) {
            let most = self.most_clients();
            return Err(format!(
                "The operating system is not able to handle the specified number of clients, try with {most}"
            ));
        }
        if row.notation == Notation::Level {
            let required = Consistency::LEVELS[value as usize].required(self.replicas);
            if required > self.replicas {
                let replicas = self.replicas;
                return Err(format!("it needs {required} owners and there are {replicas} replicas"));
            }
        }
        Ok(value)
    }

    pub(super) fn show(&self, row: &Row) -> String {
        match (row.field)(self).load(Relaxed) {
            AS_STARTED => self.told(row.name).unwrap_or_default().to_owned(),
            value => row.notation.show(value),
        }
    }

    /// Every setting under each of its names, as it is now.
    #[must_use]
    pub fn all(&self) -> Vec<(&'static str, String)> {
        let mut all: Vec<(&'static str, String)> = Vec::new();
        for row in ROWS {
            let value = self.show(row);
            all.extend(
                [row.name, row.redis]
                    .into_iter()
                    .filter(|name| !name.is_empty())
                    .map(|name| (name, value.clone())),
            );
        }
        all.push((REDIS_POLICY, self.redis_policy().to_owned()));
        all.extend(FIXED.iter().map(|(name, value)| (*name, (*value).to_owned())));
        all.extend(self.told.iter().filter(|(name, _)| ROWS.iter().all(|row| row.name != *name)).cloned());
        all.sort_unstable();
        all
    }

    /// The eviction policy by the name that Redis has for it, or else by its own.
    #[must_use]
    pub fn redis_policy(&self) -> &'static str {
        self.memory_policy.redis_name()
    }

    fn most_clients(&self) -> u64 {
        self.most_clients.load(Relaxed)
    }

    /// What a setting is that cannot change.
    fn constant(&self, name: &str) -> Option<&str> {
        if REDIS_POLICY.eq_ignore_ascii_case(name) {
            return Some(self.redis_policy());
        }
        let fixed = FIXED.iter().find(|(fixed, _)| fixed.eq_ignore_ascii_case(name)).map(|(_, value)| *value);
        fixed.or_else(|| self.told(name))
    }

    fn told(&self, name: &str) -> Option<&str> {
        self.told.iter().find(|(told, _)| told.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    }
}

impl Row {
    pub(super) fn is_called(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
            || (!self.redis.is_empty() && self.redis.eq_ignore_ascii_case(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::live;
    use std::time::Duration;

    fn value(live: &RuntimeConfig, name: &str) -> String {
        live.all().into_iter().find(|(known, _)| *known == name).unwrap().1
    }

    #[test]
    fn a_setting_changes_under_either_name_and_is_told_under_both() {
        let live = live();
        let mut changes = live.changes();
        live.set(&[("timeout", "30"), ("MAX_CLIENTS", "7"), ("request_timeout", "250ms")]).unwrap();
        assert!(changes.has_changed().unwrap());
        changes.mark_unchanged();
        assert_eq!(live.idle_timeout(), Some(Duration::from_secs(30)));
        assert_eq!((live.max_clients(), live.request_timeout()), (7, Duration::from_millis(250)));
        assert_eq!((value(&live, "idle_timeout"), value(&live, "timeout")), ("30".into(), "30".into()));
        assert_eq!(value(&live, "request_timeout"), "250ms");
        live.set(&[("client-output-buffer-limit", "normal 0 0 0"), ("loglevel", "warning")]).unwrap();
        assert_eq!((live.output_limit(), live.log()), (usize::MAX, Some("warn")));
    }

    #[test]
    fn what_cannot_be_changes_nothing_and_is_named() {
        let live = live();
        let refused = |pairs: &[(&str, &str)]| live.set(pairs).unwrap_err().to_string();
        for (pairs, error) in [
            (&[("nope", "1")][..], "Unknown option or number of arguments for CONFIG SET - 'nope'"),
            (
                &[("timeout", "5"), ("zone", "b")],
                "CONFIG SET failed (possibly related to argument 'zone') - it is read at start alone: set it there, and restart the node",
            ),
            (
                &[("timeout", "5"), ("timeout", "6")],
                "CONFIG SET failed (possibly related to argument 'timeout') - duplicate parameter",
            ),
            (
                &[("maxclients", "0")],
                "CONFIG SET failed (possibly related to argument 'maxclients') - argument must be between 1 and 1000000 inclusive",
            ),
            (
                &[("maxclients", "many")],
                "CONFIG SET failed (possibly related to argument 'maxclients') - argument couldn't be parsed into an integer",
            ),
            (
                &[("read_consistency", "TWO")],
                "CONFIG SET failed (possibly related to argument 'read_consistency') - it needs 2 owners and there are 1 replicas",
            ),
        ] {
            assert_eq!(refused(pairs), error);
        }
        assert_eq!(live.idle_timeout(), None);
        assert!(refused(&[("slowlog-log-slower-than", "1")]).ends_with("it is always '10000' in Shoal"));
        live.bound_clients(4_064);
        assert_eq!(
            refused(&[("maxclients", "20000")]),
            "CONFIG SET failed (possibly related to argument 'maxclients') - The operating system is not able to handle the specified number of clients, try with 4064"
        );
        assert_eq!(live.set(&[("maxclients", "9000")]), Ok(()), "fewer than there were");
        assert_eq!(live.set(&[("zone", "a"), ("save", "")]), Ok(()), "it is that already");
        assert_eq!((value(&live, "zone"), value(&live, "log")), ("a".into(), "info".into()));
        assert_eq!(value(&live, "maxmemory-policy"), "wtinylfu");
        assert_eq!(
            refused(&[("maxmemory-policy", "allkeys-lru")]),
            "CONFIG SET failed (possibly related to argument 'maxmemory-policy') - it is read at start alone: set it there, and restart the node"
        );
    }
}
