//! Pure: tells whether a snapshot is taken back a second time, as from an old image of a disk.
//!
//! The node itself cannot know, since its state file has gone back, too. So each start that resumes tells its co-owners.

use shoal_membership::ClusterView;
use shoal_peer::message::NoteResume;
use shoal_proto::types::NodeId;
use std::collections::BTreeMap;

/// The last start that each member has told of, and whether its snapshot was spent.
#[derive(Debug, Default)]
pub(crate) struct Starts(BTreeMap<NodeId, (u64, bool)>);

impl Starts {
    /// Whether the member has run since it wrote the snapshot that it has taken back.
    pub(crate) fn note(
        &mut self,
        view: &ClusterView,
        NoteResume { node, previous, start }: &NoteResume,
    ) -> bool {
        self.0.retain(|node, _| view.record().is_some_and(|record| record.index_of(node).is_some()));
        let last = self.0.entry(node.clone()).or_default();
        if last.0 != *start {
            *last = (*start, last.0 > *previous);
        }
        last.1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::{node_id, view_of};

    #[test]
    fn a_snapshot_is_spent_once_a_later_start_has_told_of_itself() {
        let (mut starts, view) = (Starts::default(), view_of(3, 3, 8));
        let told = [(1, 2), (1, 2), (2, 4), (1, 3), (1, 3), (3, 5)]
            .map(|(previous, start)| starts.note(&view, &NoteResume { node: node_id(1), previous, start }));
        assert_eq!(told, [false, false, false, true, true, false]);
    }
}
