//! The clients of this node that wait in a blocking command, in a queue for each key.
//!
//! Only the first of a queue is woken, and it wakes the next when it leaves. So a push or a poll costs few attempts, however
//! many clients wait.

use super::RespCounters;
use crate::program::blocking::Wanted;
use bytes::Bytes;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
};
use tokio::sync::Notify;

/// Why a client stops waiting early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unblocked {
    Timeout,
    Error,
    /// The client has left, or the node stops.
    Closed,
}

pub(super) struct Waiters {
    table: Mutex<Table>,
    counters: Arc<RespCounters>,
}

/// Clients by their tickets.
type Queue = BTreeMap<u64, Arc<Signal>>;

#[derive(Default)]
struct Table {
    /// By [`Wanted`] and key: a list serves no client that wants a sorted set.
    queues: [BTreeMap<Bytes, Queue>; 2],
    clients: BTreeMap<u64, Arc<Signal>>,
    last_ticket: u64,
}

#[derive(Default)]
struct Signal {
    woken: Notify,
    unblocked: OnceLock<Unblocked>,
}

/// A client's place in the queues, until it is dropped.
pub(super) struct Waiter<'a> {
    waiters: &'a Waiters,
    client: u64,
    ticket: u64,
    wanted: Wanted,
    keys: Vec<Bytes>,
    signal: Arc<Signal>,
    /// Its first attempt has found nothing, so it counts as blocked.
    has_waited: bool,
}

impl Waiters {
    pub(super) fn new(counters: Arc<RespCounters>) -> Self {
        Self { table: Mutex::default(), counters }
    }

    /// A client enters before its first attempt, so that it misses no wake-up.
    pub(super) fn enter(&self, client: u64, wanted: Wanted, keys: Vec<Bytes>) -> Waiter<'_> {
        let (mut table, signal) = (self.table.lock(), Arc::<Signal>::default());
        table.last_ticket += 1;
        let ticket = table.last_ticket;
        for key in &keys {
            table.queues[wanted as usize].entry(key.clone()).or_default().insert(ticket, signal.clone());
        }
        table.clients.insert(client, signal.clone());
        Waiter { waiters: self, client, ticket, wanted, keys, signal, has_waited: false }
    }

    /// The key may have elements now.
    pub(super) fn wake(&self, key: &[u8]) {
        self.table.lock().queues.iter().filter_map(|queues| queues.get(key)).for_each(wake_first);
    }

    /// Has every key tried again, in case a wake-up was lost.
    pub(super) fn poll(&self) {
        self.table.lock().queues.iter().flat_map(BTreeMap::values).for_each(wake_first);
    }

    pub(super) fn is_blocked(&self, client: u64) -> bool {
        self.table.lock().clients.contains_key(&client)
    }

    /// Returns whether the client was blocked. An attempt that is under way may still serve it.
    pub(super) fn unblock(&self, client: u64, why: Unblocked) -> bool {
        let Some(signal) = self.table.lock().clients.remove(&client) else { return false };
        signal.unblocked.get_or_init(|| why);
        signal.woken.notify_one();
        true
    }
}

fn wake_first(queue: &Queue) {
    if let Some(first) = queue.values().next() {
        first.woken.notify_one();
    }
}

impl Waiter<'_> {
    /// Waits until the client should try again, or is unblocked.
    pub(super) async fn woken(&mut self) {
        if !std::mem::replace(&mut self.has_waited, true) {
            self.waiters.counters.blocked.fetch_add(1, Relaxed);
        }
        self.signal.woken.notified().await;
    }

    pub(super) fn has_waited(&self) -> bool {
        self.has_waited
    }

    pub(super) fn unblocked(&self) -> Option<Unblocked> {
        self.signal.unblocked.get().copied()
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut table = self.waiters.table.lock();
        table.clients.remove(&self.client);
        let queues = &mut table.queues[self.wanted as usize];
        for key in &self.keys {
            let Some(queue) = queues.get_mut(key) else { continue };
            queue.remove(&self.ticket);
            match queue.keys().next() {
                Some(next) if *next > self.ticket => wake_first(queue),
                Some(_) => {}
                None => drop(queues.remove(key)),
            }
        }
        self.waiters.counters.blocked.fetch_sub(self.has_waited.into(), Relaxed);
    }
}
