//! The memory that a node holds for its clients, on all protocols.
//!
//! RESP makes room by closing its largest clients, and the other protocols refuse what finds none. Each of these two sides may use
//! what the other leaves of `client_memory`, and a quarter of it in any case. So stalled clients of one cannot shut the other out.
//!
//! All memory beside the store shares one budget: `client_memory`, a fifth of `max_memory`, and the program's own. Hints, links, transfers,
//! old versions and the allocator come first, because their work has begun. What they take is measured, and clients get the rest.
//!
//! **Rejected:** an account for each of those. They share bytes with the store and with each other, and none sees fragmentation.

use crate::CoordinatorError;
use bytes::Bytes;
use shoal_node_base::{limits, runtime_config::RuntimeConfig};
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// So much of an overdraft is forgotten with each measurement.
const FADING_BYTES: usize = 1024 * 1024;

/// The counts of one node. Clones share them.
#[derive(Clone)]
pub struct Buffers(Arc<Counts>);

struct Counts {
    live: Arc<RuntimeConfig>,
    resp: Account,
    others: Account,
    /// By how much everything else exceeds its part of the budget.
    overdraft: AtomicUsize,
}

/// A sum of bytes. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Account(Arc<AtomicUsize>);

/// Bytes that count in an account until this is dropped.
#[derive(Debug)]
pub struct Room {
    account: Account,
    bytes: usize,
}

impl Buffers {
    pub fn new(live: Arc<RuntimeConfig>) -> Self {
        Self(Arc::new(Counts {
            live,
            resp: Account::default(),
            others: Account::default(),
            overdraft: 0.into(),
        }))
    }

    /// What RESP clients hold.
    pub fn resp(&self) -> &Account {
        &self.0.resp
    }

    /// What they may hold.
    #[inline]
    pub fn resp_limit(&self) -> usize {
        left_by(&self.0.others, self.client_memory())
    }

    /// Notes how much memory the node takes beside its store. Clients that have got room may keep it, so an overdraft fades only slowly.
    /// Returns whether there is one now.
    pub fn note_beside_store(&self, bytes: usize) -> bool {
        let Counts { live, resp, others, overdraft } = &*self.0;
        let granted = live.max_memory() as usize / limits::BESIDE_STORE_PART + limits::PROGRAM_BYTES;
        let faded = overdraft.load(Relaxed).min(live.client_memory()).saturating_sub(FADING_BYTES);
        let present = bytes.saturating_sub(granted + resp.bytes() + others.bytes());
        overdraft.store(present.max(faded), Relaxed);
        present > 0
    }

    /// What the budget leaves of `client_memory`. The largest request and answer still fit.
    #[inline]
    fn client_memory(&self) -> usize {
        match self.0.live.client_memory() {
            usize::MAX => usize::MAX,
            set => {
                set.saturating_sub(self.0.overdraft.load(Relaxed)).max(set.min(limits::LEAST_BUFFER_BYTES))
            }
        }
    }

    /// What the clients of the other protocols hold.
    pub fn others(&self) -> &Account {
        &self.0.others
    }

    /// Wraps `bytes` so that their last clone drops `guard`.
    pub fn guarded(guard: impl Send + 'static, bytes: Bytes) -> Bytes {
        struct Guarded<G>(Bytes, G);

        impl<G> AsRef<[u8]> for Guarded<G> {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }

        Bytes::from_owner(Guarded(bytes, guard))
    }

    /// Checks whether these may hold so many more `bytes`. A small request or reply always passes.
    pub fn check(&self, bytes: usize) -> Result<(), CoordinatorError> {
        self.check_growth(0, bytes)
    }

    /// The same for a request or reply of which some bytes are `counted` already.
    #[inline]
    pub fn check_growth(&self, counted: usize, bytes: usize) -> Result<(), CoordinatorError> {
        let Counts { resp, others, .. } = &*self.0;
        let limit = || match self.client_memory() {
            // "No limit" holds only for RESP.
            usize::MAX => limits::HTTP_BUFFER_BYTES,
            budget => left_by(resp, budget.max(limits::LEAST_BUFFER_BYTES)),
        };
        if bytes <= limits::SMALL_BODY_BYTES || others.bytes() + (bytes - counted) <= limit() {
            return Ok(());
        }
        Err(CoordinatorError::Overloaded("too many large bodies are being received or sent"))
    }

    /// Makes `room` so many `bytes` large, or else empty.
    pub fn resize(&self, room: &mut Room, bytes: usize) -> Result<(), CoordinatorError> {
        room.resize(0);
        self.check(bytes).map(|()| room.resize(bytes))
    }

    /// Counts a reply until its last clone is dropped.
    pub fn hold(&self, reply: impl Into<Bytes>) -> Result<Bytes, CoordinatorError> {
        let reply: Bytes = reply.into();
        if reply.len() <= limits::SMALL_BODY_BYTES {
            return Ok(reply);
        }
        self.check(reply.len()).map(|()| self.others().charge(reply))
    }
}

#[inline]
fn left_by(other_side: &Account, budget: usize) -> usize {
    budget.saturating_sub(other_side.bytes()).max(budget / 4)
}

impl Account {
    #[inline]
    pub fn bytes(&self) -> usize {
        self.0.load(Relaxed)
    }

    #[inline]
    pub fn replace(&self, before: usize, after: usize) {
        // Wraps around where it shrinks, which adds up all the same.
        self.0.fetch_add(after.wrapping_sub(before), Relaxed);
    }

    pub fn room(&self, bytes: usize) -> Room {
        let mut room = Room { account: self.clone(), bytes: 0 };
        room.resize(bytes);
        room
    }

    /// Counts `bytes` once, until their last clone is dropped.
    pub fn charge(&self, bytes: Bytes) -> Bytes {
        Buffers::guarded(self.room(bytes.len()), bytes)
    }
}

impl Room {
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    #[inline]
    pub fn resize(&mut self, bytes: usize) {
        if bytes != self.bytes() {
            self.account.replace(std::mem::replace(&mut self.bytes, bytes), bytes);
        }
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::live;

    const ALL: usize = limits::RESP_CLIENT_BYTES;

    #[test]
    fn clients_get_what_the_rest_of_the_node_leaves() {
        let buffers = Buffers::new(live().into());
        let (held, store) = (buffers.resp().room(10 << 20), buffers.0.live.max_memory() as usize);
        let limit_beside = |mib: usize| {
            buffers.note_beside_store(store / 5 + limits::PROGRAM_BYTES + held.bytes() + (mib << 20));
            buffers.resp_limit() >> 20
        };
        assert_eq!([0, 100, 0, 1_000].map(limit_beside), [256, 156, 157, 64]);
        assert_eq!([0; 256].map(limit_beside)[255], 256);
    }

    #[test]
    fn each_side_gets_what_the_other_leaves_and_at_least_a_quarter() {
        let buffers = Buffers::new(live().into());
        for (taken, left) in [(0, ALL), (ALL / 2, ALL / 2), (ALL, ALL / 4)] {
            let resp = buffers.resp().room(taken);
            assert!(buffers.check(left).is_ok() && buffers.check(left + 1).is_err());
            drop(resp);
            let _others = buffers.others().room(taken);
            assert_eq!(buffers.resp_limit(), left);
            assert!(buffers.check(limits::SMALL_BODY_BYTES).is_ok());
        }
    }

    #[test]
    fn shared_bytes_count_once_until_the_last_part_is_dropped() {
        let account = Account::default();
        let part = account.charge(vec![0; 10].into()).slice(..1);
        assert_eq!(account.bytes(), 10);
        drop(part);
        assert_eq!(account.bytes(), 0);
    }
}
