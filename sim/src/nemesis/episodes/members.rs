//! Episodes in which members come, go, or are mistaken for others. Each leaves a majority alive.

use super::Stage;
use crate::{
    cluster::{Tenant, until},
    fault::{FaultKind, Step},
    judges::{
        honesty::{DETECTION, EXEMPT},
        progress::Role,
    },
    plan::{Names, pick},
    workload::sessions::Work,
    world::World,
};
use futures::future::select_all;
use rand::{RngExt as _, seq::SliceRandom as _};
use shoal_proto::types::Phase;
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// How long an episode waits for something that a fault may prevent.
const PATIENCE: Duration = Duration::from_secs(20);
/// Nobody is cut off sooner, however short the grace.
const CUT_OFF_EARLIEST: Duration = Duration::from_secs(10);

/// Holds back some of the first members until the others have founded the cluster. Call it before any node has run.
pub(crate) async fn start_late_founders(world: &World) {
    let (mut late, rng) = (Vec::from_iter(0..world.options.nodes), &mut world.options.stream("founders"));
    late.shuffle(rng);
    late.truncate(world.plan.shape.late);
    late.iter().for_each(|machine| world.cluster.apply(Step::Kill(*machine)));
    for machine in late {
        until(PATIENCE, || world.cluster.newest_record(0).is_some()).await;
        sleep(Duration::from_millis(rng.random_range(0..3_000))).await;
        world.cluster.apply(Step::Start(machine));
    }
}

impl Stage<'_> {
    /// The members of one zone die for good, as far as they are a minority.
    pub(super) async fn lost_zone(&mut self) {
        self.grow_to(self.copies() + 2).await;
        let (world, members) = (self.world, self.members());
        let zone = members
            .iter()
            .filter(|it| world.tenant(**it).config.zone == world.tenant(members[0]).config.zone);
        let most = ((members.len() - 1) / 2).min(members.len() - world.options.replicas);
        zone.take(most).for_each(|machine| drop(world.crash(*machine)));
        self.meanwhile(0..4_000).await;
    }

    /// Two members die together, or stay among themselves until they are cut off. Every key has a copy elsewhere, so none may be lost.
    pub(super) async fn lose_pair(&mut self, stays_alive: bool) {
        self.grow_to(self.copies() + 2).await;
        let (world, pair) = (self.world, self.members()[..2].to_vec());
        for &machine in pair.iter().filter(|_| stays_alive && world.plan.shape.accept_loss) {
            // Their leases then outlast the grace of the others.
            world.fault_begins(&[machine]);
            let mut tenant = world.stop(machine).await;
            (tenant.config.dead_node_grace, tenant.start.accept_loss) = (3 * PATIENCE, false);
            world.start(machine, tenant);
            self.settle().await;
        }
        world.quieten().await;
        world.await_settled_writes().await;
        world.fault_begins(&pair);
        if stays_alive {
            world.journal.begin_fault("pair", &format!("machines {pair:?} are cut off"));
            world.cluster.apply(world.cluster.isolation(&pair));
            pair.iter().for_each(|machine| world.cluster.tenant(*machine).region = None);
            world.settle(false).await;
            // The others have settled, but the pair is still cut off.
            world.state.lock().is_troubled = true;
            self.work([Work::Populate]).await;
            self.clients.work(Work::Calls(50), &pair).await;
        }
        pair.into_iter().for_each(|machine| drop(world.switch_off(machine)));
        (0..self.rng.random_range(0..3)).for_each(|_| _ = self.arrive(None));
        world.settle(false).await;
        world.state.lock().is_quiet = false;
    }

    /// Several nodes join, leave and replace others at the same time. At a random step of the change, some die, restart, are cut off or
    /// accept no connections.
    pub(super) async fn change(&mut self) {
        let (world, mut stayers) = (self.world, self.members());
        let leavers =
            stayers.split_off(stayers.len() - pick(&mut self.rng, &[0, 1, 2, 2, 2]).min(stayers.len() - 2));
        let least = self.copies().saturating_sub(stayers.len()).max(usize::from(leavers.is_empty()));
        let count = least.max(pick(&mut self.rng, &[0, 0, 1, 2]));
        let mut joiners = Vec::new();
        for index in 0..count.max(leavers.len()) {
            let replaced = leavers.get(index).filter(|_| index < count && self.rng.random_ratio(1, 3));
            match leavers.get(index) {
                // Its successor may die before it has replaced it.
                Some(leaver) if replaced.is_some() => world.cluster.tenant(*leaver).role = Role::Any,
                Some(leaver) => world.tell_to_leave(*leaver),
                None => {}
            }
            if index < count {
                joiners.push(self.arrive(replaced.map(|it| world.tenant(*it).id())));
            }
        }
        let victims = self.victims(&stayers, &leavers, &joiners);
        self.await_phase().await;
        match self.rng.random_range(0..8) {
            0..4 => {
                victims.into_iter().for_each(|machine| drop(world.crash(machine)));
                // By now the checks have to know, and the change is not yet given up.
                sleep(EXEMPT).await;
                self.work([Work::Calls(100)]).await;
            }
            4 | 5 => {
                let dead = Vec::from_iter(victims.into_iter().filter_map(|it| Some((it, world.crash(it)?))));
                self.meanwhile(0..12_000).await;
                dead.into_iter().for_each(|(machine, tenant)| world.start(machine, tenant));
            }
            6 => {
                world.silence(&victims, false);
                self.meanwhile(0..18_000).await;
                world.end_silence(&victims);
            }
            _ => {
                let blocked = world.ids(&victims[..victims.len().min(1)]);
                blocked.iter().for_each(|node| world.block_port(node));
                self.meanwhile(0..12_000).await;
                blocked.iter().for_each(|node| world.open_port(node));
            }
        }
    }

    /// One or two nodes, without which every record of the change keeps a majority, and the last one enough members.
    fn victims(&mut self, stayers: &[usize], leavers: &[usize], joiners: &[usize]) -> Vec<usize> {
        let mut all = [stayers, leavers, joiners].concat();
        all.shuffle(&mut self.rng);
        let first = pick(&mut self.rng, &[leavers, leavers, leavers, joiners, joiners, &[]]);
        all.sort_by_key(|machine| !first.contains(machine));
        let (mut victims, most) = (Vec::new(), pick(&mut self.rng, &[1, 2, 2, 2]));
        for machine in all {
            victims.push(machine);
            let left = |nodes: &[usize]| nodes.iter().filter(|it| !victims.contains(it)).count();
            if victims.len() > most.min(left(stayers) - 1) || left(stayers) + left(joiners) < self.copies() {
                victims.pop();
            }
        }
        victims
    }

    /// Waits for a drawn moment of the change that is wished for. Its phases last only milliseconds.
    async fn await_phase(&mut self) {
        if self.rng.random_ratio(1, 5) {
            return self.wait(0..5_000).await;
        }
        let phase = pick(&mut self.rng, &[Phase::WriteBothReadOld, Phase::WriteBothReadNew]);
        let nodes = self.world.cluster.up().into_iter().filter_map(|it| self.world.cluster.node(it));
        let reached = Vec::from_iter(nodes.map(|node| node.local().cluster.subscribe()).map(|mut views| {
            Box::pin(async move {
                _ = views.wait_for(|view| view.record().is_some_and(|it| it.phase() == phase)).await;
            })
        }));
        _ = timeout(PATIENCE, select_all(reached)).await;
        self.world.journal.note(&format!("the change is in phase {}", phase.number()));
        let longest = pick(&mut self.rng, &[0, 0, 0, 5, 30, 300]);
        if longest > 0 {
            self.wait(0..longest).await;
        }
    }

    /// Up to half of the members are cut off or frozen, usually for longer than `dead_node_grace`.
    pub(super) async fn split(&mut self) {
        let (world, mut side) = (self.world, self.members());
        let size = pick(&mut self.rng, &[1, (side.len() - 1) / 2, (side.len() - 1) / 2, side.len() / 2]);
        if self.rng.random() {
            let zone = |machine: &usize| world.tenant(*machine).config.zone;
            let first = zone(&side[0]);
            side.sort_by_key(|machine| zone(machine) != first);
        }
        let rest = side.split_off(size);
        let freezes = self.rng.random_ratio(1, 5);
        world.silence(&side, freezes);
        self.wait(0..4_000).await;
        self.clients.work(Work::Calls(70), &side).await;
        match self.rng.random_range(0..6) {
            0 => _ = self.arrive(None),
            1 if rest.len() >= self.copies() && rest.len() > side.len() => {
                sleep(DETECTION).await;
                world.give_up(world.ids(&side), rest[0]).await;
            }
            2 => {
                let machine = if freezes || self.rng.random() { rest[0] } else { side[0] };
                world.crash(machine).into_iter().for_each(|tenant| world.start(machine, tenant));
            }
            _ => {}
        }
        if let Some(grace) = world.plan.shape.grace
            && self.rng.random_ratio(4, 5)
        {
            sleep(grace.max(CUT_OFF_EARLIEST)).await;
        }
        self.meanwhile(0..8_000).await;
        world.end_silence(&side);
    }

    /// A minority dies. Newcomers may take its places, and one of the dead may return afterwards.
    pub(super) async fn deaths(&mut self) {
        let (world, members, mut dead) = (self.world, self.members(), Vec::new());
        for machine in &members[..(members.len() - 1) / 2] {
            dead.extend(world.crash(*machine).map(|tenant| (*machine, tenant)));
            self.wait(0..2_000).await;
        }
        self.meanwhile(0..14_000).await;
        let (are_too_few, mut successor) = (members.len() - dead.len() < self.copies(), None);
        for (machine, tenant) in dead {
            if are_too_few || self.rng.random() {
                let replaces = self.rng.random_ratio(2, 3);
                successor = Some((self.arrive(replaces.then(|| tenant.id())), machine, tenant));
            }
        }
        // One is repaired after all, and then its successor restarts with the same flags.
        let Some((successor, machine, repaired)) = successor.filter(|_| self.rng.random_ratio(2, 3)) else {
            return;
        };
        self.settle().await;
        world.start(machine, repaired.joining(None));
        self.settle().await;
        if let Some(tenant) = self.stop_if_safe(successor, PATIENCE).await {
            world.start(successor, tenant);
            // A node that wishes for a change waits for the wishes of others.
            sleep(DETECTION).await;
        }
    }

    /// Members stop in turn, each when it reports that this is safe. They may return with an empty disk, or at another address.
    pub(super) async fn restarts(&mut self) {
        let world = self.world;
        for old in self.members().into_iter().take(self.rng.random_range(2..=3)) {
            let Some(mut tenant) = self.stop_if_safe(old, PATIENCE).await else { return };
            let mut machine = old;
            match self.rng.random_range(0..6) {
                0 => (tenant.directory, tenant.is_suspect) = (Arc::default(), true),
                1 if world.plan.shape.names != Names::Addresses => {
                    (machine, tenant.is_suspect) = (self.machine(), true)
                }
                2 if tenant.joins => tenant.config.capacity += 50,
                _ => {}
            }
            self.wait(0..2_000).await;
            world.start(machine, tenant);
            until(PATIENCE, || world.cluster.quorum_problem(machine).is_none()).await;
        }
    }

    /// A member or a gateway restarts about twenty times.
    pub(super) async fn crash_loop(&mut self) {
        let (world, is_member) = (self.world, self.rng.random());
        let machine = if is_member { self.members()[0] } else { self.machine() };
        if !is_member {
            world.start(machine, world.gateway(machine));
        }
        let longest = pick(&mut self.rng, &[300, 1_000]);
        for _ in 0..self.rng.random_range(12..30) {
            let tenant = if is_member { world.crash(machine) } else { Some(world.switch_off(machine)) };
            self.wait(10..100).await;
            tenant.into_iter().for_each(|tenant| world.start(machine, tenant));
            self.wait(50..longest).await;
        }
        // The failure detector takes that long to show what the loop has done to gossip.
        sleep(DETECTION).await;
    }

    /// No node can connect to a certain member or new node, and meanwhile another member stops.
    pub(super) async fn undialable(&mut self) {
        let (world, members) = (self.world, self.members());
        let newcomer = self.rng.random::<bool>().then(|| self.machine());
        let blocked = newcomer.map_or_else(|| world.tenant(members[0]), |machine| world.gateway(machine));
        world.block_port(&blocked.id());
        newcomer.into_iter().for_each(|machine| world.start(machine, blocked.clone().joining(None)));
        sleep(DETECTION).await;
        self.meanwhile(0..4_000).await;
        // One that is stopped all the same leaves keys without a quorum, and the checks have to say so.
        let stopped = match self.stop_if_safe(members[1], Duration::ZERO).await {
            Some(tenant) => tenant,
            None => {
                world.fault_begins(&members[1..2]);
                let tenant = world.stop(members[1]).await;
                sleep(DETECTION).await;
                self.clients.work(Work::Calls(50), &world.cluster.up()).await;
                tenant
            }
        };
        world.open_port(&blocked.id());
        world.start(members[1], stopped);
    }

    /// A member restarts from an old image of its disk.
    pub(super) async fn rollback(&mut self) {
        let (world, machine) = (self.world, self.members()[0]);
        let image = if self.rng.random_ratio(3, 4) {
            world.fault_begins(&[machine]);
            let tenant = world.stop(machine).await;
            let image = tenant.directory.image();
            world.start(machine, tenant);
            image
        } else {
            world.tenant(machine).directory.image()
        };
        if self.rng.random_ratio(1, 4) {
            self.arrive(None);
        }
        self.settle().await;
        self.clients.work(Work::Calls(100), &world.cluster.up()).await;
        self.wait(0..8_000).await;
        let Some(mut tenant) = world.crash(machine) else { return };
        (tenant.directory, tenant.is_suspect) = (image, true);
        self.wait(0..2_000).await;
        world.start(machine, tenant);
        // It may seem ready before it learns of its later starts.
        self.wait(1_000..3_000).await;
    }

    /// Nodes start from copies of the members' disks, at other addresses.
    pub(super) async fn clones(&mut self) {
        let (world, mut originals) = (self.world, self.members());
        let copies = self.copies();
        originals.truncate(pick(&mut self.rng, &[1, copies, copies]));
        // A copy takes the place of an original whose gossip is silent. That costs a memory, and QUORUM survives the loss of only one.
        let may_displace =
            world.options.faults.iter().any(|it| matches!(it, FaultKind::Spikes | FaultKind::GossipCut));
        if may_displace {
            originals.truncate(1);
            world.cluster.tenant(originals[0]).is_suspect = true;
        }
        let machines = Vec::from_iter(originals.iter().map(|_| self.machine()));
        let has_own_seeds = !may_displace && (machines.len() > 1 || self.rng.random());
        for (original, machine) in originals.iter().zip(&machines) {
            let mut clone = Tenant {
                region: None,
                is_suspect: true,
                start: world.gateway(*machine).start,
                ..world.tenant(*original)
            };
            clone.directory = clone.directory.image();
            world.start(*machine, if has_own_seeds { clone.among_strangers(&machines) } else { clone });
        }
        self.wait(200..3_000).await;
        if has_own_seeds {
            self.clients.write_astray(machines[0]).await;
        }
        self.meanwhile(0..4_000).await;
        machines.into_iter().for_each(|machine| drop(world.switch_off(machine)));
        if may_displace {
            // The original learns of it from a refused request or pass, and exits a little later.
            self.meanwhile(0..1_000).await;
            sleep(PATIENCE).await;
        }
    }

    /// A node of a second cluster starts at the address of a dead member. The clusters may use the same names.
    pub(super) async fn neighbours(&mut self) {
        let (world, members) = (self.world, self.members());
        let machines = Vec::from_iter((0..self.copies()).map(|_| self.machine()));
        let names = if self.rng.random() && world.plan.shape.names != Names::Addresses {
            &members
        } else {
            &machines
        };
        for (name, machine) in names.iter().zip(&machines) {
            world.start(*machine, world.gateway(*name).among_strangers(&machines));
        }
        until(PATIENCE, || machines.iter().all(|machine| world.cluster.quorum_problem(*machine).is_none()))
            .await;
        // Only the clients of sessions know which machine is a stranger.
        if !world.has_only_sessions() {
            world.quieten().await;
        }
        let (address, moves) = (members[0], pick(&mut self.rng, &machines));
        let (dead, neighbour) = (world.crash(address).expect("it is a member"), world.switch_off(moves));
        self.wait(0..2_000).await;
        world.start(address, Tenant { is_suspect: true, ..neighbour });
        self.wait(1_000..3_000).await;
        self.clients.write_astray(address).await;
        self.meanwhile(0..3_000).await;
        world.check_apart(&machines, &world.cluster.up());
        world.check_apart(&world.cluster.up(), &machines);
        machines.into_iter().chain([address]).for_each(|machine| drop(world.switch_off(machine)));
        world.start(address, dead);
        world.state.lock().is_quiet = false;
    }

    /// Stops a node once it says that this is safe, perhaps without a snapshot. That may cost neither data nor a request.
    async fn stop_if_safe(&mut self, machine: usize, patience: Duration) -> Option<Tenant> {
        let world = self.world;
        let is_safe = || world.cluster.node(machine).is_some_and(|it| it.info().stop_risk().is_none());
        if !is_safe() && !until(patience, is_safe).await {
            return None;
        }
        let mut promised = world.cluster.up();
        promised.retain(|other| *other != machine && world.cluster.quorum_problem(*other).is_none());
        let tenant = world.stop(machine).await;
        if self.rng.random() {
            tenant.directory.remove_snapshot();
        }
        self.clients.is_promised = true;
        self.clients.work(Work::Calls(100), &promised).await;
        self.clients.is_promised = false;
        Some(tenant)
    }
}
