//! Tells from two backups whether the cluster has lost keys between them.
//!
//! It compares names, because an application soon replaces the number of the keys. The files are all that it needs, so a loss also
//! shows if the schedule has died with the cluster.

use anyhow::Result;
use shoal_membership::ring;
use shoal_node::rdb::{Reader, Record};
use shoal_proto::types::{UnixMillis, Vnode};
use std::{collections::BTreeMap, fs::File, io::BufReader, path::Path};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Keys that stand for a vnode.
const SAMPLE: usize = 64;
/// The share of all keys whose absence is a loss, whatever its cause.
const STEEP: f64 = 0.5;
/// How often at most ordinary deletions may pass for the loss of a vnode.
const FALSE_ALARMS: f64 = 1e-4;

/// A fair sample of the keys of each vnode: those with the lowest hashes.
struct Sample {
    vnodes: u16,
    /// Each hash, and whether the newer backup has its key.
    hashes: BTreeMap<Vnode, BTreeMap<u64, bool>>,
}

/// The share of the `older` backup's keys that the `newer` one lacks, if that looks like a loss. Keys that have expired by `now` do not
/// count.
pub(super) fn between(older: &Path, newer: &Path, vnodes: u16, now: UnixMillis) -> Result<Option<f64>> {
    let mut sample = Sample { vnodes, hashes: BTreeMap::new() };
    each_key(older, now, |database, key| sample.add(database, key))?;
    each_key(newer, UnixMillis(0), |database, key| sample.find(database, key))?;
    Ok(sample.loss())
}

fn each_key(file: &Path, alive_at: UnixMillis, mut take: impl FnMut(u64, &[u8])) -> Result<()> {
    let mut file = BufReader::new(File::open(file)?);
    let mut reader = Reader::new(&mut file)?;
    while let Some(record) = reader.record()? {
        if let Record::Key { database, key, expires_at, .. } = record
            && expires_at.is_none_or(|at| at > alive_at)
        {
            take(database, &key);
        }
    }
    Ok(())
}

impl Sample {
    fn add(&mut self, database: u64, key: &[u8]) {
        let hashes = self.hashes.entry(ring::vnode_of(key, self.vnodes)).or_default();
        hashes.insert(xxh3_64_with_seed(key, database), false);
        if hashes.len() > SAMPLE {
            hashes.pop_last();
        }
    }

    fn find(&mut self, database: u64, key: &[u8]) {
        if let Some(hashes) = self.hashes.get_mut(&ring::vnode_of(key, self.vnodes)) {
            hashes.entry(xxh3_64_with_seed(key, database)).and_modify(|is_found| *is_found = true);
        }
    }

    /// A loss is a steep fall, or a vnode that has kept none of its keys where the others have kept too many for that to be chance.
    fn loss(&self) -> Option<f64> {
        let (mut sampled, mut missing, mut emptied, mut largest_emptied) = (0, 0, 0, 0);
        for hashes in self.hashes.values() {
            let lacking = hashes.values().filter(|is_found| !**is_found).count();
            sampled += hashes.len();
            missing += lacking;
            if lacking == hashes.len() {
                emptied += lacking;
                largest_emptied = largest_emptied.max(lacking);
            }
        }
        // One more of each keeps a few keys from passing for certainty.
        let turnover = (missing - emptied + 1) as f64 / (sampled - emptied + 1) as f64;
        let chance = turnover.powi(largest_emptied as i32) * self.hashes.len().max(1) as f64;
        let share = missing as f64 / sampled.max(1) as f64;
        (share >= STEEP || chance < FALSE_ALARMS).then_some(share)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VNODES: u16 = 256;

    /// What becomes of `count` keys if only those are left that `stays` names. As many new ones are written.
    fn is_loss(count: usize, stays: impl Fn(usize, Vnode) -> bool) -> bool {
        let mut sample = Sample { vnodes: VNODES, hashes: BTreeMap::new() };
        let keys = Vec::from_iter((0..count).map(|n| format!("key:{n}").into_bytes()));
        keys.iter().for_each(|key| sample.add(0, key));
        for (n, key) in keys.iter().enumerate() {
            sample.find(u64::from(!stays(n, ring::vnode_of(key, VNODES))), key);
        }
        sample.loss().is_some()
    }

    #[test]
    fn a_steep_fall_and_a_single_lost_vnode_are_losses() {
        assert!(is_loss(1, |_, _| false));
        assert!(is_loss(2_000, |n, _| n % 3 == 0));
        assert!(is_loss(2_000, |_, vnode| vnode != Vnode(7)));
        assert!(is_loss(20_000, |n, vnode| vnode != Vnode(7) && n % 3 != 0));
    }

    #[test]
    fn ordinary_deletions_are_none() {
        for count in [0, 10, 300, 2_000, 20_000] {
            assert!(!is_loss(count, |_, _| true), "{count}");
            assert!(!is_loss(count, |n, _| n % 50 != 1), "{count}");
            assert!(!is_loss(count, |n, _| n % 4 != 1), "{count}");
        }
    }
}
