//! Pure: the pushes for clients that have sent `CLIENT MAINT_NOTIFICATIONS ON`.
//!
//! A node pushes nothing if no other node has an address of the kind that the client has asked for, or if the library would lose
//! something by moving: the connection's level, or for node-redis subscriptions and a `SELECT` after the handshake.

use crate::resp::{
    session::{Mode, Session},
    wire::{
        output::Output,
        writer::{Protocol, Writer},
    },
};
use bytes::Bytes;
use shoal_node_coordinator::failover::{Roster, Target};
use shoal_proto::types::{Database, UnixMillis};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// For so many seconds, redis-py and go-redis open new connections to the node that they were sent to. Most restarts take less.
const MOVING_SECONDS: i64 = 15;
/// Equal moves of slots within such a span count as one change.
const SAME_CHANGE_MILLIS: u64 = 10_000;

/// What a client has asked for.
#[derive(Debug, Clone, Copy)]
pub(in crate::resp) struct Notifications {
    pub(in crate::resp) endpoint_type: EndpointType,
    /// The one that it had selected by then.
    pub(in crate::resp) database: Database,
}

/// The kind of address that a client wants in `MOVING`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::resp) enum EndpointType {
    /// An IP address. A name will do.
    Ip,
    /// A name, because it checks certificates or has one for all nodes.
    Name,
    /// None: it dials its own address again.
    None,
}

/// `MOVING id seconds host:port`, if the client has asked for it and there is a node that it can reach. `port` is its present one.
///
/// node-redis never returns from an address that it cannot reach, and fails without any. So in doubt there is no push.
pub(in crate::resp) fn moving(
    session: &Session,
    port: u16,
    roster: &Roster,
    now: UnixMillis,
) -> Option<Bytes> {
    let wanted = session.notifications.filter(|asked| can_move(session, *asked))?.endpoint_type;
    let address = |target: &'_ Target| match session.mode {
        Mode::Cluster | Mode::ClusterOnly => target.resp.clone(),
        Mode::Standalone => target.standalone.clone(),
    };
    let suits = |address: String| {
        let ip = address.parse::<SocketAddr>().ok().map(|address| address.ip());
        // redis-py takes only the host.
        let has_port = !is_redis_py(session) || address.ends_with(&format!(":{port}"));
        let is_reached = ip.is_none_or(|ip| !ip.is_loopback() || is_local(&session.peer));
        !address.is_empty() && has_port && is_reached && (ip.is_none() || wanted == EndpointType::Ip)
    };
    let host = session.peer.rsplit_once(':').map_or("", |(host, _)| host);
    let target = match wanted {
        EndpointType::None => None,
        _ => Some(roster.choose(session.database, host, |target| suits(address(target)))?),
    };
    Some(push("MOVING", 3, |writer| {
        writer.integer(now.0 as i64);
        writer.integer(MOVING_SECONDS);
        match target {
            Some(target) => writer.bulk(address(target).as_bytes()),
            None => writer.null(),
        }
    }))
}

/// Whether the client would be the same on its new connection. A library that moves runs no connect hook, and node-redis repeats only
/// its handshake, which ends with the request for notifications. After a closed connection they restore everything.
fn can_move(session: &Session, asked: Notifications) -> bool {
    let has_changed =
        session.subscriptions.is_some() || session.monitors || session.database != asked.database;
    // Lettuce takes a moved connection for that of the old node, and dials only the new address, whatever Sentinel says.
    let is_misled = session.library.starts_with(b"Lettuce") || (has_changed && is_node_redis(session));
    session.consistency.is_none() && !session.with_outcome && !is_misled
}

fn is_node_redis(session: &Session) -> bool {
    session.library.starts_with(b"node-redis")
}

fn is_redis_py(session: &Session) -> bool {
    session.library.starts_with(b"redis-py")
}

fn is_go_redis(session: &Session) -> bool {
    session.library.starts_with(b"go-redis")
}

/// Whether its library is older than this major and minor version, or has named none.
fn is_older(session: &Session, than: [u32; 2]) -> bool {
    let version = str::from_utf8(&session.library_version).unwrap_or_default();
    version.split('.').map_while(|part| part.parse::<u32>().ok()).lt(than)
}

/// Whether its library, in cluster mode, takes a push amid a pipeline for a reply. Each later command then gets the wrong one.
pub(in crate::resp) fn takes_push_for_reply(session: &Session) -> bool {
    is_go_redis(session) && is_older(session, [9, 22])
}

/// Whether the client may be told of slots that have moved on the port with this `mode`.
///
/// Asking for notifications does not show that a library can handle this one, so only those get it that are known to.
fn takes_migrated(session: &Session, mode: Mode) -> bool {
    let handles_it = if is_redis_py(session) {
        // Before, it may show the push to a later subscriber. Threads that handle it may also wait for each other for ever.
        !is_older(session, [8, 2])
    } else if is_node_redis(session) {
        // It reloads its map at any `MOVED`, and fails if it handles the push meanwhile.
        mode != Mode::ClusterOnly
    } else {
        is_go_redis(session) && !takes_push_for_reply(session)
    };
    handles_it && session.mode == mode && session.subscriptions.is_none() && !session.monitors
}

/// Makes `SMIGRATED id [[from to slots] ...]` for each client that takes it on the port with this `mode`.
///
/// redis-py closes its connections to each `from`, so its subscribers there lose messages. It reloads its whole map at any push.
/// So its list leaves out the nodes that still `have_slots`, and may be empty. Other libraries get no push without `moves`.
///
/// The nodes' `generations` tell one restart from the next, whose moves may be the same.
pub(in crate::resp) fn migrated(
    moves: &BTreeMap<[&str; 2], String>,
    have_slots: &BTreeSet<&str>,
    generations: u64,
    mode: Mode,
    now: UnixMillis,
) -> impl Fn(&Session) -> Option<Bytes> + use<> {
    let mut entries = Vec::from_iter(moves.iter().map(|([from, to], slots)| [*from, *to, slots]));
    // Clients act once on each id, so all nodes give a change the same one. JavaScript has 53 bits for it.
    let change = format!("{generations} {}", entries.as_flattened().concat());
    let id = xxh3_64_with_seed(change.as_bytes(), now.0 / SAME_CHANGE_MILLIS) >> 11;
    let list = |entries: &[[&str; 3]]| {
        push("SMIGRATED", 2, |writer| {
            writer.integer(id as i64);
            writer.array(entries.len());
            for entry in entries {
                writer.array(entry.len());
                entry.iter().for_each(|text| writer.bulk(text.as_bytes()));
            }
        })
    };
    let whole = (!entries.is_empty()).then(|| list(&entries));
    entries.retain(|[from, ..]| !have_slots.contains(from));
    let for_redis_py = list(&entries);
    move |session| {
        let push = if is_redis_py(session) { &for_redis_py } else { whole.as_ref()? };
        takes_migrated(session, mode).then(|| push.clone())
    }
}

fn is_local(peer: &str) -> bool {
    peer.parse::<SocketAddr>().is_ok_and(|peer| peer.ip().to_canonical().is_loopback())
}

fn push(kind: &str, parts: usize, write_parts: impl FnOnce(&mut Writer<'_>)) -> Bytes {
    let mut output = Output::default();
    let mut writer = Writer::new(&mut output, Protocol::Resp3);
    writer.push(1 + parts);
    writer.bulk(kind.as_bytes());
    write_parts(&mut writer);
    output.into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The last line of the push for a client at `peer`, when another node has this address.
    fn told(
        wanted: Option<EndpointType>,
        library: &'static str,
        peer: &str,
        address: &str,
    ) -> Option<String> {
        let session = Session::new(1, peer.into(), "node:7379".into(), UnixMillis(1), None);
        let notifications =
            wanted.map(|endpoint_type| Notifications { endpoint_type, database: session.database });
        let session = Session { notifications, library: library.into(), ..session };
        let mut roster = Roster::of(&[1]);
        roster.targets[0].resp = address.into();
        let push = moving(&session, 7379, &roster, UnixMillis(5))?;
        let text = str::from_utf8(&push).unwrap();
        assert!(text.starts_with(">4\r\n$6\r\nMOVING\r\n:5\r\n:15\r\n"), "{text}");
        text.lines().last().map(Into::into)
    }

    #[test]
    fn a_client_that_would_lose_its_state_is_not_moved() {
        let session = Session::new(1, "10.1.0.1:5".into(), "node:7379".into(), UnixMillis(1), None);
        let asked = Notifications { endpoint_type: EndpointType::Ip, database: session.database };
        for (library, restores) in [("node-redis", false), ("ioredis", true)] {
            let plain = || Session { notifications: Some(asked), library: library.into(), ..session.clone() };
            let sessions = [
                plain(),
                Session { subscriptions: Some([1, 0, 0]), ..plain() },
                Session { database: Database::new(2).unwrap(), ..plain() },
                Session { consistency: Some(shoal_proto::types::Consistency::Quorum), ..plain() },
            ];
            let moved = sessions.map(|it| moving(&it, 7379, &Roster::of(&[1]), UnixMillis(5)).is_some());
            assert_eq!(moved, [true, restores, restores, false], "{library}");
        }
    }

    #[test]
    fn moves_are_pushed_only_to_clients_that_are_known_to_handle_them() {
        let session = Session::new(1, "10.1.0.1:5".into(), "node:7379".into(), UnixMillis(1), None);
        for (library, version, is_told) in [
            ("redis-py", "7.0.1", false),
            ("redis-py", "8.1.0", false),
            ("redis-py", "8.2.0", true),
            ("go-redis(,go1.26)", "9.21.0", false),
            ("go-redis(,go1.26)", "9.3.0", false),
            ("go-redis(,go1.26)", "", false),
            ("go-redis(,go1.26)", "9.22.0", true),
            ("go-redis(,go1.26)", "10.0.0-beta.1", true),
            ("node-redis", "6.3.0", true),
            ("", "", false),
        ] {
            let session =
                Session { library: library.into(), library_version: version.into(), ..session.clone() };
            assert_eq!(takes_migrated(&session, Mode::Cluster), is_told, "{library} {version}");
            assert!(!takes_migrated(&Session { subscriptions: Some([1, 0, 0]), ..session }, Mode::Cluster));
        }
    }

    #[test]
    fn each_restart_without_moves_is_a_new_push_for_redis_py_alone() {
        let session = Session::new(1, "10.1.0.1:5".into(), "node:7379".into(), UnixMillis(1), None);
        let push = |library: &'static str, generations| {
            let push_for =
                migrated(&BTreeMap::new(), &BTreeSet::new(), generations, Mode::Cluster, UnixMillis(5));
            push_for(&Session {
                library: library.into(),
                library_version: "9.22.0".into(),
                ..session.clone()
            })
        };
        assert!(push("redis-py", 3).unwrap().ends_with(b"*0\r\n"));
        assert_ne!(push("redis-py", 3), push("redis-py", 4));
        assert_eq!(push("go-redis", 3), None);
    }

    #[test]
    fn a_client_is_told_only_an_address_that_it_can_use() {
        use EndpointType::{Ip, Name};
        let (far, near) = ("10.1.0.1:5", "127.0.0.1:5");
        for (wanted, library, peer, address, is_told) in [
            (Some(Ip), "", far, "10.0.0.1:7479", true),
            (None, "", far, "10.0.0.1:7479", false),
            (Some(Ip), "", far, "", false),
            (Some(Ip), "", near, "127.0.0.1:7479", true),
            (Some(Ip), "", far, "127.0.0.1:7479", false),
            (Some(Name), "", far, "10.0.0.1:7379", false),
            (Some(Name), "", far, "cache-1:7379", true),
            (Some(Ip), "redis-py", far, "10.0.0.1:7379", true),
            (Some(Ip), "redis-py", far, "10.0.0.1:7479", false),
        ] {
            let expected = is_told.then(|| address.to_owned());
            assert_eq!(told(wanted, library, peer, address), expected, "{wanted:?} {library} {peer}");
        }
        assert_eq!(told(Some(EndpointType::None), "", far, "10.0.0.1:7379").as_deref(), Some("_"));
    }
}
