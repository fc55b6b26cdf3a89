//! The faults and scripts that only runs with atomic operations have.

use super::{Nemesis, RECOVERY, gap};
use crate::{
    cluster::set_hook,
    content::KeyId,
    fault::{FaultKind, Quirk, Step},
    history::FIRST_SCRIPTED,
    plan::Load,
    scripts::atomic::{ACCEPTS, COMMITS, DECISIONS, FORWARDS, GUESSES, Move, PREPARES, VERDICTS},
    workload::{atomic, transfers},
};
use futures::future::join_all;
use rand::RngExt;
use shoal_membership::hooks;
use std::time::Duration;
use tokio::time::sleep;

/// The mean time for which messages of rounds get lost.
const LOSS: Duration = Duration::from_millis(500);
/// Where they get lost. A place that stands twice is drawn twice as often.
const PLACES: [&str; 8] = [ACCEPTS, ACCEPTS, DECISIONS, FORWARDS, PREPARES, GUESSES, VERDICTS, VERDICTS];

impl Nemesis {
    /// Has owners lose single messages of rounds, beside all other faults. That leaves edits undecided and makes leaders compete.
    /// It happens once at the start, and again and again in runs with data cuts.
    pub(super) async fn disturb_rounds(self) {
        const LANE: &str = "rounds";
        let mut rng = self.world.options.stream(LANE);
        while !self.is_done(LANE) {
            let key = KeyId(rng.random_range(0..self.world.options.keys));
            let mut nodes = self.world.cluster.nodes_around(key, &mut rng);
            nodes.truncate(rng.random_range(1..=self.world.options.replicas));
            let place = match PLACES[rng.random_range(0..PLACES.len())] {
                VERDICTS if self.world.plan.has(Load::Transfers) => COMMITS,
                place => place,
            };
            let (percent, lasts) = (rng.random_range(30..=100), gap(&mut rng, LOSS));
            if self.admits(LANE).await {
                let world = self.world.clone();
                let _beside_others = world.stage.read().await;
                let incident = world.journal.begin_incident(FaultKind::DataCut, &nodes);
                world.journal.note(&format!("{place} at nodes {nodes:?}, {percent} %"));
                nodes.iter().for_each(|node| self.set(*node, place, Some(hooks::Quirk::Percent(percent))));
                self.unless_stopped(sleep(lasts)).await;
                nodes.iter().for_each(|node| self.set(*node, place, None));
                world.journal.undo_incident(incident);
                // A round waits for a lost message until its deadline.
                let to = self.world.journal.now().plus(self.world.options.request_timeout);
                world.journal.end_incident(incident, to);
            }
            if !self.world.options.faults.contains(&FaultKind::DataCut) {
                return;
            }
            self.unless_stopped(sleep(gap(&mut rng, self.world.options.fault_gap))).await;
        }
    }

    /// Makes the moves of a script.
    pub(super) async fn play(self, moves: Vec<Move>) {
        let (world, cluster) = (&self.world, &self.world.cluster);
        // Nodes agree on the leader once gossip tells each that all others live.
        sleep(self.world.options.gossip_interval * 8).await;
        let owners = cluster.owners_of(&KeyId(0).to_key());
        let mut calls = Vec::new();
        for (client, next) in (FIRST_SCRIPTED..).zip(moves) {
            match next {
                Move::Begin(via, request) => calls.push(atomic::begin(world, client, owners[via], request)),
                Move::CountAll(via) => calls.push(atomic::count_all(world, client, owners[via])),
                Move::Call(via, call) => calls.push(transfers::begin(world, client, owners[via], call)),
                Move::AwaitLast => drop(join_all(calls.pop()).await),
                Move::Wait(millis) => sleep(Duration::from_millis(millis)).await,
                Move::Lose(owner, place) => self.set(owners[owner], place, Some(hooks::Quirk::Percent(100))),
                Move::Behave(owner, place) => self.set(owners[owner], place, None),
                Move::Apply(step) => self.cluster.apply(step(&owners)).await,
                Move::AwaitReady => _ = cluster.await_ready(RECOVERY).await,
            }
        }
        join_all(calls).await;
    }

    /// A node that is to die as a coordinator may die as a leader, too.
    pub(super) fn extend_to_leaders(&self, step: Step) {
        const PLACE: &str = "decided, not answered";
        match step {
            Step::Misbehave { node, quirk: Quirk::DieAfterHint | Quirk::DieAfterRepair, .. } => {
                self.set(node, PLACE, Some(hooks::Quirk::Crash));
            }
            Step::Behave { node, .. } => self.set(node, PLACE, None),
            _ => {}
        }
    }

    fn set(&self, node: usize, place: &'static str, how: Option<hooks::Quirk>) {
        set_hook(place, &self.world.cluster.id(node), how);
    }
}
