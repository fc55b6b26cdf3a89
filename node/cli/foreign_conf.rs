//! Pure: what the translations of a `redis.conf` and of a `memcached.conf` share.

use serde::Serialize;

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
