//! Which node is on which machine, and how it starts, ends and loses its network.

use super::World;
use crate::{
    churn::{plan::Names, progress::Role},
    cluster::{Installation, UNREACHABLE, gossip_address, node_config},
    fault::Step,
    invariants::Violation,
};
use madsim::runtime::Handle;
use shoal_membership::hooks::{self, Quirk};
use shoal_node::{StartOptions, config::NodeConfig};
use shoal_proto::types::NodeId;
use std::time::Duration;
use tokio::time::sleep;

/// How long a node tries to leave, and its pause before it tries again.
const LEAVE: (Duration, Duration) = (Duration::from_secs(60), Duration::from_millis(500));

/// A node on a machine.
#[derive(Clone)]
pub(super) struct Tenant {
    pub(super) installation: Installation,
    pub(super) role: Role,
    /// It belongs to another cluster.
    pub(super) is_stranger: bool,
    /// It has just come with a copied or an empty disk, or from another address. So it may exit, and is started again.
    pub(super) is_suspect: bool,
    pub(super) is_frozen: bool,
}

impl Tenant {
    pub(super) fn id(&self) -> NodeId {
        self.installation.config.node_id.clone()
    }

    pub(super) fn joins(&self) -> bool {
        self.installation.joins
    }

    /// With `--join`, and perhaps with `--replace`.
    pub(super) fn joining(mut self, replaces: Option<NodeId>) -> Self {
        (self.installation.joins, self.installation.replaces) = (true, replaces);
        Self { role: Role::Member, ..self }
    }

    /// As a node of a cluster whose first members are on these machines.
    pub(super) fn among_strangers(mut self, founders: &[usize]) -> Self {
        self.installation.config.seeds = seeds(founders.iter().copied());
        Self { is_stranger: true, ..self }
    }

    /// The others may remove it, and only `--join` brings it back.
    fn note_absence(&mut self) {
        if self.role == Role::Member && !self.joins() {
            self.role = Role::Any;
        }
    }
}

impl World {
    /// A new gateway for this machine.
    pub(super) fn gateway(&self, machine: usize) -> Tenant {
        let plan = &self.plan;
        let name = match plan.names {
            Names::Addresses => gossip_address(machine).to_string(),
            Names::Short => format!("shoal-{machine}"),
            Names::Long => format!("shoal-{machine}.shoal-members.production.svc.cluster.example.org"),
        };
        let config = NodeConfig {
            node_id: NodeId::new(&name).expect("a plain name"),
            seeds: seeds(0..plan.founders),
            capacity: plan.capacities[machine],
            dead_node_grace: plan.grace,
            ..node_config(machine, &plan.options)
        };
        let start = StartOptions::default().accept_loss(plan.accept_loss);
        let installation = Installation::new(config, start);
        Tenant { installation, role: Role::Any, is_stranger: false, is_suspect: false, is_frozen: false }
    }

    pub(super) fn tenant(&self, machine: usize) -> Tenant {
        self.tenants.lock()[&machine].clone()
    }

    /// The machines on which a node of the cluster is to run.
    pub(super) fn ours(&self) -> Vec<usize> {
        self.tenants.lock().iter().filter(|(_, it)| !it.is_stranger).map(|(machine, _)| *machine).collect()
    }

    /// Those on which it does.
    pub(in crate::churn) fn running(&self) -> Vec<usize> {
        self.ours().into_iter().filter(|machine| self.cluster.machine(*machine).1.is_some()).collect()
    }

    pub(in crate::churn) fn is_stranger(&self, machine: usize) -> bool {
        self.tenants.lock().get(&machine).is_some_and(|tenant| tenant.is_stranger)
    }

    /// Starts a node under the addresses of this machine.
    pub(super) fn start(&self, machine: usize, mut tenant: Tenant) {
        let NodeConfig { listen, advertise, .. } = node_config(machine, &self.plan.options);
        (tenant.installation.config.listen, tenant.installation.config.advertise) = (listen, advertise);
        if tenant.role == Role::Leaver {
            tenant.role = if tenant.joins() { Role::Member } else { Role::Any };
        }
        self.journal.note(&format!("machine {machine} starts {} as {:?}", tenant.id(), tenant.role));
        self.journal.end_faults(self.cluster.name(machine));
        self.cluster.install(machine, tenant.installation.clone());
        self.tenants.lock().insert(machine, tenant);
        self.cluster.apply(Step::Start(machine));
    }

    /// Ends a node at once. It is gone for good, unless it is started again.
    pub(super) fn switch_off(&self, machine: usize) -> Option<Tenant> {
        self.journal.begin_fault(self.cluster.name(machine), &format!("machine {machine} is off"));
        self.cluster.apply(Step::Kill(machine));
        self.cluster.take_exit(machine);
        let mut tenant = self.tenants.lock().remove(&machine)?;
        tenant.note_absence();
        Some(tenant)
    }

    /// Switches a member off, which is a fault and costs its memory. It may have left already.
    pub(super) fn crash(&self, machine: usize) -> Option<Tenant> {
        let id = self.tenants.lock().get(&machine)?.id();
        self.fault_begins();
        self.forfeit([id]);
        self.switch_off(machine)
    }

    /// Stops a node in order, with a snapshot.
    pub(super) async fn stop(&self, machine: usize) -> Tenant {
        self.journal.note(&format!("machine {machine} stops"));
        self.cluster.stop(machine).await;
        self.switch_off(machine).expect("it was there")
    }

    /// Tells a node to leave. It is switched off when it has.
    pub(super) fn tell_to_leave(&self, machine: usize) {
        self.journal.note(&format!("machine {machine} leaves"));
        self.tenants.lock().entry(machine).and_modify(|it| it.role = Role::Leaver);
        let (host, Some(node)) = self.cluster.machine(machine) else { return };
        let coordinator = node.coordinator();
        Handle::current().get_node(host).expect("it was created").spawn(async move {
            while coordinator.operations().members.leave(LEAVE.0).await.is_err() {
                sleep(LEAVE.1).await;
            }
        });
    }

    /// A newcomer is to replace this node, and may die before it has.
    pub(super) fn release(&self, machine: usize) {
        self.tenants.lock().entry(machine).and_modify(|it| it.role = Role::Any);
    }

    fn note_absence(&self, machine: usize) {
        self.tenants.lock().entry(machine).and_modify(Tenant::note_absence);
    }

    /// Cuts these machines off from all others.
    pub(super) fn cut_off(&self, side: &[usize]) {
        self.journal.begin_fault("cut", &format!("machines {side:?} are cut off"));
        self.fall_silent(side);
        self.on_links(side, |from, to| Step::Cut { from, to });
    }

    pub(super) fn reconnect(&self, side: &[usize]) {
        self.journal.end_faults("cut");
        self.on_links(side, |from, to| Step::Mend { from, to });
    }

    /// Freezes these nodes, which the others cannot tell from a cut.
    pub(super) fn freeze(&self, side: &[usize]) {
        self.journal.begin_fault("freeze", &format!("machines {side:?} freeze"));
        self.fall_silent(side);
        for machine in side {
            self.tenants.lock().entry(*machine).and_modify(|it| it.is_frozen = true);
            self.cluster.apply(Step::Pause(*machine));
        }
    }

    pub(super) fn thaw(&self, side: &[usize]) {
        self.journal.end_faults("freeze");
        for machine in side {
            self.tenants.lock().entry(*machine).and_modify(|it| it.is_frozen = false);
            self.cluster.apply(Step::Resume(*machine));
        }
    }

    /// With `accept_loss`, silence gives up the memories of these nodes.
    fn fall_silent(&self, side: &[usize]) {
        self.fault_begins();
        side.iter().for_each(|machine| self.note_absence(*machine));
        if self.plan.accept_loss {
            self.forfeit(self.ids(side));
        }
    }

    /// Nobody can dial the node of this name, although it gossips and dials the others.
    pub(super) fn block_port(&self, node: &NodeId) {
        self.journal.begin_fault(node.as_str(), &format!("{node} takes no connections"));
        hooks::arm(UNREACHABLE, node.as_str(), Quirk::Percent(100));
        let machine = self.ours().into_iter().find(|machine| self.tenant(*machine).id() == *node);
        if let Some(machine) = machine {
            self.fault_begins();
            self.note_absence(machine);
            self.running().into_iter().for_each(|any| self.cluster.apply(Step::BreakStreams(any)));
        }
    }

    pub(super) fn open_port(&self, node: &NodeId) {
        self.journal.end_faults(node.as_str());
        hooks::disarm(UNREACHABLE, node.as_str());
    }

    /// The names of the nodes that are still on these machines.
    pub(super) fn ids(&self, machines: &[usize]) -> Vec<NodeId> {
        let tenants = self.tenants.lock();
        machines.iter().filter_map(|machine| tenants.get(machine)).map(Tenant::id).collect()
    }

    /// Does what a service manager does: restarts the nodes that have exited, and lets those go that have left.
    pub(super) fn supervise(&self) {
        let machines = Vec::from_iter(self.tenants.lock().keys().copied());
        for machine in machines {
            let tenant = self.tenant(machine);
            let has_left = || self.record_of(machine).is_some_and(|it| it.index_of(&tenant.id()).is_none());
            match self.cluster.take_exit(machine) {
                Some(_) if tenant.is_suspect => self.start(machine, tenant),
                Some(error) => {
                    let what = format!("{} on machine {machine} exits: {error}", tenant.id());
                    self.object(Violation::new("nodes stay", what));
                }
                None if tenant.role == Role::Leaver && has_left() => drop(self.switch_off(machine)),
                None => {}
            }
        }
    }

    /// Objects if a node of the cluster knows of a node on the machines of another cluster, or the other way round.
    pub(super) fn check_apart(&self, strangers: &[usize]) {
        let ours = self.running();
        for (listeners, others) in [(&ours[..], strangers), (strangers, &ours[..])] {
            let others = seeds(others.iter().copied());
            for node in listeners.iter().filter_map(|machine| self.cluster.machine(*machine).1) {
                let view = node.local().cluster.view();
                if let Some(heard) = view.nodes().values().find(|it| others.contains(&it.addresses.gossip)) {
                    let what = format!("{} knows of a node at {}", view.me(), heard.addresses.gossip);
                    self.object(Violation::new("clusters stay apart", what));
                }
            }
        }
    }

    fn on_links(&self, side: &[usize], step: fn(usize, usize) -> Step) {
        for other in (0..self.cluster.size()).filter(|other| !side.contains(other)) {
            for machine in side {
                self.cluster.apply(step(*machine, other));
                self.cluster.apply(step(other, *machine));
            }
        }
    }
}

fn seeds(machines: impl Iterator<Item = usize>) -> Vec<String> {
    machines.map(|machine| gossip_address(machine).to_string()).collect()
}
