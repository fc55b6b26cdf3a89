//! Begins the changes that nobody asks for: others take the place of dead members, and once all are back, shares are evened out.

use super::{Obstacle, OutOfReach, Planner, RingEditor, Wishes, ask_voters, healing, lease, plan, turn};
use shoal_membership::{
    ClusterView, LogGate,
    hooks::sometimes,
    ring::change::{self, ChangeError},
};
use shoal_node_base::limits;
use shoal_peer::message::{Absent, GetBequest};
use shoal_proto::types::{NodeId, RingRecord};
use std::{convert::Infallible, time::Duration};
use tokio::time::Instant;

/// How often it looks for something to do.
const LOOK: Duration = Duration::from_secs(1);
/// How long it may take to ask the members and have them agree.
const AGREEMENT: Duration = Duration::from_secs(8);
/// For so long all members must have been ready under one record before their shares are evened out.
const CALM: Duration = Duration::from_secs(10);

/// The driver of automatic changes.
pub(super) struct Healer<'a> {
    editor: &'a RingEditor,
    planner: &'a Planner,
    /// It may cut off members that hold the only copies of acknowledged writes.
    accepts_loss: bool,
    complaints: LogGate,
}

impl<'a> Healer<'a> {
    pub(super) fn new(editor: &'a RingEditor, planner: &'a Planner, accepts_loss: bool) -> Self {
        Self { editor, planner, accepts_loss, complaints: LogGate::new(limits::LOGGED_AGAIN) }
    }

    pub(super) async fn run(mut self) -> Infallible {
        let local = &self.planner.replicas.local;
        // The record under which all have been ready, and the last time at which nothing was left to do about the dead.
        let (mut calm, mut idle) = ((None, Instant::now()), Instant::now());
        loop {
            self.planner.replicas.peers.cores.ticks.next(LOOK).await;
            let (view, now) = (local.cluster.view(), Instant::now());
            let whole = view.record().filter(|_| is_whole(&view)).map(|record| record.number());
            if whole.is_none() || whole != calm.0 {
                calm = (whole, now);
            }
            let severest = local.vnodes.standing.lock().absentees.verdicts.values().max().copied();
            let has_dead = severest >= Some(Absent::Removable);
            if !has_dead {
                idle = now;
            }
            // Only members act: gateways have no turn.
            if view.my_index().is_none() {
                continue;
            }
            if has_dead && now - idle > turn(&view) && !is_progressing(&view) {
                idle = now;
                self.change(self.planner.wishes(None).await).await;
            } else if now - calm.1 > CALM + turn(&view) {
                calm.1 = now;
                if !self.would_lose_cold_keys(&view).await {
                    self.change(Wishes { rebalances: true, ..Wishes::default() }).await;
                }
            }
        }
    }

    /// Whether shares are uneven in a full cache, and a member may run 0.1.5, which hands over no cold keys. That release ignores
    /// capacity in placing homes, so each upgrade would otherwise move them halfway through.
    async fn would_lose_cold_keys(&self, view: &ClusterView) -> bool {
        let replicas = &self.planner.replicas;
        match view.record().filter(|it| replicas.local.cluster_evicts() && change::is_lopsided(it)) {
            Some(record) => {
                ask_voters(replicas, record, GetBequest { change: 0 }, LOOK).await.iter().any(Result::is_err)
            }
            None => false,
        }
    }

    /// Begins the change that fulfils `wishes`, unless another one is under way.
    async fn change(&mut self, mut wishes: Wishes) {
        let (replicas, deadline) = (&self.planner.replicas, Instant::now() + AGREEMENT);
        let view = replicas.local.cluster.view();
        let Some(before) = view.record() else { return };
        let cut_off =
            healing::to_cut_off(before, &self.planner.living(&view), &wishes).filter(|_| self.accepts_loss);
        wishes.accepts_loss = cut_off.is_some();
        let situation = self.planner.situation(&wishes).await;
        // A member without a lease serves only ONE, so it keeps its lease unless there is a plan.
        if let Some(members) = cut_off.filter(|_| matches!(plan(before, &wishes, &situation), Ok(Some(_)))) {
            wishes.accepts_loss = lease::revoke(replicas, before, members, AGREEMENT).await;
        }
        let dead = wishes.leaving.difference(&situation.living).map(NodeId::as_str);
        let nodes = Vec::from_iter(dead).join(", ");
        // The living begin their own changes.
        if nodes.is_empty() && !wishes.rebalances {
            return;
        }
        let next = match plan(before, &wishes, &situation) {
            Ok(Some(next)) => next,
            Ok(None) | Err(Obstacle::Change(ChangeError::UnderWay)) => return,
            Err(Obstacle::OutOfReach(wait)) => return self.ask_operator(&wait),
            Err(obstacle) => return self.complain(&obstacle),
        };
        let step = |record: &RingRecord| (record.number() == before.number()).then(|| next.clone());
        match self.editor.edit(step, deadline).await {
            Ok(chosen) if *chosen != next => {}
            Ok(_) if wishes.rebalances => {
                tracing::info!("the shares of the members or their zones are uneven: vnodes move")
            }
            Ok(_) if next.handover().is_some() => {
                tracing::warn!(nodes, "members were dead for too long: others take their place")
            }
            Ok(_) => {
                sometimes("dead members cut off");
                tracing::error!(
                    nodes,
                    "members were dead for too long and are cut off: writes that only they held are lost"
                );
            }
            Err(error) => self.complain(&error),
        }
    }

    fn ask_operator(&mut self, wait: &OutOfReach) {
        if self.complaints.pass(Instant::now()).is_some() {
            tracing::error!("members are down for too long, and cannot be removed: {wait}");
        }
    }

    /// Once and then seldom, for it is tried again and again.
    fn complain(&mut self, error: &dyn std::error::Error) {
        if let Some(held_back) = self.complaints.pass(Instant::now()) {
            tracing::warn!(%error, held_back, "the members cannot be changed yet");
        }
    }
}

/// Pure: whether a change is under way that can come to its end.
fn is_progressing(view: &ClusterView) -> bool {
    view.record().is_some_and(|it| it.handover().is_some() && change::out_of_reach(it, &view.living()) == 0)
}

/// Pure: whether all members are up and ready.
fn is_whole(view: &ClusterView) -> bool {
    (0..).zip(view.members()).all(|(member, it)| it.live && view.is_ready(member))
}
