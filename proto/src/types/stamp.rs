use super::{Phase, Tag, Version};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Generations of all who hold a vnode: its owners in preference-list order, then those of before or after a change.
pub type Generations = SmallVec<[u64; 5]>;

/// What a coordinator believed about a vnode when it planned a request. Every replica request carries one;
/// a replica that knows better refuses, so answers that are counted together share one stamp.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fence {
    /// Epoch of the ring record.
    pub epoch: u64,
    /// Phase of the change to that epoch.
    pub phase: Phase,
    /// Generations of all who hold the vnode.
    pub generations: Generations,
}

impl Fence {
    /// One number for `version` as it is held by an owner that believes this: the same only where both are the same. `seed` is
    /// secret from those who choose versions.
    #[must_use]
    pub fn digest(&self, version: &Version, seed: u64) -> u64 {
        let Version { tag, touch, expires_at, touched_at, dead, value_hash } = version;
        // Extending a `SmallVec` costs more than the hash.
        let mut numbers: SmallVec<[[u8; 8]; 12]> = SmallVec::from_buf([[0; 8]; 12]);
        numbers.resize(7 + self.generations.len(), [0; 8]);
        let (of_ring, rest) = numbers.split_at_mut(2);
        let (of_owners, rest) = rest.split_at_mut(self.generations.len());
        of_ring.copy_from_slice(&[self.epoch, self.phase.number().into()].map(u64::to_le_bytes));
        of_owners.iter_mut().zip(&self.generations).for_each(|(to, from)| *to = from.to_le_bytes());
        let of_version = [
            tag.to_bits(),
            u64::from(*touch) << 1 | u64::from(*dead),
            expires_at.map_or(0, |at| at.0),
            touched_at.map_or(0, Tag::to_bits),
            *value_hash,
        ];
        rest.copy_from_slice(&of_version.map(u64::to_le_bytes));
        xxh3_64_with_seed(numbers.as_flattened(), seed)
    }
}
