//! Refuses settings under which the spared keys would not fit. The node would keep them, but could not take them back after a
//! restart.

use super::{RuntimeConfig, notation::Notation, table::Row};
use shoal_proto::types::COMPRESSION_OF_NAMESPACE;
use shoal_store::{Codec, Footprint, Store};
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak, atomic::Ordering::Relaxed},
};

const MAX_MEMORY: &str = "max_memory";
const COMPRESSION: &str = "compression";

/// The settings that decide how much a node can hold.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MemorySettings {
    pub max_memory: u64,
    pub compresses: bool,
}

impl MemorySettings {
    /// Whether the setting of this name is one of them.
    pub fn include(name: &str) -> bool {
        [MAX_MEMORY, COMPRESSION].contains(&name) || name.starts_with(COMPRESSION_OF_NAMESPACE)
    }

    /// What holds on a node with these settings of its own, given those of the cluster.
    pub fn under(self, cluster: &BTreeMap<String, String>) -> Self {
        let is_on = |codec: &String| codec != Codec::Off.name();
        let max_memory = cluster.get(MAX_MEMORY).and_then(|text| Notation::Bytes.parse(text).ok());
        Self {
            max_memory: max_memory.unwrap_or(self.max_memory),
            compresses: cluster.get(COMPRESSION).map_or(self.compresses, is_on)
                || cluster
                    .iter()
                    .any(|(name, codec)| name.starts_with(COMPRESSION_OF_NAMESPACE) && is_on(codec)),
        }
    }

    /// Checks the change from these settings to `next`. One that takes no room away passes, even on an overfull node.
    pub fn check(self, next: Self, footprint: &Footprint) -> Result<(), String> {
        let expanded = if next.compresses { 0 } else { footprint.saved };
        let takes_room = next.max_memory < self.max_memory || (self.compresses && expanded > 0);
        let missing = footprint.bytes().saturating_add(expanded).saturating_sub(next.max_memory);
        if takes_room && missing > 0 && footprint.bytes() > footprint.fixed {
            return Err(format!("would lack {missing} bytes for keys that its eviction policy spares"));
        }
        Ok(())
    }
}

impl RuntimeConfig {
    /// Checks changes against what `store` holds from now on.
    #[doc(hidden)]
    pub fn protect(&self, store: &Arc<Store>) {
        self.store.get_or_init(|| Arc::downgrade(store));
    }

    /// This node's settings where the cluster has none.
    #[doc(hidden)]
    pub fn own_memory_settings(&self) -> MemorySettings {
        let overridden = self.overridden.lock();
        let codec =
            overridden.get(COMPRESSION).copied().unwrap_or_else(|| self.values.compression.load(Relaxed));
        MemorySettings {
            max_memory: overridden.get(MAX_MEMORY).copied().unwrap_or_else(|| self.max_memory()),
            compresses: codec != Codec::Off as u64,
        }
    }

    /// Checks changes of this node's own settings.
    pub(super) fn check_room(&self, changes: &[(&Row, u64)]) -> Result<(), String> {
        let Some(store) = self.store.get().and_then(Weak::upgrade) else { return Ok(()) };
        let changed = |name| changes.iter().find(|(row, _)| row.name == name).map(|(_, value)| *value);
        let mut compression = self.compression();
        let now = MemorySettings { max_memory: self.max_memory(), compresses: compression.is_on() };
        compression.default =
            changed(COMPRESSION).map_or(compression.default, |codec| Codec::ALL[codec as usize]);
        let max_memory = changed(MAX_MEMORY).unwrap_or(now.max_memory);
        now.check(MemorySettings { max_memory, compresses: compression.is_on() }, &store.footprint())
    }
}
