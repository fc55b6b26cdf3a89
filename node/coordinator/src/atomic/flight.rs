//! A round with the operations that wait for it, and with the further vnodes that [share](Share) it.

use super::{
    courier::{Envelope, Messages},
    queue::Batch,
    round::{Message, Round, Share},
};
use shoal_membership::ClusterView;
use shoal_node_base::limits;
use std::{sync::Arc, time::Duration};

pub(crate) struct Flight {
    pub(crate) round: Round,
    pub(crate) envelope: Envelope,
    pub(crate) operations: Operations,
    pub(super) shares: Vec<(Share, Operations)>,
    /// Of the guesses of all.
    bytes: usize,
}

/// A batch whose first `count` operations are in a round.
pub(crate) struct Operations {
    pub(crate) batch: Batch,
    pub(crate) count: usize,
}

impl Flight {
    pub(super) fn new(round: Round, envelope: Envelope, operations: Operations) -> Box<Self> {
        Box::new(Self { bytes: round.guess_bytes(), round, envelope, operations, shares: Vec::new() })
    }

    /// Whether a guess under `view` can join it. The guesses of all fit one operation of a batch.
    pub(super) fn takes(&self, round: &Round, view: &Arc<ClusterView>, now: Duration) -> bool {
        self.round.can_share_with(round, now)
            && Arc::ptr_eq(&self.envelope.view, view)
            && self.bytes + round.guess_bytes() <= limits::BULK_BYTES
    }

    /// Adds a guess that it [takes](Self::takes).
    pub(super) fn join(&mut self, round: Round, operations: Operations) {
        self.bytes += round.guess_bytes();
        self.shares.extend(round.into_share().map(|share| (share, operations)));
    }

    /// The round's `message` for each of its vnodes.
    pub(super) fn messages(&self, message: Message) -> Messages {
        let mut messages = Messages::with_capacity(1 + self.shares.len());
        messages.push(message.clone());
        messages.extend(self.shares.iter().map(|(share, _)| share.message(&message)));
        messages
    }

    /// Gives each further vnode a flight of its own, in order.
    pub(super) fn separate(&mut self) -> impl Iterator<Item = Box<Self>> {
        let Self { round, envelope, shares, .. } = self;
        shares
            .drain(..)
            .map(|(share, operations)| Self::new(round.copy_for(share), envelope.clone(), operations))
    }
}
