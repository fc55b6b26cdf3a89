//! What a test can do with its cluster.

use super::{SimHost, controls::Controls};
use crate::fault::{FaultKind, Step, Weather, apart};
use shoal_client::{Client, ClientConfig, Key, Routing};
use std::{ops::RangeInclusive, sync::Arc, time::Duration};

/// The cluster of one seed. Clones are the same cluster. A method panics if it is given a node that does not exist.
///
/// Clients run on a machine of their own, which reaches both sides of a partition.
#[derive(Clone)]
pub struct SimCluster(pub(crate) Arc<Controls>);

impl SimCluster {
    /// The seed of this run, for the test's own random numbers.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.0.options().seed
    }

    /// A new client, which sends each call to an owner. It waits until a node answers.
    pub async fn client(&self) -> Client {
        self.client_with(ClientConfig::default()).await
    }

    /// The same with a configuration of your own.
    pub async fn client_with(&self, config: ClientConfig) -> Client {
        self.0.connect(None, config).await
    }

    /// A new client that sends every call to this node, as a Redis client would.
    pub async fn client_of(&self, node: usize) -> Client {
        self.0
            .connect(Some(node), ClientConfig { routing: Routing::Contact, ..ClientConfig::default() })
            .await
    }

    /// The nodes that keep a key. The first that lives leads its atomic operations.
    #[must_use]
    pub fn owners(&self, key: &Key) -> Vec<usize> {
        self.0.owners(key)
    }

    /// The machine of this name, on which you can run a part of your application, and crash it, pause it or cut it off.
    #[must_use]
    pub fn host(&self, name: &str) -> SimHost {
        SimHost { cluster: self.clone(), name: name.to_owned() }
    }

    /// Marks a step that shrinking may leave out, and returns whether to take it: `if cluster.step("read").await { ... }`.
    ///
    /// It returns `true` at once, except in a shrunk run. There it waits until the time that the step had in the whole run. The test's
    /// assertions must hold whichever steps are left out. Steps are counted by `name`, so give each task its own.
    #[must_use]
    pub async fn step(&self, name: &str) -> bool {
        self.0.step(name).await
    }

    /// Lets simulated time pass.
    pub async fn sleep(&self, time: Duration) {
        self.0.take(Step::Wait(time)).await;
    }

    /// Ends a node at once. It loses its keys and its hints.
    pub async fn kill(&self, node: usize) {
        self.0.begin(FaultKind::Restart, &[node], vec![Step::Kill(node)]).await;
    }

    /// Stops a node in order. It leaves a snapshot.
    pub async fn stop(&self, node: usize) {
        self.0.begin(FaultKind::Restart, &[node], vec![Step::Stop(node)]).await;
    }

    /// Sets the `max_memory` with which a node starts from now on.
    #[doc(hidden)]
    #[cfg(madsim)]
    pub fn set_memory(&self, node: usize, bytes: u64) {
        self.0.world.cluster.tenant(node).config.max_memory = bytes;
    }

    /// Gives a node a link with a bandwidth, and has it open its streams anew.
    #[doc(hidden)]
    #[cfg(madsim)]
    pub async fn set_wire(&self, node: usize, wire: shoal_membership::hooks::Wire) {
        self.0.world.cluster.set_wire(node, wire);
        self.apply(Step::BreakStreams(node)).await;
    }

    /// A node that runs.
    #[doc(hidden)]
    #[cfg(madsim)]
    #[must_use]
    pub fn node(&self, node: usize) -> Arc<shoal_node::RunningNode> {
        self.0.world.cluster.node(node).expect("the node runs")
    }

    /// Starts a node that was killed or stopped. It is not ready at once.
    pub async fn start(&self, node: usize) {
        self.0.end(FaultKind::Restart, Some(node));
    }

    /// Makes a [gateway](super::Simulation::gateways) a member, and waits until it has its keys. Returns false after a minute without that.
    pub async fn join(&self, node: usize) -> bool {
        self.0.change_members(node, Step::Join).await
    }

    /// Makes a member a gateway, and waits until the others have its keys. Returns false after a minute without that, as when too few
    /// members would be left.
    pub async fn leave(&self, node: usize) -> bool {
        self.0.change_members(node, Step::Leave).await
    }

    /// Freezes a node. Its connections stay open, and get no answer.
    pub async fn pause(&self, node: usize) {
        self.0.begin(FaultKind::Pause, &[node], vec![Step::Pause(node)]).await;
    }

    /// Lets a paused node run on.
    pub async fn resume(&self, node: usize) {
        self.0.end(FaultKind::Pause, Some(node));
    }

    /// Cuts these nodes off from all others.
    pub async fn partition(&self, nodes: &[usize]) {
        self.0.begin(FaultKind::Halves, nodes, apart(nodes, &Vec::from_iter(0..self.0.size()))).await;
    }

    /// Has every packet take so many milliseconds, also those of clients.
    pub async fn delay(&self, millis: RangeInclusive<u64>) {
        let calm = self.0.options().weather;
        let slow = Weather { latency_min_ms: *millis.start(), latency_max_ms: *millis.end(), ..calm };
        let nodes = Vec::from_iter(0..self.0.size());
        self.0.begin(FaultKind::Latency, &nodes, vec![Step::Weather(slow)]).await;
    }

    /// Ends those partitions and delays.
    pub async fn heal(&self) {
        self.0.end(FaultKind::Halves, None);
        self.0.end(FaultKind::Latency, None);
    }

    /// Sets a node's wall clock so many milliseconds ahead; a negative number sets it back.
    pub async fn skew(&self, node: usize, ahead_ms: i64) {
        self.0.begin(FaultKind::ClockSet, &[node], vec![Step::SetWall { node, ahead_ms }]).await;
    }

    /// Ends all those faults, the drawn ones, and the pauses and cuts of hosts. Then waits until every node is ready.
    ///
    /// # Panics
    /// When they are not within a minute.
    pub async fn recover(&self) {
        if let Err(why) = self.0.recover().await {
            panic!("{why}");
        }
    }

    /// Takes any step of which Shoal's own scripts and faults are made, such as a one-way cut or a change of members. Nothing undoes it.
    pub async fn apply(&self, step: Step) {
        self.0.take(step).await;
    }
}
