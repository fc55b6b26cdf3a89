//! What a rebuild carries over of the popularity of keys.

use super::LocalReplica;
use shoal_proto::types::{Entry, Key, PullCursor, RebuildPage};
use std::cmp::Reverse;

/// A warm-up takes one entry in so many.
const SHARE: usize = 10;
/// The first use of a key is its write.
const LEAST_USES: u8 = 2;

impl LocalReplica {
    /// A page of `entries` with their use counts, or of the `popular` ones among them.
    pub(super) fn counted_page(
        &self,
        entries: Vec<(Key, Entry)>,
        next: Option<PullCursor>,
        popular: bool,
    ) -> RebuildPage {
        let uses = |(key, _): &(Key, Entry)| Some(self.store.uses(key)?.try_into().unwrap_or(u8::MAX));
        match (entries.iter().map(uses).collect::<Option<Vec<u8>>>(), popular) {
            (uses, false) => RebuildPage { entries, uses: uses.unwrap_or_default(), next },
            (Some(uses), true) => most_used(RebuildPage { entries, uses, next }),
            // This eviction policy counts nothing.
            (None, true) => RebuildPage { entries: Vec::new(), uses: Vec::new(), next: None },
        }
    }

    /// Takes over another owner's use count of a key. Call before storing the key, so that eviction goes by it.
    pub(crate) fn take_over_uses(&self, key: &Key, uses: u8) {
        if uses >= LEAST_USES {
            self.store.inherit_uses(self.hash(&self.cluster.glance(), key), uses.into());
        }
    }
}

/// Pages are in hash order, so each is a fair sample of the keys.
fn most_used(page: RebuildPage) -> RebuildPage {
    let most = page.entries.len().div_ceil(SHARE);
    let mut counted: Vec<_> = page.entries.into_iter().zip(page.uses).collect();
    counted.retain(|((_, entry), uses)| *uses >= LEAST_USES && entry.value().is_some());
    counted.sort_by_key(|(_, uses)| Reverse(*uses));
    let (entries, uses) = counted.into_iter().take(most).unzip();
    RebuildPage { entries, uses, next: page.next }
}
