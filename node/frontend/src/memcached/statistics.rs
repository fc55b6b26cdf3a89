//! `stats`, with the names that tools look for.

use super::{MemcachedFrontend, VERSION};
use crate::Backend as _;
use shoal_node_base::metrics::Operation;

/// The node's counters and settings, by their names; of a kind that memcached alone has, none.
pub(super) fn facts(frontend: &MemcachedFrontend, kind: Option<&[u8]>) -> Vec<(&'static str, String)> {
    let (stats, max_clients) = (frontend.info.stats(), frontend.live.max_clients() as u64);
    let numbers = match kind {
        None => vec![
            ("uptime", stats.uptime_ms / 1_000),
            ("time", frontend.dispatcher.now().0 / 1_000),
            ("max_connections", max_clients),
            ("curr_connections", frontend.connections.open()),
            ("total_connections", frontend.connections.accepted()),
            ("rejected_connections", frontend.connections.refused()),
            ("cmd_get", stats.hits + stats.misses),
            ("cmd_set", frontend.dispatcher.answered(Operation::Set)),
            ("cmd_touch", frontend.dispatcher.answered(Operation::Expire)),
            ("get_hits", stats.hits),
            ("get_misses", stats.misses),
            // Exporters take them off the sets. Those count plain writes only.
            ("cas_hits", 0),
            ("cas_misses", 0),
            ("cas_badval", 0),
            ("curr_items", stats.entries),
            ("bytes", stats.bytes),
            ("limit_maxbytes", stats.max_bytes),
            ("evictions", stats.evictions),
        ],
        Some(b"settings") => vec![("maxbytes", stats.max_bytes), ("maxconns", max_clients)],
        Some(_) => Vec::new(),
    };
    let version = kind.is_none().then(|| ("version", VERSION.to_owned()));
    numbers.into_iter().map(|(name, number)| (name, number.to_string())).chain(version).collect()
}
