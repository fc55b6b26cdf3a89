//! Knows which peers run an older release, also while they are down and after this node has restarted.

use super::Peers;
use crate::replica::handshake::PROTOCOL_OF_EDITS;
use shoal_peer::handshake::PROTOCOL_OF_APPLICATIONS;
use shoal_proto::types::NodeId;
use std::{collections::BTreeSet, sync::atomic::Ordering::Relaxed};

impl Peers {
    /// A peer that ran a release without atomic operations when this node last knew of it.
    #[must_use]
    pub fn without_edits(&self) -> Option<NodeId> {
        let peers = self.peers.read();
        let mut peers = peers.iter().map(|(node, peer)| (node, peer.lanes.operations.protocol()));
        let older =
            peers.find(|(node, protocol)| lacks_edits(*protocol, || self.older.lock().contains(node)));
        older.map(|(node, _)| node.clone())
    }

    /// Refuses atomic operations, with the reason, while a member would misread their results.
    pub(crate) fn allow_edits(&self) -> Result<(), String> {
        self.without_edits().map_or(Ok(()), |node| {
            Err(format!(
                "atomic operations begin when every member is upgraded; {node} runs an older release"
            ))
        })
    }

    /// A peer that ran a release before [`PROTOCOL_OF_APPLICATIONS`] when this node last reached it.
    pub(crate) fn older_member(&self) -> Option<NodeId> {
        let peers = self.peers.read();
        let mut protocols =
            peers.iter().filter_map(|(node, peer)| Some((node, peer.lanes.operations.protocol()?)));
        protocols.find(|(_, protocol)| *protocol < PROTOCOL_OF_APPLICATIONS).map(|(node, _)| node.clone())
    }

    /// Whether there was [such a peer](Self::older_member) a moment ago. It takes no lock.
    #[inline]
    pub(crate) fn has_older_member(&self) -> bool {
        self.has_older_member.load(Relaxed)
    }

    /// Saves which peers lack atomic operations, if that has changed.
    pub(super) fn remember_releases(&self) {
        self.has_older_member.store(self.older_member().is_some(), Relaxed);
        let protocols: Vec<_> = self
            .peers
            .read()
            .iter()
            .map(|(node, peer)| (node.clone(), peer.lanes.operations.protocol()))
            .collect();
        let before = self.older.lock().clone();
        let older = older_peers(&before, &protocols);
        if older != before {
            if let Err(error) = self.env.state.save_older_members(&older) {
                tracing::warn!(%error, "members of an older release not saved");
            }
            *self.older.lock() = older;
        }
    }
}

/// `is_presumed` answers for a peer that this start of the node has not reached.
fn lacks_edits(protocol: Option<u32>, is_presumed: impl FnOnce() -> bool) -> bool {
    protocol.map_or_else(is_presumed, |protocol| protocol < PROTOCOL_OF_EDITS)
}

/// While one peer is seen to be older, so may be every peer that is down: it counts as older until it shows otherwise.
fn older_peers(before: &BTreeSet<NodeId>, protocols: &[(NodeId, Option<u32>)]) -> BTreeSet<NodeId> {
    let is_upgrading = protocols.iter().any(|(_, protocol)| lacks_edits(*protocol, || false));
    let older = protocols
        .iter()
        .filter(|(node, protocol)| lacks_edits(*protocol, || is_upgrading || before.contains(node)));
    older.map(|(node, _)| node.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::node_id;

    #[test]
    fn a_peer_that_is_down_counts_as_older_once_an_older_one_was_seen() {
        let older = |before: &[usize], protocols: &[Option<u32>]| {
            let protocols: Vec<_> = (0..).map(node_id).zip(protocols.iter().copied()).collect();
            older_peers(&before.iter().copied().map(node_id).collect(), &protocols)
        };
        assert_eq!(older(&[], &[Some(2), None]), [].into());
        assert_eq!(older(&[], &[Some(1), None, Some(3)]), [0, 1].map(node_id).into());
        assert_eq!(older(&[0, 1], &[Some(3), None, None]), [node_id(1)].into());
        assert_eq!(older(&[0, 1], &[Some(3)]), [].into(), "the other one has left");
    }
}
