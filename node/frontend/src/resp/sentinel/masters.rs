//! Pure: what Sentinel calls masters. A name stands for a database, and its master is the node that a client should use.

use crate::resp::wire::writer::Writer;
use shoal_node_coordinator::failover::{Roster, Target};
use shoal_proto::types::Database;

/// A client of Sentinel.
#[derive(Debug, Clone, Copy)]
pub(super) struct Asker<'a> {
    /// Its host and port.
    pub(super) peer: &'a str,
    pub(super) library: &'a [u8],
}

/// A message for subscribers: its channel and its text.
pub(super) type Event = (&'static str, String);

/// `dbN` is database N, and any other name database 0.
fn database(name: &str) -> Database {
    let number = name.strip_prefix("db").and_then(|number| number.parse::<u8>().ok());
    number.and_then(Database::new).unwrap_or_default()
}

pub(super) fn name_of(database: Database) -> String {
    format!("db{database}")
}

/// The host, without brackets, and the port of an address.
pub(super) fn split(address: &str) -> (&str, &str) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    (host.trim_matches(['[', ']']), port)
}

pub(super) fn has_port(target: &Target) -> bool {
    !target.standalone.is_empty()
}

impl Asker<'_> {
    /// Whether each question may get another answer. ioredis asks once for its only connection. Libraries with a pool close it
    /// whenever the answer changes, so all of them on one host get the same.
    fn spreads_by_connection(self) -> bool {
        self.library.starts_with(b"ioredis")
    }

    /// Whether events for names that nobody uses do it no harm. ioredis reconnects upon any event. rueidis, also known as valkey-go,
    /// deadlocks if more than 16 come before a reply. Both ask the sentinel for the name that they follow.
    pub(super) fn bears_all_names(self) -> bool {
        !self.spreads_by_connection() && !matches!(self.library, b"rueidis" | b"valkey")
    }

    pub(super) fn master<'r>(self, roster: &'r Roster, name: &str) -> Option<&'r Target> {
        let client = if self.spreads_by_connection() { self.peer } else { split(self.peer).0 };
        roster.choose(database(name), client, has_port)
    }

    /// What a subscriber must hear about `name` when the roster changes.
    pub(super) fn events(self, before: &Roster, after: &Roster, name: &str) -> Option<[Event; 2]> {
        let old = if self.spreads_by_connection() && !after.owners.contains_key(&database(name)) {
            // It may have been sent to any node.
            before.targets.iter().find(|target| has_port(target) && !after.targets.contains(target))
        } else {
            self.master(before, name)
        };
        let (old, new) = (&old?.standalone, &self.master(after, name)?.standalone);
        let ((old_host, old_port), (host, port)) = (split(old), split(new));
        (old != new).then(|| {
            [
                ("+switch-master", format!("{name} {old_host} {old_port} {host} {port}")),
                // node-redis subscribes to this one only.
                ("+sdown", format!("slave {old} {old_host} {old_port} @ {name} {host} {port}")),
            ]
        })
    }
}

/// Describes a master or a sentinel. Predis reads the first five fields by their places.
pub(super) fn describe(
    writer: &mut Writer<'_>,
    [name, address, id, flags]: [&str; 4],
    more: &[(&str, &str)],
) {
    let (host, port) = split(address);
    let first = [("name", name), ("ip", host), ("port", port), ("runid", id), ("flags", flags)];
    writer.map(first.len() + more.len());
    for (field, text) in first.iter().chain(more) {
        writer.bulk(field.as_bytes());
        writer.bulk(text.as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn masters(library: &[u8], peers: impl Iterator<Item = String>) -> usize {
        let roster = Roster::of(&[0, 1, 2]);
        let master =
            |peer: String| Asker { peer: &peer, library }.master(&roster, "cache").map(|it| &it.node);
        peers.map(master).collect::<BTreeSet<_>>().len()
    }

    #[test]
    fn names_stand_for_databases() {
        let numbers =
            ["db0", "db15", "db16", "db", "db-1", "mymaster", ""].map(|name| database(name).number());
        assert_eq!(numbers, [0, 15, 0, 0, 0, 0, 0]);
        assert_eq!(split("[::1]:7"), ("::1", "7"));
    }

    #[test]
    fn clients_spread_by_host_and_those_of_ioredis_by_connection() {
        let ports = || (1..50).map(|port| format!("10.1.0.1:{port}"));
        assert_eq!((masters(b"redis-py", ports()), masters(b"ioredis", ports())), (1, 3));
        assert_eq!(masters(b"redis-py", (1..50).map(|host| format!("10.1.0.{host}:1"))), 3);
    }

    #[test]
    fn a_subscriber_hears_when_its_own_master_may_have_changed() {
        let (all, asker) = (Roster::of(&[0, 1, 2]), Asker { peer: "10.1.0.1:1", library: b"" });
        let [switch, down] = asker.events(&all, &Roster::of(&[0, 1]), "db1").unwrap();
        assert_eq!(switch, ("+switch-master", "db1 10.0.0.2 27379 10.0.0.1 27379".into()));
        assert_eq!(down.1, "slave 10.0.0.2:27379 10.0.0.2 27379 @ db1 10.0.0.1 27379");
        assert_eq!(asker.events(&all, &Roster::of(&[0, 2]), "db1"), None);

        let losses = [[0, 1], [0, 2], [1, 2]].map(|left| Roster::of(&left));
        let heard = |asker: Asker<'_>| losses.iter().filter_map(|it| asker.events(&all, it, "cache")).count();
        let ioredis = Asker { library: b"ioredis", ..asker };
        assert_eq!((heard(asker), heard(ioredis)), (1, 3));
        assert!(losses.iter().all(|before| ioredis.events(before, &all, "cache").is_none()));
    }
}
