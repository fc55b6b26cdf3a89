//! The changes of settings whose requests wait for this node's next election. An election for each would take seconds.
//!
//! A change may be applied again after others, so it must set values. A swap of databases does not wait here.

use crate::request::CoordinatorError;
use parking_lot::Mutex;
use shoal_proto::types::Settings;
use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, Ordering::Relaxed},
};

type Apply = dyn Fn(&Settings) -> Result<Settings, CoordinatorError> + Send + Sync;

/// At most one change for each request in flight.
#[derive(Default)]
pub(super) struct WaitingChanges(Mutex<Vec<Weak<Change>>>);

/// It waits until it is dropped.
pub(super) struct Change {
    pub(super) apply: Box<Apply>,
    was_proposed: AtomicBool,
}

impl Change {
    /// Whether another request has proposed it.
    pub(super) fn was_proposed(&self) -> bool {
        self.was_proposed.load(Relaxed)
    }
}

impl WaitingChanges {
    pub(super) fn add(
        &self,
        apply: impl Fn(&Settings) -> Result<Settings, CoordinatorError> + Send + Sync + 'static,
    ) -> Arc<Change> {
        let change = Arc::new(Change { apply: Box::new(apply), was_proposed: AtomicBool::new(false) });
        let mut waiting = self.0.lock();
        waiting.retain(|it| it.strong_count() > 0);
        waiting.push(Arc::downgrade(&change));
        change
    }

    /// `settings` with all changes that are valid, in the order of their arrival.
    pub(super) fn apply(&self, mut settings: Settings) -> Settings {
        let waiting = Vec::from_iter(self.0.lock().iter().filter_map(Weak::upgrade));
        for change in waiting {
            if let Some(changed) = (change.apply)(&settings).ok().filter(|it| *it != settings) {
                change.was_proposed.store(true, Relaxed);
                settings = changed;
            }
        }
        settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_changes_whose_requests_still_wait_are_proposed() {
        let (waiting, seeded) =
            (WaitingChanges::default(), |seed| Settings::new(seed, 0, Vec::new()).unwrap());
        let [needless, first, last, ended] = [1, 2, 3, 4].map(|seed| waiting.add(move |_| Ok(seeded(seed))));
        let invalid = waiting.add(|_| Err(CoordinatorError::NotReady));
        drop(ended);
        assert_eq!(waiting.apply(seeded(1)), seeded(3));
        assert_eq!([needless, first, last, invalid].map(|it| it.was_proposed()), [false, true, true, false]);
    }
}
