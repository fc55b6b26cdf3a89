//! Tells the simulation what becomes of each copy. It objects if the last copy of a key goes without a cause that may cost a key.

use super::*;

impl Shard {
    #[inline]
    pub(super) fn report_stored(&self, New { key, fields, .. }: &New<'_>) {
        let has_key = || !matches!(fields.kind, Kind::EvictionRecord { .. });
        self.agreement.reports.report(|| has_key().then(|| (key, fields.rank(), CopyFate::Stored)));
    }

    /// Names the cause for which the value at `at` is about to go.
    #[inline]
    pub(super) fn report(&self, at: Loc, fate: CopyFate) {
        self.report_with(at, || fate);
    }

    #[inline]
    pub(super) fn report_eviction(&self, at: Loc) {
        let role = || self.agreement.roles.of(self.entries.vnode(at));
        self.report_with(at, || CopyFate::Evicted { at_home: role() == Role::Home });
    }

    #[inline]
    fn report_with(&self, at: Loc, fate: impl FnOnce() -> CopyFate) {
        let copy = || (self.entries.key(at), self.entries.rank(at), fate());
        self.agreement.reports.report(|| self.is_live(at).then(copy));
    }
}
