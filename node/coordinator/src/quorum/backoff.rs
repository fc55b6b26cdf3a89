//! What a request does when too few owners can be asked: it calls them, and tries again for a while.
//!
//! That while counts from the start of the outage, so only the first requests wait.

use crate::{Coordinator, CoordinatorError};
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_proto::types::Vnode;
use std::time::Duration;

/// How long it looks for owners that gossip does not hear either: a link that has healed is there within that.
const MOMENT: Duration = Duration::from_millis(250);
/// The first pause before it looks again; doubled up to [`LONGEST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(10);
pub(super) const LONGEST_PAUSE: Duration = Duration::from_millis(100);

impl Coordinator {
    /// The pause after which a request that has ended with `error` tries again, if it does: that an owner was out of reach a moment
    /// ago says little of now. The request has `paused` so often, and used `elapsed` of its `timeout`.
    pub(crate) fn backoff(
        &self,
        vnode: Vnode,
        error: &CoordinatorError,
        paused: u8,
        (elapsed, timeout): (Duration, Duration),
    ) -> Option<Duration> {
        let &CoordinatorError::Unavailable { required, maybe, .. } = error else { return None };
        let view = self.cluster.view();
        let waited =
            elapsed.max(self.replicas.peers.outage(&view, view.owners(vnode).iter().copied(), required));
        self.call_owners(vnode);
        let pause = pause(paused, waited, timeout, are_heard(&view, vnode, required))?;
        // What owners may have been sent already is more than the request needs.
        if maybe && !self.may_add() {
            return None;
        }
        sometimes("owners looked for again");
        Some(pause)
    }

    /// Dials the owners that cannot be asked.
    pub(crate) fn call_owners(&self, vnode: Vnode) {
        let (view, replicas) = (self.cluster.view(), &self.replicas);
        for owner in view.holders(vnode).iter().filter(|owner| !replicas.can_ask(&view, **owner)) {
            replicas.peers.call(&view.member(*owner).node_id);
        }
    }
}

/// `None` when it was long enough: half of the time where gossip hears enough owners, a moment at most where it does not.
fn pause(paused: u8, elapsed: Duration, timeout: Duration, are_heard: bool) -> Option<Duration> {
    let longest = if are_heard { timeout / 2 } else { MOMENT.min(timeout / 2) };
    let pause = LONGEST_PAUSE.min(FIRST_PAUSE * (1 << paused.min(8)));
    (elapsed + pause < longest).then_some(pause)
}

/// Whether gossip hears of so many owners of a vnode, whatever our own calls have come to.
fn are_heard(view: &ClusterView, vnode: Vnode, required: usize) -> bool {
    let is_heard = |owner: &&u16| {
        let node = &view.member(**owner).node_id;
        node == view.me() || view.is_gossiping(node)
    };
    view.owners(vnode).iter().filter(is_heard).count() >= required
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::{cluster_of, node_id};

    /// For how long a request goes on looking, and how often it looks.
    fn looked(timeout: Duration, are_heard: bool) -> (Duration, u8) {
        let (mut elapsed, mut times) = (Duration::ZERO, 0);
        while let Some(pause) = pause(times, elapsed, timeout, are_heard) {
            elapsed += pause;
            times += 1;
        }
        (elapsed, times)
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
