//! The attempts of a request, and what it does between them: it looks for the owners it needs, and says after a while that too few
//! can be asked.

use super::{
    Coordinator, CoordinatorError,
    attempt::{Attempt, Ended},
};
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_proto::types::{Consistency, Key, Vnode};
use std::time::Duration;
use tokio::time::Instant;

/// How long it looks for owners that gossip does not hear either: a link that has healed is there within that.
const MOMENT: Duration = Duration::from_millis(250);
/// The first pause before it looks again; doubled up to [`LONGEST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// The attempts of one request.
pub(super) struct Search<'a> {
    coordinator: &'a Coordinator,
    key: &'a Key,
    level: Consistency,
    pauses: Pauses,
}

/// How long it waits each time. Reads no clock.
struct Pauses {
    began: Instant,
    deadline: Instant,
    next: Duration,
}

impl Pauses {
    fn new(began: Instant, deadline: Instant) -> Self {
        Self { began, deadline, next: FIRST_PAUSE }
    }

    /// How long to wait before it is looked again; `None` when it was long enough: half of the time where gossip hears enough
    /// owners, a moment at most where it does not.
    fn next(&mut self, now: Instant, are_heard: bool) -> Option<Duration> {
        let half = self.deadline.saturating_duration_since(self.began) / 2;
        let patience = if are_heard { half } else { half.min(MOMENT) };
        let pause = self.next;
        self.next = (pause * 2).min(LONGEST_PAUSE);
        (now + pause < self.began + patience).then_some(pause)
    }
}

impl<'a> Search<'a> {
    pub(super) fn new(
        coordinator: &'a Coordinator,
        key: &'a Key,
        level: Consistency,
        deadline: Instant,
    ) -> Self {
        Self { coordinator, key, level, pauses: Pauses::new(Instant::now(), deadline) }
    }

    /// The same for a request that `began` earlier.
    pub(super) fn since(mut self, began: Instant) -> Self {
        self.pauses.began = began;
        self
    }

    /// The next attempt, by what is known now.
    pub(super) fn attempt(&self) -> Result<Attempt<'a>, CoordinatorError> {
        let Pauses { began, deadline, .. } = self.pauses;
        Attempt::new(self.coordinator, self.key, self.level, began, deadline)
    }

    /// Returns once another attempt is to be made. `restarted` names the situation in which a replica knew better.
    ///
    /// # Errors
    /// That of the last attempt, if another one is of no use.
    pub(super) async fn go_on<T>(
        &mut self,
        ended: Ended<T>,
        restarted: &'static str,
    ) -> Result<(), CoordinatorError> {
        match ended {
            Ended::Settled(Ok(_)) => {}
            Ended::Settled(Err(error)) => {
                if !self.may_find_more(&error).await {
                    return Err(error);
                }
            }
            Ended::Stale => {
                sometimes(restarted);
                self.coordinator.metrics.stale_restarts.inc(self.level);
            }
        }
        Ok(())
    }

    /// Whether a request that has ended with `error` is to be tried again, which it is after a pause: too few owners could be
    /// asked, but that one counts as dead, or was out of reach a moment ago, says little of now. They are called meanwhile.
    async fn may_find_more(&mut self, error: &CoordinatorError) -> bool {
        let &CoordinatorError::Unavailable { required, maybe, .. } = error else { return false };
        let Coordinator { cluster, replicas, .. } = self.coordinator;
        let view = cluster.view();
        let Some(vnode) = view.vnode_of(self.key.as_bytes()) else { return false };
        let Some(pause) = self.pauses.next(Instant::now(), are_heard(&view, vnode, required)) else {
            return false;
        };
        // What owners may have been sent already is more than the request needs.
        if maybe && !self.coordinator.may_add() {
            return false;
        }
        sometimes("owners looked for again");
        for owner in view.holders(vnode).iter().filter(|owner| !replicas.can_ask(&view, **owner)) {
            replicas.peers.call(&view.member(*owner).node_id);
        }
        tokio::time::sleep(pause).await;
        true
    }
}

/// Whether gossip hears of so many owners of a vnode, whatever our own calls have come to.
fn are_heard(view: &ClusterView, vnode: Vnode, required: usize) -> bool {
    let is_heard = |owner: &&u16| {
        let node = &view.member(**owner).node_id;
        node == view.me() || view.nodes().get(node).is_some_and(|node| node.live)
    };
    view.owners(vnode).iter().filter(is_heard).count() >= required
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{cluster_of, node_id};

    /// For how long a request of one second goes on looking, and how often it looks.
    fn looked(time: Duration, are_heard: bool) -> (Duration, usize) {
        let began = Instant::now();
        let mut pauses = Pauses::new(began, began + time);
        let (mut now, mut times) = (began, 0);
        while let Some(pause) = pauses.next(now, are_heard) {
            now += pause;
            times += 1;
        }
        (now - began, times)
    }

    #[test]
    fn owners_that_are_heard_of_are_looked_for_longer_and_nobody_without_end() {
        let ms = Duration::from_millis;
        assert_eq!(looked(ms(1_000), true), (ms(450), 7));
        assert_eq!(looked(ms(1_000), false), (ms(150), 4));
        assert_eq!(looked(ms(100), true), looked(ms(100), false));
        assert_eq!(looked(ms(0), true), (ms(0), 0));
    }

    #[test]
    fn what_our_own_calls_have_come_to_does_not_count() {
        let cluster = cluster_of(3, 3, 1);
        let are_heard = |required| are_heard(&cluster.view(), Vnode(0), required);
        cluster.observe_reachable(&node_id(1), false);
        cluster.observe_reachable(&node_id(2), false);
        assert!(are_heard(3));
        let mut nodes: Vec<_> = cluster.view().nodes().values().cloned().collect();
        nodes.iter_mut().for_each(|node| node.live = node.node_id != node_id(2));
        cluster.observe_nodes(nodes);
        assert!(are_heard(2) && !are_heard(3));
    }
}
