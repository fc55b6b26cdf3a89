//! The episodes. Each draws its details for the members that there are, leaves a majority of them alive, and undoes its faults.

use super::{World, machines::Tenant};
use crate::{
    churn::{
        clients::Clients,
        honesty::DETECTION,
        plan::{COPIES, Episode, Names},
        progress::Role,
    },
    cluster::until,
    full::plan::pick,
};
use futures::future::select_all;
use rand::{RngExt as _, rngs::StdRng, seq::SliceRandom as _};
use shoal_proto::types::{NodeId, Phase};
use std::{ops::Range, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// How long an episode waits for something that a fault may prevent.
const PATIENCE: Duration = Duration::from_secs(20);
/// Nobody is cut off sooner, however short the grace.
const CUT_OFF_EARLIEST: Duration = Duration::from_secs(10);

/// What an episode acts with.
pub(super) struct Stage<'a> {
    world: &'a World,
    pub(super) clients: Clients<'a>,
    rng: StdRng,
    /// The machines that no node has had.
    unused: Range<usize>,
}

impl<'a> Stage<'a> {
    pub(super) fn new(world: &'a World, keys: usize) -> Self {
        let (clients, rng) = (Clients::new(world, "planned", keys), world.plan.options.stream("episodes"));
        Self { world, clients, rng, unused: world.plan.founders..world.cluster.size() }
    }

    /// Starts the first members, some of them after the founding.
    pub(super) async fn found(&mut self) {
        let (world, plan) = (self.world, &self.world.plan);
        let start = |machine: &usize| {
            let founder = Tenant { role: Role::Member, ..world.gateway(*machine) };
            world.start(*machine, if plan.founders_join { founder.joining(None) } else { founder });
        };
        let mut founders = Vec::from_iter(0..plan.founders);
        founders.shuffle(&mut self.rng);
        let (late, punctual) = founders.split_at(plan.late);
        punctual.iter().for_each(start);
        for machine in late {
            until(PATIENCE, || world.newest_record().is_some()).await;
            self.wait(0..3_000).await;
            if !plan.is_idle {
                self.clients.populate().await;
            }
            start(machine);
        }
    }

    /// Makes the episode of this number draw the same, whether or not an earlier one was left out.
    pub(super) fn begin_episode(&mut self, number: usize) {
        self.clients.begin_episode(number);
        if number > 1 {
            self.rng = self.world.plan.options.stream(&format!("episode {number}"));
        }
    }

    pub(super) async fn play(&mut self, episode: Episode) {
        self.world.journal.note(&format!("episode: {episode:?}"));
        self.clients.populate().await;
        match episode {
            Episode::Change => self.change().await,
            Episode::Split => self.split().await,
            Episode::Deaths => self.deaths().await,
            Episode::Restarts => self.restarts().await,
            Episode::CrashLoop => self.crash_loop().await,
            Episode::Undialable => self.undialable().await,
            Episode::Rollback => self.rollback().await,
            Episode::Clones => self.clones().await,
            Episode::Neighbours => self.neighbours().await,
        }
    }

    pub(super) async fn settle(&mut self) {
        self.world.settle(self.rng.random_ratio(1, 4)).await;
    }

    async fn change(&mut self) {
        let (world, mut stayers) = (self.world, self.members());
        let leavers =
            stayers.split_off(stayers.len() - pick(&mut self.rng, &[0, 1, 2, 2, 2]).min(stayers.len() - 2));
        let least = COPIES.saturating_sub(stayers.len()).max(usize::from(leavers.is_empty()));
        let count = least.max(pick(&mut self.rng, &[0, 0, 1, 2]));
        let mut joiners = Vec::new();
        for index in 0..count.max(leavers.len()) {
            let replaced = leavers.get(index).filter(|_| index < count && self.rng.random_ratio(1, 3));
            match leavers.get(index) {
                Some(leaver) if replaced.is_some() => world.release(*leaver),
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
            0..4 => victims.into_iter().for_each(|machine| drop(world.crash(machine))),
            4 | 5 => {
                let dead = Vec::from_iter(victims.into_iter().filter_map(|it| Some((it, world.crash(it)?))));
                self.meanwhile(0..12_000).await;
                dead.into_iter().for_each(|(machine, tenant)| world.start(machine, tenant));
            }
            6 => {
                world.cut_off(&victims);
                self.meanwhile(0..18_000).await;
                world.reconnect(&victims);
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
        let first = pick(&mut self.rng, &[leavers, leavers, leavers, joiners, &[], &[]]);
        all.sort_by_key(|machine| !first.contains(machine));
        let (mut victims, most) = (Vec::new(), pick(&mut self.rng, &[1, 2, 2, 2]));
        for machine in all {
            victims.push(machine);
            let left = |nodes: &[usize]| nodes.iter().filter(|it| !victims.contains(it)).count();
            if victims.len() > most.min(left(stayers) - 1) || left(stayers) + left(joiners) < COPIES {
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
        let nodes = self.world.running().into_iter().filter_map(|it| self.world.cluster.machine(it).1);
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

    async fn split(&mut self) {
        let (world, mut side) = (self.world, self.members());
        let size = pick(&mut self.rng, &[1, (side.len() - 1) / 2, (side.len() - 1) / 2, side.len() / 2]);
        if self.rng.random() {
            let zone = |machine: &usize| world.tenant(*machine).installation.config.zone;
            let first = zone(&side[0]);
            side.sort_by_key(|machine| zone(machine) != first);
        }
        let rest = side.split_off(size);
        let freezes = self.rng.random_ratio(1, 5);
        if freezes {
            world.freeze(&side)
        } else {
            world.cut_off(&side)
        }
        self.wait(0..4_000).await;
        self.clients.work(70, &side).await;
        match self.rng.random_range(0..6) {
            0 => _ = self.arrive(None),
            1 if rest.len() >= COPIES && rest.len() > side.len() => {
                sleep(DETECTION).await;
                world.give_up(world.ids(&side), rest[0]).await;
            }
            2 => {
                let machine = if freezes || self.rng.random() { rest[0] } else { side[0] };
                world.crash(machine).into_iter().for_each(|tenant| world.start(machine, tenant));
            }
            _ => {}
        }
        if !world.plan.is_patient() && self.rng.random_ratio(4, 5) {
            sleep(world.plan.grace.max(CUT_OFF_EARLIEST)).await;
        }
        self.meanwhile(0..8_000).await;
        if freezes { world.thaw(&side) } else { world.reconnect(&side) }
    }

    async fn deaths(&mut self) {
        let (world, members, mut dead) = (self.world, self.members(), Vec::new());
        for machine in &members[..(members.len() - 1) / 2] {
            dead.extend(world.crash(*machine).map(|tenant| (*machine, tenant)));
            self.wait(0..2_000).await;
        }
        self.meanwhile(0..8_000).await;
        let (are_too_few, mut successor) = (members.len() - dead.len() < COPIES, None);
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

    async fn restarts(&mut self) {
        let world = self.world;
        for old in self.members().into_iter().take(self.rng.random_range(2..=3)) {
            let Some(mut tenant) = self.stop_if_safe(old, PATIENCE).await else { return };
            let mut machine = old;
            match self.rng.random_range(0..6) {
                0 => (tenant.installation.directory, tenant.is_suspect) = (Arc::default(), true),
                1 if world.plan.names != Names::Addresses => {
                    (machine, tenant.is_suspect) = (self.machine(), true)
                }
                2 if tenant.joins() => tenant.installation.config.capacity += 50,
                _ => {}
            }
            self.wait(0..2_000).await;
            world.start(machine, tenant);
            until(PATIENCE, || world.quorum_problem(machine).is_none()).await;
        }
    }

    async fn crash_loop(&mut self) {
        let (world, is_member) = (self.world, self.rng.random());
        let machine = if is_member { self.members()[0] } else { self.machine() };
        if !is_member {
            world.start(machine, world.gateway(machine));
        }
        let longest = pick(&mut self.rng, &[300, 1_000]);
        for _ in 0..self.rng.random_range(12..30) {
            let tenant = if is_member { world.crash(machine) } else { world.switch_off(machine) };
            self.wait(10..100).await;
            tenant.into_iter().for_each(|tenant| world.start(machine, tenant));
            self.wait(50..longest).await;
        }
        // The failure detector takes that long to show what the loop has done to gossip.
        sleep(DETECTION).await;
    }

    async fn undialable(&mut self) {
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
                world.fault_begins();
                let tenant = world.stop(members[1]).await;
                sleep(DETECTION).await;
                self.clients.work(50, &world.running()).await;
                tenant
            }
        };
        world.open_port(&blocked.id());
        world.start(members[1], stopped);
    }

    async fn rollback(&mut self) {
        let (world, machine) = (self.world, self.members()[0]);
        let image = if self.rng.random_ratio(3, 4) {
            world.fault_begins();
            let tenant = world.stop(machine).await;
            let image = tenant.installation.directory.image();
            world.start(machine, tenant);
            image
        } else {
            world.tenant(machine).installation.directory.image()
        };
        if self.rng.random_ratio(1, 4) {
            self.arrive(None);
        }
        self.settle().await;
        self.clients.work(100, &world.running()).await;
        self.wait(0..8_000).await;
        let Some(mut tenant) = world.crash(machine) else { return };
        (tenant.installation.directory, tenant.is_suspect) = (image, true);
        self.wait(0..2_000).await;
        world.start(machine, tenant);
        // It may seem ready before it learns of its later starts.
        self.wait(1_000..3_000).await;
    }

    async fn clones(&mut self) {
        let (world, mut originals) = (self.world, self.members());
        originals.truncate(pick(&mut self.rng, &[1, COPIES, COPIES]));
        let machines = Vec::from_iter(originals.iter().map(|_| self.machine()));
        let has_own_seeds = machines.len() > 1 || self.rng.random();
        for (original, machine) in originals.iter().zip(&machines) {
            let mut clone = Tenant { is_stranger: true, is_suspect: true, ..world.tenant(*original) };
            clone.installation.directory = clone.installation.directory.image();
            world.start(*machine, if has_own_seeds { clone.among_strangers(&machines) } else { clone });
        }
        self.wait(200..3_000).await;
        if has_own_seeds {
            self.clients.write_astray(machines[0]).await;
        }
        self.meanwhile(0..4_000).await;
        machines.into_iter().for_each(|machine| drop(world.switch_off(machine)));
    }

    async fn neighbours(&mut self) {
        let (world, members) = (self.world, self.members());
        let machines = Vec::from_iter((0..COPIES).map(|_| self.machine()));
        let names = if self.rng.random() { &members } else { &machines };
        for (name, machine) in names.iter().zip(&machines) {
            world.start(*machine, world.gateway(*name).among_strangers(&machines));
        }
        until(PATIENCE, || machines.iter().all(|machine| world.quorum_problem(*machine).is_none())).await;
        let (address, moves) = (members[0], pick(&mut self.rng, &machines));
        let (Some(dead), Some(neighbour)) = (world.crash(address), world.switch_off(moves)) else { return };
        self.wait(0..2_000).await;
        world.start(address, Tenant { is_suspect: true, ..neighbour });
        self.wait(1_000..3_000).await;
        self.clients.write_astray(address).await;
        self.meanwhile(0..3_000).await;
        world.check_apart(&machines);
        machines.into_iter().chain([address]).for_each(|machine| drop(world.switch_off(machine)));
        world.start(address, dead);
    }

    /// Stops a node once it says that this is safe, perhaps without a snapshot. That may cost neither data nor a request.
    async fn stop_if_safe(&mut self, machine: usize, patience: Duration) -> Option<Tenant> {
        let world = self.world;
        let is_safe = || world.cluster.machine(machine).1.is_some_and(|it| it.info().stop_risk().is_none());
        if !is_safe() && !until(patience, is_safe).await {
            return None;
        }
        let mut promised = world.running();
        promised.retain(|other| *other != machine && world.quorum_problem(*other).is_none());
        let tenant = world.stop(machine).await;
        if self.rng.random() {
            tenant.installation.directory.remove_snapshot();
        }
        self.clients.work_as_promised(&promised).await;
        Some(tenant)
    }

    /// The machines of the members, in random order.
    fn members(&mut self) -> Vec<usize> {
        let (record, mut members) = (self.world.newest_record(), self.world.ours());
        let is_member = |id| record.as_ref().is_some_and(|record| record.index_of(&id).is_some());
        members.retain(|machine| is_member(self.world.tenant(*machine).id()));
        members.shuffle(&mut self.rng);
        members
    }

    fn machine(&mut self) -> usize {
        self.unused.next().expect("there are machines for any two episodes")
    }

    /// Starts a node with `--join`, or with `--replace`.
    fn arrive(&mut self, replaces: Option<NodeId>) -> usize {
        let machine = self.machine();
        self.world.start(machine, self.world.gateway(machine).joining(replaces));
        machine
    }

    async fn wait(&mut self, millis: Range<u64>) {
        sleep(Duration::from_millis(self.rng.random_range(millis))).await;
    }

    async fn meanwhile(&mut self, millis: Range<u64>) {
        self.wait(millis).await;
        self.clients.work(30, &self.world.running()).await;
    }
}
