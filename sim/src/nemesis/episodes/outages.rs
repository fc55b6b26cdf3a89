//! Episodes in which nodes are away, and return.

use super::Stage;
use crate::{
    cluster::until,
    fault::{FaultKind, Quirk::SlowOwner, Step, undone},
    judges::Event,
    plan::pick,
    workload::{queues, sessions::Work},
};
use futures::future::join;
use madsim::net::NetSim;
use rand::{RngExt as _, seq::SliceRandom as _};
use std::time::Duration;
use tokio::time::sleep;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outage {
    Paused,
    Isolated,
    /// It gossips, but takes no connections.
    Unreachable,
    /// It has left a snapshot.
    Stopped,
    Killed,
    /// It answers its peers late.
    Slow,
}

impl Stage<'_> {
    /// Tombstones overflow while a node is away, or just after.
    pub(super) async fn outage(&mut self) {
        let (node, outage) = (self.members()[0], self.any_outage());
        self.lag(node, outage).await;
        let mut acts = [Some(self.tombstones()), Some(self.flood()), Some(Work::Calls(20)), None];
        acts.shuffle(&mut self.rng);
        for act in acts {
            if act.is_none() {
                self.bring_back(node).await
            } else {
                self.work(act).await
            }
            self.wait(0..2_500).await;
        }
    }

    /// One node lags, the next is away for long, and a third crashes.
    pub(super) async fn outages_in_turn(&mut self) {
        let (nodes, first, second, tombstones) =
            (self.members(), self.keeping_memory(), self.keeping_memory(), self.tombstones());
        self.lag(nodes[0], first).await;
        self.bring_back(nodes[0]).await;
        self.take_away(nodes[1], second).await;
        if self.rng.random() {
            self.take_away(nodes[0], Outage::Slow).await;
        }
        self.wait(500..1_500).await;
        self.work([tombstones]).await;
        self.wait(3_000..8_000).await;
        if self.rng.random() {
            self.work([Work::Calls(30)]).await;
        }
        if self.rng.random_ratio(1, 4) {
            self.bring_back(nodes[1]).await;
        }
        self.take_away(nodes[2], Outage::Killed).await;
        self.wait(0..500).await;
        self.settle().await;
    }

    /// One node is away for a moment, and the cluster gets time to return the jobs that it was taking.
    pub(super) async fn brief_outage(&mut self) {
        use Outage::{Isolated, Killed, Paused, Stopped};
        let (node, outage) =
            (self.members()[0], pick(&mut self.rng, &[Stopped, Paused, Isolated, Killed, Killed]));
        self.take_away(node, outage).await;
        self.wait(0..3_000).await;
        self.settle().await;
        sleep(queues::AFTERMATH).await;
    }

    pub(super) async fn death_after_pop(&mut self) {
        queues::pop_before(self.world, async |node| {
            self.take_away(node, Outage::Killed).await;
            self.wait(400..500).await;
            self.settle().await;
        })
        .await;
    }

    /// A node is frozen, or no packet reaches it. Its clients give up and go on elsewhere, and their requests arrive afterwards.
    pub(super) async fn blackout(&mut self) {
        let (world, freezes) = (self.world, self.rng.random_ratio(1, 3));
        let (node, mut others) = (pick(&mut self.rng, &world.cluster.nodes()), world.cluster.nodes());
        others.retain(|other| *other != node);
        self.clients.work(Work::Populate, &[node]).await;
        let (host, from) = (world.cluster.host(node).id(), world.journal.now());
        world.journal.begin_fault("silence", &format!("machine {node} gets no packet"));
        world.fault_begins(&[node]);
        world.note_absence(&[node]);
        // Its own packets still leave. The simulator would refuse its dials otherwise, and it would take its peers for dead.
        if freezes {
            world.cluster.apply(Step::Pause(node))
        } else {
            NetSim::current().clog_node_in(host)
        }
        self.wait(1..20).await;
        self.clients.work(Work::Populate, &[node]).await;
        self.clients.work(Work::Calls(50), &others).await;
        self.wait(2_500..4_000).await;
        NetSim::current().unclog_node_in(host);
        world.end_silence(&[node]);
        world.journal.add_since(from, Event::Blackout(node));
        // The network tries again after as long as it has been trying.
        self.wait(9_000..11_000).await;
    }

    /// All nodes freeze together while requests are under way, as when their host is suspended.
    pub(super) async fn standstill(&mut self) {
        let (world, nodes) = (self.world, self.world.cluster.nodes());
        let [delay, lasts] =
            [1..6, 2_000..2_500].map(|millis| Duration::from_millis(self.rng.random_range(millis)));
        self.wait(1_000..1_500).await;
        let freeze = async {
            sleep(delay).await;
            let from = world.journal.now();
            world.silence(&nodes, true);
            sleep(lasts).await;
            world.end_silence(&nodes);
            world.journal.add_since(from, Event::Standstill);
        };
        join(self.work([Work::Calls(100)]), freeze).await;
    }

    /// A node misses more than hints hold.
    pub(super) async fn lag(&mut self, node: usize, outage: Outage) {
        let stored = self.rng.random_range(10..40);
        self.work([Work::Store(stored)]).await;
        self.wait(1_000..3_000).await;
        self.take_away(node, outage).await;
        self.wait(0..1_500).await;
        self.work([Work::Calls(60), Work::Store(15), Work::Cache(25), Work::Calls(30)]).await;
    }

    pub(super) fn keeping_memory(&mut self) -> Outage {
        pick(&mut self.rng, &[Outage::Paused, Outage::Isolated, Outage::Unreachable, Outage::Stopped])
    }

    pub(super) fn any_outage(&mut self) -> Outage {
        if self.rng.random_ratio(1, 4) { Outage::Killed } else { self.keeping_memory() }
    }

    pub(super) async fn take_away(&mut self, node: usize, outage: Outage) {
        let (world, cluster) = (self.world, &self.world.cluster);
        let kind = match outage {
            Outage::Paused => FaultKind::Pause,
            Outage::Isolated => FaultKind::Isolate,
            Outage::Unreachable => FaultKind::OneWay,
            Outage::Stopped | Outage::Killed => FaultKind::Restart,
            Outage::Slow => FaultKind::SlowOwner,
        };
        self.away.insert(node, (outage, world.journal.begin_incident(kind, &[node])));
        world.note_absence(&[node]);
        match outage {
            Outage::Paused => cluster.apply(Step::Pause(node)),
            Outage::Isolated => cluster.apply(cluster.isolation(&[node])),
            Outage::Unreachable => world.block_port(&cluster.id(node)),
            Outage::Killed => cluster.apply(Step::Kill(node)),
            Outage::Stopped if cluster.stop(node).await => {}
            Outage::Stopped => world.abort("orderly stop", format!("node {node} left no snapshot")).await,
            Outage::Slow => cluster.apply(Step::slow(node, self.rng.random_range(20..1_500))),
        }
    }

    pub(super) async fn bring_back(&mut self, node: usize) {
        let (world, cluster) = (self.world, &self.world.cluster);
        let Some((outage, incident)) = self.away.remove(&node) else { return };
        match outage {
            Outage::Paused => cluster.apply(Step::Resume(node)),
            Outage::Isolated => cluster.apply(undone(&cluster.isolation(&[node]))),
            Outage::Unreachable => world.open_port(&cluster.id(node)),
            Outage::Slow => cluster.apply(Step::Behave { node, quirk: SlowOwner }),
            Outage::Killed | Outage::Stopped => {
                let (before, mut resized) = (world.tenant(node), world.tenant(node));
                if let Some(percent) = self.memory {
                    (resized.config.max_memory, resized.is_suspect) =
                        (world.options.memory * percent / 100, true);
                }
                world.start(node, resized);
                // It may refuse to start with less memory than its snapshot needs, but not with as much as it had.
                if self.memory.is_some()
                    && !until(Duration::from_millis(300), || cluster.node(node).is_some()).await
                    && cluster.take_exit(node).is_some()
                {
                    world.start(node, before);
                }
            }
        }
        world.journal.undo_incident(incident);
    }
}
