//! Fetches what copies have missed. The first owner of a vnode compares it with each region once both have settled further.
//!
//! ```text
//! checksums -> if they differ: list, fetch, import on every owner -> raise `received` on every owner
//! ```

use super::{
    OnGap, Regions,
    ask_owners::Owners,
    difference::{self, Difference, Window},
    frames,
    link::Link,
    transfer,
};
use crate::{
    Need, Source,
    anti_entropy::mend::{self, Page},
};
use futures::{StreamExt as _, future::BoxFuture, stream};
use parking_lot::Mutex;
use shoal_node_base::{limits, mutant};
use shoal_peer::transfer::{Chunk, Wanted};
use shoal_proto::{
    types::{
        Arrival, Change, Listed, Listing, RegionId, RegionMarks, Summarize, Tag, Version, Vnode, VnodeSummary,
    },
    wire::{region::v1::envelope::Body, replica::v1 as wire},
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// How often per settle step a node looks for vnodes to compare.
const LOOKS: u32 = 4;
/// The pages of popular values that follow one comparison. More would delay the next.
const REFETCHED_PAGES: usize = 2;

/// One vnode and one other region. Each step is `None` if it failed; the next look begins anew.
struct Comparison<'a> {
    regions: &'a Regions,
    link: &'a Link,
    owners: &'a Owners<'a>,
    /// Until when the bytes of all comparisons have used up the rate.
    busy_until: &'a Mutex<Instant>,
}

impl Regions {
    /// Compares until shutdown.
    pub async fn compare(self: Arc<Self>, shutdown: CancellationToken) {
        let busy_until = Mutex::new(Instant::now());
        let work = async {
            loop {
                sleep(self.settle_step / LOOKS).await;
                let vnodes = stream::iter(self.replicas.local.cluster.view().my_vnodes());
                vnodes
                    .for_each_concurrent(limits::REGION_COMPARISONS, |vnode| {
                        self.compare_vnode(vnode, &busy_until)
                    })
                    .await;
            }
        };
        shutdown.run_until_cancelled(work).await;
    }

    async fn compare_vnode(&self, vnode: Vnode, busy_until: &Mutex<Instant>) {
        let Some(owners) = Owners::of(&self.replicas, vnode.0.into()).filter(Owners::are_led_here) else {
            return;
        };
        // One region after the other, so that two do not send the same values.
        for link in &self.links {
            Comparison { regions: self, link, owners: &owners, busy_until }.run().await;
        }
    }
}

impl Comparison<'_> {
    async fn run(&self) -> Option<()> {
        let (store, vnode) = (&self.regions.replicas.local.store, self.owners.vnode);
        let above = store.region_marks(vnode)?.received(self.link.id);
        let up_to =
            |through: Option<Tag>| Some(Window { above, through: through.filter(|_| through > above)? });
        let theirs = self.their_summary(up_to(store.watermarks(vnode).settled)?).await?;
        let window = up_to(theirs.through)?;
        let VnodeSummary { mut marks, through, checksum } =
            self.our_summary(window, RegionMarks::default()).await?;
        // Otherwise this owner has missed the end of the last comparison.
        if marks.received(self.link.id) == above {
            let gap = window.gap(&theirs.marks);
            let is_same = checksum.is_some() && (through, checksum) == (theirs.through, theirs.checksum);
            if (gap.is_some() || !is_same) && !mutant::active("receive_without_fetching") {
                self.mend(window, gap, Arrival::Comparison { seen: theirs.marks.received_all() }).await?;
                // The other region may have dropped deletions before they were listed.
                (window.gap(&self.their_summary(window).await?.marks) <= gap).then_some(())?;
            }
            self.link.stats.lock().gaps += u64::from(gap.is_some() && above > Some(Tag::FIRST));
            marks.regions.insert(
                self.link.id,
                window.progress(&theirs.marks, RegionId::of(&self.regions.config.name)),
            );
        }
        let ours = self.our_summary(window, marks).await?;
        self.refetch_popular(&ours.marks, &theirs.marks, window.through).await
    }

    /// Fetches values again that are popular in the other region, and that this one has evicted. That region has `settled` so far.
    ///
    /// Owners take them like any late version: only if they have forgotten nothing that the other region had not received.
    async fn refetch_popular(&self, ours: &RegionMarks, theirs: &RegionMarks, settled: Tag) -> Option<()> {
        let (vnode, seen) = (self.owners.vnode, theirs.received_all());
        // A region with clients of its own fills itself.
        (ours.written <= ours.released && ours.written < theirs.written && ours.forgotten() <= seen)
            .then_some(())?;
        let mut wanted = &self.regions.replicas.local.vnodes.popularity.take_wanted(vnode)[..];
        // A later edit may be undecided. An earlier value may have been replaced here by a write that was lost on its way.
        let is_safe = |it: Version| !it.dead && it.stamp() <= settled && Some(it.tag) > ours.written;
        for _ in 0..REFETCHED_PAGES {
            let hashes = (!wanted.is_empty()).then(|| wanted.to_vec())?;
            let asked = wire::Fetch { vnode: vnode.0.into(), hashes, max_bytes: limits::REBUILD_PAGE_BYTES };
            let Body::Changes(answer) = self.paced(Body::Fetch(asked)).await? else { return None };
            wanted = wanted.get(answer.answered.max(1) as usize..)?;
            let mut changes = frames::decode(answer).ok()?;
            changes.retain(|it| {
                matches!(it, Change::Entry(_, entry) if is_safe(entry.rank())) && !transfer::is_reference(it)
            });
            self.import(changes, Arrival::Comparison { seen }).await?;
        }
        Some(())
    }

    fn question(&self, window: Window, marks: RegionMarks) -> Summarize {
        Summarize { vnode: self.owners.vnode, above: window.above, through: Some(window.through), marks }
    }

    async fn their_summary(&self, window: Window) -> Option<VnodeSummary> {
        match self.link.call(Body::Summarize(self.question(window, RegionMarks::default()).into())).await {
            Ok(Body::Summary(summary)) => Some(summary.into()),
            _ => None,
        }
    }

    /// Raises the watermarks of all owners to `marks` first.
    async fn our_summary(&self, window: Window, marks: RegionMarks) -> Option<VnodeSummary> {
        difference::combine(self.owners.all(self.owners.summarize(self.question(window, marks)).await)?)
    }

    async fn mend(&self, window: Window, gap: Option<Tag>, arrival: Arrival) -> Option<()> {
        let gap = gap.filter(|_| self.regions.config.on_gap == OnGap::Forget);
        let (vnode, end) = (self.owners.vnode, Tag::from_bits(u64::MAX)?);
        let (above, through) = if gap.is_some() { (None, end) } else { (window.above, window.through) };
        let mut listing = Listing { vnode, above, through, after: None, limit: limits::ROUND_PAGE as u32 };
        let mut is_complete = true;
        loop {
            let theirs = self.their_list(listing).await?;
            // Newer versions here make older ones from there needless.
            let mut pages = self.owners.all(self.owners.list(Listing { through: end, ..listing }).await)?;
            pages.push(theirs);
            let (last, (theirs, ours)) = (mend::covered(&pages).unwrap_or(u64::MAX), pages.split_last()?);
            let Difference { wanted, changes } = difference::between(ours, theirs, last, vnode, window, gap);
            self.import(changes, arrival).await?;
            // New keys without room must not hold up the deletions and pops that would make room for them.
            let (mut new, others): (Vec<_>, Vec<_>) = wanted.into_iter().partition(|it| self.needs_room(it));
            is_complete &= self.fetch(&others, arrival).await.is_some();
            // One key goes alone, so that a region without room fetches little in vain. It is another each time, or a value that
            // does not fit would hold up smaller ones.
            let seed = self.regions.replicas.local.now().0;
            new.sort_by_cached_key(|(hash, _)| xxh3_64_with_seed(&hash.to_le_bytes(), seed));
            let (first, rest) = new.split_at(new.len().min(1));
            is_complete &=
                self.fetch(first, arrival).await.is_some() && self.fetch(rest, arrival).await.is_some();
            if last == u64::MAX {
                return is_complete.then_some(());
            }
            listing.after = Some(last);
        }
    }

    /// Whether a wanted version adds a key to a store that may run out of memory.
    fn needs_room(&self, (hash, version): &(u64, Version)) -> bool {
        let store = &self.regions.replicas.local.store;
        store.can_fill_up() && !version.dead && !store.holds(self.owners.vnode, *hash)
    }

    async fn their_list(&self, Listing { vnode, above, through, after, limit }: Listing) -> Option<Page> {
        let (vnode, above, through) = (vnode.0.into(), above.map_or(0, Tag::to_bits), through.to_bits());
        let Body::Listed(answer) =
            self.paced(Body::List(wire::List { vnode, above, through, after, limit })).await?
        else {
            return None;
        };
        let listed = answer.page.into_iter().map(|listed| Listed::try_from(listed).ok());
        Some(Page { listed: listed.collect::<Option<_>>()?, more: answer.more })
    }

    async fn fetch(&self, mut wanted: &[(u64, Version)], arrival: Arrival) -> Option<()> {
        let (store, vnode) = (&self.regions.replicas.local.store, self.owners.vnode);
        while !wanted.is_empty() {
            let hashes = wanted.iter().take(limits::REGION_FETCHED_KEYS).map(|(hash, _)| *hash).collect();
            let asked = wire::Fetch { vnode: vnode.0.into(), hashes, max_bytes: limits::REBUILD_PAGE_BYTES };
            let Body::Changes(answer) = self.paced(Body::Fetch(asked)).await? else { return None };
            let answered = wanted.split_off(..answer.answered.max(1) as usize)?;
            let mut fetched = BTreeMap::new();
            for change in frames::decode(answer).ok()? {
                if let Change::Entry(key, entry) = &change {
                    fetched.insert((store.hash(key), difference::rank(&entry.rank())), change);
                }
            }
            // A version that was evicted or replaced since still removes older ones. Its successor may be an undecided edit.
            let mut changes = Vec::with_capacity(answered.len());
            for wanted in answered {
                let change = fetched.remove(wanted).unwrap_or(Change::Invalidate(vnode, wanted.0, wanted.1));
                changes.push(self.regions.filled(change, Need::Read, self).await?);
            }
            self.import(changes, arrival).await?;
        }
        Some(())
    }

    async fn import(&self, changes: Vec<Change>, arrival: Arrival) -> Option<()> {
        let count = changes.len() as u64;
        if count > 0 {
            self.owners.import(changes, arrival).await?;
            self.link.stats.lock().repaired += count;
        }
        Some(())
    }

    /// Calls the other region, and waits as long as the answer's bytes are worth.
    async fn paced(&self, request: Body) -> Option<Body> {
        let answer = self.link.call(request).await.ok()?;
        let worth =
            Duration::from_secs_f64(answer.encoded_len() as f64 / self.regions.config.rate.max(1) as f64);
        let until = {
            let mut busy_until = self.busy_until.lock();
            *busy_until = Instant::now().max(*busy_until) + worth;
            *busy_until
        };
        sleep_until(until).await;
        Some(answer)
    }
}

impl Source for Comparison<'_> {
    fn ask<'a>(&'a self, wanted: &'a Wanted) -> BoxFuture<'a, Option<Chunk>> {
        Box::pin(async { transfer::chunk(self.paced(transfer::question(wanted)).await?) })
    }

    fn chunk_bytes(&self) -> u32 {
        self.link.chunk_bytes()
    }
}
