//! Pure: the channels that a node may have subscribers of, as a bit for each group of names.

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

const BYTES: usize = 1024;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Interest(Box<[u8; BYTES]>);

impl Default for Interest {
    fn default() -> Self {
        Self(Box::new([0; BYTES]))
    }
}

impl Interest {
    /// So many channels would set nearly all bits.
    pub const MOST_CHANNELS: usize = 3 * 8 * BYTES;

    /// That of a node with a pattern.
    pub fn all() -> Self {
        Self(Box::new([u8::MAX; BYTES]))
    }

    pub fn of(channels: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Self {
        let mut interest = Self::default();
        channels.into_iter().map(|it| bit(it.as_ref())).for_each(|(byte, bit)| interest.0[byte] |= bit);
        interest
    }

    pub(super) fn covers(&self, channel: &[u8]) -> bool {
        let (byte, bit) = bit(channel);
        self.0[byte] & bit != 0
    }

    /// Returns whether `other` has added anything.
    pub(super) fn add(&mut self, other: &Self) -> bool {
        let has_more = self.0.iter().zip(other.0.iter()).any(|(ours, theirs)| theirs & !ours != 0);
        self.0.iter_mut().zip(other.0.iter()).for_each(|(ours, theirs)| *ours |= theirs);
        has_more
    }

    pub(super) fn to_bytes(&self) -> Bytes {
        Bytes::copy_from_slice(&self.0[..])
    }

    /// Bytes of another length stand for all channels.
    pub(super) fn from_bytes(bytes: &[u8]) -> Self {
        bytes.try_into().map_or_else(|_| Self::all(), |bytes| Self(Box::new(bytes)))
    }
}

fn bit(channel: &[u8]) -> (usize, u8) {
    let hash = xxh3_64(channel);
    ((hash >> 3) as usize % BYTES, 1 << (hash % 8))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_covers_what_was_added_also_at_a_peer() {
        let mut interest = Interest::of(["news"]);
        assert_eq!(
            [interest.add(&Interest::of(["news"])), interest.add(&Interest::of(["jobs"]))],
            [false, true]
        );
        let told = Interest::from_bytes(&interest.to_bytes());
        assert_eq!([b"news", b"jobs", b"chat"].map(|it| told.covers(it)), [true, true, false]);
        assert!(Interest::from_bytes(b"").covers(b"chat"));
    }
}
