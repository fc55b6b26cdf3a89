//! How the node on a machine starts, ends and loses its network.

use crate::{
    cluster::{Tenant, gossip_address},
    fault::{Step, undone},
    judges::{Event, progress::Role},
    world::World,
};
use shoal_membership::hooks::{self, Quirk};
use shoal_node::{config::NodeConfig, limits::MIN_MEMORY_BYTES};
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
        if self.plan.shape.has_room_again {
            tenant.config.max_memory = MIN_MEMORY_BYTES;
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
        self.fault_begins(&[machine]);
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

    /// Freezes these machines, or cuts them off from all others. The others cannot tell one from the other.
    pub(super) fn silence(&self, side: &[usize], freezes: bool) {
        let (how, steps) = match freezes {
            true => ("frozen", side.iter().copied().map(Step::Pause).collect()),
            false => ("cut off", self.cluster.isolation(side)),
        };
        self.journal.begin_fault("silence", &format!("machines {side:?} are {how}"));
        self.fault_begins(side);
        self.note_absence(side);
        self.cluster.apply(steps);
    }

    pub(super) fn end_silence(&self, side: &[usize]) {
        self.journal.end_faults("silence");
        side.iter().for_each(|machine| self.cluster.apply(Step::Resume(*machine)));
        self.cluster.apply(undone(&self.cluster.isolation(side)));
    }

    pub(super) fn fault_begins(&self, machines: &[usize]) {
        self.state.lock().is_troubled = true;
        self.journal.add_since(self.journal.now(), Event::Silence(machines.to_vec()));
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
            self.fault_begins(&[machine]);
            self.cluster.tenant(machine).note_absence();
            // Only its own streams end. Under packet loss, those between others might not open again, as in a second fault.
            for (_, running) in self.cluster.running() {
                running.unplug([node.clone()].into());
                running.unplug([].into());
            }
        }
    }

    pub(super) fn open_port(&self, node: &NodeId) {
        self.journal.end_faults(node.as_str());
        hooks::disarm(UNREACHABLE, node.as_str());
    }

    /// The names of the nodes that are still on these machines.
    pub(super) fn ids(&self, machines: &[usize]) -> Vec<NodeId> {
        let present = self.cluster.nodes().into_iter().filter(|it| machines.contains(it));
        present.map(|it| self.cluster.id(it)).collect()
    }

    /// Objects if one of the `listeners` knows of a node on the machines of another cluster.
    pub(super) fn check_apart(&self, listeners: &[usize], others: &[usize]) {
        let others = Vec::from_iter(others.iter().map(|other| gossip_address(*other).to_string()));
        for view in listeners.iter().filter_map(|it| Some(self.cluster.node(*it)?.local().cluster.view())) {
            for known in view.nodes().values().map(|it| &it.addresses.gossip).filter(|it| others.contains(it))
            {
                self.object("clusters stay apart", format!("{} knows of a node at {known}", view.me()));
            }
        }
    }
}
