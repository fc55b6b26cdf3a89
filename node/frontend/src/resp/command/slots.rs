//! Commands about the slots for which `CLUSTER SLOTS` names this node first.
//!
//! Cluster clients send `SCAN` and `DBSIZE` to every node and add the answers up; plain clients ask one node. Both send the
//! same bytes, and a wrong guess would hide keys from a plain client. So only the cluster port, `cluster_strict` or a client's name
//! makes it a cluster client.

use super::{
    cluster::{self, SLOTS, told_ranges},
    error::CommandError,
    is, keyspace,
    number::integer,
};
use crate::{
    Command, Reply,
    resp::{
        RespFrontend,
        plan::{Commands, Plan, answer::Answer},
        redirects::host,
        session::{Mode, Session},
        wire::request::Request,
    },
};
use shoal_node_base::{admin::ClusterInfo, limits};
use shoal_node_coordinator::operations::Slots;
use shoal_proto::types::Keyspace;
use std::{cmp::Reverse, collections::BTreeSet, ops::RangeInclusive};

const EVERY_SLOT: RangeInclusive<u16> = 0..=SLOTS - 1;
/// Slots that `ORDERBY` returns without a `LIMIT`, as in Valkey.
const DEFAULT_LIMIT: usize = 16;

/// GLIDE is none: it may have its slots from a node of an earlier release, scan only some nodes, and miss keys.
pub(in crate::resp) fn is_cluster_client(frontend: &RespFrontend, session: &Session) -> bool {
    let is_named = session.name.starts_with(b"redisinsight") || session.name.ends_with(b"cluster_client");
    is_strict(frontend, session) || (is_named && session.mode == Mode::Cluster && !is_glide(session))
}

/// Whether its port counts, lists and announces only this node's slots.
pub(in crate::resp) fn is_strict(frontend: &RespFrontend, session: &Session) -> bool {
    session.mode == Mode::ClusterOnly || (session.mode == Mode::Cluster && frontend.live.cluster_strict())
}

fn is_glide(session: &Session) -> bool {
    session.library.starts_with(b"Glide")
}

/// Whether the client adds up the `DBSIZE` of all nodes. GLIDE does in cluster mode, where it keeps a second, named connection
/// to each node. Its standalone client, which may run on the same host, begins by asking for the node's role.
pub(super) fn adds_sizes(frontend: &RespFrontend, session: &Session) -> bool {
    let manages = |other: &Session| {
        other.name == "glide_management_connection" && host(&other.peer) == host(&session.peer)
    };
    is_cluster_client(frontend, session)
        || is_glide(session)
            && session.mode == Mode::Cluster
            && !session.has_asked_role
            && frontend.clients.any(manages)
}

/// Whether `CLUSTER SLOTS` and `SHARDS` show only first owners. A cluster client must take every node for a primary. GLIDE gives
/// each node one shard: with replicas, it would send all keys to one node.
pub(super) fn takes_no_replicas(frontend: &RespFrontend, session: &Session) -> bool {
    is_cluster_client(frontend, session) || is_glide(session)
}

fn own_slots(info: &dyn ClusterInfo, mode: Mode, within: RangeInclusive<u16>) -> Slots {
    let me = info.me().node_id;
    let own = told_ranges(info, mode)
        .into_iter()
        .filter(|range| range.owners.first().is_some_and(|first| first.node_id == me));
    own.map(|range| range.start.max(*within.start())..=range.end.min(*within.end())).collect()
}

/// `SCAN`
pub(super) fn scan(
    frontend: &RespFrontend,
    session: &Session,
    request: &Request,
) -> Result<Plan, CommandError> {
    let mut plan = keyspace::scan(request)?;
    if is_cluster_client(frontend, session) {
        plan = over(own_slots(&*frontend.info, session.mode, EVERY_SLOT), plan);
    }
    if session.keyspace != Keyspace::FIRST {
        plan.relocate(session.keyspace)?;
    }
    Ok(plan)
}

/// `KEYS`
pub(super) fn keys(frontend: &RespFrontend, session: &Session, request: &Request) -> Plan {
    let own = is_strict(frontend, session)
        .then(|| BTreeSet::from_iter(own_slots(&*frontend.info, session.mode, EVERY_SLOT).iter()));
    let (info, single) = (frontend.info.clone(), frontend.backend.single_slot(session.keyspace));
    keyspace::keys(request, move |key| {
        own.as_ref().is_none_or(|own| own.contains(&single.unwrap_or_else(|| info.key_slot(key.as_bytes()))))
    })
}

/// `CLUSTERSCAN`
pub(super) fn cluster_scan(request: &Request) -> Result<Plan, CommandError> {
    let last = request.len() - 1;
    if last.is_multiple_of(2) && is(request.argument(last), "WITHGAPS") {
        return Ok(keyspace::scan_plan(Command::Survey(keyspace::scan_step(request, last)?)));
    }
    Ok(over(Slots::all(), keyspace::scan(request)?))
}

fn over(slots: Slots, mut scan: Plan) -> Plan {
    if let Commands::One(Command::Scan(step)) = scan.commands {
        scan.commands = Commands::One(Command::ScanSlots(step, slots));
    }
    scan
}

/// `DBSIZE` of a cluster client, if the keys are few enough to count.
pub(super) fn dbsize(frontend: &RespFrontend, session: &Session) -> Option<Plan> {
    let counts = adds_sizes(frontend, session) && frontend.info.stats().entries <= limits::DBSIZE_COUNTED;
    counts.then(|| {
        Plan::one(Command::CountSlots(own_slots(&*frontend.info, session.mode, EVERY_SLOT)), |reply, _| {
            Answer::number(Some(counts_of(reply).iter().map(|(_, count)| count).sum()))
        })
    })
}

/// The part of this node's `entries` that `DBSIZE` reports without counting.
pub(super) fn share(frontend: &RespFrontend, session: &Session, entries: u64) -> u64 {
    if !adds_sizes(frontend, session) {
        return entries;
    }
    let info = &*frontend.info;
    let own = Vec::from_iter(own_slots(info, session.mode, EVERY_SLOT).iter());
    if let Some(share) = info.share_of_slots(session.keyspace, &own) {
        return (entries as f64 * share).round() as u64;
    }
    let me = info.me().node_id;
    let held =
        info.slot_ranges().into_iter().filter(|range| range.owners.iter().any(|owner| owner.node_id == me));
    let held: u64 = held.map(|range| u64::from(range.end - range.start) + 1).sum();
    (entries * own.len() as u64).div_ceil(held.max(1))
}

/// `CLUSTER SLOT-STATS SLOTSRANGE start end | ORDERBY KEY-COUNT [LIMIT limit] [ASC | DESC]`
pub(super) fn stats(info: &dyn ClusterInfo, mode: Mode, request: &Request) -> Result<Plan, CommandError> {
    let (within, (order, limit)) = match (request.argument(2), request.len()) {
        (form, 5) if is(form, "SLOTSRANGE") => (
            cluster::slot(request.argument(3))?..=cluster::slot(request.argument(4))?,
            (Order::Slot, usize::MAX),
        ),
        (form, 4..) if is(form, "ORDERBY") => (EVERY_SLOT, ordering(request)?),
        _ => return Err(CommandError::Syntax),
    };
    if within.is_empty() {
        return Err(CommandError::NotOffered("the first slot is greater than the last"));
    }
    Ok(Plan::capturing(Command::CountSlots(own_slots(info, mode, within)), move |reply, context| {
        let mut counts = counts_of(reply);
        match order {
            Order::Slot => {}
            Order::Ascending => counts.sort_by_key(|(_, count)| *count),
            Order::Descending => counts.sort_by_key(|(_, count)| Reverse(*count)),
        }
        counts.truncate(limit);
        Answer::written(context, |writer| {
            writer.array(counts.len());
            for (slot, count) in counts {
                writer.array(2);
                writer.integer(slot.into());
                writer.map(1);
                writer.bulk(b"key-count");
                writer.integer(count as i64);
            }
        })
    }))
}

#[derive(Clone, Copy)]
enum Order {
    Slot,
    Ascending,
    Descending,
}

fn ordering(request: &Request) -> Result<(Order, usize), CommandError> {
    if !is(request.argument(3), "KEY-COUNT") {
        return Err(CommandError::NotOffered(
            "the only metric of slots is KEY-COUNT; HOTKEYS shows the load",
        ));
    }
    let (mut order, mut limit, mut words) = (Order::Descending, DEFAULT_LIMIT, request.arguments().skip(4));
    while let Some(word) = words.next() {
        match word {
            word if is(word, "ASC") => order = Order::Ascending,
            word if is(word, "DESC") => order = Order::Descending,
            word if is(word, "LIMIT") => {
                let number = u16::try_from(integer(words.next().ok_or(CommandError::Syntax)?)?);
                let valid = number.ok().filter(|limit| (1..=SLOTS).contains(limit));
                limit = valid.ok_or(CommandError::NotOffered("LIMIT must be between 1 and 16384"))?.into();
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok((order, limit))
}

fn counts_of(reply: Reply) -> Vec<(u16, u64)> {
    if let Reply::SlotCounts(counts) = reply { counts } else { Vec::new() }
}
