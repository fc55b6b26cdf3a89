//! Pure: which owners take part in a request on a key.

use shoal_membership::ClusterView;
use shoal_proto::types::{Consistency, Vnode};

/// What a request does with its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
}

/// How the node that received a request serves it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// By its own copy alone.
    Here(Vnode),
    /// In a batch that asks other owners.
    Owners(Vnode),
    /// By requests of its own to the owners.
    Apart,
}

impl Route {
    /// The route of a request on `key` at `level`.
    #[inline]
    pub(super) fn new(view: &ClusterView, access: Access, key: &[u8], level: Consistency) -> Self {
        view.vnode_of(key).map_or(Self::Apart, |vnode| Self::within(view, access, vnode, level))
    }

    /// The same for a key of `vnode`.
    #[inline]
    pub(super) fn within(view: &ClusterView, access: Access, vnode: Vnode, level: Consistency) -> Self {
        let owners = view.owners(vnode);
        // Such a write first asks a quorum which version it holds.
        let has_two_phases = access == Access::Write && level.is_linearizable();
        // While owners change, both sets learn of every write, and of what a read at QUORUM returns.
        let concerns_both_sets = access == Access::Write || level.is_quorum(owners.len());
        let required = level.required(owners.len());
        if has_two_phases
            || required > owners.len()
            || level == Consistency::EachQuorum
            || (concerns_both_sets && view.is_changing(vnode))
        {
            Self::Apart
        } else if required == 1 && view.is_owner(vnode) {
            Self::Here(vnode)
        } else {
            Self::Owners(vnode)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{cluster_of, handing_over, view_of};
    use shoal_membership::Cluster;

    const KEY: &[u8] = b"k";
    const HERE: Route = Route::Here(Vnode(0));
    const OWNERS: Route = Route::Owners(Vnode(0));

    /// The routes of a read and of a write.
    fn routes(view: &ClusterView, level: Consistency) -> [Route; 2] {
        [Access::Read, Access::Write].map(|access| Route::new(view, access, KEY, level))
    }

    #[test]
    fn the_level_says_whether_others_take_part() {
        let view = view_of(3, 3, 1);
        for (level, expected) in [
            (Consistency::One, [HERE; 2]),
            (Consistency::Two, [OWNERS; 2]),
            (Consistency::Quorum, [OWNERS; 2]),
            (Consistency::All, [OWNERS; 2]),
            (Consistency::Linearizable, [OWNERS, Route::Apart]),
        ] {
            assert_eq!(routes(&view, level), expected, "{level}");
        }
        assert_eq!(routes(&view_of(1, 1, 1), Consistency::Quorum), [HERE; 2], "it is the only owner");
    }

    #[test]
    fn a_node_without_a_copy_asks() {
        let lonely = Cluster::new(cluster_of(1, 1, 1).me()).view();
        assert_eq!(routes(&lonely, Consistency::One), [Route::Apart; 2], "there is no ring");
        // Of four nodes each key has three owners.
        let view = view_of(4, 3, 64);
        for key in 0..100u8 {
            let owned = view.owners(view.vnode_of(&[key]).unwrap()).contains(&view.my_index().unwrap());
            let route = Route::new(&view, Access::Read, &[key], Consistency::One);
            assert_eq!(matches!(route, Route::Owners(_)), !owned, "{key}");
        }
    }

    #[test]
    fn while_owners_change_both_sets_take_part_in_writes_and_in_quorums() {
        let view = handing_over();
        assert_eq!(routes(&view, Consistency::One), [HERE, Route::Apart]);
        assert_eq!(routes(&view, Consistency::Quorum), [Route::Apart; 2]);
    }
}
