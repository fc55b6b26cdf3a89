//! Which requests are looked into once they are answered, and the queues in which they wait for it.

use parking_lot::Mutex;
use shoal_node_base::limits;
use shoal_peer::batch::Change;
use shoal_proto::types::{Consistency, Key, Version};
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering::Relaxed};
use tokio::{sync::mpsc, time::Instant};

/// This version was acknowledged at a level, then.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct WriteSample {
    pub(super) key: Key,
    pub(super) version: Version,
    pub(super) level: Consistency,
    pub(super) answered: Instant,
}

/// Threads that count by themselves. Further ones share their counters.
const THREADS: usize = 64;

/// A thread's requests until its next sample, on cache lines of their own.
#[derive(Default)]
#[repr(align(128))]
struct Left {
    reads: AtomicU32,
    writes: AtomicU32,
}

/// The ends of the queues.
pub(super) type Taken = (mpsc::Receiver<Key>, mpsc::Receiver<WriteSample>);

/// Takes one request in so many. What finds no room is left out: nobody waits for a sample.
pub(crate) struct Samples {
    /// Of reads one in so many; 0 takes none.
    reads_in: u32,
    left: Box<[Left; THREADS]>,
    read_queue: mpsc::Sender<Key>,
    write_queue: mpsc::Sender<WriteSample>,
    taken: Mutex<Option<Taken>>,
}

impl Samples {
    pub(crate) fn new(reads_in: u32) -> Self {
        let (read_queue, reads) = mpsc::channel(limits::SAMPLES_WAITING);
        let (write_queue, writes) = mpsc::channel(limits::SAMPLES_WAITING);
        let taken = Mutex::new(Some((reads, writes)));
        let left = Box::new(std::array::from_fn(|_| Left::default()));
        Self { reads_in, left, read_queue, write_queue, taken }
    }

    /// A read that one owner alone has answered.
    #[inline]
    pub(crate) fn read(&self, key: &[u8]) {
        if self.reads_in != 0
            && is_next(&self.left().reads, self.reads_in)
            && let Ok(key) = Key::new(key.to_vec())
        {
            let _ = self.read_queue.try_send(key);
        }
    }

    /// A write that is being acknowledged.
    pub(crate) fn write(&self, key: &Key, change: &Change, level: Consistency) {
        if is_next(&self.left().writes, limits::WRITES_SAMPLED) {
            let (version, answered) = (change.version(), Instant::now());
            let _ = self.write_queue.try_send(WriteSample { key: key.clone(), version, level, answered });
        }
    }

    /// The ends of the queues, once.
    pub(super) fn take(&self) -> Option<Taken> {
        self.taken.lock().take()
    }

    #[inline]
    fn left(&self) -> &Left {
        static NEXT_THREAD: AtomicUsize = AtomicUsize::new(0);
        thread_local!(static THREAD: usize = NEXT_THREAD.fetch_add(1, Relaxed));
        &self.left[THREAD.with(|thread| thread % THREADS)]
    }
}

/// The first, and then each one that comes after so many. Threads that share a counter may lose counts: a locked instruction
/// would cost each read more than that is worth.
#[inline]
fn is_next(left: &AtomicU32, one_in: u32) -> bool {
    let before = left.load(Relaxed);
    left.store(before.checked_sub(1).unwrap_or(one_in - 1), Relaxed);
    before == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_in_so_many_is_taken_and_none_where_none_is_wanted() {
        for (reads_in, expected) in [(0, 0), (1, 30), (7, 5)] {
            let samples = Samples::new(reads_in);
            (0..30).for_each(|_| samples.read(b"k"));
            assert_eq!(samples.take().unwrap().0.len(), expected, "one in {reads_in}");
        }
    }

    #[test]
    fn what_finds_no_room_is_left_out() {
        let samples = Samples::new(1);
        (0..10 * limits::SAMPLES_WAITING).for_each(|_| samples.read(b"k"));
        assert_eq!(samples.take().unwrap().0.len(), limits::SAMPLES_WAITING);
        assert!(samples.take().is_none());
    }
}
