//! Pure: what the translations of a `redis.conf` and of a `memcached.conf` share.

use crate::settings::ByteSize;
use serde::Serialize;
use shoal_node::limits::MIN_MEMORY_BYTES;
use std::net::SocketAddr;

pub(crate) const UNKNOWN: &str = "not known; Shoal has no such setting";
pub(crate) const BAD_VALUE: &str = "Shoal cannot take this value";

/// One line that is neither empty nor a comment.
#[derive(Debug, Serialize)]
pub(crate) struct Line {
    pub(crate) line: usize,
    /// Empty if the line begins with none.
    pub(crate) directive: String,
    /// A line of `shoal.toml`, or advice.
    pub(crate) shoal: String,
}

/// The lines that are neither empty nor comments, with their numbers.
pub(crate) fn numbered(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = (1..).zip(text.lines().flat_map(|line| line.trim_end().split('\r')).map(str::trim));
    lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// The line of `shoal.toml` that gives a setting this `value`. Without one, it is advice.
pub(crate) fn setting(name: &str, value: Option<String>) -> String {
    value.map_or_else(|| format!("set {name}; {BAD_VALUE}"), |value| format!("{name} = {value:?}"))
}

pub(crate) fn max_memory(size: Option<ByteSize>) -> String {
    let line = setting("max_memory", size.map(|it| ByteSize(it.0.max(MIN_MEMORY_BYTES)).to_string()));
    match size.is_some_and(|it| it.0 < MIN_MEMORY_BYTES) {
        true => format!("{line} # a node needs at least this much"),
        false => line,
    }
}

/// The line for the setting `name`. A node listens on one address, so the first that other machines reach counts.
/// `None` stands for an address that Shoal cannot take.
pub(crate) fn listen(name: &str, addresses: impl Iterator<Item = Option<SocketAddr>>) -> String {
    let addresses = Vec::from_iter(addresses);
    let chosen = addresses.iter().flatten().min_by_key(|it| it.ip().is_loopback());
    let line = setting(name, chosen.map(SocketAddr::to_string));
    match chosen.is_some() && addresses.iter().any(|it| it.as_ref() != chosen) {
        true => format!("{line} # a node listens on only one of these addresses"),
        false => line,
    }
}
