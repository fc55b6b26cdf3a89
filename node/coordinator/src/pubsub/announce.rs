//! Keeps peers from sending messages that nobody here subscribes to.
//!
//! A peer sends all messages until this node answers an unwanted one with its [`Interest`]. That holds for a short lease. Before
//! it confirms a subscription beyond its interest, the node tells the peers that hold such a lease.
//!
//! The interest has 8,192 bits for the hashes of the channels, all set if there is a pattern. Its lease lasts 5 s. A subscription
//! waits for those peers at most a quarter of the timeout.

use super::{Bus, Interest};
use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared, join_all},
};
use shoal_node_base::limits::{ORDER_PATIENCE, PUBSUB_INTEREST_LEASE as LEASE};
use shoal_peer::message::SetInterest;
use shoal_proto::types::NodeId;
use std::{collections::BTreeMap, mem};
use tokio::time::Instant;

/// Ends when the peers have answered, or after a timeout.
pub(crate) type Announcement = Shared<BoxFuture<'static, ()>>;

/// What this node tells its peers.
#[derive(Default)]
pub(super) struct Announced {
    interest: Interest,
    /// When that was last made of the subscriptions.
    renewed_at: Option<Instant>,
    /// The subscriptions since then. Some may still wait for their announcement.
    recent: Interest,
    /// When each peer was last given a lease.
    told: BTreeMap<NodeId, Instant>,
    /// Counts the calls, so that a peer can tell a late one.
    number: u64,
    last: Option<Announcement>,
}

impl Bus {
    /// `peer` has sent a message without a receiver.
    pub(super) fn decline(&self, peer: &NodeId) {
        let (mut announced, now) = (self.announced.lock(), Instant::now());
        let is_fresh = |at: &Instant| now.saturating_duration_since(*at) < LEASE;
        let Some(audience) = self.audience.get().filter(|_| !announced.told.get(peer).is_some_and(is_fresh))
        else {
            return;
        };
        if !announced.renewed_at.as_ref().is_some_and(is_fresh) {
            announced.interest = mem::take(&mut announced.recent);
            announced.interest.add(&audience.interest());
            announced.renewed_at = Some(now);
        }
        announced.told.insert(peer.clone(), now);
        tokio::spawn(self.peers.ask(peer, announced.call(true), ORDER_PATIENCE));
    }

    /// Call before subscribing to `channels`, and wait for what it returns.
    pub fn announce(&self, channels: &Interest) -> Option<Announcement> {
        let (mut announced, now) = (self.announced.lock(), Instant::now());
        announced.recent.add(channels);
        // A peer counts its lease from the arrival of the call.
        announced.told.retain(|_, at| now.saturating_duration_since(*at) < 2 * LEASE);
        if announced.interest.add(channels) && !announced.told.is_empty() {
            let (call, timeout) =
                (announced.call(false), (self.live.request_timeout() / 4).min(ORDER_PATIENCE));
            let replies =
                Vec::from_iter(announced.told.keys().map(|it| self.peers.ask(it, call.clone(), timeout)));
            announced.last = Some(join_all(replies).map(drop).boxed().shared());
        }
        // An earlier client may have begun to announce the same channels.
        announced.last.clone().filter(|last| last.peek().is_none())
    }
}

impl Announced {
    fn call(&mut self, renews_lease: bool) -> SetInterest {
        self.number += 1;
        SetInterest { number: self.number, channels: self.interest.to_bytes(), renews_lease }
    }
}
