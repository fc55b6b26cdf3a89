//! Tells every node how many subscribers the others have. A script cannot ask them while it runs, and libraries stop publishing
//! or waiting when its `PUBLISH` returns 0. The standalone port goes by these counts, too.
//!
//! **Rejected:** a round trip for each `PUBLISH` on that port. One slow node held up the publishers of all others.
//!
//! **Cost:** one call to each peer for all that has changed since the last, and one a second while this node has subscribers.

use super::subscriptions::Kind;
use bytes::Bytes;
use futures::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::{Mutex, RwLock};
use shoal_node_base::limits;
use shoal_node_coordinator::{operations::Glob, pubsub::Bus};
use shoal_peer::message::{SetSubscribers, Subscription};
use shoal_proto::types::NodeId;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

/// The subscribers of a node that is silent for so long do not count.
const LEASE: Duration = Duration::from_secs(5);
/// What a count takes beside its name, roughly.
const COUNT_BYTES: usize = 64;

type Topic = (Subscription, Bytes);

/// The subscribers of one node. It leaves out the names that exceed its bound.
#[derive(Default)]
struct Table {
    counts: BTreeMap<Topic, u64>,
    bytes: usize,
}

impl Table {
    /// Keeps a count of 0, too. Returns whether there was room.
    fn insert(&mut self, topic: &Topic, count: u64) -> bool {
        self.remove(topic);
        let bytes = self.bytes + COUNT_BYTES + topic.1.len();
        let fits = bytes <= limits::PUBSUB_COUNTS_BYTES;
        if fits {
            self.bytes = bytes;
            // The name may be part of a large message.
            self.counts.insert((topic.0, Bytes::copy_from_slice(&topic.1)), count);
        }
        fits
    }

    fn remove(&mut self, topic: &Topic) -> bool {
        self.counts.remove(topic).inspect(|_| self.bytes -= COUNT_BYTES + topic.1.len()).is_some()
    }

    /// Returns whether the table has changed.
    fn set(&mut self, topic: &Topic, count: u64) -> bool {
        if count == 0 { self.remove(topic) } else { self.insert(topic, count) }
    }
}

/// The counts of this node.
#[derive(Default)]
pub(in crate::resp) struct OwnCounts {
    state: Mutex<Own>,
    changes: watch::Sender<()>,
}

#[derive(Default)]
struct Own {
    table: Table,
    /// What each peer has yet to be told. One that is missing needs the whole table.
    due: BTreeMap<NodeId, Table>,
}

impl OwnCounts {
    pub(super) fn set(&self, kind: Kind, name: &[u8], count: usize) {
        let kind = match kind {
            Kind::Channel => Subscription::Channel,
            Kind::Pattern => Subscription::Pattern,
            Kind::ShardChannel => Subscription::ShardChannel,
        };
        let (topic, mut own) = ((kind, Bytes::copy_from_slice(name)), self.state.lock());
        if own.table.set(&topic, count as u64) {
            own.due.retain(|_, due| due.insert(&topic, count as u64));
            self.changes.send_replace(());
        }
    }

    /// Keeps the living peers up to date, for ever.
    pub(in crate::resp) async fn share(&self, bus: &Bus) {
        let (mut changes, mut peers, mut streams) =
            (self.changes.subscribe(), BTreeSet::new(), FuturesUnordered::new());
        loop {
            if !self.state.lock().table.counts.is_empty() {
                let new = bus.living_peers().into_iter().filter(|peer| peers.insert(peer.clone()));
                streams.extend(new.map(|peer| self.share_with(bus, peer)));
            }
            tokio::select! {
                biased;
                Some(peer) = streams.next() => drop(peers.remove(&peer)),
                _ = timeout(limits::PUBSUB_HEARTBEAT, changes.changed()) => {}
            }
        }
    }

    /// Returns `peer` once it knows that there are no subscribers, or has missed a call.
    async fn share_with(&self, bus: &Bus, peer: NodeId) -> NodeId {
        let (mut changes, mut next) = (self.changes.subscribe(), 0);
        while let Some(call) = self.call_for(&peer, next) {
            next = call.number + 1;
            if bus.ask(&peer, call, LEASE).await != Some(true) {
                sleep(limits::PUBSUB_HEARTBEAT).await;
                break;
            }
            _ = timeout(limits::PUBSUB_HEARTBEAT, changes.changed()).await;
        }
        self.state.lock().due.remove(&peer);
        peer
    }

    fn call_for(&self, peer: &NodeId, next: u64) -> Option<SetSubscribers> {
        let Own { table, due } = &mut *self.state.lock();
        let (number, counts) = match due.insert(peer.clone(), Table::default()) {
            Some(due) if due.counts.is_empty() && table.counts.is_empty() => return None,
            Some(due) => (next, due.counts),
            None => (0, table.counts.clone()),
        };
        let mut counts = Vec::from_iter(counts);
        // Those that make room come first.
        counts.sort_by_key(|(_, count)| *count > 0);
        Some(SetSubscribers { number, counts })
    }
}

/// The counts of the other nodes.
#[derive(Default)]
pub(super) struct PeerCounts(RwLock<BTreeMap<NodeId, Heard>>);

struct Heard {
    table: Table,
    patterns: BTreeMap<Topic, Glob>,
    next: u64,
    until: Instant,
}

impl PeerCounts {
    /// Returns whether the call follows the last one.
    pub(super) fn hear(&self, peer: &NodeId, call: &SetSubscribers, now: Instant) -> bool {
        let (mut peers, until) = (self.0.write(), now + LEASE);
        peers.retain(|_, heard| now < heard.until);
        if call.number == 0 {
            peers.insert(
                peer.clone(),
                Heard { table: Table::default(), patterns: BTreeMap::new(), next: 0, until },
            );
        }
        let Some(heard) = peers.get_mut(peer).filter(|heard| heard.next == call.number) else { return false };
        (heard.next, heard.until) = (call.number + 1, until);
        for (topic @ (kind, name), count) in &call.counts {
            heard.table.set(topic, *count);
            let is_pattern = *kind == Subscription::Pattern && name.len() <= limits::SCAN_PATTERN_BYTES;
            match heard.table.counts.get_key_value(topic).filter(|_| is_pattern) {
                Some((topic, _)) => heard.patterns.insert(topic.clone(), Glob::new(name)),
                None => heard.patterns.remove(topic),
            };
        }
        true
    }

    /// How many subscriptions a message on a channel of this kind would reach there.
    pub(super) fn receivers(
        &self,
        kind: Subscription,
        channel: &Bytes,
        is_gone: impl Fn(&NodeId) -> bool,
        now: Instant,
    ) -> u64 {
        let named = (kind, channel.clone());
        let count = |Heard { table, patterns, .. }: &Heard| {
            let matched =
                patterns.iter().filter(|(_, it)| kind == Subscription::Channel && it.is_match(channel));
            matched.map(|(topic, _)| topic).chain([&named]).filter_map(|it| table.counts.get(it)).sum::<u64>()
        };
        let peers = self.0.read();
        let counts = peers.iter().filter(|(_, heard)| now < heard.until).map(|(peer, it)| (peer, count(it)));
        counts.filter(|(peer, count)| *count > 0 && !is_gone(peer)).map(|(_, count)| count).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_follows_the_changes_until_a_gap_or_a_silence() {
        let (own, there) = (OwnCounts::default(), PeerCounts::default());
        let (peer, now) = (NodeId::new("peer").unwrap(), Instant::now());
        let tell = |next| there.hear(&peer, &own.call_for(&peer, next).unwrap(), now);
        let count = |now| there.receivers(Subscription::Channel, &"news".into(), |_| false, now);
        own.set(Kind::Channel, b"news", 2);
        own.set(Kind::Pattern, b"n*", 1);
        own.set(Kind::ShardChannel, b"news", 7);
        assert_eq!((tell(0), count(now)), (true, 3));
        assert_eq!(there.receivers(Subscription::Channel, &"news".into(), |it| *it == peer, now), 0);
        own.set(Kind::Pattern, b"n*", 0);
        assert_eq!((tell(1), count(now), count(now + LEASE)), (true, 2, 0));
        assert!(!tell(3));

        // More changes than a call takes become the whole table.
        for (byte, count) in [(1, 1), (1, 0), (2, 1), (2, 0)] {
            own.set(Kind::Channel, &vec![byte; limits::PUBSUB_COUNTS_BYTES / 2], count);
        }
        own.set(Kind::Channel, b"news", 5);
        assert_eq!((tell(4), count(now)), (true, 5));
    }
}
