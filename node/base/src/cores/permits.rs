//! Says whether a connection may start requests.
//!
//! While a node is frozen or cut off, its clients give up and go on elsewhere. What they have left in their connections would get new
//! tags, and undo what they have done since. So those connections are *held* until the node knows whether the others have gone on
//! without it, and their permits are *revoked* if so. What has begun is finished and answered either way.

use super::pauses::Pauses;
use crate::mutant;
use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
};
use tokio::sync::Notify;

/// What a connection does with a request that has not begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Validity {
    /// It starts it.
    Valid,
    /// It lets it wait.
    Held,
    /// It drops it, and closes after its last reply.
    Revoked,
}

/// Each is a time of [`Pauses`], and concerns the connections that were last heard before it.
#[derive(Default)]
pub struct Horizons {
    held: AtomicU64,
    /// No connection is held unless `held` is later than this.
    settled: AtomicU64,
    revoked: AtomicU64,
    on_settled: Notify,
}

/// The permit of one connection. The default is always valid.
#[derive(Clone, Default)]
pub struct Permit(Option<Arc<Holder>>);

pub struct Holder {
    pauses: Arc<Pauses>,
    /// When the client last got through to this node.
    heard: AtomicU64,
    /// It is revoked for a reason of its own.
    is_withdrawn: AtomicBool,
}

impl Holder {
    /// Revokes this one permit.
    pub fn withdraw(&self) {
        self.is_withdrawn.store(true, SeqCst);
        self.pauses.horizons.on_settled.notify_waiters();
    }
}

impl Horizons {
    pub fn hold(&self, before: u64) {
        self.held.fetch_max(before, SeqCst);
    }

    /// Ends the hold, unless a later one has begun.
    pub fn release(&self, before: u64) {
        self.settled.fetch_max(before, SeqCst);
        self.on_settled.notify_waiters();
    }

    pub fn revoke(&self, before: u64) {
        if !mutant::active("run_abandoned_requests") {
            self.revoked.fetch_max(before, SeqCst);
        }
        self.release(before);
    }

    #[inline]
    fn validity(&self, heard: u64) -> Validity {
        // In this order, so that the end of a hold is never seen without its revocation.
        let held = self.held.load(SeqCst);
        let is_held = heard < held && self.settled.load(SeqCst) < held;
        match () {
            () if heard < self.revoked.load(SeqCst) => Validity::Revoked,
            () if is_held => Validity::Held,
            () => Validity::Valid,
        }
    }
}

impl Permit {
    /// For a connection that was opened at this time of `pauses`, or later.
    pub fn new(pauses: Arc<Pauses>, opened: u64) -> Self {
        Self(Some(Arc::new(Holder { pauses, heard: opened.into(), is_withdrawn: false.into() })))
    }

    /// It is gone once the connection has ended.
    pub fn holder(&self) -> Option<Weak<Holder>> {
        self.0.as_ref().map(Arc::downgrade)
    }

    /// Ask after a request has been read, and before it starts.
    #[inline]
    pub fn validity(&self) -> Validity {
        let Some(Holder { pauses, heard, is_withdrawn }) = self.0.as_deref() else { return Validity::Valid };
        pauses.look();
        if is_withdrawn.load(SeqCst) {
            Validity::Revoked
        } else {
            pauses.horizons.validity(heard.load(SeqCst))
        }
    }

    /// Notes that bytes have arrived. A client that gets through while the peers do not has no reason to give up.
    #[inline]
    pub fn renew(&self) {
        let Some(Holder { pauses, heard, .. }) = self.0.as_deref() else { return };
        let (alive, last) = (pauses.alive(), heard.load(SeqCst));
        if last < alive && pauses.horizons.validity(last) == Validity::Valid {
            heard.store(alive, SeqCst);
        }
    }

    /// Waits while the connection is held. Returns whether it may start a request.
    #[inline]
    pub async fn admits(&self) -> bool {
        match self.validity() {
            Validity::Held => Box::pin(self.until(|it| it != Validity::Held)).await == Validity::Valid,
            validity => validity == Validity::Valid,
        }
    }

    /// Waits until it is revoked.
    pub async fn revoked(&self) {
        self.until(|it| it == Validity::Revoked).await;
    }

    async fn until(&self, is_awaited: impl Fn(Validity) -> bool) -> Validity {
        let Some(holder) = &self.0 else { return std::future::pending().await };
        loop {
            let settled = holder.pauses.horizons.on_settled.notified();
            let validity = self.validity();
            if is_awaited(validity) {
                return validity;
            }
            settled.await;
        }
    }
}

impl std::fmt::Debug for Permit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Permit").field(&self.0.as_ref().map(|holder| &holder.heard)).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::{Validity::*, *};
    use shoal_membership::env::ManualClock;
    use std::time::Duration;

    /// A node, and a way to let milliseconds pass.
    fn node() -> (Arc<Pauses>, impl Fn(u64)) {
        let (pauses, clock) = (Arc::<Pauses>::default(), Arc::new(ManualClock::default()));
        pauses.watch(clock.clone());
        (pauses, move |millis| clock.advance(Duration::from_millis(millis)))
    }

    #[test]
    fn a_freeze_holds_older_connections_until_its_own_verdict() {
        let (pauses, pass) = node();
        let old = Permit::new(pauses.clone(), 0);
        let after_bytes = |permit: &Permit| {
            permit.renew();
            permit.validity()
        };
        pass(2_000);
        assert_eq!([&old, &old].map(after_bytes), [Held; 2]);
        pass(2_000);
        let new = Permit::new(pauses.clone(), pauses.look());
        pauses.horizons.release(2_000);
        assert_eq!([&old, &new].map(after_bytes), [Held, Valid]);
        pauses.horizons.revoke(4_000);
        assert_eq!([&old, &new].map(after_bytes), [Revoked, Valid]);
    }

    #[test]
    fn a_client_that_gets_through_during_a_cut_is_not_held() {
        let (pauses, pass) = node();
        let [silent, busy] = [0; 2].map(|opened| Permit::new(pauses.clone(), opened));
        pass(400);
        pauses.look();
        busy.renew();
        pauses.horizons.hold(300);
        assert_eq!([silent.validity(), busy.validity()], [Held, Valid]);
        pauses.horizons.release(300);
        assert_eq!(silent.validity(), Valid);
    }
}
