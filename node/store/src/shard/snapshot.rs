//! A shard's part in writing and reading a snapshot.

use super::*;
use crate::{Codec, Compressed};

impl Shard {
    /// Adds a compressed string as it lies, if `page` takes such. Returns whether it did.
    pub(super) fn scan_compressed(&self, at: Loc, hash: u64, now: UnixMillis, page: &mut Page) -> bool {
        let Some(summary) = page.compressed.as_ref().and_then(|_| self.entries.summary(at)) else {
            return false;
        };
        let rank = self.entries.rank(at);
        if self.is_stub(at) || rank.is_past(now) {
            return false;
        }
        let key = Key::new(self.entries.key(at)).expect("was a key when it was stored");
        let (summary, bytes) = (summary.to_bytes().into(), self.entries.stored(at, 0));
        let is_quorum = record::is_quorum(self.entries.head(at));
        page.add_compressed(hash, Compressed { key, rank, summary, bytes, is_quorum });
        true
    }

    /// The codec for a plain string.
    pub(crate) fn codec_for(&self, key: &[u8], len: usize) -> Codec {
        self.cooling.codec(key, len)
    }

    /// Adds a key that it does not hold, however full it is. Returns false if the arena is exhausted.
    pub(crate) fn restore(
        &mut self,
        place: Place<'_>,
        (rank, is_quorum): (Version, bool),
        body: Option<&Body<'_>>,
        (is_spared, recency): (bool, Option<Recency>),
        now: UnixMillis,
    ) -> bool {
        self.entries.note_time(now);
        let new = New { recency, ..new(place, (rank, is_quorum), body, is_spared, true, now) };
        if !self.insert(&new, Cause::Rebuild) {
            return false;
        }
        self.agreement.digests.add(new.hash, &new.fields);
        self.shed(EVICTIONS, if rank.dead { Need::Tombstone } else { Need::Value });
        !(fault::active("snapshot_gives_up_when_full") && is_spared && !self.fits(0, 0))
    }
}
