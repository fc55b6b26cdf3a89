//! Real nodes on loopback sockets. A test pauses the owners of a key, and sees which commands have been sent to them.

use super::{client::within, frontend_of};
use crate::resp::RespFrontend;
use futures::{FutureExt as _, future::join_all};
use shoal_membership::ring::vnode_of;
use shoal_node_base::{limits, testing::eventually};
use shoal_node_coordinator::testing::TestNode;
use shoal_node_replica::{ReplicaService, testing::VNODES};
use shoal_peer::message::GetStartId;
use shoal_proto::types::{OwnerTable, Vnode};
use std::{io, sync::Arc};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::watch,
};

/// A key of the first node. Its other owners can be paused.
pub(in crate::resp) const NEAR: &str = "near";

/// A cluster whose first node serves the clients.
pub(in crate::resp) struct Cluster {
    pub(in crate::resp) frontend: Arc<RespFrontend>,
    nodes: Vec<TestNode>,
    /// One for each node. The owners of a key share theirs.
    gates: Vec<Gate>,
}

/// Stops a node's stream at a message that names `key`. Until then the node answers pings, so that its links stay up.
#[derive(Clone)]
struct Gate {
    key: &'static str,
    state: watch::Sender<State>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Open,
    Closed,
    /// It is closed, and a message waits.
    Holding,
}

impl Cluster {
    /// Starts a cluster in which each key has one owner. `far1`, `far2` and `far3` have a peer each, and these are paused.
    pub(in crate::resp) async fn paused() -> Self {
        let cluster = Self::start(1, &["far1", "far2", "far3"]).await;
        cluster.pause();
        cluster
    }

    /// Starts a cluster in which each of the `far` keys has its own `replicas` peers. The first nodes own all other vnodes.
    pub(in crate::resp) async fn start(replicas: usize, far: &[&'static str]) -> Self {
        let (mut nodes, mut gates, mut listeners) = (Vec::new(), Vec::new(), Vec::new());
        for key in [NEAR].iter().chain(far) {
            gates.extend(vec![Gate { key, state: watch::Sender::new(State::Open) }; replicas]);
        }
        for number in 0..gates.len() {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            nodes.push(TestNode::new(number, &listener.local_addr().unwrap().to_string()));
            listeners.push(listener);
        }
        let owners = (0..VNODES).flat_map(|vnode| {
            let place = far.iter().position(|key| vnode_of(key.as_bytes(), VNODES) == Vnode(vnode));
            let first = place.map_or(0, |place| (place + 1) * replicas);
            first as u16..(first + replicas) as u16
        });
        TestNode::form_cluster(&nodes, OwnerTable::new(replicas, owners.collect()).unwrap());
        for ((node, gate), listener) in nodes.iter().zip(&gates).zip(listeners) {
            tokio::spawn(gate.clone().accept(listener, node.start()));
        }
        // Each peer has a stream for small operations, and one for large values.
        let streams = 2 * (nodes.len() - 1);
        eventually(|| nodes.iter().all(|node| node.peers().links().len() == streams)).await;
        Self { frontend: Arc::new(frontend_of(&nodes[0], Arc::default())), nodes, gates }
    }

    /// The node that serves the clients.
    pub(in crate::resp) fn first(&self) -> &TestNode {
        &self.nodes[0]
    }

    /// How many atomic operations all nodes have led.
    pub(in crate::resp) fn atomic_operations(&self) -> u64 {
        self.nodes.iter().map(|node| node.coordinator().metrics().atomic_led.get()).sum()
    }

    /// Stops each peer at the next message about its key.
    pub(in crate::resp) fn pause(&self) {
        self.gates.iter().for_each(|gate| _ = gate.state.send_replace(State::Closed));
    }

    /// Lets the owners of `key` go on.
    pub(in crate::resp) fn resume(&self, key: &str) {
        self.gate(key).state.send_replace(State::Open);
    }

    /// Lets the owners of `key` serve the message that waits, and stop at the next one.
    pub(in crate::resp) fn step(&self, key: &str) {
        self.gate(key).state.send_replace(State::Closed);
    }

    /// Cuts the first node off from the last.
    pub(in crate::resp) async fn unplug_last(&self) {
        let last = self.nodes.last().unwrap().id();
        self.first().unplug(last);
        eventually(|| !self.first().peers().is_up(last)).await;
    }

    /// Waits until a command on `key` has reached its paused owners.
    pub(in crate::resp) async fn reached(&self, key: &str) {
        within(self.gate(key).holding()).await;
    }

    /// Waits until commands on `keys` have reached their paused owners. Returns all keys on which commands wait by then.
    pub(in crate::resp) async fn waiting_with(&self, keys: &[&str]) -> Vec<&'static str> {
        for key in keys {
            self.reached(key).await;
        }
        // A link keeps its order. So a peer that answers this call has not been sent its key before.
        let calls = self.nodes.iter().zip(&self.gates).skip(1).map(async |(peer, gate)| {
            tokio::select! {
                biased;
                () = gate.holding() => {}
                answer = self.first().peers().ask(peer.id(), GetStartId {}, limits::REQUEST_TIMEOUT) => {
                    answer.unwrap();
                }
            }
        });
        within(join_all(calls)).await;
        let holding = self.gates.iter().filter(|gate| *gate.state.borrow() == State::Holding);
        let mut waiting = Vec::from_iter(holding.map(|gate| gate.key));
        waiting.dedup();
        waiting
    }

    /// Waits until commands on `keys` have reached their paused owners, and asserts that no others have.
    pub(in crate::resp) async fn expect_waiting(&self, keys: &[&str]) {
        assert_eq!(self.waiting_with(keys).await, keys);
    }

    fn gate(&self, key: &str) -> &Gate {
        self.gates.iter().find(|gate| gate.key == key).unwrap()
    }
}

impl Gate {
    async fn holding(&self) {
        self.state.subscribe().wait_for(|state| *state == State::Holding).map(drop).await;
    }

    async fn accept(self, listener: TcpListener, service: ReplicaService) {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(self.clone().serve(socket, service.clone()));
        }
    }

    /// Connects `socket` to `service` through this gate.
    async fn serve(self, socket: TcpStream, service: ReplicaService) -> io::Result<()> {
        const PIPE_BYTES: usize = 256 * 1024;
        socket.set_nodelay(true)?;
        let ((mut requests, answers), (passed, mut pipe)) =
            (socket.into_split(), tokio::io::duplex(PIPE_BYTES));
        tokio::spawn(service.serve_frames(tokio::io::join(passed, answers)));
        let mut bytes = Vec::with_capacity(PIPE_BYTES);
        while requests.read_buf(&mut bytes).await? > 0 {
            let is_open = *self.state.borrow() == State::Open;
            if !is_open && bytes.windows(self.key.len()).any(|window| window == self.key.as_bytes()) {
                self.state.send_replace(State::Holding);
                self.state.subscribe().wait_for(|state| *state != State::Holding).map(drop).await;
            }
            pipe.write_all(&bytes).await?;
            bytes.clear();
        }
        Ok(())
    }
}
