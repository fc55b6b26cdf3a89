//! What regions promise, and the record of calls that it is judged by.

use super::{Call, KEYS, Plan, Step, calls::label};
use crate::{invariants::Violation, journal::Journal};
use shoal_node::coordinator::Outcome;
use shoal_proto::types::{Entry, Tag, Value};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// How many promises a run checks.
pub(super) const COUNT: usize = 8;

/// Orders versions alike in all regions: the tag, and the ticks of an edit's ballot. An edit follows its plain write, even if
/// the ballot is smaller than the tag.
type Rank = (Tag, Option<u64>);

/// A write that was acknowledged.
struct Write {
    tag: Tag,
    region: usize,
    has_value: bool,
    /// Its region has lost its memory since.
    may_be_lost: bool,
}

#[derive(Default)]
struct KeyRecord {
    writes: Vec<Write>,
    /// By region: the newest version that it has shown or acknowledged.
    shown: BTreeMap<usize, Rank>,
    /// The regions whose clients have called for an edit.
    editors: BTreeSet<usize>,
    /// An expiry, an edit or a failed write may have followed the newest write.
    is_uncertain: bool,
}

pub(super) struct Promises {
    journal: Arc<Journal>,
    keys: [KeyRecord; KEYS],
    /// The tags of acknowledged values, by the number of their call.
    tags: BTreeMap<u64, Tag>,
    /// Calls that may have sent a copy.
    pub(super) writes: u64,
    /// A region has lost its memory or its tombstones.
    pub(super) has_forgotten: bool,
    pub(super) violations: Vec<Violation>,
}

impl Promises {
    pub(super) fn new(journal: Arc<Journal>) -> Self {
        let (keys, tags, writes, has_forgotten, violations) = Default::default();
        Self { journal, keys, tags, writes, has_forgotten, violations }
    }

    pub(super) fn object(&mut self, promise: &str, what: String) {
        self.violations.push(self.journal.dated(Violation::new(promise, what)));
    }

    /// Objects to the last call on `key`, which contradicts those that were told `tag`.
    fn blame(&mut self, key: usize, tag: Option<Tag>, promise: &str, what: String) {
        self.violations.push(self.journal.blame(
            Violation::new(promise, what),
            &label(key),
            tag.map(Tag::to_bits),
        ));
    }

    /// Notes a call other than a read. `tag` is that of an acknowledged plain write.
    pub(super) fn wrote(
        &mut self,
        number: u64,
        region: usize,
        regions: usize,
        (call, key): (Call, usize),
        tag: Option<Tag>,
    ) {
        self.writes += 1;
        let record = &mut self.keys[key];
        // A change of expiry is an edit if the value is one.
        if call == Call::Append || (matches!(call, Call::Expire(_)) && !record.editors.is_empty()) {
            record.editors.insert(region);
        }
        let Some(tag) = tag else { return record.is_uncertain = true };
        self.tags.insert(number, tag);
        record.writes.push(Write { tag, region, has_value: call != Call::Delete, may_be_lost: false });
        for region in (0..regions).filter(|other| *other == region || call == Call::SetEverywhere) {
            record.show(region, (tag, None));
        }
    }

    pub(super) fn wiped(&mut self, region: usize) {
        self.has_forgotten = true;
        for record in &mut self.keys {
            record.shown.remove(&region);
            record.writes.iter_mut().for_each(|write| write.may_be_lost |= write.region == region);
        }
    }

    /// Judges a read at QUORUM.
    pub(super) fn read(&mut self, region: usize, key: usize, value: Option<&Value>, outcome: &Outcome) {
        let Some((tag, revision)) = outcome.tag.zip(outcome.revision) else { return };
        // A read that decides an edit stores it anew.
        self.writes += u64::from(tag != revision);
        let rank = (tag, (tag != revision).then_some(revision.ticks()));
        let shown = self.keys[key].show(region, rank);
        let Some(value) = value else { return };
        let what = format!("region {region} shows key {key} at {tag:?} revision {revision:?}");
        if shown > rank {
            self.blame(key, Some(shown.0), "no region goes back", format!("{what} after {shown:?}"));
        }
        let number =
            str::from_utf8(value.as_bytes()).ok().and_then(|it| it.trim_end_matches('+').parse().ok());
        let Some(written) = number.and_then(|number| self.tags.get(&number).copied()) else { return };
        if tag == revision && tag != written {
            self.blame(
                key,
                Some(written),
                "versions cross unchanged",
                format!("{what}, written at {written:?}"),
            );
        }
        let replaced = self.keys[key].writes.iter().find(|it| it.region == region && it.tag > written);
        if let Some(replaced) = replaced.filter(|_| !self.has_forgotten).map(|write| write.tag) {
            self.blame(
                key,
                Some(replaced),
                "edits revive nothing",
                format!("{what}, which it has replaced at {replaced:?}"),
            );
        }
    }

    /// Judges what the owners of a region hold of a key after a program that changes nothing.
    pub(super) fn looked(&mut self, region: usize, key: usize, mut held: impl Iterator<Item = Entry>) {
        if self.keys[key].editors.contains(&region) {
            // The program may have stored the region's own edit anew.
            self.writes += 1;
        } else if let Some(edit) = held.find(|entry| entry.rank().local_ballot().is_some()) {
            self.blame(
                key,
                None,
                "reads make no version",
                format!("region {region} holds key {key} as {edit:?}"),
            );
        }
    }

    /// Judges what all owners hold of a key once everything was compared. Each copy comes with its region.
    pub(super) fn converged(&mut self, plan: &Plan, key: usize, copies: &[(usize, Option<Entry>)]) {
        let KeyRecord { writes, is_uncertain, .. } = &self.keys[key];
        let least = writes.iter().filter(|write| !write.may_be_lost).map(|write| write.tag).max();
        let values: Vec<_> =
            copies.iter().filter_map(|(_, copy)| Some(copy.as_ref()?.version().exported())).collect();
        let has = |step| plan.steps.iter().any(|(_, other)| *other == step);
        let evicts = |region: usize| plan.regions[region].is_small && has(Step::Flood);
        let newest = writes.iter().max_by_key(|write| write.tag);
        let kept = newest.filter(|it| {
            it.has_value && !it.may_be_lost && !is_uncertain && !has(Step::Purge) && !evicts(it.region)
        });
        // The eviction record of a third region may arrive before the value.
        let must_hold =
            |region| kept.is_some_and(|it| it.region == region || !(0..plan.regions.len()).any(evicts));
        if let Some((region, _)) = copies.iter().find(|(region, copy)| copy.is_none() && must_hold(*region)) {
            self.blame(
                key,
                least,
                "only its own evictions cost a region values",
                format!("region {region} lacks key {key}"),
            );
        }
        if values.iter().any(|version| Some(version.tag) < least || *version != values[0]) {
            self.blame(
                key,
                least,
                "regions converge",
                format!("key {key} was written at {least:?}, owners hold {copies:?}"),
            );
        }
    }
}

impl KeyRecord {
    /// Returns the newest that the region has shown.
    fn show(&mut self, region: usize, rank: Rank) -> Rank {
        *self.shown.entry(region).and_modify(|shown| *shown = rank.max(*shown)).or_insert(rank)
    }
}
