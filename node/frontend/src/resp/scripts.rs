//! The scripts that this node knows. A loaded one goes to every node, and a node that lacks one asks the others.

pub(super) mod libraries;

use super::RespFrontend;
use bytes::Bytes;
use futures::StreamExt as _;
use parking_lot::Mutex;
use shoal_commands::digest;
use shoal_node_base::limits;
use shoal_peer::message::{GetScripts, ListScripts};
use shoal_proto::types::NodeId;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Bound::{Excluded, Unbounded},
    sync::Arc,
};

const DIGEST_BYTES: usize = 40;
/// One node might have just started, too.
const DONORS: usize = 2;

/// No lock is held across an await.
pub(super) struct Scripts {
    /// By `SCRIPT LOAD`. Clients that put their arguments into the text of `EVAL` do not push these out.
    pub(super) loaded: Cache,
    /// By `EVAL`.
    pub(super) evaluated: Cache,
}

impl Default for Scripts {
    fn default() -> Self {
        Self { loaded: Cache::new(usize::MAX), evaluated: Cache::new(limits::SCRIPTS) }
    }
}

impl Scripts {
    /// A script counts twice if it was both loaded and evaluated.
    pub(super) fn count(&self) -> usize {
        [&self.loaded, &self.evaluated].iter().map(|cache| cache.cached.lock().sources.len()).sum()
    }

    /// The script with this digest, in any case.
    pub(super) fn source(&self, digest: &[u8]) -> Option<Bytes> {
        let digest = <[u8; DIGEST_BYTES]>::try_from(digest).ok()?.map(|digit| digit.to_ascii_lowercase());
        [&self.loaded, &self.evaluated]
            .iter()
            .find_map(|cache| cache.cached.lock().sources.get(&digest[..]).cloned())
    }
}

/// What a script takes beside its source.
const ENTRY_BYTES: usize = 256;

/// The newest scripts, by their digests: at most `most`, within [`limits::SCRIPT_CACHE_BYTES`].
pub(super) struct Cache {
    most: usize,
    cached: Mutex<Cached>,
}

#[derive(Default)]
struct Cached {
    sources: BTreeMap<Bytes, Bytes>,
    /// The same sources. Finding one here is quicker than computing its digest.
    known: BTreeSet<Bytes>,
    oldest_first: VecDeque<Bytes>,
    bytes: usize,
}

impl Cache {
    fn new(most: usize) -> Self {
        Self { most, cached: Mutex::default() }
    }

    pub(super) fn insert(&self, source: &[u8]) {
        if self.cached.lock().known.contains(source) {
            return;
        }
        let digest = Bytes::from(digest(source));
        let Cached { sources, known, oldest_first, bytes } = &mut *self.cached.lock();
        sources.entry(digest).or_insert_with_key(|digest| {
            oldest_first.push_back(digest.clone());
            *bytes += ENTRY_BYTES + source.len();
            let source = Bytes::copy_from_slice(source);
            known.insert(source.clone());
            source
        });
        while let Some(oldest) =
            oldest_first.pop_front_if(|_| sources.len() > self.most || *bytes > limits::SCRIPT_CACHE_BYTES)
        {
            let source = sources.remove(&oldest).and_then(|source| known.take(&source));
            *bytes -= source.map_or(0, |source| ENTRY_BYTES + source.len());
        }
    }

    /// The first sources whose digests follow `after`.
    pub(super) fn page(&self, after: &Bytes) -> Vec<Bytes> {
        let cached = self.cached.lock();
        let rest = cached.sources.range::<Bytes, _>((Excluded(after), Unbounded));
        rest.take(limits::SENT_SCRIPTS).map(|(_, source)| source.clone()).collect()
    }

    pub(super) fn clear(&self) {
        *self.cached.lock() = Cached::default();
    }
}

impl RespFrontend {
    /// Keeps the scripts with these digests that any other node has.
    pub(super) async fn fetch_scripts(&self, digests: Vec<Bytes>) {
        let digests =
            digests.into_iter().filter(|it| it.len() == DIGEST_BYTES && self.scripts.source(it).is_none());
        for digests in Vec::from_iter(digests.take(limits::SCRIPTS)).chunks(limits::SENT_SCRIPTS) {
            let call = GetScripts { digests: digests.to_vec() };
            let answers = self.ask_others(&call, self.live.request_timeout()).await;
            answers.into_iter().flatten().for_each(|source| self.scripts.evaluated.insert(&source));
        }
    }

    /// Takes over the loaded scripts of two other nodes, so that they outlive a rolling restart. Then it rests until `shutdown`.
    #[doc(hidden)]
    pub async fn inherit_scripts(self: Arc<Self>, shutdown: impl Future<Output = ()>) {
        let inherit = async {
            let (mut donors, mut topologies) = (BTreeSet::new(), self.info.topologies());
            while donors.len() < DONORS && topologies.next().await.is_some() {
                for peer in self.bus.iter().flat_map(|bus| bus.living_peers()) {
                    if donors.len() < DONORS
                        && !donors.contains(&peer)
                        && self.copy_scripts(&peer).await.is_some()
                    {
                        donors.insert(peer);
                    }
                }
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = shutdown => {}
            () = inherit => {}
        }
    }

    async fn copy_scripts(&self, peer: &NodeId) -> Option<()> {
        let mut after = Bytes::new();
        loop {
            let page = self.bus.as_ref()?.ask(peer, ListScripts { after }, limits::PUBSUB_PATIENCE).await?;
            page.iter().for_each(|source| self.scripts.loaded.insert(source));
            let Some(last) = page.last() else { return Some(()) };
            after = digest(last).into();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_evaluated_scripts_push_out_the_oldest_and_no_loaded_one() {
        let scripts = Scripts::default();
        scripts.loaded.insert(b"loaded");
        (0..=limits::SCRIPTS).for_each(|n| scripts.evaluated.insert(n.to_string().as_bytes()));
        let has = |source: &str| scripts.source(digest(source.as_bytes()).as_bytes()).is_some();
        assert_eq!(["loaded", "0", "1"].map(has), [true, false, true]);
    }

    #[test]
    fn loaded_scripts_stay_until_their_bytes_reach_the_limit() {
        let scripts = Scripts::default();
        let has = |source: &[u8]| scripts.source(digest(source).as_bytes()).is_some();
        (0..10 * limits::SCRIPTS).for_each(|n| scripts.loaded.insert(n.to_string().as_bytes()));
        assert!(has(b"0"));
        // Stands for many long scripts, whose digests would take seconds.
        scripts.loaded.cached.lock().bytes = limits::SCRIPT_CACHE_BYTES;
        scripts.loaded.insert(b"newest");
        assert_eq!(
            ["0", "1", "2", "newest"].map(|source| has(source.as_bytes())),
            [false, false, true, true]
        );
    }
}
