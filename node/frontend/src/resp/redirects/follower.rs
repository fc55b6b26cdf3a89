//! Decides which commands of a connection to the cluster port are redirected.
//!
//! A command for another node shows that its client has an old map. Its slot then *moves*: that command and all further ones of the
//! slot get `MOVED`, as in Redis. If a later one ran here, it would overtake the one that the client repeats. At first only a few
//! slots move, because most clients then ask for the map. phpredis learns one slot at a time, so later each lone command moves its slot.
//!
//! Some libraries fail a pipeline that gets `MOVED`, and not all of them give their names. So pipelines move only a few slots, and
//! only if no lone command has renewed the map meanwhile. Transactions move none.
//!
//! A client sends the keys of a dead node to no other one. So one read of this node's own keys gets a `MOVED`, to a node that serves it
//! as well. It is never a write, which later commands could overtake. It never names this node, which redis-py 7 would then take
//! for a replica, and leave out of its scans.

use super::{
    Redirects,
    map::{Map, SLOTS},
};
use shoal_proto::types::UnixMillis;
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// No slot moves while the map is younger than this. The other node may still have the old one, and would send the command back.
const SPREAD_MILLIS: u64 = 1_000;
/// The time after a slot has moved before the next one does. redis-py asks for the map after its fifth `MOVED`.
const PAUSE_MILLIS: u64 = 200;
/// A client that still sends commands astray after so long has not asked for the map.
const PATIENCE_MILLIS: u64 = 2_000;
/// How many slots its pipelines move then.
const PIPELINED_MOVES: u32 = 6;
/// After so many commands, a connection without an old map is left alone for a pause.
const LOOKS: u32 = 32;
/// After so long without a command for another node, the client has a new map, and has repeated all that was redirected.
const CALM_MILLIS: u64 = 10_000;

/// A command with keys.
#[derive(Debug, Clone, Copy)]
pub(in crate::resp) struct Keyed {
    pub(in crate::resp) slot: u16,
    /// Of all its arguments. It matters only if the command [is astray](Follower::is_astray).
    pub(in crate::resp) hash: u64,
    pub(in crate::resp) is_read: bool,
    /// Nothing has arrived behind it.
    pub(in crate::resp) is_last: bool,
    /// It follows `MULTI` or `WATCH`.
    pub(in crate::resp) is_in_transaction: bool,
    /// Its library is known to fail a pipeline that gets `MOVED`, and to learn nothing from it.
    pub(in crate::resp) fails_pipelines: bool,
}

/// What one connection has sent, and has been told.
#[derive(Debug, Default)]
pub(in crate::resp) struct Follower {
    /// The number of the newest map that it has met.
    number: u64,
    /// `None` while this node is cut off.
    map: Option<Arc<Map>>,
    /// The last such map.
    known: Option<Arc<Map>>,
    /// From then on, the other nodes have it too.
    spread_at: UnixMillis,
    /// The other nodes have it, and all nodes in it answer.
    is_sure: bool,
    /// A node has gone, and the client has had no `MOVED` of its own for that.
    has_missed_death: bool,
    /// The last command had another one behind it.
    follows_other: bool,
    /// A write is among the commands that have arrived together. ioredis would repeat none of them.
    follows_write: bool,
    strays: Option<Box<Strays>>,
    looks: u32,
    rests_until: UnixMillis,
}

/// The commands for other nodes, while a connection keeps sending some.
#[derive(Debug)]
struct Strays {
    /// The first one since the nodes have changed.
    since: Option<UnixMillis>,
    last: UnixMillis,
    next_move: UnixMillis,
    pipelined_moves: u32,
    /// A bit for each slot.
    moved: [u64; SLOTS / 64],
    /// The hash of the last one, if it came alone and was redirected.
    redirected: Option<u64>,
}

impl Follower {
    /// Whether the commands of a turn that begins `now` should be shown to [`Follower::redirect`].
    #[inline]
    pub(in crate::resp) fn looks(&mut self, redirects: &Redirects, now: UnixMillis) -> bool {
        let number = redirects.on_cluster_port.number();
        if number != self.number {
            self.number = number;
            self.meet(redirects.on_cluster_port.get().filter(|map| !map.is_of_minority));
            self.spread_at = UnixMillis(redirects.changed_at.load(Relaxed) + SPREAD_MILLIS);
        }
        self.is_sure = now >= self.spread_at && redirects.confirmation.holds(now);
        self.strays.take_if(|strays| now.0 >= strays.last.0 + CALM_MILLIS);
        self.map.is_some() && (self.has_missed_death || self.strays.is_some() || now >= self.rests_until)
    }

    fn meet(&mut self, map: Option<Arc<Map>>) {
        if let Some(map) = &map
            && let Some(known) = self.known.replace(map.clone())
        {
            self.has_missed_death |= !map.has_all_of(&known);
            if let Some(strays) = self.strays.as_mut().filter(|_| !map.has_same_nodes(&known)) {
                (strays.since, strays.pipelined_moves) = (None, 0);
            }
        }
        self.map = map;
    }

    /// Whether a command for `slot` should have gone to another node.
    pub(in crate::resp) fn is_astray(&self, slot: u16) -> bool {
        self.map.as_ref().is_some_and(|map| !map.is_own(slot))
    }

    /// Returns where the client must send `command`, unless it is served.
    pub(in crate::resp) fn redirect(&mut self, command: Keyed, now: UnixMillis) -> Option<&str> {
        let Keyed { slot, is_read, is_last, is_in_transaction, fails_pipelines, .. } = command;
        let map = self.map.as_ref()?;
        let is_alone = is_last && !self.follows_other && !is_in_transaction;
        let would_follow = is_alone || !(is_in_transaction || fails_pipelines);
        let has_only_reads = is_read && !self.follows_write;
        (self.follows_other, self.follows_write) = (!is_last, !has_only_reads && !is_last);
        let first = map.first(slot);
        if !map.is_own(slot) {
            let strays = self.strays.get_or_insert_with(|| Strays::new(now));
            // A node that has left may stop at any moment, and be the last one that the client knows.
            let may_begin = would_follow && first.is_ready && (self.is_sure || map.has_left);
            return strays
                .redirects(command, is_alone, may_begin, map.has_left, now)
                .then_some(&first.address);
        }
        if self.has_missed_death && would_follow && has_only_reads && is_last {
            self.has_missed_death = false;
            return map.nodes[1..].iter().find(|other| other.is_ready).map(|other| &*other.address);
        }
        self.looks += 1;
        if self.looks >= LOOKS && is_last {
            (self.looks, self.rests_until) = (0, UnixMillis(now.0 + PAUSE_MILLIS));
        }
        None
    }
}

impl Strays {
    fn new(now: UnixMillis) -> Box<Self> {
        let moved = [0; SLOTS / 64];
        Box::new(Self { since: None, last: now, next_move: now, pipelined_moves: 0, moved, redirected: None })
    }

    /// Whether `command` gets `MOVED`. Unless it `may_begin` a move, it does only if its slot has moved. If it `is_urgent`, there is
    /// no time for patience.
    fn redirects(
        &mut self,
        command: Keyed,
        is_alone: bool,
        may_begin: bool,
        is_urgent: bool,
        now: UnixMillis,
    ) -> bool {
        self.last = now;
        // It has come back: its client cannot reach the other node, or that one has another map. go-redis gives up at the fourth
        // `MOVED`, and phpredis never does.
        if self.redirected.take().is_some_and(|hash| is_alone && hash == command.hash) {
            return false;
        }
        let is_overdue = now.0 >= self.since.get_or_insert(now).0 + PATIENCE_MILLIS || is_urgent;
        let is_due = match is_alone {
            true => is_overdue || now >= self.next_move,
            false => is_overdue && now >= self.next_move && self.pipelined_moves < PIPELINED_MOVES,
        };
        let (word, bit) = (&mut self.moved[usize::from(command.slot) / 64], 1 << (command.slot % 64));
        if *word & bit == 0 && may_begin && is_due {
            *word |= bit;
            self.next_move = UnixMillis(now.0 + PAUSE_MILLIS);
            self.pipelined_moves += u32::from(!is_alone);
        }
        let has_moved = *word & bit != 0;
        self.redirected = (has_moved && is_alone).then_some(command.hash);
        has_moved
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resp::redirects::testing::{map, without_third};

    /// A slot of each of three nodes.
    const OWN: u16 = 0;
    const SECOND: u16 = 6_000;
    const THIRD: u16 = 12_000;

    #[derive(Default)]
    struct Connection {
        redirects: Redirects,
        follower: Follower,
        now: u64,
        has_silent_node: bool,
    }

    impl Connection {
        fn of(map: Map) -> Self {
            let mut connection = Self { now: SPREAD_MILLIS, ..Self::default() };
            connection.redirects.on_cluster_port.set(map.into());
            connection.follower.looks(&connection.redirects, UnixMillis(0));
            connection
        }

        /// Sends commands together, and returns the number of the node that each is sent on to.
        fn send(&mut self, commands: &[Keyed]) -> Vec<Option<u8>> {
            let now = UnixMillis(self.now);
            if !self.has_silent_node {
                self.redirects.confirmation.give(now);
            }
            let looks = self.follower.looks(&self.redirects, now);
            let told = commands.iter().enumerate().map(|(at, command)| {
                let command = Keyed { is_last: at + 1 == commands.len(), ..*command };
                looks.then(|| self.follower.redirect(command, now))??.strip_prefix("host:")?.parse().ok()
            });
            told.collect()
        }
    }

    fn read(slot: u16) -> Keyed {
        Keyed {
            slot,
            hash: slot.into(),
            is_read: true,
            is_last: true,
            is_in_transaction: false,
            fails_pipelines: false,
        }
    }

    fn write(slot: u16) -> Keyed {
        Keyed { is_read: false, ..read(slot) }
    }

    #[test]
    fn no_command_overtakes_one_of_its_slot_that_was_redirected() {
        let mut connection = Connection::of(map(3));
        let pipeline = [write(OWN), write(SECOND), write(THIRD), read(SECOND)];
        assert_eq!(connection.send(&pipeline), [None; 4]);
        connection.now += PATIENCE_MILLIS;
        assert_eq!(connection.send(&pipeline), [None, Some(1), None, Some(1)]);
        connection.now += 5_000;
        connection.redirects.on_cluster_port.set(map(3).into());
        let watched = Keyed { is_in_transaction: true, ..write(SECOND) };
        assert_eq!(connection.send(&[write(THIRD), watched]), [Some(2), Some(1)]);
    }

    #[test]
    fn an_old_map_costs_a_few_redirects_until_it_is_clear_that_they_do_not_renew_it() {
        let mut connection = Connection::of(map(3));
        let told = (0..2_000).filter(|n| {
            connection.now += 1;
            connection.send(&[read(SECOND + n)])[0].is_some()
        });
        assert_eq!(told.count(), 10);
        connection.now += 1;
        assert!((0..100).all(|n| connection.send(&[read(THIRD + n)]) == [Some(2)]));
    }

    #[test]
    fn no_slot_moves_by_a_map_that_other_nodes_may_lack() {
        let mut connection = Connection::of(map(3));
        connection.redirects.changed_at.store(connection.now, Relaxed);
        connection.redirects.on_cluster_port.set(map(4).into());
        assert_eq!(connection.send(&[read(SECOND)]), [None]);
        connection.now += SPREAD_MILLIS;
        assert_eq!(connection.send(&[read(SECOND)]), [Some(1)]);
    }

    #[test]
    fn no_slot_moves_by_a_map_with_a_silent_node() {
        let mut connection = Connection { has_silent_node: true, ..Connection::of(map(3)) };
        assert_eq!(connection.send(&[read(SECOND)]), [None]);
    }

    fn without_own_slots() -> Map {
        let mut map = map(3);
        map.places.fill(1);
        map.nodes[0].slots = 0;
        map
    }

    #[test]
    fn a_gateway_sends_nobody_to_a_silent_node() {
        let mut connection = Connection { has_silent_node: true, ..Connection::of(without_own_slots()) };
        assert_eq!(connection.send(&[read(SECOND)]), [None]);
        connection.has_silent_node = false;
        assert_eq!(connection.send(&[read(SECOND)]), [Some(1)]);
    }

    #[test]
    fn a_node_that_has_left_redirects_at_once() {
        let (mut connection, left) = (Connection::of(map(3)), Map { has_left: true, ..without_own_slots() });
        connection.redirects.changed_at.store(connection.now, Relaxed);
        connection.redirects.on_cluster_port.set(left.into());
        assert_eq!(connection.send(&[read(OWN), read(OWN)]), [Some(1); 2]);
    }

    #[test]
    fn a_command_that_comes_back_is_served() {
        let (mut connection, other) = (Connection::of(map(3)), Keyed { hash: 1, ..write(THIRD) });
        let told = [read(THIRD), read(THIRD), read(THIRD), other].map(|it| connection.send(&[it])[0]);
        assert_eq!(told, [Some(2), None, Some(2), Some(2)]);
    }

    #[test]
    fn pipelines_that_do_not_follow_are_given_up() {
        let mut connection = Connection::of(map(3));
        let told = (0..4_000).filter(|n| {
            connection.now += 20;
            connection.send(&[read(SECOND + n), read(OWN)])[0].is_some()
        });
        assert_eq!(told.count(), PIPELINED_MOVES as usize);
    }

    #[test]
    fn a_library_that_fails_pipelines_is_told_only_by_lone_commands() {
        let mut connection = Connection::of(map(3));
        connection.redirects.on_cluster_port.set(without_third().into());
        let [stray, own] = [SECOND, OWN].map(|slot| Keyed { fails_pipelines: true, ..read(slot) });
        for _ in 0..2 {
            assert_eq!(connection.send(&[stray, own]), [None; 2]);
            connection.now += PATIENCE_MILLIS;
        }
        assert_eq!([stray, own].map(|it| connection.send(&[it])[0]), [Some(1); 2]);
    }

    #[test]
    fn a_rare_stray_is_found_among_many_commands() {
        let mut connection = Connection::of(map(3));
        let slot = |n: u64| if n % 101 == 100 { THIRD } else { OWN };
        assert!((0..50_000).any(|n| {
            connection.now = SPREAD_MILLIS + n / 10;
            connection.send(&[read(slot(n))])[0].is_some()
        }));
    }

    #[test]
    fn nobody_is_sent_to_a_node_that_rebuilds_or_away_from_a_watch() {
        let mut rebuilding = map(3);
        rebuilding.nodes[1].is_ready = false;
        let watched = Keyed { is_in_transaction: true, ..read(THIRD) };
        let mut connection = Connection::of(rebuilding);
        assert_eq!(
            [read(SECOND), watched, read(THIRD)].map(|it| connection.send(&[it])[0]),
            [None, None, Some(2)]
        );
    }

    #[test]
    fn a_death_redirects_one_read_that_no_other_command_can_overtake() {
        let mut connection = Connection::of(map(3));
        connection.redirects.on_cluster_port.set(without_third().into());
        assert_eq!(connection.send(&[write(OWN)]), [None]);
        assert_eq!(connection.send(&[read(OWN), write(OWN), read(OWN)]), [None; 3]);
        assert_eq!(connection.send(&[read(OWN), read(OWN)]), [None, Some(1)]);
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
