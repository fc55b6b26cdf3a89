//! What this owner is to the keys of each vnode when memory is short.

use shoal_proto::types::Vnode;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

/// Which cold keys of a vnode an owner keeps, from the most to the fewest. Its other copies are *extra*.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// All.
    Home,
    /// Those that were last changed through a quorum.
    Partner,
    /// None.
    Other,
}

impl Role {
    /// Whether such an owner keeps a cold value, which `is_quorum` if it was last changed through a quorum.
    #[inline]
    pub(crate) fn keeps(self, is_quorum: bool) -> bool {
        self == Self::Home || (self == Self::Partner && is_quorum)
    }
}

pub(crate) struct Roles {
    by_vnode: Box<[AtomicU8]>,
}

impl Roles {
    pub(crate) fn new(vnodes: u16) -> Self {
        let by_vnode = (0..vnodes).map(|_| AtomicU8::new(Role::Home as u8)).collect();
        Self { by_vnode }
    }

    pub(crate) fn set(&self, role: impl Fn(Vnode) -> Role) {
        self.by_vnode.iter().zip(0..).for_each(|(cell, vnode)| cell.store(role(Vnode(vnode)) as u8, Relaxed));
    }

    #[inline]
    pub(crate) fn of(&self, vnode: Vnode) -> Role {
        let role =
            |cell: &AtomicU8| [Role::Home, Role::Partner, Role::Other][usize::from(cell.load(Relaxed))];
        self.by_vnode.get(usize::from(vnode.0)).map_or(Role::Home, role)
    }
}
