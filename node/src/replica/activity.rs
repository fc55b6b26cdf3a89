//! Answers questions about the changes and uses of keys. A question counts as no use.

use super::LocalReplica;
use crate::store::{Seen, Sight};
use bytes::Bytes;
use shoal_commands::stream::read::progress;
use shoal_membership::ClusterView;
use shoal_proto::types::{Output, Tag, UnixMillis, Version};

/// What an owner is asked about each of some keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Activity {
    /// A number that changes when a blocked client may be served; 0 without a value.
    Checksum,
    /// A [`LastUse`]; nil if the owner knows nothing of the key.
    LastUse,
}

/// An owner's version of a key, and its last use there. Newer versions are larger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LastUse {
    tag: u64,
    stamp: u64,
    pub(crate) is_dead: bool,
    /// The last read, or the write of this version.
    pub(crate) at: UnixMillis,
}

impl Activity {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Checksum => "CHECKSUMS",
            Self::LastUse => "LAST-USES",
        }
    }

    pub(super) fn named(name: &[u8]) -> Option<Self> {
        [Self::Checksum, Self::LastUse].into_iter().find(|it| it.name().as_bytes() == name)
    }
}

impl LastUse {
    pub(crate) fn of(answer: &Output) -> Option<Self> {
        use Output::{Array, Integer};
        let Array(parts) = answer else { return None };
        let [Integer(tag), Integer(stamp), Integer(is_dead), Integer(at)] = parts[..] else { return None };
        Some(Self { tag: tag as u64, stamp: stamp as u64, is_dead: is_dead != 0, at: UnixMillis(at as u64) })
    }

    fn answer(self) -> Output {
        let parts = [self.tag, self.stamp, self.is_dead.into(), self.at.0];
        Output::Array(parts.map(|part| Output::Integer(part as i64)).into())
    }
}

impl LocalReplica {
    /// One answer for each of the stored `keys`.
    pub(crate) fn activity(&self, asked: Activity, keys: &[Bytes]) -> Output {
        let (view, now) = (self.cluster.view(), self.now());
        self.share_seed(&view);
        let answer = |key: &Bytes| match asked {
            Activity::Checksum => Output::Integer(self.checksum(&view, key, now).unwrap_or(0) as i64),
            Activity::LastUse => self.last_use(&view, key, now).map_or(Output::Nil, LastUse::answer),
        };
        Output::Array(keys.iter().map(answer).collect())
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
