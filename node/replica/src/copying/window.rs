//! Keeps the pages of rebuilds and anti-entropy from filling the network. Their processor time is the matter of `node/base/src/cores/slices.rs`.
//!
//! A ping on the stream of the clients' operations waits for the same wires as they do. While it returns nearly as soon as it ever
//! has, more pages may be under way; otherwise fewer.
//!
//! Up to 32 pages of 32 KiB are under way, and a ping follows each MiB. One that takes 4 ms longer than the quickest halves the
//! pages, and any other adds one. A delay that remains with a single page has another cause, such as an overload, which must not keep a
//! node from refilling. So the pages may double that delay.

use crate::Peers;
use shoal_node_base::limits;
use shoal_peer::message::Ping;
use shoal_proto::types::NodeId;
use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};
use tokio::{
    sync::{Mutex, Semaphore, SemaphorePermit},
    time::Instant,
};

/// The delay that clients may suffer.
const TOLERATED: Duration = Duration::from_millis(4);
/// One part in so many of a foreign delay is forgotten with each ping.
const FADING: u32 = 128;
/// The delay is measured after so many bytes.
const PROBED_BYTES: usize = 1024 * 1024;
/// The longest wait for a ping.
const LONGEST: Duration = Duration::from_millis(500);
/// Each page takes its share of these.
const PLACES: u32 = 16 * limits::PAGES_IN_FLIGHT;

/// The pages that one job, such as a rebuild, has under way.
pub(crate) struct PageWindow {
    /// Held by the next page to begin.
    window: Mutex<Window>,
    places: Semaphore,
    /// The bytes since the last ping, and the largest page among them.
    bytes: AtomicUsize,
    largest: AtomicUsize,
}

impl PageWindow {
    pub(crate) fn new() -> Self {
        Self {
            window: Mutex::new(Window {
                pages: limits::PAGES_IN_FLIGHT,
                quickest: None,
                foreign: Duration::ZERO,
            }),
            places: Semaphore::new(PLACES as usize),
            // The first ping precedes the work, and shows how long the way is.
            bytes: AtomicUsize::new(PROBED_BYTES),
            largest: AtomicUsize::new(0),
        }
    }

    /// Waits until a page may travel between this node and `peer`. It counts as under way until the result is dropped.
    pub(crate) async fn admit(&self, peers: &Peers, peer: &NodeId) -> Option<SemaphorePermit<'_>> {
        let mut window = self.window.lock().await;
        if self.bytes.load(Relaxed) >= PROBED_BYTES {
            self.bytes.store(0, Relaxed);
            let (asked, ping) = (Instant::now(), peers.ask(peer, Ping, LONGEST));
            // In a task of its own, or the wait for this job's next slice would count as delay.
            let took = tokio::spawn(async move { ping.await.ok().map(|()| asked.elapsed()) });
            window.follow(took.await.ok().flatten(), self.largest.swap(0, Relaxed));
        }
        self.places.acquire_many(PLACES / window.pages).await.ok()
    }

    /// Counts a page that has travelled.
    pub(crate) fn count(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Relaxed);
        self.largest.fetch_max(bytes, Relaxed);
    }
}

/// How many pages may be under way.
struct Window {
    pages: u32,
    quickest: Option<Duration>,
    /// The delay that has lately remained with a single page. It fades.
    foreign: Duration,
}

impl Window {
    /// Follows the time that a ping `took`, if it has returned. A large value makes a page of any size.
    fn follow(&mut self, took: Option<Duration>, largest_page: usize) {
        self.quickest = self.quickest.into_iter().chain(took).min();
        let delay = took.zip(self.quickest).map(|(took, quickest)| took - quickest);
        let is_delayed = delay.is_none_or(|delay| delay > TOLERATED + 2 * self.foreign);
        self.foreign -= self.foreign / FADING;
        if self.pages == 1 {
            self.foreign = self.foreign.max(delay.unwrap_or_default());
        }
        let fitting = (limits::BYTES_IN_FLIGHT / largest_page.max(1)) as u32;
        let pages = if is_delayed { self.pages / 2 } else { self.pages + 1 };
        self.pages = pages.min(fitting).clamp(1, limits::PAGES_IN_FLIGHT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_follows_the_delay_and_not_the_distance() {
        let mut window = Window { pages: 3, quickest: None, foreign: Duration::ZERO };
        let mut after = |ms: Option<u64>, largest_page| {
            window.follow(ms.map(Duration::from_millis), largest_page);
            window.pages
        };
        assert_eq!([after(Some(30), 1), after(Some(33), 1)], [4, 5]);
        assert_eq!([after(Some(40), 1), after(None, 1), after(Some(40), 1)], [2, 1, 1]);
        assert_eq!([after(Some(30), 1), after(Some(30), limits::BYTES_IN_FLIGHT)], [2, 1]);
        assert_eq!((0..100).map(|_| after(Some(30), 1)).max(), Some(limits::PAGES_IN_FLIGHT));
        let under_load = Vec::from_iter((0..40).map(|_| after(Some(130), 1)));
        assert_eq!(
            [under_load[5], under_load[39]],
            [1, limits::PAGES_IN_FLIGHT],
            "the delay is not that of its pages"
        );
    }
}
