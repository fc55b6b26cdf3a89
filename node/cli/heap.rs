//! Keeps the process near the memory that its stores count.
//!
//! The allocator holds on to freed memory, for each thread and each size, and the stores' pages cannot use that. So the *excess*
//! of resident over counted bytes is watched. When it grows, free memory goes back to the system, and collections move together.

use shoal_node::{RunningNode, metrics::resident_bytes};
use std::{
    convert::Infallible,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};
use tokio::{task::spawn_blocking, time::Instant};

const MIB: u64 = 1 << 20;
const CHECK_EVERY: Duration = Duration::from_millis(200);
/// A flood brings some tens of MiB in that time.
const MEASURE_EVERY: Duration = Duration::from_millis(50);
/// An excess that has not moved by a MiB for so long is measured half as often, which needs no wake-up of its own. An overdraft has
/// faded by then.
const AT_REST_AFTER: Duration = Duration::from_secs(15);
/// So much excess is left alone, and one part in [`TOLERATED_PART`] of the limit.
const TOLERATED_BYTES: u64 = 48 * MIB;
const TOLERATED_PART: u64 = 8;
/// A change of the excess counts from one part in so many of what is tolerated.
const NOTABLE_PART: u64 = 4;
/// After a compaction that has gained nothing, the next waits so many times as long as it took.
const REST: u32 = 8;
/// An excess that has not gone may be in use, and be freed at any time. It is offered to the system so often.
const RELEASE_AGAIN: Duration = Duration::from_secs(5);
/// What the heap of a busy thread takes on huge pages: four times as much as without them.
const THREAD_BYTES: u64 = 8 * MIB;

/// Huge pages speed up the index, so the heap keeps them where the threads cannot waste much of the memory.
pub(crate) fn fit_to_threads(threads: usize, max_memory: u64) {
    if (threads as u64).saturating_mul(THREAD_BYTES) > tolerated(max_memory) / 2 {
        use_small_pages();
    }
}

pub(crate) async fn watch(nodes: &[&RunningNode]) -> Infallible {
    // To count the stores takes the lock of each touched shard, so only the slower of the two does.
    let stored = AtomicU64::new(counted(nodes).await);
    tokio::select! {
        biased;
        never = measure(nodes, &stored) => never,
        never = trim(nodes, &stored) => never,
    }
}

/// Tells the nodes their memory, also during a compaction.
async fn measure(nodes: &[&RunningNode], stored: &AtomicU64) -> Infallible {
    let (mut noted, mut moved) = (0, Instant::now());
    loop {
        next_tick(nodes, if moved.elapsed() < AT_REST_AFTER { MEASURE_EVERY } else { 2 * MEASURE_EVERY })
            .await;
        let excess = excess(stored.load(Relaxed));
        if excess.abs_diff(noted) >= MIB {
            (noted, moved) = (excess, Instant::now());
        }
        nodes.iter().for_each(|node| node.note_beside_store(excess / nodes.len() as u64));
    }
}

async fn trim(nodes: &[&RunningNode], stored: &AtomicU64) -> Infallible {
    for node in nodes {
        node.on_each_core(shoal_heap::cache_blocks).await;
    }
    // The part of the excess that a compaction cannot reach, as far as is known.
    let mut floor = 0;
    let (mut next_release, mut next_compaction) = (Instant::now(), Instant::now());
    loop {
        next_tick(nodes, CHECK_EVERY).await;
        let tolerated: u64 = nodes.iter().map(|node| tolerated(node.live().max_memory())).sum();
        stored.store(counted(nodes).await, Relaxed);
        let (notable, found) = (tolerated / NOTABLE_PART, excess(stored.load(Relaxed)));
        floor = found.min(floor);
        let bound = tolerated.max(floor + notable);
        if found <= tolerated || (found <= bound && Instant::now() < next_release) {
            continue;
        }
        let has_trees = nodes.iter().any(|node| node.local().store.has_trees());
        if has_trees || found > 2 * tolerated {
            use_small_pages();
        }
        release(nodes).await;
        let (before, began) = (excess(counted(nodes).await), Instant::now());
        next_release = began + RELEASE_AGAIN;
        if !has_trees {
            floor = before;
        } else if before > bound && began >= next_compaction {
            compact(nodes).await;
            release(nodes).await;
            let after = excess(counted(nodes).await);
            tracing::debug!(before, after, took = ?began.elapsed(), "collections compacted");
            // If the excess has grown meanwhile, the next compaction has new work.
            if after.abs_diff(before) < notable {
                (floor, next_compaction) = (before.min(after), Instant::now() + began.elapsed() * REST);
            }
        }
    }
}

async fn next_tick(nodes: &[&RunningNode], period: Duration) {
    match nodes.first() {
        Some(node) => node.next_tick(period).await,
        None => std::future::pending().await,
    }
}

fn tolerated(max_memory: u64) -> u64 {
    TOLERATED_BYTES + max_memory / TOLERATED_PART
}

async fn counted(nodes: &[&RunningNode]) -> u64 {
    let mut bytes = 0;
    for local in nodes.iter().map(|node| node.local()) {
        local.store.count_in_steps().await;
        bytes += local.store.stats().charged_bytes();
    }
    bytes
}

/// Zero where the system does not tell.
fn excess(counted: u64) -> u64 {
    resident_bytes().unwrap_or(0).saturating_sub(counted)
}

fn use_small_pages() {
    shoal_pages::keep_huge_pages_to_pool();
    shoal_heap::release_small_pages();
}

async fn release(nodes: &[&RunningNode]) {
    for node in nodes {
        // Only a page's own thread can give it up, and an idle one never does.
        node.on_each_core(|| shoal_heap::collect(false)).await;
    }
    in_background(shoal_pages::release_all_unused).await;
}

async fn compact(nodes: &[&RunningNode]) {
    for local in nodes.iter().map(|node| node.local()) {
        in_background(move || local.store.compact(|| local.now())).await;
    }
}

/// Works beside the cores, and then returns the free pages of the heap.
async fn in_background(work: impl FnOnce() + Send + 'static) {
    let done = spawn_blocking(|| {
        work();
        shoal_heap::collect(true);
    });
    // A panic has been reported already.
    _ = done.await;
}
