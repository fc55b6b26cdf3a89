//! The steps by which machines come and go. The cluster has to follow by itself.

use super::{Clients, LIMIT, Step, THINK, Work, World};
use crate::{cluster::until, fault, invariants::Violation};
use madsim::runtime::Handle;
use std::{collections::BTreeSet, sync::atomic::Ordering};
use tokio::time::sleep;

impl World {
    pub(super) async fn change_fleet(&self, step: Step, clients: &mut Clients) -> Result<(), Violation> {
        match step {
            Step::Arrive(node) | Step::Depart(node) => self.wish(node, step == Step::Arrive(node)),
            Step::Die(node) => {
                self.journal.begin_fault("for good", &format!("node {node} is dead"));
                self.lose(node);
                self.cluster.apply(fault::Step::Kill(node));
            }
            Step::Split(pair) => {
                self.journal.begin_fault("for good", &format!("nodes {pair:?} are cut off"));
                pair.into_iter().for_each(|node| self.lose(node));
                for (one, other) in
                    pair.into_iter().flat_map(|one| self.nodes().map(move |other| (one, other)))
                {
                    self.cluster.apply(fault::Step::Cut { from: one, to: other });
                    self.cluster.apply(fault::Step::Cut { from: other, to: one });
                }
            }
            Step::CallOn(pair) => clients.work(Work::Calls(50), &pair).await,
            Step::Quiet => {
                self.is_quiet.store(true, Ordering::Relaxed);
                self.may_give_up.store(true, Ordering::Relaxed);
            }
            _ => self.heal().await?,
        }
        Ok(())
    }

    /// As `--join` does, or a pod that is scaled away.
    fn wish(&self, node: usize, joins: bool) {
        self.journal.note(&format!("node {node} wishes to {}", if joins { "join" } else { "leave" }));
        let mut members = self.members.lock();
        _ = if joins { members.insert(node) } else { members.remove(&node) };
        let (machine, running) = self.cluster.machine(node);
        let coordinator = running.expect("it has not died").coordinator().clone();
        Handle::current().get_node(machine).expect("it was created").spawn(async move {
            let members = &coordinator.operations().members;
            if joins {
                return members.join(None).await;
            }
            while members.leave(LIMIT).await.is_err() {
                sleep(THINK).await;
            }
        });
    }

    fn lose(&self, node: usize) {
        self.members.lock().remove(&node);
        self.gone.lock().insert(node);
    }

    async fn heal(&self) -> Result<(), Violation> {
        let wanted =
            BTreeSet::from_iter(self.members.lock().iter().map(|node| self.cluster.name(*node).to_owned()));
        let members = || {
            let nodes = self.status().into_iter().flat_map(|status| status.nodes);
            BTreeSet::from_iter(nodes.filter(|it| it.member).map(|it| it.info.node_id.to_string()))
        };
        let lacks_copies =
            || self.status().is_some_and(|it| (it.replicas as usize) < self.plan.options.replicas);
        if lacks_copies() {
            return Err(Violation::new("healing", "keys have fewer copies, and nobody has asked for that"));
        }
        if !until(LIMIT, || members() == wanted && self.is_whole()).await {
            let (members, unready) = (members(), self.unready());
            let what = format!(
                "after {LIMIT:?} the members are {members:?} instead of {wanted:?}; {unready:?} are not ready"
            );
            return Err(Violation::new("healing", what));
        }
        self.is_quiet.store(false, Ordering::Relaxed);
        Ok(())
    }
}
