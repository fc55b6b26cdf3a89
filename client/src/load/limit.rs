//! Limits the loaders that a client runs at once. Unlike the cluster's `source_loads`, this holds while no node answers.

use crate::config::{LOADS, UNLEASED_LOADS};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

tokio::task_local! {
    /// The permit of the loader that is being polled.
    static HELD: OwnedSemaphorePermit;
}

/// How many loaders may run.
pub(super) struct Limit {
    permits: Arc<Semaphore>,
    counts_leased: bool,
}

/// The right to run a loader. It is empty where the limit does not apply.
#[derive(Default)]
pub(super) struct Permit(Option<OwnedSemaphorePermit>);

/// The cluster limits loads that have a lease, so by default only the others count.
impl Default for Limit {
    fn default() -> Self {
        Self { counts_leased: false, ..Self::of_all(UNLEASED_LOADS) }
    }
}

impl Limit {
    pub(super) fn of_all(loads: usize) -> Self {
        Self { permits: Arc::new(Semaphore::new(loads.min(LOADS))), counts_leased: true }
    }

    /// Waits until `permit` allows a load with or without a lease.
    pub(super) async fn admit(&self, permit: &mut Permit, is_leased: bool) {
        if !self.try_admit(permit, is_leased) {
            permit.0 = self.permits.clone().acquire_owned().await.ok();
        }
    }

    /// Whether `permit` allows such a load without a wait.
    pub(super) fn try_admit(&self, permit: &mut Permit, is_leased: bool) -> bool {
        if permit.0.is_some() || (is_leased && !self.counts_leased) || is_held() {
            return true;
        }
        permit.0 = self.permits.clone().try_acquire_owned().ok();
        permit.0.is_some()
    }
}

impl Permit {
    /// Runs a loader, and then gives the permit back.
    pub(super) async fn run<T>(self, loading: impl Future<Output = T>) -> T {
        match self.0 {
            Some(permit) => HELD.scope(permit, loading).await,
            None => loading.await,
        }
    }
}

/// Whether the caller is itself a loader with a permit. Loaders that waited for a second permit could deadlock.
pub(super) fn is_held() -> bool {
    HELD.try_with(|_| ()).is_ok()
}
