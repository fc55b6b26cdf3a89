//! How often keys were used lately, in 4 bits each: a count-min sketch with ageing, that grows with the number of keys.
//!
//! A key has 4 counters in one block of 64 bytes. Blocks are split one at a time as keys are added, by linear hashing,
//! so that growth never moves more than a block. All counters are halved at the same moment, or counts of two keys
//! could not be compared: a block remembers the age up to which that was done, and catches up when it is next written.

use prefetch_index::prefetch_index;

/// Keys per block: 2.9 bytes of sketch for each.
const KEYS: u64 = 22;
/// Keys per block at least, where values are so large that they pay for a wider sketch. It sees through longer scans.
const FEWEST_KEYS: u64 = 5;
/// A wider sketch takes one part in so many of the values' bytes.
const WIDE_SHARE: u64 = 100;
/// The largest count.
pub(crate) const MAX_USES: u32 = 15;

/// Blocks in one allocation, so that growth moves no more than the table of chunks.
const CHUNK: usize = 256;
/// The fewest blocks of a shard. In fewer, keys would collide too often.
const MIN_BLOCKS: usize = 256;

pub(crate) struct Sketch {
    chunks: Vec<Vec<Block>>,
    blocks: usize,
    /// Keys there is to be room for.
    keys: u64,
    /// Uses per key after which every counter is halved.
    period: u64,
    /// How often all counters were halved, around 256.
    age: u8,
    /// Uses since then.
    uses: u64,
}

/// 124 counters, and in the place of the last four the age at which they were halved.
#[derive(Clone, Copy, Default)]
#[repr(align(64))]
struct Block([u64; 8]);

impl Sketch {
    pub(crate) fn new(period: u64) -> Self {
        let mut sketch = Self { chunks: Vec::new(), blocks: 0, keys: 0, period, age: 0, uses: 0 };
        (0..MIN_BLOCKS).for_each(|_| sketch.push(Block::default()));
        sketch
    }

    pub(crate) fn bytes(&self) -> u64 {
        (self.blocks * size_of::<Block>()) as u64
    }

    /// Makes room for so many keys whose values take so many bytes. Call it with each key that is added.
    pub(crate) fn make_room(&mut self, keys: u64, bytes: u64) {
        self.keys = keys;
        let blocks = self.blocks as u64;
        if blocks * KEYS < keys || (blocks * FEWEST_KEYS < keys && self.bytes() * WIDE_SHARE < bytes) {
            // The keys of a block are divided among two; each begins with the counters of both.
            let half = self.blocks.next_power_of_two() / if self.blocks.is_power_of_two() { 1 } else { 2 };
            let split = *self.block(self.blocks - half);
            self.push(split);
        }
    }

    /// Prefetches the key's counters.
    pub(crate) fn prefetch(&self, hash: u64) {
        let number = self.number(hash);
        prefetch_index(&self.chunks[number / CHUNK], number % CHUNK);
    }

    /// Counts a use.
    pub(crate) fn count(&mut self, hash: u64) {
        let (number, age) = (self.number(hash), self.age);
        let block = &mut self.chunks[number / CHUNK][number % CHUNK];
        if block.behind(age) > 0 {
            block.catch_up(age);
        }
        if block.count(hash) {
            self.uses += 1;
            if self.uses >= self.period * self.keys.max(KEYS) {
                self.uses = 0;
                self.age = self.age.wrapping_add(1);
            }
        }
    }

    /// How often it was used lately, at most [`MAX_USES`].
    pub(crate) fn uses(&self, hash: u64) -> u32 {
        let block = self.block(self.number(hash));
        block.uses(hash).unbounded_shr(block.behind(self.age))
    }

    fn number(&self, hash: u64) -> usize {
        // The hash's upper bits say the shard and the place in the index.
        let bits = (hash ^ hash >> 32) as u32 as usize;
        let full = self.blocks.next_power_of_two();
        let number = bits & (full - 1);
        if number < self.blocks { number } else { number & (full / 2 - 1) }
    }

    fn push(&mut self, block: Block) {
        if self.blocks.is_multiple_of(CHUNK) {
            self.chunks.push(Vec::with_capacity(CHUNK));
        }
        if let Some(chunk) = self.chunks.last_mut() {
            chunk.push(block);
            self.blocks += 1;
        }
    }

    fn block(&self, number: usize) -> &Block {
        &self.chunks[number / CHUNK][number % CHUNK]
    }
}

impl Block {
    const AGE_SHIFT: u32 = 56;
    const HALF: u64 = 0x7777_7777_7777_7777;

    /// How often the counters have yet to be halved.
    fn behind(&self, age: u8) -> u32 {
        u32::from(age.wrapping_sub((self.0[7] >> Self::AGE_SHIFT) as u8))
    }

    #[cold]
    fn catch_up(&mut self, age: u8) {
        for _ in 0..self.behind(age).min(4) {
            self.0.iter_mut().for_each(|word| *word = *word >> 1 & Self::HALF);
        }
        self.0[7] = self.0[7] << 8 >> 8 | u64::from(age) << Self::AGE_SHIFT;
    }

    /// Raises the lowest of the key's counters, unless they can count no further.
    fn count(&mut self, hash: u64) -> bool {
        let least = u64::from(self.uses(hash));
        if least == u64::from(MAX_USES) {
            return false;
        }
        for (word, shift) in counters(hash) {
            let is_least = self.0[word] >> shift & 15 == least;
            self.0[word] += u64::from(is_least) << shift;
        }
        true
    }

    fn uses(&self, hash: u64) -> u32 {
        let mut least = MAX_USES;
        for (word, shift) in counters(hash) {
            least = least.min((self.0[word] >> shift & 15) as u32);
        }
        least
    }
}

/// Where a key's counters are: each in one of the two words that are its own.
#[inline]
fn counters(hash: u64) -> [(usize, u32); 4] {
    let bits = hash.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
    // Loops like this one are unrolled, `map` is not: that makes the sketch four times as fast.
    let mut counters = [(0, 0); 4];
    for (n, counter) in counters.iter_mut().enumerate() {
        let bits = (bits >> (8 * n)) as usize;
        let (word, place) = (2 * n + (bits & 1), bits >> 1 & 15);
        // The last byte of the last word is the age.
        let place = if word == 7 && place >= 14 { place - 14 } else { place };
        *counter = (word, place as u32 * 4);
    }
    counters
}

#[cfg(test)]
mod tests {
    use super::*;
    use xxhash_rust::xxh3::xxh3_64;

    const PERIOD: u64 = 12;

    fn hash(key: u64) -> u64 {
        xxh3_64(&key.to_le_bytes())
    }

    #[test]
    fn counts_are_kept_while_keys_are_added() {
        let mut sketch = Sketch::new(PERIOD);
        (0..5).for_each(|_| sketch.count(hash(0)));
        let before = sketch.bytes();
        for keys in 1..20_000 {
            sketch.make_room(keys, 0);
        }
        assert!(sketch.bytes() > before);
        assert_eq!(sketch.uses(hash(0)), 5);
        assert!(sketch.bytes() <= 20_000 / KEYS * 64 + 64);
    }

    #[test]
    fn large_values_pay_for_a_wider_sketch() {
        let bytes_per_key = [100, 600, 100_000].map(|size| {
            let mut sketch = Sketch::new(PERIOD);
            (1..=20_000).for_each(|keys| sketch.make_room(keys, keys * size));
            sketch.bytes() / 20_000
        });
        assert_eq!(bytes_per_key, [2, 6, 12]);
    }

    #[test]
    fn few_keys_are_taken_for_others() {
        let mut sketch = Sketch::new(PERIOD);
        (1..=10_000).for_each(|keys| sketch.make_room(keys, 0));
        (0..10_000).for_each(|key| sketch.count(hash(key)));
        // Blocks that are split have 22 keys, which take each of a stranger's four counters with a chance of one half: one
        // stranger in 16 finds none free. A ninth of the blocks is not split yet and has 44 keys, and a fifth of the strangers:
        // there it is one in three.
        let (all, wrong) = (20_000, 10_000 / 8);
        assert!((0..10_000).all(|key| sketch.uses(hash(key)) >= 1));
        assert!((10_000..all).filter(|key| sketch.uses(hash(*key)) > 0).count() < wrong);
    }

    #[test]
    fn all_counts_are_halved_at_once_and_at_last_forgotten() {
        let mut sketch = Sketch::new(PERIOD);
        sketch.make_room(1_000, 0);
        (0..8).for_each(|_| sketch.count(hash(0)));
        let mut counts = vec![8];
        for key in 1..PERIOD * 1_000 * 5 {
            sketch.count(hash(key));
            counts.push(sketch.uses(hash(0)));
        }
        counts.dedup();
        assert!(counts.starts_with(&[8, 4]) && counts.contains(&0), "{counts:?}");
    }
}
