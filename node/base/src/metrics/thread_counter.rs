//! A number to which each thread adds in memory of its own.

use crossbeam_utils::CachePadded;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use thread_local::ThreadLocal;

#[derive(Debug, Default)]
pub struct ThreadCounter(ThreadLocal<CachePadded<Part>>);

#[derive(Debug)]
struct Part {
    count: AtomicU64,
    /// How many threads had a part before.
    place: u64,
}

impl ThreadCounter {
    #[inline]
    pub fn add(&self, count: u64) {
        self.part().count.fetch_add(count, Relaxed);
    }

    /// Adds one, and returns a number that differs from call to call.
    #[inline]
    pub fn next(&self) -> u64 {
        let Part { count, place } = self.part();
        count.fetch_add(1, Relaxed) ^ place.reverse_bits()
    }

    pub fn sum(&self) -> u64 {
        self.0.iter().map(|part| part.count.load(Relaxed)).sum()
    }

    #[inline]
    fn part(&self) -> &Part {
        self.0.get_or(|| Part { count: AtomicU64::new(0), place: self.0.iter().count() as u64 }.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_keeps_what_threads_have_added_after_they_end() {
        let counter = ThreadCounter::default();
        let here = counter.next();
        let there = std::thread::scope(|scope| scope.spawn(|| counter.next()).join().unwrap());
        counter.add(5);
        assert!(here != there && counter.sum() == 7);
    }
}
