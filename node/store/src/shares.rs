//! Divides the memory limit among the shards.

use crate::{
    Store,
    limits::{STORE_SHARD_BYTES, STORE_SHARD_BYTES_MAX, STORE_SHARD_BYTES_MIN, STORE_SHARDS},
    loan::{Loan, Shares},
    shard::Limits,
};
use parking_lot::MutexGuard;
use shoal_proto::types::UnixMillis;
use std::{sync::atomic::Ordering, time::Duration};

impl Store {
    /// Changes the limit. Later writes and [`Store::expire`] evict the excess step by step.
    pub fn set_max_bytes(&self, max_bytes: u64) {
        let mut loan = self.loan.lock();
        self.max_bytes.store(max_bytes, Ordering::Relaxed);
        self.slack.set_max_bytes(max_bytes);
        self.divide(&mut loan, None);
    }

    pub(crate) fn shares(&self) -> Shares {
        Shares { max_bytes: self.unlent(), count: self.shards.len() as u64 }
    }

    /// Divides the limit among the shards, such that one has this loan.
    pub(crate) fn divide(&self, loan: &mut MutexGuard<'_, Option<Loan>>, new: Option<Loan>) {
        **loan = new;
        for (number, lent) in self.loans_by_shard().into_iter().enumerate() {
            let share = self.shares().of(number, loan.as_ref());
            let own = shard_limits(share, self.tombstone_share, self.tombstone_life);
            self.shards.lock(number).set_limits(Limits { bytes: own.bytes + lent, lent, ..own });
        }
    }

    /// Takes a loan back whose entry is not held any more.
    pub(crate) fn settle_loan(&self, now: UnixMillis) {
        let mut loan = self.loan.lock();
        let is_needed =
            |loan: &Loan| self.peek(loan.vnode, &loan.key, now).is_some_and(|entry| entry.value().is_some());
        if loan.as_ref().is_some_and(|loan| !is_needed(loan)) {
            self.divide(&mut loan, None);
        }
    }
}

pub(crate) fn shard_limits(share: u64, tombstone_share: f64, tombstone_life: Duration) -> Limits {
    let bytes = share.min(STORE_SHARD_BYTES_MAX);
    Limits {
        bytes,
        lent: 0,
        tombstone_bytes: (bytes as f64 * tombstone_share.clamp(0.0, 1.0)) as u64,
        tombstone_life,
    }
}

pub(crate) fn shard_count(max_bytes: u64) -> u64 {
    let for_threads = (max_bytes / STORE_SHARD_BYTES_MIN).clamp(1, STORE_SHARDS);
    max_bytes.div_ceil(STORE_SHARD_BYTES).next_power_of_two().max(1 << for_threads.ilog2())
}
