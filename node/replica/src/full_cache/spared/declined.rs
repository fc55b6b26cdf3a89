//! The vnodes in which this owner has had no room for spared keys that anti-entropy has brought. A pass settles such keys without
//! it, so it has to fetch them itself (`full_cache/spared/refill.rs`).

use parking_lot::Mutex;
use shoal_proto::types::Vnode;
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub struct Declined {
    /// No other lock is taken under it.
    vnodes: Mutex<Vnodes>,
    /// Some vnode has been noted. Every miss asks, and until then takes no lock.
    has_noted: AtomicBool,
    noted: Notify,
}

#[derive(Debug, Default)]
struct Vnodes {
    waiting: BTreeSet<Vnode>,
    fetched: BTreeSet<Vnode>,
}

impl Declined {
    pub(crate) fn note(&self, vnode: Vnode) {
        self.has_noted.store(true, Relaxed);
        if self.vnodes.lock().waiting.insert(vnode) {
            self.noted.notify_one();
        }
    }

    /// Whether `vnode` may still lack such keys.
    pub fn contains(&self, vnode: Vnode) -> bool {
        self.has_noted.load(Relaxed) && {
            let vnodes = self.vnodes.lock();
            vnodes.waiting.contains(&vnode) || vnodes.fetched.contains(&vnode)
        }
    }

    /// The vnodes that wait, in ascending order. It forgets those that `is_held` denies.
    pub(crate) fn waiting(&self, is_held: impl Fn(&Vnode) -> bool) -> Vec<Vnode> {
        let waiting = &mut self.vnodes.lock().waiting;
        waiting.retain(is_held);
        waiting.iter().copied().collect()
    }

    /// Returns once some vnode waits.
    pub(crate) async fn any(&self) {
        while self.vnodes.lock().waiting.is_empty() {
            self.noted.notified().await;
        }
    }

    /// Marks the keys of `vnode` as on their way. A key that is declined from now on makes it wait again.
    pub(crate) fn begin_fetch(&self, vnode: Vnode) {
        let mut vnodes = self.vnodes.lock();
        vnodes.waiting.remove(&vnode);
        vnodes.fetched.insert(vnode);
    }

    pub(crate) fn is_fetched(&self, vnode: Vnode) -> bool {
        self.vnodes.lock().fetched.contains(&vnode)
    }

    /// Ends all fetches. The vnodes that are not `complete` wait again.
    pub(crate) fn end_fetches(&self, complete: &[Vnode]) {
        let Vnodes { waiting, fetched } = &mut *self.vnodes.lock();
        waiting.extend(std::mem::take(fetched).into_iter().filter(|vnode| !complete.contains(vnode)));
    }
}
