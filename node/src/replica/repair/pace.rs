//! Keeps rebuilds and anti-entropy from delaying clients.
//!
//! A ping on the stream of the clients' operations waits for the same threads and wires as they do. While it returns nearly as
//! soon as it ever has, more pages may be under way; otherwise fewer. At one page, the work rests for half of the time.
//!
//! Up to 32 pages of 128 KiB are under way, and a ping follows each MiB. One that takes 4 ms longer than the quickest halves the
//! pages, and any other adds one.

use crate::{limits, replica::Peers};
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
/// The delay is measured after so many bytes.
const PROBED_BYTES: usize = 1024 * 1024;
/// The longest wait for a ping, and the longest rest.
const LONGEST: Duration = Duration::from_millis(500);
/// Each page takes its share of these.
const PLACES: u32 = 16 * limits::PAGES_IN_FLIGHT;

/// The pace of one job, such as a rebuild.
pub(crate) struct Pace {
    /// Held by the next page to begin.
    window: Mutex<(Window, Instant)>,
    places: Semaphore,
    /// The bytes since the last ping, and the largest page among them.
    bytes: AtomicUsize,
    largest: AtomicUsize,
}

impl Pace {
    pub(crate) fn new() -> Self {
        Self {
            window: Mutex::new((Window { pages: limits::PAGES_IN_FLIGHT, quickest: None }, Instant::now())),
            places: Semaphore::new(PLACES as usize),
            // The first ping precedes the work, and shows how long the way is.
            bytes: AtomicUsize::new(PROBED_BYTES),
            largest: AtomicUsize::new(0),
        }
    }

    /// Waits until a page may travel between this node and `peer`. It counts as under way until the result is dropped.
    pub(crate) async fn admit(&self, peers: &Peers, peer: &NodeId) -> Option<SemaphorePermit<'_>> {
        let (window, working_since) = &mut *self.window.lock().await;
        // Pages that have arrived together must not hold the thread together.
        tokio::task::yield_now().await;
        if self.bytes.load(Relaxed) >= PROBED_BYTES {
            self.bytes.store(0, Relaxed);
            let (worked, asked) = (working_since.elapsed(), Instant::now());
            let took = peers.ask(peer, Ping, LONGEST).await.ok().map(|()| asked.elapsed());
            if window.follow(took, self.largest.swap(0, Relaxed)) == Verdict::Rest {
                tokio::time::sleep(worked.min(LONGEST)).await;
            }
            *working_since = Instant::now();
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
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    GoOn,
    Rest,
}

impl Window {
    /// Follows the time that a ping `took`, if it has returned. A large value makes a page of any size.
    fn follow(&mut self, took: Option<Duration>, largest_page: usize) -> Verdict {
        self.quickest = self.quickest.into_iter().chain(took).min();
        let is_delayed = took.zip(self.quickest).is_none_or(|(took, quickest)| took > quickest + TOLERATED);
        let verdict = if is_delayed && self.pages == 1 { Verdict::Rest } else { Verdict::GoOn };
        let fitting = (limits::BYTES_IN_FLIGHT / largest_page.max(1)) as u32;
        let pages = if is_delayed { self.pages / 2 } else { self.pages + 1 };
        self.pages = pages.min(fitting).clamp(1, limits::PAGES_IN_FLIGHT);
        verdict
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_follows_the_delay_and_not_the_distance() {
        let mut window = Window { pages: 3, quickest: None };
        let mut after = |ms: Option<u64>, largest_page| {
            (window.follow(ms.map(Duration::from_millis), largest_page) == Verdict::Rest, window.pages)
        };
        assert_eq!([after(Some(30), 1), after(Some(33), 1)], [(false, 4), (false, 5)]);
        assert_eq!(
            [after(Some(40), 1), after(None, 1), after(Some(40), 1)],
            [(false, 2), (false, 1), (true, 1)]
        );
        assert_eq!([after(Some(30), 1), after(Some(30), limits::BYTES_IN_FLIGHT)], [(false, 2), (false, 1)]);
        assert_eq!((0..100).map(|_| after(Some(30), 1).1).max(), Some(limits::PAGES_IN_FLIGHT));
    }
}
