//! Pure: keeps a member that has just started from being ready until the others have dialled it.
//!
//! It may have a new address, which reaches them one after the other. A member that has dialled it would call itself safe to stop,
//! and leave one that has not without a quorum.

use shoal_membership::ClusterView;
use shoal_proto::types::NodeId;
use std::time::Duration;

/// A member that takes longer may be behind a firewall. The checks learn of that from its complaints.
const PATIENCE: Duration = Duration::from_secs(5);

#[derive(Debug, Default, Clone, Copy)]
pub(super) enum DialBack {
    #[default]
    Unbegun,
    Until(Duration),
    Over,
}

impl DialBack {
    /// A member for which a node that has its data still waits at `now`, which counts from its start.
    /// `may_call` says whether a member may run, and has no stream to it.
    pub(super) fn awaited(
        &mut self,
        view: &ClusterView,
        may_call: impl Fn(&NodeId) -> bool,
        now: Duration,
    ) -> Option<NodeId> {
        let deadline = match *self {
            Self::Unbegun => now + PATIENCE,
            Self::Until(deadline) => deadline,
            Self::Over => return None,
        };
        let mut others = view.members().iter().map(|it| &it.node_id).filter(|it| *it != view.me());
        let awaited = others.find(|it| may_call(it)).filter(|_| view.my_index().is_some() && now < deadline);
        *self = if awaited.is_some() { Self::Until(deadline) } else { Self::Over };
        awaited.cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::{cluster_of, node_id};

    #[test]
    fn a_member_waits_once_until_the_others_have_dialled_it_or_its_patience_ends() {
        let view = cluster_of(3, 3, 8).view();
        let outcomes = |looks: [(usize, Duration); 3]| {
            let mut wait = DialBack::default();
            looks.map(|(awaited, after)| wait.awaited(&view, |it| *it == node_id(awaited), after))
        };
        let (now, soon, last) = (Duration::ZERO, PATIENCE / 2, Some(node_id(2)));
        assert_eq!(outcomes([(2, now), (2, soon), (2, PATIENCE)]), [last.clone(), last.clone(), None]);
        // Node 0 is this one.
        assert_eq!(outcomes([(2, now), (0, soon), (1, soon)]), [last, None, None]);
    }
}
