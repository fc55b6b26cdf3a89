//! Commands about the node.

use super::{Caller, Context, error::CommandError, is, number::integer, slots};
use crate::resp::{
    RespFrontend, plan::answer::Answer, push::subscriptions::Kind, session::Mode, wire::request::Request,
};
use shoal_commands::REDIS_VERSION;
use shoal_node_base::{
    admin::{ClusterStatus, NodeStats},
    limits,
};
use shoal_node_coordinator::Copies;
use shoal_proto::types::{DATABASES, Database, KeyspaceSize};
use std::{fmt::Write as _, time::Duration};

/// `DBSIZE`
pub(super) fn dbsize(context: &mut Context<'_>, _: &Request) -> Result<(), CommandError> {
    let size = context.frontend.info.keyspace_sizes()[context.session.keyspace.index()];
    context.writer.integer(as_integer(slots::share(context.frontend, context.session, size.entries)));
    Ok(())
}

/// `ROLE`: a primary without replicas, as `INFO` and `HELLO` say.
pub(super) fn role(context: &mut Context<'_>, _: &Request) -> Result<(), CommandError> {
    context.writer.array(3);
    context.writer.bulk(b"master");
    context.writer.integer(0);
    context.writer.array(0);
    Ok(())
}

/// `WAIT numreplicas timeout`. Within a transaction it counts once. It does not count if no replica is wanted, or beyond its timeout.
pub(super) async fn wait(
    frontend: &RespFrontend,
    request: Request,
    caller: Caller,
) -> Result<Answer, CommandError> {
    let (wanted, millis) = (integer(request.argument(1))?, integer(request.argument(2))?);
    let patience = match u64::try_from(millis).map_err(|_| CommandError::NotOffered("timeout is negative"))? {
        _ if caller.is_in_transaction => Duration::ZERO,
        0 => limits::REQUEST_TIMEOUT,
        millis => Duration::from_millis(millis).min(limits::REQUEST_TIMEOUT),
    };
    let (since, now, wanted) =
        (*caller.waited.lock(), frontend.backend.now(), wanted.try_into().unwrap_or(0));
    if wanted == 0 {
        return Ok(Answer::Integer(0));
    }
    let answer = match frontend.coordination().await_copies(caller.keyspace, since, wanted, patience).await {
        Copies::Unknown => return Ok(Answer::Integer(0)),
        Copies::Held(copies) => Ok(Answer::Integer(copies as i64)),
        Copies::MaybeLost => {
            Err(CommandError::NotOffered("a leader has failed; earlier edits at ONE may be lost"))
        }
    };
    *caller.waited.lock() = now;
    answer
}

/// `INFO [section...]`
pub(super) fn info(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let asked = |section: &str| {
        request.len() == 1
            || request.arguments().skip(1).any(|name| {
                is(name, section) || ["all", "default", "everything"].iter().any(|every| is(name, every))
            })
    };
    context.session.has_asked_role |= request.len() == 2 && is(request.argument(1), "replication");
    let (stats, status) = (context.frontend.info.stats(), context.frontend.info.status());
    let facts =
        Facts { frontend: context.frontend, mode: context.session.mode, stats: &stats, status: &status };
    let mut text = String::new();
    for (name, lines) in SECTIONS {
        if asked(name) {
            if !text.is_empty() {
                text.push_str("\r\n");
            }
            let _ = write!(text, "# {}{}\r\n", name[..1].to_ascii_uppercase(), &name[1..]);
            for (field, value) in lines(&facts) {
                let _ = write!(text, "{field}:{value}\r\n");
            }
        }
    }
    if request.arguments().any(|name| ["commandstats", "all", "everything"].iter().any(|it| is(name, it))) {
        write_command_stats(context.frontend, &mut text);
    }
    context.writer.text(&text);
    Ok(())
}

fn write_command_stats(frontend: &RespFrontend, text: &mut String) {
    if !text.is_empty() {
        text.push_str("\r\n");
    }
    text.push_str("# Commandstats\r\n");
    for (name, durations) in frontend.stats.used() {
        let (name, calls, usec) =
            (name.to_ascii_lowercase(), durations.count(), durations.total().as_micros());
        let mean = usec as f64 / calls.max(1) as f64;
        let _ = write!(text, "cmdstat_{name}:calls={calls},usec={usec},usec_per_call={mean:.2}\r\n");
    }
}

struct Facts<'a> {
    frontend: &'a RespFrontend,
    mode: Mode,
    stats: &'a NodeStats,
    status: &'a ClusterStatus,
}

type Lines = Vec<(&'static str, String)>;
type Section = (&'static str, fn(&Facts<'_>) -> Lines);

const SECTIONS: [Section; 9] = [
    ("server", server_lines),
    ("clients", client_lines),
    ("memory", memory_lines),
    ("persistence", persistence_lines),
    ("stats", stats_lines),
    ("replication", replication_lines),
    ("CPU", cpu_lines),
    ("cluster", cluster_lines),
    ("keyspace", keyspace_lines),
];

fn server_lines(Facts { frontend, mode, stats, status, .. }: &Facts<'_>) -> Lines {
    let me = status.nodes.iter().find(|node| node.info.node_id == status.me);
    vec![
        ("redis_version", REDIS_VERSION.into()),
        ("redis_mode", mode.name().into()),
        ("shoal_version", env!("CARGO_PKG_VERSION").into()),
        ("os", shoal_node_base::metrics::platform()),
        ("arch_bits", usize::BITS.to_string()),
        ("io_uring", if frontend.has_io_uring { "yes" } else { "no" }.into()),
        ("node_id", status.me.to_string()),
        ("run_id", frontend.info.me().redis_id),
        ("availability_zone", me.map(|me| me.info.zone.clone()).unwrap_or_default()),
        ("tcp_port", frontend.port(*mode).to_string()),
        ("server_time_usec", (frontend.backend.now().0 * 1000).to_string()),
        ("uptime_in_seconds", (stats.uptime_ms / 1000).to_string()),
        ("uptime_in_days", (stats.uptime_ms / 86_400_000).to_string()),
    ]
}

fn client_lines(Facts { frontend, .. }: &Facts<'_>) -> Lines {
    vec![
        ("connected_clients", frontend.counters.connections.open().to_string()),
        ("maxclients", frontend.live.max_clients().to_string()),
        ("blocked_clients", frontend.counters.blocked().to_string()),
        ("tracking_clients", frontend.clients.count_where(|it| it.tracking.is_some()).to_string()),
        ("pubsub_clients", frontend.subscriptions.clients().to_string()),
    ]
}

fn memory_lines(Facts { frontend, stats, .. }: &Facts<'_>) -> Lines {
    let peak = frontend.note_memory(stats.bytes);
    let mut lines = vec![
        ("used_memory", stats.bytes.to_string()),
        ("used_memory_human", human(stats.bytes)),
        ("used_memory_peak", peak.to_string()),
        ("used_memory_peak_human", human(peak)),
        ("used_memory_peak_perc", percent(stats.bytes, peak)),
        ("maxmemory", stats.max_bytes.to_string()),
        ("maxmemory_human", human(stats.max_bytes)),
        ("maxmemory_policy", frontend.live.redis_policy().into()),
        ("number_of_cached_scripts", frontend.scripts.count().to_string()),
    ];
    if let Some(values) = frontend.info.value_bytes() {
        lines.push(("used_memory_dataset", values.to_string()));
        lines.push(("used_memory_dataset_perc", percent(values, stats.bytes)));
        lines.push(("used_memory_overhead", stats.bytes.saturating_sub(values).to_string()));
    }
    if let Some(resident) = frontend.info.resident_bytes() {
        let ratio = resident as f64 / stats.bytes.max(1) as f64;
        lines.push(("used_memory_rss", resident.to_string()));
        lines.push(("used_memory_rss_human", human(resident)));
        lines.push(("mem_fragmentation_ratio", format!("{ratio:.2}")));
    }
    lines
}

fn percent(part: u64, whole: u64) -> String {
    format!("{:.2}%", 100.0 * part as f64 / whole.max(1) as f64)
}

/// Bytes as Redis abbreviates them.
fn human(bytes: u64) -> String {
    match bytes.max(1).ilog(1024) {
        0 => format!("{bytes}B"),
        power => format!(
            "{:.2}{}",
            bytes as f64 / 1024_u64.pow(power) as f64,
            char::from(b"BKMGTPE"[power as usize])
        ),
    }
}

/// A running node neither reads nor writes data on disk.
fn persistence_lines(_: &Facts<'_>) -> Lines {
    [
        "loading",
        "async_loading",
        "rdb_bgsave_in_progress",
        "rdb_saves",
        "aof_enabled",
        "aof_rewrite_in_progress",
        "aof_rewrite_scheduled",
    ]
    .map(|field| (field, "0".into()))
    .into()
}

fn cpu_lines(Facts { frontend, .. }: &Facts<'_>) -> Lines {
    let Some((user, system)) = frontend.info.cpu_seconds() else { return Vec::new() };
    vec![("used_cpu_sys", format!("{system:.6}")), ("used_cpu_user", format!("{user:.6}"))]
}

fn stats_lines(Facts { frontend, stats, .. }: &Facts<'_>) -> Lines {
    let since = frontend.stats_since_reset(stats);
    let [commands, read, written] = frontend.rates.lock().each_ref().map(|rate| rate.per_second());
    vec![
        ("total_connections_received", since.accepted.to_string()),
        ("rejected_connections", since.refused.to_string()),
        ("total_commands_processed", since.commands.to_string()),
        ("total_net_input_bytes", since.bytes_read.to_string()),
        ("total_net_output_bytes", since.bytes_written.to_string()),
        ("instantaneous_ops_per_sec", format!("{commands:.0}")),
        ("instantaneous_input_kbps", format!("{:.2}", read / 1024.0)),
        ("instantaneous_output_kbps", format!("{:.2}", written / 1024.0)),
        ("keyspace_hits", since.hits.to_string()),
        ("keyspace_misses", since.misses.to_string()),
        ("expired_keys", since.expirations.to_string()),
        ("evicted_keys", since.evictions.to_string()),
        ("pubsub_channels", frontend.subscriptions.count(Kind::Channel).to_string()),
        ("pubsub_patterns", frontend.subscriptions.count(Kind::Pattern).to_string()),
        ("pubsubshard_channels", frontend.subscriptions.count(Kind::ShardChannel).to_string()),
        ("markers", stats.markers.to_string()),
        ("hints", stats.hints.to_string()),
        ("hint_bytes", stats.hint_bytes.to_string()),
    ]
}

fn replication_lines(_: &Facts<'_>) -> Lines {
    let mut lines = vec![("role", "master".into())];
    // No node has a stream of replication, and `ROLE` tells the same offset.
    lines.extend(
        ["connected_slaves", "master_repl_offset", "repl_backlog_active"].map(|field| (field, "0".into())),
    );
    lines.push(("master_failover_state", "no-failover".into()));
    lines
}

fn cluster_lines(Facts { mode, stats, status, .. }: &Facts<'_>) -> Lines {
    vec![
        ("cluster_enabled", u8::from(*mode != Mode::Standalone).to_string()),
        ("cluster_name", status.cluster.clone()),
        ("ring_epoch", status.epoch.to_string()),
        ("ring_replicas", status.replicas.to_string()),
        ("vnodes_owned", stats.vnodes_owned.to_string()),
        ("vnodes_ready", stats.vnodes_ready.to_string()),
    ]
}

fn keyspace_lines(Facts { frontend, .. }: &Facts<'_>) -> Lines {
    const FIELDS: [&str; DATABASES] = [
        "db0", "db1", "db2", "db3", "db4", "db5", "db6", "db7", "db8", "db9", "db10", "db11", "db12", "db13",
        "db14", "db15",
    ];
    let (sizes, databases) = (frontend.info.keyspace_sizes(), frontend.backend.databases());
    let line = |(database, field)| {
        let KeyspaceSize { entries, expiring } = sizes[databases.keyspace(database).index()];
        (entries > 0).then(|| (field, format!("keys={entries},expires={expiring},avg_ttl=0")))
    };
    Database::all().zip(FIELDS).filter_map(line).collect()
}

fn as_integer(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
