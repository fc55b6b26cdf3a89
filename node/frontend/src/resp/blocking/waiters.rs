//! The clients of this node that wait in a blocking command, in a queue for each key.
//!
//! Only the first of a queue is woken, and it wakes the next when it leaves. So a push costs few attempts, however
//! many clients wait.
//!
//! A newcomer does not try a key on which others are blocked. It wakes the first of them, and is *deferred* until they have
//! left, or one of them has found the key empty since it came.

use crate::resp::RespCounters;
use bytes::Bytes;
use parking_lot::Mutex;
use shoal_commands::blocking::Wanted;
use shoal_node_base::limits;
use shoal_proto::types::{Database, Keyspace};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
};
use tokio::sync::Notify;

/// Why a client stops waiting early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::resp) enum Unblocked {
    Timeout,
    Error,
    /// The node stops or closes the connection. The client still gets the answer of an attempt that is under way.
    Closed,
    /// The client has left.
    Left,
}

/// What an attempt has found in place of an element.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::resp) enum Found {
    #[default]
    Nothing,
    WrongType,
}

/// Tells the queues of one name apart: a list serves no client that wants a sorted set. A client keeps its database, whichever
/// keys `SWAPDB` gives that.
pub(in crate::resp) type Demand = (Database, Wanted);

pub(in crate::resp) struct Waiters {
    table: Mutex<Table>,
    counters: Arc<RespCounters>,
}

#[derive(Default)]
struct Table {
    /// By the name that clients call the key.
    queues: BTreeMap<Bytes, BTreeMap<Demand, Queue>>,
    clients: BTreeMap<u64, Arc<Signal>>,
    last_ticket: u64,
}

/// Clients by their tickets.
#[derive(Default)]
struct Queue {
    all: BTreeMap<u64, Arc<Signal>>,
    /// They know that the key was empty.
    blocked: BTreeSet<u64>,
    deferred: BTreeSet<u64>,
    /// The last ticket at the start of the last attempt that failed, and what that found.
    failure: (u64, Found),
    /// Clients that have left since.
    departures: usize,
    /// Of the key's copies at the last check, if that is known.
    checksum: Option<u64>,
    /// The client that has begun the last attempt, unless the queue was woken since.
    tried_by: Option<u64>,
}

#[derive(Default)]
struct Signal {
    /// One of the client's keys may have elements.
    woken: Notify,
    /// A queue has moved in which the client is deferred.
    moved: Notify,
    unblocked: OnceLock<Unblocked>,
}

/// A client's place in the queues, until it is dropped.
pub(in crate::resp) struct Waiter<'a> {
    waiters: &'a Waiters,
    /// `None` for a command that does not block.
    client: Option<u64>,
    ticket: u64,
    demand: Demand,
    names: Vec<Bytes>,
    signal: Arc<Signal>,
    /// It has found all its keys empty, so it counts as blocked.
    has_waited: bool,
}

impl Waiters {
    pub(in crate::resp) fn new(counters: Arc<RespCounters>) -> Self {
        Self { table: Mutex::default(), counters }
    }

    /// A client enters before its first attempt, so that it misses no wake-up.
    pub(in crate::resp) fn enter(
        &self,
        client: Option<u64>,
        demand: Demand,
        names: Vec<Bytes>,
    ) -> Waiter<'_> {
        let (mut table, signal) = (self.table.lock(), Arc::<Signal>::default());
        table.last_ticket += 1;
        let ticket = table.last_ticket;
        for name in &names {
            table.queue(name, demand).all.insert(ticket, signal.clone());
        }
        table.clients.extend(client.map(|client| (client, signal.clone())));
        Waiter { waiters: self, client, ticket, demand, names, signal, has_waited: false }
    }

    /// Whether a client is blocked on the key of this name.
    pub(in crate::resp) fn has_blocked(&self, name: &[u8], demand: Demand) -> bool {
        let table = self.table.lock();
        table
            .queues
            .get(name)
            .and_then(|queues| queues.get(&demand))
            .is_some_and(|queue| !queue.blocked.is_empty())
    }

    /// The stored key may have elements now. Clients of all databases try, since a swap may be under way.
    pub(in crate::resp) fn wake(&self, key: &[u8]) {
        let mut table = self.table.lock();
        table
            .queues
            .get_mut(Keyspace::name_of(key))
            .into_iter()
            .flatten()
            .for_each(|(_, queue)| queue.wake());
    }

    /// Has every key tried again, as after a swap of databases.
    pub(in crate::resp) fn wake_all(&self) {
        self.table.lock().queues.values_mut().flatten().for_each(|(_, queue)| queue.wake());
    }

    /// The name and the demand of each queue.
    pub(in crate::resp) fn queues(&self) -> Vec<(Bytes, Demand)> {
        let table = self.table.lock();
        let each = table.queues.iter().flat_map(|(name, all)| all.keys().map(|it| (name.clone(), *it)));
        each.collect()
    }

    /// Has a key tried again, unless its `checksum` is known and the same as at the last check.
    pub(in crate::resp) fn wake_if_changed(&self, name: &[u8], demand: Demand, checksum: Option<u64>) {
        let mut table = self.table.lock();
        if let Some(queue) = table.queues.get_mut(name).and_then(|queues| queues.get_mut(&demand))
            && (std::mem::replace(&mut queue.checksum, checksum) != checksum || checksum.is_none())
        {
            queue.wake();
        }
    }

    pub(in crate::resp) fn is_blocked(&self, client: u64) -> bool {
        self.table.lock().clients.contains_key(&client)
    }

    /// Returns whether the client was blocked. An attempt that is under way may still serve it.
    pub(in crate::resp) fn unblock(&self, client: u64, why: Unblocked) -> bool {
        let Some(signal) = self.table.lock().clients.remove(&client) else { return false };
        signal.unblocked.get_or_init(|| why);
        signal.notify();
        true
    }
}

impl Table {
    /// The queue of a key; a new one if it has none.
    fn queue(&mut self, name: &Bytes, demand: Demand) -> &mut Queue {
        // A missing key serves nobody but a consumer group, which gets an error.
        let checksum = (!matches!(demand.1, Wanted::Group(_))).then_some(0);
        let queue = self.queues.entry(name.clone()).or_default().entry(demand);
        queue.or_insert_with(|| Queue { checksum, ..Queue::default() })
    }

    fn leave(&mut self, name: &Bytes, demand: Demand, ticket: u64) {
        let Some(queues) = self.queues.get_mut(name) else { return };
        let queue = queues.entry(demand).or_default();
        queue.leave(ticket);
        if queue.all.is_empty() {
            queues.remove(&demand);
        }
        if queues.is_empty() {
            self.queues.remove(name);
        }
    }
}

impl Queue {
    fn wake(&mut self) {
        self.tried_by = None;
        self.all.values().take(1).for_each(|first| first.notify());
    }

    /// The first client that `ticket` must not overtake. Those in their first attempt do not count, nor the deferred while the
    /// key serves everybody: clients of a long list would take turns for ever, where they can share rounds.
    fn ahead_of(&self, ticket: u64) -> Option<&Signal> {
        let takes_turns = self.departures < limits::BLOCKED_TURNS || self.deferred.contains(&ticket);
        let firsts = [self.blocked.first(), self.deferred.first().filter(|_| takes_turns)];
        let first = firsts.into_iter().flatten().min().filter(|first| **first < ticket)?;
        self.all.get(first).map(|signal| &**signal)
    }

    /// Whether the client may try the key; `None` defers it.
    fn admit(&mut self, ticket: u64) -> Option<bool> {
        let Some(first) = self.ahead_of(ticket) else { return Some(true) };
        match self.failure {
            _ if self.blocked.contains(&ticket) => Some(false),
            (last, Found::WrongType) if last >= ticket => Some(true),
            (last, Found::Nothing) if last >= ticket => {
                self.block(ticket);
                Some(false)
            }
            _ => {
                first.woken.notify_one();
                self.tried_by = None;
                self.deferred.insert(ticket);
                None
            }
        }
    }

    fn block(&mut self, ticket: u64) {
        self.deferred.remove(&ticket);
        self.blocked.insert(ticket);
    }

    fn fail(&mut self, ticket: u64, failure: (u64, Found)) {
        self.block(ticket);
        if failure.0 >= self.failure.0 {
            (self.failure, self.departures) = (failure, 0);
        }
        self.deferred.iter().filter_map(|it| self.all.get(it)).for_each(|signal| signal.moved.notify_one());
    }

    fn leave(&mut self, ticket: u64) {
        self.all.remove(&ticket);
        self.blocked.remove(&ticket);
        self.deferred.remove(&ticket);
        self.departures += 1;
        if self.all.keys().next().is_some_and(|next| *next > ticket) {
            self.wake();
        }
    }
}

impl Signal {
    fn notify(&self) {
        self.woken.notify_one();
        self.moved.notify_one();
    }
}

impl Waiter<'_> {
    pub(in crate::resp) fn client(&self) -> Option<u64> {
        self.client
    }

    /// How many keys the client waits on.
    pub(in crate::resp) fn keys(&self) -> usize {
        self.names.len()
    }

    /// Whether the client may try all its keys at once.
    pub(in crate::resp) fn is_first(&self) -> bool {
        let mut table = self.waiters.table.lock();
        self.names.iter().all(|name| table.queue(name, self.demand).ahead_of(self.ticket).is_none())
    }

    /// Whether the client may try the key at `place`. A newcomer waits until those ahead of it have tried.
    pub(in crate::resp) async fn may_try(&self, place: usize) -> bool {
        loop {
            let admitted =
                self.waiters.table.lock().queue(&self.names[place], self.demand).admit(self.ticket);
            match admitted {
                Some(may_try) => return may_try,
                None if self.unblocked().is_some() => return false,
                None => self.signal.moved.notified().await,
            }
        }
    }

    /// Whether nothing has woken the key at `place` since the client has tried it.
    pub(in crate::resp) fn has_tried(&self, place: usize) -> bool {
        self.waiters.table.lock().queue(&self.names[place], self.demand).tried_by == Some(self.ticket)
    }

    /// Begins an attempt at the keys at `places`. The result must be called if that finds no element.
    pub(in crate::resp) fn begin_attempt(&self, places: Range<usize>) -> impl FnOnce(Found) {
        let mut table = self.waiters.table.lock();
        self.names[places.clone()]
            .iter()
            .for_each(|name| table.queue(name, self.demand).tried_by = Some(self.ticket));
        let last_ticket = table.last_ticket;
        move |found| {
            let mut table = self.waiters.table.lock();
            for name in &self.names[places] {
                table.queue(name, self.demand).fail(self.ticket, (last_ticket, found));
            }
        }
    }

    /// Waits until the client should try again, or is unblocked.
    pub(in crate::resp) async fn woken(&mut self) {
        if !std::mem::replace(&mut self.has_waited, true) {
            self.waiters.counters.blocked.fetch_add(1, Relaxed);
        }
        self.signal.woken.notified().await;
    }

    /// Has the next check wake the queues of its keys, although these do not change.
    pub(in crate::resp) fn forget_checksums(&self) {
        let mut table = self.waiters.table.lock();
        self.names.iter().for_each(|name| table.queue(name, self.demand).checksum = None);
    }

    /// Whether the client has left, after its connection has had a look at the socket.
    pub(in crate::resp) async fn has_left(&self) -> bool {
        // The runtime polls its sockets, their task reads, and the connection finds the end.
        for _ in 0..3 {
            tokio::task::yield_now().await;
        }
        self.unblocked() == Some(Unblocked::Left)
    }

    pub(in crate::resp) fn has_waited(&self) -> bool {
        self.has_waited
    }

    pub(in crate::resp) fn unblocked(&self) -> Option<Unblocked> {
        self.signal.unblocked.get().copied()
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut table = self.waiters.table.lock();
        if let Some(client) = self.client {
            table.clients.remove(&client);
        }
        self.names.iter().for_each(|name| table.leave(name, self.demand, self.ticket));
        self.waiters.counters.blocked.fetch_sub(self.has_waited.into(), Relaxed);
    }
}
