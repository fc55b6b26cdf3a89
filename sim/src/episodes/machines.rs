//! How the node on a machine starts, ends and loses its network.

use crate::{
    cluster::{Tenant, gossip_address},
    fault::{Step, links},
    judges::{Event, progress::Role},
    world::World,
};
use shoal_membership::hooks::{self, Quirk};
use shoal_node::config::NodeConfig;
use shoal_proto::types::NodeId;
use std::time::Duration;
use tokio::time::sleep;

/// How long a node tries to leave, and its pause before it tries again.
const LEAVE: (Duration, Duration) = (Duration::from_secs(60), Duration::from_millis(500));
/// The hook by which a node gossips, but nobody can dial it.
const UNREACHABLE: &str = "takes no connections";

impl World {
    /// A new gateway for this machine. Once most first members are gone, it needs further seeds.
    pub(super) fn gateway(&self, machine: usize) -> Tenant {
        let (mut tenant, members) = (Tenant::new(&self.plan, machine), self.members());
        if members.iter().filter(|it| **it < self.options.nodes).count() < 2 {
            tenant.config.seeds.extend(members.into_iter().map(|it| gossip_address(it).to_string()));
        }
        Tenant { role: Role::Any, joins: false, ..tenant }
    }

    pub(super) fn tenant(&self, machine: usize) -> Tenant {
        self.cluster.tenant(machine).clone()
    }

    /// The machines of the members.
    pub(crate) fn members(&self) -> Vec<usize> {
        let (record, mut members) = (self.cluster.newest_record(0), self.cluster.nodes());
        members.retain(|it| {
            record.as_ref().is_some_and(|record| record.index_of(&self.cluster.id(*it)).is_some())
        });
        members
    }

    /// Whether a node of another cluster has come to this machine.
    pub(crate) fn is_stranger(&self, machine: usize) -> bool {
        let tenant = self.cluster.tenant(machine);
        tenant.region.is_none() && tenant.is_suspect
    }

    /// Starts a node under the addresses of this machine.
    pub(super) fn start(&self, machine: usize, mut tenant: Tenant) {
        let NodeConfig { listen, advertise, .. } = self.tenant(machine).config;
        (tenant.config.listen, tenant.config.advertise) = (listen, advertise);
        if tenant.role == Role::Leaver {
            tenant.role = if tenant.joins { Role::Member } else { Role::Any };
        }
        self.journal.note(&format!("machine {machine} starts {} as {:?}", tenant.id(), tenant.role));
        self.journal.end_faults(&format!("machine {machine}"));
        *self.cluster.tenant(machine) = tenant;
        self.cluster.apply(Step::Start(machine));
    }

    /// Ends a node at once. It is gone for good, unless it is started again.
    pub(super) fn switch_off(&self, machine: usize) -> Tenant {
        self.journal.begin_fault(&format!("machine {machine}"), &format!("machine {machine} is off"));
        self.cluster.apply(Step::Kill(machine));
        self.cluster.take_exit(machine);
        let mut tenant = self.cluster.tenant(machine);
        tenant.note_absence();
        Tenant { region: tenant.region.take(), ..tenant.clone() }
    }

    /// Switches a member off, which is a fault and costs its memory. It may have left already.
    pub(super) fn crash(&self, machine: usize) -> Option<Tenant> {
        self.forfeit([self.ids(&[machine]).pop()?]);
        self.fault_begins();
        Some(self.switch_off(machine))
    }

    /// Stops a node in order, with a snapshot.
    pub(super) async fn stop(&self, machine: usize) -> Tenant {
        self.journal.note(&format!("machine {machine} stops"));
        self.state.lock().is_troubled = true;
        self.cluster.stop(machine).await;
        self.switch_off(machine)
    }

    /// Tells a node to leave. It is switched off when it has.
    pub(super) fn tell_to_leave(&self, machine: usize) {
        self.journal.note(&format!("machine {machine} leaves"));
        self.cluster.tenant(machine).role = Role::Leaver;
        let Some(coordinator) = self.cluster.node(machine).map(|node| node.coordinator()) else { return };
        self.cluster.host(machine).spawn(async move {
            while coordinator.operations().members.leave(LEAVE.0).await.is_err() {
                sleep(LEAVE.1).await;
            }
        });
    }

    /// A newcomer is to replace this node, and may die before it has.
    pub(super) fn release(&self, machine: usize) {
        self.cluster.tenant(machine).role = Role::Any;
    }

    /// Freezes these machines, or cuts them off from all others. The others cannot tell one from the other.
    pub(super) fn silence(&self, side: &[usize], freezes: bool) {
        self.journal.begin_fault(
            "silence",
            &format!("machines {side:?} are {}", if freezes { "frozen" } else { "cut off" }),
        );
        self.fault_begins();
        self.note_absence(side);
        if freezes {
            side.iter().for_each(|it| self.cluster.apply(Step::Pause(*it)))
        } else {
            self.set_links(side, true)
        }
    }

    pub(super) fn end_silence(&self, side: &[usize]) {
        self.journal.end_faults("silence");
        side.iter().for_each(|machine| self.cluster.apply(Step::Resume(*machine)));
        self.set_links(side, false);
    }

    pub(super) fn fault_begins(&self) {
        self.state.lock().is_troubled = true;
        self.journal.add_since(self.journal.now(), Event::Silence);
    }

    /// The others may remove these nodes. With `accept_loss`, that gives up their memories.
    pub(crate) fn note_absence(&self, side: &[usize]) {
        side.iter().for_each(|machine| self.cluster.tenant(*machine).note_absence());
        if self.plan.shape.accept_loss {
            self.forfeit(self.ids(side));
        }
    }

    /// Nobody can dial the node of this name, although it gossips and dials the others.
    pub(super) fn block_port(&self, node: &NodeId) {
        self.journal.begin_fault(node.as_str(), &format!("{node} takes no connections"));
        hooks::arm(UNREACHABLE, node.as_str(), Quirk::Percent(100));
        if let Some(machine) = self.cluster.nodes().into_iter().find(|it| self.cluster.id(*it) == *node) {
            self.fault_begins();
            self.cluster.tenant(machine).note_absence();
            self.cluster.up().into_iter().for_each(|any| self.cluster.apply(Step::BreakStreams(any)));
        }
    }

    pub(super) fn open_port(&self, node: &NodeId) {
        self.journal.end_faults(node.as_str());
        hooks::disarm(UNREACHABLE, node.as_str());
    }

    /// The names of the nodes that are still on these machines.
    pub(super) fn ids(&self, machines: &[usize]) -> Vec<NodeId> {
        self.cluster
            .nodes()
            .into_iter()
            .filter(|it| machines.contains(it))
            .map(|it| self.cluster.id(it))
            .collect()
    }

    /// Objects if a node of the cluster knows of a node on the machines of another cluster, or the other way round.
    pub(super) fn check_apart(&self, strangers: &[usize]) {
        let ours = self.cluster.up();
        for (listener, other) in [links(&ours, strangers), links(strangers, &ours)].concat() {
            let (view, address) = (
                self.cluster.node(listener).map(|it| it.local().cluster.view()),
                gossip_address(other).to_string(),
            );
            if view.is_some_and(|view| view.nodes().values().any(|it| it.addresses.gossip == address)) {
                return self.object(
                    "clusters stay apart",
                    format!("machine {listener} knows of a node at {address}"),
                );
            }
        }
    }

    /// Cuts or mends the links between these machines and all others.
    pub(super) fn set_links(&self, side: &[usize], are_cut: bool) {
        let others = Vec::from_iter((0..self.cluster.size()).filter(|other| !side.contains(other)));
        for (from, to) in [links(side, &others), links(&others, side)].concat() {
            self.cluster.apply(if are_cut { Step::Cut { from, to } } else { Step::Mend { from, to } });
        }
    }
}
