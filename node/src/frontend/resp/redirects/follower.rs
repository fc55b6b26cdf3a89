//! Decides which commands of a connection to the cluster port are redirected.
//!
//! A command for another node shows that its client has an old map. Its slot then *moves*: that command and all further ones of the
//! slot get `MOVED`, as in Redis. If a later one ran here, it would overtake the one that the client repeats. Only a few slots move
//! each second, and the commands of the others are served.
//!
//! A client sends the keys of a dead node to no other one. So one read of this node's own keys gets a `MOVED` that names this node.
//! It is never a write: its repeat comes over this connection, so that later commands cannot be kept behind it.

use super::{Redirects, map::Map};
use shoal_proto::types::UnixMillis;
use std::{collections::BTreeSet, sync::Arc};

/// The time after a slot has moved before the next one does. redis-py asks for the map after its fifth `MOVED`.
const PAUSE_MILLIS: u64 = 200;
/// After so many commands, a connection without an old map is left alone for a pause.
const LOOKS: u32 = 32;
/// How long after the last `MOVED` its client may still have sent commands that it would overtake.
const MOVED_MILLIS: u64 = 10_000;
/// Slots that have moved for one connection, at most. A client that has not asked for the map by then never will.
const MOVED_SLOTS: usize = 256;

/// A command with keys.
#[derive(Debug, Clone, Copy)]
pub(in crate::frontend::resp) struct Keyed {
    pub(in crate::frontend::resp) slot: u16,
    pub(in crate::frontend::resp) is_read: bool,
    /// Nothing has arrived behind it.
    pub(in crate::frontend::resp) is_last: bool,
    /// A client that followed a redirect would leave its `WATCH` behind.
    pub(in crate::frontend::resp) is_watching: bool,
}

/// What one connection has sent, and has been told.
#[derive(Debug, Default)]
pub(in crate::frontend::resp) struct Follower {
    /// The number of the newest map that it has met.
    number: u64,
    /// `None` while this node is cut off.
    map: Option<Arc<Map>>,
    /// The last such map.
    known: Option<Arc<Map>>,
    /// A node has gone, and the client has had no `MOVED` of its own for that.
    has_missed_death: bool,
    /// A write is among the commands that have arrived together. ioredis would repeat none of them.
    follows_write: bool,
    moved: BTreeSet<u16>,
    moved_until: UnixMillis,
    looks: u32,
    rests_until: UnixMillis,
}

impl Follower {
    /// Whether the commands of a turn that begins `now` should be shown to [`Follower::redirect`].
    #[inline]
    pub(in crate::frontend::resp) fn looks(&mut self, redirects: &Redirects, now: UnixMillis) -> bool {
        let number = redirects.on_cluster_port.number();
        if number != self.number {
            self.number = number;
            self.meet(redirects.on_cluster_port.get().filter(|map| !map.is_of_minority));
        }
        if !self.moved.is_empty() && now >= self.moved_until {
            self.moved.clear();
        }
        self.map.is_some() && (self.has_missed_death || !self.moved.is_empty() || now >= self.rests_until)
    }

    fn meet(&mut self, map: Option<Arc<Map>>) {
        if let Some(map) = &map {
            self.has_missed_death |= self.known.replace(map.clone()).is_some_and(|it| !map.has_all_of(&it));
            self.moved.retain(|slot| !map.is_own(*slot));
        }
        self.map = map;
    }

    /// Returns where the client must send `command`, unless it is served.
    pub(in crate::frontend::resp) fn redirect(&mut self, command: Keyed, now: UnixMillis) -> Option<&str> {
        let Keyed { slot, is_read, is_last, is_watching } = command;
        let (map, pause_end) = (self.map.as_ref()?, UnixMillis(now.0 + PAUSE_MILLIS));
        let has_only_reads = is_read && !self.follows_write;
        self.follows_write = !has_only_reads && !is_last;
        let first = map.first(slot);
        let may_move = now >= self.rests_until && first.is_ready && self.moved.len() < MOVED_SLOTS;
        if !map.is_own(slot) && may_move && !is_watching && self.moved.insert(slot) {
            self.rests_until = pause_end;
        }
        if self.moved.contains(&slot) {
            self.moved_until = UnixMillis(now.0 + MOVED_MILLIS);
            return Some(&first.address);
        }
        if self.has_missed_death && map.is_own(slot) && has_only_reads && is_last && !is_watching {
            self.has_missed_death = false;
            return Some(&first.address);
        }
        self.looks += 1;
        if self.looks >= LOOKS && is_last && self.moved.is_empty() {
            (self.looks, self.rests_until) = (0, pause_end);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frontend::resp::redirects::testing::{map, without_third};

    /// A slot of each of three nodes.
    const OWN: u16 = 0;
    const SECOND: u16 = 6_000;
    const THIRD: u16 = 12_000;

    #[derive(Default)]
    struct Connection {
        redirects: Redirects,
        follower: Follower,
        now: u64,
    }

    impl Connection {
        fn of(map: Map) -> Self {
            let mut connection = Self::default();
            connection.redirects.on_cluster_port.set(map.into());
            connection.follower.looks(&connection.redirects, UnixMillis(0));
            connection
        }

        /// Sends commands together, and returns the number of the node that each is sent on to.
        fn send(&mut self, commands: &[Keyed]) -> Vec<Option<u8>> {
            let now = UnixMillis(self.now);
            let looks = self.follower.looks(&self.redirects, now);
            let told = commands.iter().enumerate().map(|(at, command)| {
                let command = Keyed { is_last: at + 1 == commands.len(), ..*command };
                looks.then(|| self.follower.redirect(command, now))??.strip_prefix("host:")?.parse().ok()
            });
            told.collect()
        }
    }

    fn read(slot: u16) -> Keyed {
        Keyed { slot, is_read: true, is_last: true, is_watching: false }
    }

    fn write(slot: u16) -> Keyed {
        Keyed { is_read: false, ..read(slot) }
    }

    #[test]
    fn no_command_overtakes_one_of_its_slot_that_was_redirected() {
        let mut connection = Connection::of(map(3));
        let told = connection.send(&[write(OWN), write(SECOND), write(THIRD), read(SECOND)]);
        assert_eq!(told, [None, Some(1), None, Some(1)]);
        connection.now += 5_000;
        connection.redirects.on_cluster_port.set(map(3).into());
        let watched = Keyed { is_watching: true, ..write(SECOND) };
        assert_eq!(connection.send(&[write(THIRD), watched]), [Some(2), Some(1)]);
    }

    #[test]
    fn an_old_map_costs_a_few_redirects_each_second() {
        let mut connection = Connection::of(map(3));
        let told = (0..2_000).filter(|n| {
            connection.now += 1;
            connection.send(&[read(SECOND + n)])[0].is_some()
        });
        assert_eq!(told.count(), 10);
    }

    #[test]
    fn a_rare_stray_is_found_among_many_commands() {
        let mut connection = Connection::of(map(3));
        let slot = |n: u64| if n % 101 == 100 { THIRD } else { OWN };
        assert!((0..50_000).any(|n| {
            connection.now = n / 10;
            connection.send(&[read(slot(n))])[0].is_some()
        }));
    }

    #[test]
    fn nobody_is_sent_to_a_node_that_rebuilds_or_away_from_a_watch() {
        let mut rebuilding = map(3);
        rebuilding.nodes[1].is_ready = false;
        let watched = Keyed { is_watching: true, ..read(THIRD) };
        let told = Connection::of(rebuilding).send(&[read(SECOND), watched, read(THIRD)]);
        assert_eq!(told, [None, None, Some(2)]);
    }

    #[test]
    fn a_death_redirects_one_read_that_no_other_command_can_overtake() {
        let mut connection = Connection::of(map(3));
        connection.redirects.on_cluster_port.set(without_third().into());
        assert_eq!(connection.send(&[write(OWN)]), [None]);
        assert_eq!(connection.send(&[read(OWN), write(OWN), read(OWN)]), [None; 3]);
        assert_eq!(connection.send(&[read(OWN), read(OWN)]), [None, Some(0)]);
        assert_eq!(connection.send(&[read(OWN)]), [None]);
    }

    #[test]
    fn a_node_that_is_cut_off_redirects_nothing() {
        let mut connection = Connection::of(map(3));
        connection.redirects.on_cluster_port.set(Map { is_of_minority: true, ..without_third() }.into());
        assert_eq!(connection.send(&[read(THIRD), read(OWN)]), [None; 2]);
        connection.redirects.on_cluster_port.set(map(3).into());
        assert_eq!(connection.send(&[read(OWN)]), [None]);
    }
}
