//! The Sentinel port: it tells Redis clients which node to use, and when to change.
//!
//! It knows no key and changes nothing, so a client need not authenticate. Libraries take the password of Sentinel as a separate
//! option, and some applications set it: it is checked if it is sent.
//!
//! - `masters` chooses the node for a client, and words the events.
//! - `commands` answers requests, and `table` lists them.
//!
//! `SENTINEL` has `GET-MASTER-ADDR-BY-NAME`, `MASTER`, `MASTERS`, `SENTINELS`, `CKQUORUM` and `MYID`, and `REPLICAS` is empty.
//! `MASTERS` lists `db0` to `db15` and `sentinel_names`. The master of an ordinary database is chosen by the client's host, or
//! for ioredis by its connection. A returned node is announced when it is ready.
//!
//! A subscriber gets the events of all names that `MASTERS` lists; ioredis only of those in use. One that subscribes to `*`, or to
//! `+switch-master` and `+sdown` in one command, as Lettuce does, at once gets each name's latest switch of the last minute.

mod commands;
mod masters;
mod table;

use super::{
    command::CommandError,
    wire::{
        output::Output,
        parser::{Parsed, Parser},
        writer::{Protocol, Writer},
    },
};
use crate::{Authorizer, receive::receive};
use bytes::{Bytes, BytesMut};
use masters::{Asker, Event};
use parking_lot::Mutex;
use shoal_node_base::{admin::ClusterInfo, limits, metrics::Connections, runtime_config::RuntimeConfig};
use shoal_node_coordinator::{
    failover::{Failover, Roster},
    operations::Glob,
};
use std::{
    collections::{BTreeSet, VecDeque},
    io,
    pin::pin,
    sync::Arc,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _},
    time::{sleep, timeout},
};

/// What all connections of the port share.
pub struct SentinelFrontend {
    failover: Arc<Failover>,
    gate: Authorizer,
    info: Arc<dyn ClusterInfo>,
    live: Arc<RuntimeConfig>,
    connections: Arc<Connections>,
    /// The names that clients have asked for, the latest last. A subscriber does not say which one it follows.
    asked: Mutex<VecDeque<String>>,
}

/// A connection without its socket.
struct Connection<'a> {
    frontend: &'a SentinelFrontend,
    id: u64,
    peer: String,
    protocol: Protocol,
    name: Bytes,
    library: Bytes,
    channels: BTreeSet<Bytes>,
    patterns: BTreeSet<Bytes>,
    /// The last roster that had a master.
    told: Arc<Roster>,
    wrong_passwords: u32,
    is_closing: bool,
}

impl SentinelFrontend {
    /// Answers with the nodes that `failover` names.
    pub fn new(
        failover: Arc<Failover>,
        gate: Authorizer,
        info: Arc<dyn ClusterInfo>,
        live: Arc<RuntimeConfig>,
    ) -> Self {
        Self { failover, gate, info, live, connections: Arc::default(), asked: Mutex::default() }
    }

    /// Serves one client until it leaves, this node is cut off, or `shutdown` completes.
    pub async fn serve(
        self: Arc<Self>,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        peer: String,
        shutdown: impl Future<Output = ()>,
    ) -> io::Result<()> {
        let Some(place) = self.connections.admit(self.live.max_clients()) else {
            stream.write_all(b"-ERR max number of clients reached\r\n").await?;
            return stream.shutdown().await;
        };
        let (mut shutdown, mut rosters) = (pin!(shutdown), self.failover.subscribe());
        let mut connection = Connection::new(&self, place.number, peer);
        let (mut parser, mut input) = (Parser::for_unproven(limits::SENTINEL_SUBSCRIPTIONS), BytesMut::new());
        // Nobody has to authenticate here, so only the first request has a deadline.
        let (mut silence, mut has_asked) = (pin!(sleep(limits::UNPROVEN_PATIENCE)), false);
        while !connection.is_closing {
            let roster = rosters.borrow_and_update().clone();
            if roster.reach.is_cut_off() && !connection.takes_empty_list() {
                // Every library then asks the next sentinel.
                break;
            }
            let mut output = Output::default();
            let mut writer = Writer::new(&mut output, connection.protocol);
            connection.announce(&roster, &mut writer);
            let parsed = parser.next(&mut input).transpose();
            let has_more = parsed.is_some();
            has_asked |= has_more;
            let result = match parsed {
                Some(Ok(Parsed::Request(request))) => connection.answer(&request, &roster, &mut writer),
                Some(Ok(Parsed::TooLarge(error))) => Err(error.into()),
                Some(Err(error)) => Err(error.into()),
                None => Ok(()),
            };
            if let Err(error) = result {
                writer.error(&error.text());
                if error == CommandError::WrongPassword {
                    connection.wrong_passwords += 1;
                    sleep(limits::WRONG_PASSWORD_PAUSE).await;
                }
                connection.is_closing =
                    error.ends_connection() || connection.wrong_passwords >= limits::WRONG_PASSWORDS;
            }
            let send = async { stream.write_all(&output.into_bytes()).await.and(stream.flush().await) };
            timeout(limits::RESP_STALL, send).await??;
            tokio::select! {
                biased;
                // First, so that subscribers hear of a stop before they are closed.
                Ok(()) = rosters.changed() => {}
                () = &mut shutdown => break,
                () = tokio::task::yield_now(), if has_more => {}
                count = receive(&mut stream, &mut input, 0), if !has_more => connection.is_closing = count? == 0,
                () = &mut silence, if !has_asked => break,
            }
        }
        timeout(limits::RESP_STALL, stream.shutdown()).await?
    }

    fn note_asked(&self, name: &str) {
        let mut asked = self.asked.lock();
        asked.retain(|known| known != name);
        if asked.len() == limits::SENTINEL_NAMES {
            asked.pop_front();
        }
        asked.push_back(name.to_owned());
    }
}

impl<'a> Connection<'a> {
    fn new(frontend: &'a SentinelFrontend, id: u64, peer: String) -> Self {
        Self {
            frontend,
            id,
            peer,
            protocol: Protocol::default(),
            name: Bytes::new(),
            library: Bytes::new(),
            channels: BTreeSet::new(),
            patterns: BTreeSet::new(),
            told: Arc::default(),
            wrong_passwords: 0,
            is_closing: false,
        }
    }

    fn asker(&self) -> Asker<'_> {
        Asker { peer: &self.peer, library: &self.library }
    }

    fn subscriptions(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }

    /// Whether a list without masters sends the client to the next sentinel. redis-py would dial a closed one for seconds first.
    fn takes_empty_list(&self) -> bool {
        self.library.starts_with(b"redis-py") && self.subscriptions() == 0
    }

    /// The names that events are published for, those of the settings first.
    fn followed_names(&self, roster: &Roster) -> Vec<String> {
        let mut names = match self.asker().bears_all_names() {
            true => self.listed_names(),
            false => self.frontend.failover.config.sentinel_names.clone(),
        };
        let single_slots = roster.owners.keys().copied().map(masters::name_of);
        for name in self.frontend.asked.lock().iter().cloned().chain(single_slots) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// Repeats the latest switch of each name. The client's earlier subscription may have died with its master.
    fn announce_recent(&self, writer: &mut Writer<'_>) {
        let former = self.frontend.failover.former_rosters();
        for name in self.followed_names(&self.told) {
            let events = former.iter().find_map(|before| self.asker().events(before, &self.told, &name));
            self.send(events, writer);
        }
    }

    /// Tells a subscriber which masters have changed since it was last told.
    fn announce(&mut self, roster: &Arc<Roster>, writer: &mut Writer<'_>) {
        if !roster.targets.iter().any(masters::has_port) {
            return;
        }
        let before = std::mem::replace(&mut self.told, roster.clone());
        if self.subscriptions() == 0 || before == *roster {
            return;
        }
        for name in self.followed_names(roster) {
            self.send(self.asker().events(&before, roster, &name), writer);
        }
    }

    fn send(&self, events: Option<[Event; 2]>, writer: &mut Writer<'_>) {
        for (channel, text) in events.into_iter().flatten() {
            let (channel, text) = (channel.as_bytes(), text.as_bytes());
            let mut message = |parts: &[&[u8]]| {
                writer.message(parts.len());
                parts.iter().for_each(|part| writer.bulk(part));
            };
            if self.channels.contains(channel) {
                message(&[b"message", channel, text]);
            }
            for pattern in self.patterns.iter().filter(|pattern| Glob::new(pattern).is_match(channel)) {
                message(&[b"pmessage", pattern, channel, text]);
            }
        }
    }
}
