//! What a node keeps on its disk between two starts. It can be copied, as the image of a disk can.

use parking_lot::Mutex;
use shoal_membership::env::{MemorySnapshot, MemoryState, SnapshotFile as _, StateError, StateFile};
use shoal_proto::types::{NodeId, NodeState};
use std::{collections::BTreeMap, io, net::SocketAddr, sync::Arc};

const NEVER_FAILS: &str = "a file in memory never fails";

#[derive(Default)]
pub(crate) struct StateDirectory {
    state: MemoryState,
    addresses: Mutex<BTreeMap<NodeId, SocketAddr>>,
    pub(crate) snapshot: Arc<MemorySnapshot>,
}

impl StateDirectory {
    /// A copy of all its files as they are now.
    pub(crate) fn image(&self) -> Arc<Self> {
        let image = Self { addresses: self.load_addresses().into(), ..Self::default() };
        if let Some(state) = self.load().expect(NEVER_FAILS) {
            image.save(&state).expect(NEVER_FAILS);
        }
        if let Some(mut snapshot) = self.snapshot.open().expect(NEVER_FAILS) {
            image.snapshot.write(&mut |copy| io::copy(&mut snapshot, copy).map(drop)).expect(NEVER_FAILS);
        }
        image.into()
    }

    /// Makes the next start begin empty.
    pub(crate) fn remove_snapshot(&self) {
        self.snapshot.remove().expect(NEVER_FAILS);
    }
}

impl StateFile for StateDirectory {
    fn load(&self) -> Result<Option<NodeState>, StateError> {
        self.state.load()
    }

    fn save(&self, state: &NodeState) -> Result<(), StateError> {
        self.state.save(state)
    }

    fn load_addresses(&self) -> BTreeMap<NodeId, SocketAddr> {
        self.addresses.lock().clone()
    }

    fn save_addresses(&self, addresses: &BTreeMap<NodeId, SocketAddr>) -> Result<(), StateError> {
        self.addresses.lock().clone_from(addresses);
        Ok(())
    }
}
