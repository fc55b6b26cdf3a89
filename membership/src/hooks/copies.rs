//! Tells the simulation of each copy that a store takes or drops, and why.

use shoal_proto::types::Version;

/// What becomes of a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyFate {
    /// A value or a tombstone is stored.
    Stored,
    /// It has expired, or a newer version or a flush has removed it, or its write is undone.
    Removed,
    /// Its store needs the memory, and the policy has chosen it. Or flash has lost it.
    Evicted {
        /// The store is the home of its key.
        at_home: bool,
    },
    /// Another region lacks it after a gap.
    Purged,
    /// A client may have removed it while this owner was not heard.
    InDoubt,
    /// Other nodes own its key now.
    Disowned,
    /// It is gone. That says nothing new after one of the causes above, or if another version takes its place at once.
    Unnamed,
}

/// Reports the copies of one store. It is empty in production builds.
#[cfg(not(madsim))]
#[derive(Default)]
#[non_exhaustive]
pub struct CopyReports;

#[cfg(not(madsim))]
impl CopyReports {
    /// Nothing at all in production builds, which never call `copy`.
    #[inline]
    pub fn report<K: AsRef<[u8]>>(&self, _copy: impl FnOnce() -> Option<(K, Version, CopyFate)>) {}
}

#[cfg(madsim)]
pub use watched::{CopyReports, CopyWatcher, watch_copies};

#[cfg(madsim)]
mod watched {
    use super::{CopyFate, Version};
    use madsim::{plugin, task::NodeId};
    use parking_lot::Mutex;
    use std::{collections::BTreeMap, sync::Arc};

    // Held to set or clone one; never across an await.
    static WATCHERS: Mutex<BTreeMap<NodeId, Arc<dyn CopyWatcher>>> = Mutex::new(BTreeMap::new());

    /// Follows the stores of one machine.
    pub trait CopyWatcher: Send + Sync {
        /// An empty store takes the place of any earlier one.
        fn begin(&self);

        /// The store calls it under a lock.
        fn note(&self, key: &[u8], version: Version, fate: CopyFate);
    }

    /// Has `watcher` follow the stores that the current machine makes from now on.
    pub fn watch_copies(watcher: Arc<dyn CopyWatcher>) {
        WATCHERS.lock().insert(plugin::node(), watcher);
    }

    /// Reports the copies of one store to the watcher of the machine that has made it.
    pub struct CopyReports(Option<Arc<dyn CopyWatcher>>);

    impl Default for CopyReports {
        fn default() -> Self {
            let watchers = WATCHERS.lock();
            // Outside a run there is no machine to ask for.
            let watcher = (!watchers.is_empty()).then(|| watchers.get(&plugin::node()).cloned()).flatten();
            Self(watcher.inspect(|it| it.begin()))
        }
    }

    impl CopyReports {
        /// Reports what `copy` returns, if anything.
        pub fn report<K: AsRef<[u8]>>(&self, copy: impl FnOnce() -> Option<(K, Version, CopyFate)>) {
            if let Some(watcher) = &self.0
                && let Some((key, version, fate)) = copy()
            {
                watcher.note(key.as_ref(), version, fate);
            }
        }
    }
}
