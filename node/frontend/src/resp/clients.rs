//! The clients of the frontend: what each is, what it holds, and how it is let go.

use super::session::Session;
use bytes::Bytes;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use shoal_node_base::{metrics::Ending, request_log::Caller};
use shoal_node_coordinator::{Account, Room};
use shoal_proto::types::UnixMillis;
use std::{
    collections::{BTreeMap, BTreeSet},
    future::poll_fn,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::Poll,
    time::Duration,
};
use tokio::sync::Notify;

/// What is held is counted in units of so many bytes, so that a client with little to say changes no count.
const UNIT: usize = 1024;

/// All clients that are connected.
#[derive(Debug, Default)]
pub(super) struct Clients {
    // Held to come, to go, and by who looks at all of them.
    all: Mutex<BTreeMap<u64, Arc<Client>>>,
    /// What all of them hold together: the sum of their own counts, and what they share.
    held: Account,
    /// The shared bytes of those that were let go. They may be free in a moment, so nobody else goes for them.
    leaving: Account,
}

/// One client, as others see it.
#[derive(Debug)]
pub(super) struct Client {
    number: u64,
    /// Units it holds alone.
    held: AtomicUsize,
    /// Its part of [`Clients::leaving`].
    leaving: OnceLock<Room>,
    // Both held for an instant.
    seen: Mutex<ClientState>,
    ending: Mutex<Option<Ending>>,
    ended: Notify,
    /// A push about the nodes that its connection has yet to take. The next one replaces it.
    notice: Mutex<Option<Bytes>>,
    noticed: AtomicWaker,
}

/// What is known of a client.
#[derive(Debug, Clone)]
pub(super) struct ClientState {
    pub(super) session: Session,
    pub(super) holding: Holding,
    /// When it last sent a command.
    pub(super) active: UnixMillis,
}

/// What a connection holds between two turns, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Holding {
    /// Requests that were read and not run.
    pub(super) unread: usize,
    /// All memory for requests.
    pub(super) input: usize,
    /// Replies that the client has not taken.
    pub(super) unsent: usize,
    /// All memory for replies.
    pub(super) output: usize,
    /// The part of it that is published payloads. These count once for all their subscribers.
    pub(super) shared: usize,
    /// Commands that are under way.
    pub(super) running: usize,
    /// Memory for those, and for values that wait to be encoded.
    pub(super) under_way: usize,
}

impl Holding {
    /// All of it together.
    pub(super) fn bytes(&self) -> usize {
        self.input + self.output + self.under_way
    }

    fn is_idle(&self) -> bool {
        self.running == 0 && self.unsent == 0
    }
}

/// A client among the others, until it is dropped.
pub(super) struct Present<'a> {
    clients: &'a Clients,
    client: Arc<Client>,
}

impl Drop for Present<'_> {
    fn drop(&mut self) {
        self.clients.all.lock().remove(&self.client.number);
        self.clients.count(&self.client, 0);
    }
}

impl Clients {
    pub(super) fn new(held: Account) -> Self {
        Self { held, ..Self::default() }
    }

    /// Takes a client in.
    pub(super) fn enter(&self, session: &Session) -> Present<'_> {
        let seen =
            ClientState { session: session.clone(), holding: Holding::default(), active: session.since };
        let client = Arc::new(Client {
            number: session.id,
            held: AtomicUsize::new(0),
            leaving: OnceLock::new(),
            seen: Mutex::new(seen),
            ending: Mutex::new(None),
            ended: Notify::new(),
            notice: Mutex::new(None),
            noticed: AtomicWaker::new(),
        });
        self.all.lock().insert(client.number, client.clone());
        Present { clients: self, client }
    }

    /// Everyone, in the order they came.
    pub(super) fn list(&self) -> Vec<ClientState> {
        let all: Vec<Arc<Client>> = self.all.lock().values().cloned().collect();
        all.iter().map(|client| client.seen.lock().clone()).collect()
    }

    /// The client that has this number, for the request log.
    pub(super) fn caller(&self, number: u64) -> Arc<Caller> {
        self.all.lock().get(&number).map(|client| client.seen.lock().session.caller()).unwrap_or_default()
    }

    pub(super) fn count_where(&self, meant: impl Fn(&Session) -> bool) -> usize {
        self.all.lock().values().filter(|client| meant(&client.seen.lock().session)).count()
    }

    /// Lets the client go that has this number, if there is one.
    pub(super) fn kill(&self, number: u64) {
        let client = self.all.lock().get(&number).cloned();
        if let Some(client) = client {
            client.end(Ending::Killed);
        }
    }

    /// Lets those go that are `meant`.
    pub(super) fn kill_where(&self, meant: impl Fn(&Session) -> bool) {
        let all = self.all.lock();
        all.values().filter(|it| meant(&it.seen.lock().session)).for_each(|it| it.end(Ending::Killed));
    }

    /// Whether any client is `meant`.
    pub(super) fn any(&self, meant: impl Fn(&Session) -> bool) -> bool {
        self.all.lock().values().any(|client| meant(&client.seen.lock().session))
    }

    /// Gives each client that has asked for notifications its `notice`, if there is one. Returns the numbers of those that got one.
    pub(super) fn notify(&self, notice: impl Fn(&Session) -> Option<Bytes>) -> BTreeSet<u64> {
        let all: Vec<Arc<Client>> = self.all.lock().values().cloned().collect();
        let notified = all.iter().filter_map(|client| {
            let notice =
                Some(&client.seen.lock().session).filter(|it| it.notifications.is_some()).and_then(&notice);
            *client.notice.lock() = Some(notice?);
            client.noticed.wake();
            Some(client.number)
        });
        notified.collect()
    }

    /// Lets those go that have sent no command for as long as `idle` and wait for nothing.
    pub(super) fn end_idle(&self, now: UnixMillis, idle: Duration) {
        for client in self.all.lock().values() {
            let seen = client.seen.lock();
            if seen.holding.is_idle()
                && seen.session.subscriptions.is_none()
                && now.saturating_since(seen.active) >= idle
            {
                drop(seen);
                client.end(Ending::Idle);
            }
        }
    }

    /// Lets those go that hold the most, until what the others hold is at most `limit` bytes.
    pub(super) fn end_largest(&self, limit: usize) {
        while self.exceed(limit) {
            let all = self.all.lock();
            let holders = all
                .values()
                .filter(|client| client.leaving.get().is_none() && client.holding().bytes() >= UNIT);
            let evictable = holders.filter(|client| !client.seen.lock().session.no_evict);
            let Some(largest) = evictable.max_by_key(|client| client.holding().bytes()).cloned() else {
                return;
            };
            drop(all);
            largest.end(Ending::ClientMemory);
            largest.leaving.get_or_init(|| self.leaving.room(largest.holding().shared));
            self.count(&largest, 0);
        }
    }

    /// Whether all together hold more than `limit` bytes.
    pub(super) fn exceed(&self, limit: usize) -> bool {
        self.held.bytes().saturating_sub(self.leaving.bytes()) > limit
    }

    /// Counts `units` for a client from now on.
    fn count(&self, client: &Client, units: usize) {
        self.held.replace(UNIT * client.held.swap(units, Relaxed), UNIT * units);
    }
}

impl Present<'_> {
    /// Notes what the client holds after a turn, which command it sent last and when, if it sent any. Should all
    /// together hold more than `limit` bytes now, the largest is let go.
    pub(super) fn note(&self, holding: Holding, sent: Option<(&'static str, UnixMillis)>, limit: usize) {
        let mut seen = self.client.seen.lock();
        let before = std::mem::replace(&mut seen.holding, holding);
        if let Some((command, now)) = sent {
            seen.session.command = command;
            seen.active = now;
        }
        drop(seen);
        let units = (holding.bytes() - holding.shared) / UNIT;
        // One that was let go is counted no more.
        if units != self.client.held.load(Relaxed) && self.client.ending.lock().is_none() {
            self.clients.count(&self.client, units);
        }
        if holding.bytes() / UNIT > before.bytes() / UNIT {
            self.clients.end_largest(limit);
        }
    }

    /// Notes what the client has agreed on.
    pub(super) fn agree(&self, session: &Session) {
        self.client.seen.lock().session = session.clone();
    }

    /// Lets the client go.
    pub(super) fn end(&self, ending: Ending) {
        self.client.end(ending);
    }

    /// Waits for a push about the nodes.
    pub(super) fn notice(&self) -> impl Future<Output = Bytes> {
        poll_fn(|context| {
            self.client.noticed.register(context.waker());
            self.client.notice.lock().take().map_or(Poll::Pending, Poll::Ready)
        })
    }

    /// Waits until the client is let go; says why.
    pub(super) async fn ended(&self) -> Ending {
        loop {
            if let Some(ending) = *self.client.ending.lock() {
                return ending;
            }
            self.client.ended.notified().await;
        }
    }
}

impl Client {
    fn holding(&self) -> Holding {
        self.seen.lock().holding
    }

    /// Asks the connection to end. The first reason counts.
    fn end(&self, ending: Ending) {
        self.ending.lock().get_or_insert(ending);
        self.ended.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    const LIMIT: usize = 100 * UNIT;

    fn session(id: u64) -> Session {
        Session::new(id, "client:1".into(), "node:1".into(), UnixMillis(1_000), None)
    }

    fn holding(bytes: usize) -> Holding {
        Holding { input: bytes, ..Holding::default() }
    }

    fn ending(present: &Present<'_>) -> Option<Ending> {
        present.ended().now_or_never()
    }

    #[test]
    fn of_clients_that_hold_too_much_together_the_largest_goes() {
        let clients = Clients::default();
        let entered: Vec<_> = (1..=3).map(|id| clients.enter(&session(id))).collect();
        for (client, bytes) in entered.iter().zip([20, 60, 20]) {
            client.note(holding(bytes * UNIT), None, LIMIT);
        }
        assert!(entered.iter().all(|client| ending(client).is_none()));
        entered[0].note(holding(21 * UNIT), None, LIMIT);
        assert_eq!(ending(&entered[1]), Some(Ending::ClientMemory));
        assert_eq!((ending(&entered[0]), ending(&entered[2])), (None, None));
        // It holds that much until it has really gone, but counts no more.
        entered[1].note(holding(70 * UNIT), None, LIMIT);
        assert_eq!(clients.held.bytes(), 41 * UNIT);
        drop(entered);
        assert_eq!(clients.held.bytes(), 0);
        assert!(clients.list().is_empty());
    }

    #[test]
    fn a_client_that_asked_not_to_be_let_go_stays() {
        let clients = Clients::default();
        let (large, small) = (clients.enter(&session(1)), clients.enter(&session(2)));
        large.agree(&Session { no_evict: true, ..session(1) });
        large.note(holding(2 * LIMIT), None, LIMIT);
        assert_eq!((ending(&large), ending(&small)), (None, None), "nobody else holds anything");
        small.note(holding(UNIT), None, LIMIT);
        assert_eq!((ending(&large), ending(&small)), (None, Some(Ending::ClientMemory)));
    }

    #[test]
    fn a_client_is_idle_only_while_it_waits_for_nothing() {
        let clients = Clients::default();
        let entered: Vec<_> = (1..=3).map(|id| clients.enter(&session(id))).collect();
        entered[1].note(Holding { running: 1, ..Holding::default() }, None, LIMIT);
        entered[2].note(Holding::default(), Some(("GET", UnixMillis(5_000))), LIMIT);
        clients.end_idle(UnixMillis(6_000), Duration::from_secs(5));
        let endings: Vec<_> = entered.iter().map(ending).collect();
        assert_eq!(endings, [Some(Ending::Idle), None, None]);
        clients.kill(3);
        clients.kill(4);
        assert_eq!(ending(&entered[2]), Some(Ending::Killed));
    }
}
