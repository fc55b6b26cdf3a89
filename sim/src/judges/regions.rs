//! What regions promise to calls that follow each other.

use super::Run;
use crate::{
    history::SimTime,
    invariants::Violation,
    regions::{Call, KEYS},
};
use shoal_proto::types::{Entry, Tag, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Regions and keys are named by their numbers.
#[derive(Debug, Clone)]
pub(crate) enum Event {
    /// A call other than a read. `tag` is that of an acknowledged plain write, whose value is `number`.
    Wrote {
        region: usize,
        key: usize,
        call: Call,
        number: u64,
        tag: Option<Tag>,
    },
    /// A read at QUORUM, with the tag and the revision that it has found.
    Read {
        region: usize,
        key: usize,
        value: Option<Value>,
        version: Option<(Tag, Tag)>,
    },
    /// What the owners of a region hold after a program that changes nothing.
    Looked {
        region: usize,
        key: usize,
        held: Vec<Entry>,
    },
    /// What the owners in all regions hold once everything was compared, and which regions have evicted values.
    Compared {
        key: usize,
        copies: Vec<(usize, Option<Entry>)>,
        evicts: Vec<bool>,
    },
    Flushed(usize, Option<Tag>),
    /// A write of another key, which only takes memory.
    Filled,
    /// A region has lost its memory.
    Wiped(usize),
    /// A region has got more tombstones than it keeps.
    Purged,
    /// So many copies have crossed, in a run without other writers.
    Counted(u64),
}

pub(super) fn check(run: &Run) -> Vec<Violation> {
    let (regions, spares) = (run.plan.shape.regions.len(), run.plan.spares(false));
    let mut promises = Promises { regions, spares, ..Promises::default() };
    for (entry, event) in run.history.iter().filter(|(it, _)| !run.is_forfeited(None, SimTime(0), it.to)) {
        let super::Event::Region(event) = event else {
            event
                .flush()
                .iter()
                .for_each(|_| promises.keys.iter_mut().for_each(|key| key.is_uncertain = true));
            continue;
        };
        match event.clone() {
            Event::Wrote { region, key, call, number, tag } => {
                promises.wrote(number, region, (call, key), tag)
            }
            Event::Read { region, key, value, version } => {
                promises.read(region, key, value.as_ref(), version)
            }
            Event::Looked { region, key, held } => promises.looked(region, key, held.into_iter()),
            Event::Compared { key, copies, evicts } => promises.converged(&evicts, key, &copies),
            Event::Flushed(region, tag) => {
                (0..KEYS).for_each(|key| promises.wrote(u64::MAX, region, (Call::Delete, key), tag))
            }
            Event::Filled => promises.writes += 1,
            Event::Wiped(region) => promises.wiped(region),
            Event::Purged => (promises.is_purged, promises.has_forgotten) = (true, true),
            Event::Counted(copies) => {
                let needed = promises.writes * (promises.regions as u64 - 1);
                if 10 * copies > 11 * needed {
                    promises.blame(
                        None,
                        "a write crosses once",
                        format!("{copies} copies where {needed} are needed"),
                    );
                }
            }
        }
        if let Some((tag, promise, what)) = promises.broken {
            return vec![run.blame(promise, &what, entry, tag.map(Tag::to_bits))];
        }
    }
    Vec::new()
}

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

#[derive(Default)]
struct Promises {
    regions: usize,
    /// The policy evicts no value without an expiry.
    spares: bool,
    keys: [KeyRecord; KEYS],
    /// The tags of acknowledged values, by the number of their call.
    tags: BTreeMap<u64, Tag>,
    /// Calls that may have sent a copy.
    writes: u64,
    /// A region has lost its memory or its tombstones.
    has_forgotten: bool,
    is_purged: bool,
    broken: Option<(Option<Tag>, &'static str, String)>,
}

impl Promises {
    /// Objects to the last call, which contradicts those that were told `tag`.
    fn blame(&mut self, tag: Option<Tag>, promise: &'static str, what: String) {
        self.broken.get_or_insert((tag, promise, what));
    }

    fn wrote(&mut self, number: u64, region: usize, (call, key): (Call, usize), tag: Option<Tag>) {
        self.writes += 1;
        let record = &mut self.keys[key];
        // A change of expiry is an edit if the value is one.
        if call == Call::Append || (matches!(call, Call::Expire(_)) && !record.editors.is_empty()) {
            record.editors.insert(region);
        }
        let Some(tag) = tag else { return record.is_uncertain = true };
        self.tags.insert(number, tag);
        record.writes.push(Write { tag, region, has_value: call != Call::Delete, may_be_lost: false });
        for region in (0..self.regions).filter(|other| *other == region || call == Call::SetEverywhere) {
            record.show(region, (tag, None));
        }
    }

    fn wiped(&mut self, region: usize) {
        self.has_forgotten = true;
        for record in &mut self.keys {
            record.shown.remove(&region);
            record.writes.iter_mut().for_each(|write| write.may_be_lost |= write.region == region);
        }
    }

    fn read(&mut self, region: usize, key: usize, value: Option<&Value>, version: Option<(Tag, Tag)>) {
        let Some((tag, revision)) = version else { return };
        // A read that decides an edit stores it anew.
        self.writes += u64::from(tag != revision);
        let rank = (tag, (tag != revision).then_some(revision.ticks()));
        let shown = self.keys[key].show(region, rank);
        let Some(value) = value else { return };
        let what = format!("region {region} shows key {key} at {tag:?} revision {revision:?}");
        if shown > rank {
            self.blame(Some(shown.0), "no region goes back", format!("{what} after {shown:?}"));
        }
        let number =
            str::from_utf8(value.as_bytes()).ok().and_then(|it| it.trim_end_matches('+').parse().ok());
        let Some(written) = number.and_then(|number| self.tags.get(&number).copied()) else { return };
        if tag == revision && tag != written {
            self.blame(Some(written), "versions cross unchanged", format!("{what}, written at {written:?}"));
        }
        let replaced = self.keys[key].writes.iter().find(|it| it.region == region && it.tag > written);
        if let Some(replaced) = replaced.filter(|_| !self.has_forgotten).map(|write| write.tag) {
            self.blame(
                Some(replaced),
                "edits revive nothing",
                format!("{what}, which it has replaced at {replaced:?}"),
            );
        }
    }

    fn looked(&mut self, region: usize, key: usize, mut held: impl Iterator<Item = Entry>) {
        if self.keys[key].editors.contains(&region) {
            // The program may have stored the region's own edit anew.
            self.writes += 1;
        } else if let Some(edit) = held.find(|entry| entry.rank().local_ballot().is_some()) {
            self.blame(None, "reads make no version", format!("region {region} holds key {key} as {edit:?}"));
        }
    }

    fn converged(&mut self, evicts: &[bool], key: usize, copies: &[(usize, Option<Entry>)]) {
        let KeyRecord { writes, is_uncertain, .. } = &self.keys[key];
        let least = writes.iter().filter(|write| !write.may_be_lost).map(|write| write.tag).max();
        let values: Vec<_> =
            copies.iter().filter_map(|(_, copy)| Some(copy.as_ref()?.version().exported())).collect();
        let newest = writes.iter().max_by_key(|write| write.tag);
        let kept = newest.filter(|it| it.has_value && !it.may_be_lost && !is_uncertain);
        let keeps_own = |region: usize| self.spares || !(self.is_purged || evicts[region]);
        // The eviction record of a third region may arrive before the value.
        let all_keep = !self.is_purged && !evicts.contains(&true);
        let must_hold =
            |region| kept.is_some_and(|it| all_keep || (it.region == region && keeps_own(region)));
        if let Some((region, _)) = copies.iter().find(|(region, copy)| copy.is_none() && must_hold(*region)) {
            self.blame(
                least,
                "only its own evictions cost a region values",
                format!("region {region} lacks key {key}"),
            );
        }
        if values.iter().any(|version| Some(version.tag) < least || *version != values[0]) {
            self.blame(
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
