//! The clients of Sentinel that must see only one master.
//!
//! StackExchange.Redis stays connected to its former masters, and takes turns among all that do not call themselves replicas. It
//! also stays connected to every sentinel, which so knows the databases that a host follows.

use super::{Roster, Target};
use parking_lot::Mutex;
use shoal_proto::types::{Database, NodeId};

/// At most one entry for each database and open connection of the Sentinel port. The lock is held for an instant.
#[derive(Default)]
pub(crate) struct Followers(Mutex<Vec<Follower>>);

#[derive(PartialEq)]
struct Follower {
    connection: u64,
    host: String,
    database: Database,
}

impl Followers {
    /// Whether a client of this library needs it. Frameworks add a suffix to the name.
    pub(crate) fn concerns(library: &[u8]) -> bool {
        library.starts_with(b"SE.Redis")
    }

    /// Whether the name of a connection to the standalone port says that Sentinel has sent it. Nothing else tells it from a client on
    /// the same host that was given this node's address, and would stop writing to a replica.
    pub(crate) fn includes(name: &[u8]) -> bool {
        name.ends_with(b"via-sentinel")
    }

    /// Notes that a client has asked for the master of `database`.
    pub(crate) fn add(&self, connection: u64, host: &str, database: Database) {
        let (follower, mut all) = (Follower { connection, host: host.to_owned(), database }, self.0.lock());
        if !all.contains(&follower) {
            all.push(follower);
        }
    }

    pub(crate) fn remove(&self, connection: u64) {
        self.0.lock().retain(|follower| follower.connection != connection);
    }

    /// The master of the followers on `host`, unless any of them may need `me`.
    pub(super) fn other_master<'r>(&self, roster: &'r Roster, host: &str, me: &NodeId) -> Option<&'r Target> {
        let mut other = None;
        for follower in self.0.lock().iter().filter(|follower| follower.host == host) {
            let master = roster.choose(follower.database, host, |target| !target.standalone.is_empty());
            other = Some(master.filter(|master| master.node != *me)?);
        }
        other
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::node_id;

    #[test]
    fn a_node_is_a_replica_only_to_hosts_whose_followers_all_have_another_master() {
        let (followers, mut roster) = (Followers::default(), Roster::of(&[0, 1, 2]));
        let [first, second] = [1, 2].map(|number| Database::new(number).unwrap());
        roster.owners.insert(second, vec![node_id(0)]);
        let is_replica =
            |host| [0, 1, 2].map(|me| followers.other_master(&roster, host, &node_id(me)).is_some());
        followers.add(7, "a", first);
        assert_eq!((is_replica("a"), is_replica("b")), ([true, true, false], [false; 3]));
        followers.add(7, "a", second);
        assert_eq!(is_replica("a"), [false, true, false]);
        followers.remove(7);
        assert_eq!(is_replica("a"), [false; 3]);
    }
}
