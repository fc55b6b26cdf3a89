//! Which clients of this node subscribe to what.

use super::{counts::OwnCounts, news::News};
use crate::resp::RespCounters;
use bytes::Bytes;
use parking_lot::RwLock;
pub(in crate::resp) use shoal_commands::table::Subscription as Kind;
use shoal_node_base::limits;
use shoal_node_coordinator::{Account, operations::Glob, pubsub::Interest};
use shoal_proto::types::{Message, MessageKind};
use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering::Relaxed},
};

/// What a subscription takes beside its name, roughly.
const SUBSCRIPTION_BYTES: usize = 512;

/// A number for each [`Kind`].
pub(in crate::resp) type Counts = [usize; 3];

/// All subscriptions on this node.
pub(in crate::resp) struct Subscriptions {
    // At times read under a lock of the store.
    table: RwLock<Table>,
    counters: Arc<RespCounters>,
    /// Counts each payload once, however many subscribers wait for it.
    memory: Account,
    pub(in crate::resp) counts: OwnCounts,
}

#[derive(Default)]
struct Table {
    /// By kind and name.
    topics: [BTreeMap<Bytes, Topic>; 3],
    /// The names that each client subscribes to, by kind.
    clients: BTreeMap<u64, [BTreeSet<Bytes>; 3]>,
    bytes: usize,
}

struct Topic {
    pattern: Option<Box<Glob>>,
    subscribers: BTreeMap<u64, Arc<News>>,
}

impl Subscriptions {
    pub(in crate::resp) fn new(counters: Arc<RespCounters>, memory: Account) -> Self {
        Self { table: RwLock::default(), counters, memory, counts: OwnCounts::default() }
    }

    /// Returns whether the subscription is new, or which limit refuses it.
    pub(in crate::resp) fn add(
        &self,
        client: u64,
        kind: Kind,
        name: &[u8],
        news: &Arc<News>,
    ) -> Result<bool, &'static str> {
        let Table { topics, clients, bytes } = &mut *self.table.write();
        let (topics, is_pattern) = (&mut topics[kind as usize], kind == Kind::Pattern);
        match topics.get(name) {
            Some(topic) if topic.subscribers.contains_key(&client) => return Ok(false),
            None if is_pattern
                && (topics.len() >= limits::PUBSUB_PATTERNS || name.len() > limits::SCAN_PATTERN_BYTES) =>
            {
                return Err("a node takes at most 4096 patterns of 1024 bytes each");
            }
            _ if *bytes + cost(name) > limits::SUBSCRIPTIONS_BYTES => {
                return Err("the subscriptions on this node exceed 128 MiB");
            }
            _ => *bytes += cost(name),
        }
        let name = Bytes::copy_from_slice(name);
        let topic = || Topic {
            pattern: is_pattern.then(|| Box::new(Glob::new(&name))),
            subscribers: BTreeMap::new(),
        };
        let subscribers = &mut topics.entry(name.clone()).or_insert_with(topic).subscribers;
        subscribers.insert(client, news.clone());
        self.counts.set(kind, &name, subscribers.len());
        clients.entry(client).or_default()[kind as usize].insert(name);
        self.counters.subscriptions.fetch_add(1, Relaxed);
        Ok(true)
    }

    /// Returns whether the client had the subscription. No message of it is queued afterwards.
    pub(in crate::resp) fn remove(&self, client: u64, kind: Kind, name: &[u8]) -> bool {
        let Table { topics, clients, bytes } = &mut *self.table.write();
        let topics = &mut topics[kind as usize];
        let Some((topic, names)) = topics.get_mut(name).zip(clients.get_mut(&client)) else { return false };
        if !names[kind as usize].remove(name) {
            return false;
        }
        topic.subscribers.remove(&client);
        self.counts.set(kind, name, topic.subscribers.len());
        if topic.subscribers.is_empty() {
            topics.remove(name);
        }
        if names.iter().all(BTreeSet::is_empty) {
            clients.remove(&client);
        }
        *bytes -= cost(name);
        self.counters.subscriptions.fetch_sub(1, Relaxed);
        true
    }

    pub(in crate::resp) fn remove_all(&self, client: u64) {
        for kind in [Kind::Channel, Kind::Pattern, Kind::ShardChannel] {
            for name in self.of_client(client, kind) {
                self.remove(client, kind, &name);
            }
        }
    }

    pub(in crate::resp) fn of_client(&self, client: u64, kind: Kind) -> Vec<Bytes> {
        self.table
            .read()
            .clients
            .get(&client)
            .into_iter()
            .flat_map(|names| &names[kind as usize])
            .cloned()
            .collect()
    }

    /// The names that have subscribers.
    pub(in crate::resp) fn names(&self, kind: Kind) -> Vec<Bytes> {
        self.table.read().topics[kind as usize].keys().cloned().collect()
    }

    /// The channels on which a message may find a subscriber.
    pub(in crate::resp) fn interest(&self) -> Interest {
        let topics = &self.table.read().topics;
        let is_all = !topics[Kind::Pattern as usize].is_empty()
            || topics.iter().map(BTreeMap::len).sum::<usize>() > Interest::MOST_CHANNELS;
        if is_all { Interest::all() } else { Interest::of(topics.iter().flat_map(BTreeMap::keys)) }
    }

    /// How many names have subscribers.
    pub(in crate::resp) fn count(&self, kind: Kind) -> usize {
        self.table.read().topics[kind as usize].len()
    }

    /// How many clients subscribe to anything.
    pub(in crate::resp) fn clients(&self) -> usize {
        self.table.read().clients.len()
    }

    pub(in crate::resp) fn subscribers(&self, kind: Kind, name: &[u8]) -> usize {
        self.table.read().topics[kind as usize].get(name).map_or(0, |topic| topic.subscribers.len())
    }

    /// How many subscriptions a message on a channel of this kind would reach.
    pub(in crate::resp) fn receivers(&self, kind: Kind, channel: &[u8]) -> usize {
        let mut count = 0;
        self.visit(kind, channel, |topic, _| count += topic.subscribers.len());
        count
    }

    /// Queues `message` for each subscription that it matches, and counts these.
    pub(in crate::resp) fn deliver(&self, message: &Message) -> usize {
        let (mut count, is_sharded) = (0, message.kind == MessageKind::Sharded);
        let counted = LazyCell::new(|| Message {
            payload: self.memory.charge(message.payload.clone()),
            ..message.clone()
        });
        self.visit(
            if is_sharded { Kind::ShardChannel } else { Kind::Channel },
            &message.channel,
            |topic, pattern| {
                topic.subscribers.values().for_each(|news| news.message(&counted, pattern));
                count += topic.subscribers.len();
            },
        );
        count
    }

    /// Shows the topics that `channel` matches, a pattern with its name.
    fn visit(&self, kind: Kind, channel: &[u8], mut visit: impl FnMut(&Topic, Option<&Bytes>)) {
        let topics = &self.table.read().topics;
        topics[kind as usize].get(channel).into_iter().for_each(|topic| visit(topic, None));
        for (name, topic) in topics[Kind::Pattern as usize].iter().take_while(|_| kind == Kind::Channel) {
            if topic.pattern.as_ref().is_some_and(|pattern| pattern.is_match(channel)) {
                visit(topic, Some(name));
            }
        }
    }
}

fn cost(name: &[u8]) -> usize {
    SUBSCRIPTION_BYTES + name.len()
}
