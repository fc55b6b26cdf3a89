//! What this owner is to the keys of each vnode when memory is short.

use shoal_proto::types::{Version, Vnode};
use std::sync::{
    OnceLock,
    atomic::{AtomicU8, Ordering::Relaxed},
};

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

/// Whether the default levels of a key have a quorum make such a version.
pub(crate) type TakesQuorum = Box<dyn Fn(&[u8], &Version) -> bool + Send + Sync>;

pub(crate) struct Roles {
    by_vnode: Box<[AtomicU8]>,
    pub(crate) default_levels: OnceLock<TakesQuorum>,
}

impl Roles {
    pub(crate) fn new(vnodes: u16) -> Self {
        let by_vnode = (0..vnodes).map(|_| AtomicU8::new(Role::Home as u8)).collect();
        Self { by_vnode, default_levels: OnceLock::new() }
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

    pub(crate) fn takes_quorum_by_default(&self, key: &[u8], version: &Version) -> bool {
        self.default_levels.get().is_none_or(|takes_quorum| takes_quorum(key, version))
    }
}
