//! Pure: the leases that one owner has granted.

use shoal_membership::hooks::always;
use shoal_node_base::mutant;
use shoal_proto::types::{LeaseAnswer, LeaseToken, Tag, UnixMillis, Vnode};
use std::collections::{BTreeMap, BTreeSet};

/// A key's vnode and hash.
pub(super) type Place = (Vnode, u64);

#[derive(Debug, Clone, Copy)]
pub(super) struct Lease {
    pub(super) token: LeaseToken,
    pub(super) until: UnixMillis,
    /// The revision that the load replaces.
    pub(super) base: Option<Tag>,
    /// The tag of the loaded value: above `base`, and below every write that begins after the grant.
    pub(super) tag: Tag,
    /// Of the ring record at the grant.
    pub(super) epoch: u64,
    pub(super) ends_on_write: bool,
    pub(super) phase: Phase,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Loading,
    /// This change has come. The lease stays, because its load still burdens the source.
    Revoked(Tag),
    /// The value is on its way. The lease ends when it arrives, so that nobody loads in between.
    Filling,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    leases: BTreeMap<Place, Lease>,
    by_expiry: BTreeSet<(UnixMillis, Place)>,
    /// Leases that have run out.
    pub(super) expired: u64,
}

impl Table {
    pub(super) fn count(&self) -> usize {
        self.leases.len()
    }

    pub(super) fn covers(&self, vnode: Vnode) -> bool {
        self.leases.range((vnode, 0)..=(vnode, u64::MAX)).next().is_some()
    }

    pub(super) fn expire(&mut self, now: UnixMillis) {
        while let Some(&(_, place)) = self.by_expiry.first().filter(|(until, _)| *until <= now) {
            self.remove(place);
            self.expired += 1;
        }
    }

    /// Grants `lease` unless the key has one, or `most` are out.
    pub(super) fn grant(&mut self, place: Place, lease: Lease, most: usize) -> LeaseAnswer {
        if self.leases.contains_key(&place) && !mutant::active("lease_everyone") {
            return LeaseAnswer::Taken;
        }
        if self.count() >= most && !mutant::active("unbounded_loads") {
            return LeaseAnswer::Busy;
        }
        self.insert(place, lease);
        LeaseAnswer::Held(lease.token)
    }

    /// Moves the end of a lease; `None` ends it now.
    pub(super) fn extend(
        &mut self,
        place: Place,
        token: LeaseToken,
        until: Option<UnixMillis>,
    ) -> LeaseAnswer {
        match (self.held(place, token), until) {
            (None, _) => return LeaseAnswer::Unknown,
            (Some(lease), Some(until)) => self.insert(place, Lease { until, ..lease }),
            (Some(_), None) => self.remove(place),
        }
        LeaseAnswer::Held(token)
    }

    /// Tells the tag of the loaded value.
    ///
    /// A slow load outlives its tag, since owners refuse what they have `sealed`. It gets the first tag above `confirmed`: every
    /// change up to there has passed this owner and revoked the lease, and every later one outranks the value.
    pub(super) fn redeem(
        &mut self,
        place: Place,
        token: LeaseToken,
        epoch: u64,
        sealed: Option<Tag>,
        confirmed: Option<Tag>,
    ) -> LeaseAnswer {
        let Some(lease) = self.held(place, token) else { return LeaseAnswer::Unknown };
        let tag = lease.tag.max(confirmed.and_then(Tag::next).unwrap_or(Tag::FIRST));
        match lease.phase {
            Phase::Filling => LeaseAnswer::Unknown,
            Phase::Revoked(by) if !mutant::active("renew_broken_lease") => {
                self.remove(place);
                LeaseAnswer::Superseded(by)
            }
            // This node may not have been an owner all the time.
            _ if tag != lease.tag && epoch != lease.epoch => {
                self.remove(place);
                LeaseAnswer::Unknown
            }
            _ if Some(tag) <= sealed => LeaseAnswer::Busy,
            _ => {
                self.insert(place, Lease { tag, phase: Phase::Filling, ..lease });
                LeaseAnswer::Store(tag)
            }
        }
    }

    /// This revision of the key has arrived, whether or not it is the newest.
    pub(super) fn written(&mut self, place: Place, revision: Tag) {
        let Some(lease) = self.leases.get_mut(&place).filter(|lease| lease.base != Some(revision)) else {
            return;
        };
        if lease.ends_on_write || (lease.phase == Phase::Filling && lease.tag == revision) {
            self.remove(place);
        } else if lease.phase == Phase::Loading {
            lease.phase = Phase::Revoked(revision);
        }
    }

    /// The key is deleted up to this tag without a tombstone.
    pub(super) fn deleted(&mut self, place: Place, through: Tag) {
        if self.leases.get(&place).is_some_and(|lease| lease.tag <= through) {
            self.written(place, through);
        }
    }

    fn held(&self, place: Place, token: LeaseToken) -> Option<Lease> {
        self.leases.get(&place).filter(|lease| lease.token == token).copied()
    }

    fn insert(&mut self, place: Place, lease: Lease) {
        self.remove(place);
        self.by_expiry.insert((lease.until, place));
        self.leases.insert(place, lease);
        always("each load lease has one expiry", || self.by_expiry.len() == self.leases.len());
    }

    fn remove(&mut self, place: Place) {
        if let Some(lease) = self.leases.remove(&place) {
            self.by_expiry.remove(&(lease.until, place));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Place = (Vnode(0), 1);
    const TOKEN: LeaseToken = LeaseToken(7);

    fn tag(bits: u64) -> Tag {
        Tag::from_bits(bits).unwrap()
    }

    fn granted() -> Table {
        let (mut table, until, phase) = (Table::default(), UnixMillis(100), Phase::Loading);
        let lease = Lease {
            token: TOKEN,
            until,
            base: Some(tag(5)),
            tag: tag(10),
            epoch: 1,
            ends_on_write: false,
            phase,
        };
        table.grant(KEY, lease, 1);
        table
    }

    #[test]
    fn a_slow_load_gets_the_first_tag_above_what_is_confirmed() {
        for (epoch, sealed, confirmed, expected) in [
            (2, 9, 9, LeaseAnswer::Store(tag(10))),
            (1, 20, 9, LeaseAnswer::Busy),
            (1, 20, 20, LeaseAnswer::Store(tag(21))),
            (2, 20, 20, LeaseAnswer::Unknown),
        ] {
            assert_eq!(
                granted().redeem(KEY, TOKEN, epoch, Some(tag(sealed)), Some(tag(confirmed))),
                expected
            );
        }
    }

    #[test]
    fn a_lease_outlasts_repairs_of_its_base_and_ends_with_its_value() {
        let mut table = granted();
        table.written(KEY, tag(5));
        table.extend(KEY, TOKEN, Some(UnixMillis(200)));
        table.expire(UnixMillis(199));
        assert_eq!(table.redeem(KEY, TOKEN, 1, None, None), LeaseAnswer::Store(tag(10)));
        assert_eq!((table.redeem(KEY, TOKEN, 1, None, None), table.count()), (LeaseAnswer::Unknown, 1));
        table.written(KEY, tag(10));
        table.expire(UnixMillis(200));
        assert_eq!((table.count(), table.expired), (0, 0));
    }
}
