//! Answers calls about the changes and uses of keys. A call counts as no use.

use crate::LocalReplica;
use bytes::Bytes;
use shoal_commands::stream::read::progress;
use shoal_membership::ClusterView;
use shoal_peer::message::LastUse;
use shoal_proto::types::{Tag, UnixMillis, Version};
use shoal_store::{Seen, Sight};

impl LocalReplica {
    pub(super) fn checksums(&self, keys: &[Bytes]) -> Vec<u64> {
        let (view, now) = (self.cluster.view(), self.now());
        self.share_seed(&view);
        keys.iter().map(|key| self.checksum(&view, key, now).unwrap_or(0)).collect()
    }

    pub(super) fn last_uses(&self, keys: &[Bytes]) -> Vec<Option<LastUse>> {
        let (view, now) = (self.cluster.view(), self.now());
        self.share_seed(&view);
        keys.iter().map(|key| self.last_use(&view, key, now)).collect()
    }

    fn checksum(&self, view: &ClusterView, key: &[u8], now: UnixMillis) -> Option<u64> {
        let collection = |seen: &Seen<'_>| (seen.is_live() && !seen.is_string()).then(|| seen.to_entry());
        let (version, entry) =
            self.version_with(view, key, now, collection).filter(|(version, _)| !version.dead)?;
        // An attempt of `XREADGROUP` makes a new version although it finds nothing.
        Some(entry.and_then(|entry| progress(entry.value()?)).unwrap_or(version.stamp().to_bits()))
    }

    fn last_use(&self, view: &ClusterView, key: &[u8], now: UnixMillis) -> Option<LastUse> {
        let (version, _) = self.version_with(view, key, now, |_| Some(()))?;
        let [tag, stamp] = [version.tag, version.stamp()].map(Tag::to_bits);
        Some(LastUse {
            tag,
            stamp,
            is_dead: version.dead,
            at: self.store.last_read(key).max(version.stamp().millis()),
        })
    }

    /// The version of a key's value or tombstone, and what `look` makes of it if it is in memory. A flush hides both.
    fn version_with<T>(
        &self,
        view: &ClusterView,
        key: &[u8],
        now: UnixMillis,
        look: impl FnOnce(&Seen<'_>) -> Option<T>,
    ) -> Option<(Version, Option<T>)> {
        let mut held = None;
        self.store.see(view.vnode_of(key)?, key, now, |sight| {
            held = match sight {
                Sight::Held(seen) => Some((seen.rank(), look(&seen))),
                Sight::Stub(stub) => Some((stub.rank(), None)),
                Sight::Evicted(_) | Sight::Nothing => None,
            };
            false
        });
        held.filter(|(version, _)| !self.is_gone(view, key, version.tag))
    }
}
