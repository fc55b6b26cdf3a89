//! A thread that writes to a stream, so that nobody else waits for the stream's reader.

use parking_lot::{Condvar, Mutex};
use std::{
    collections::VecDeque,
    io::{self, Write},
    sync::Arc,
    thread,
    time::Duration,
};
use tokio::sync::watch;

/// While this much waits, further lines are dropped.
const WAITING_BYTES: usize = 1 << 20;

/// Lines on their way to a stream. Those that find no room, or that the stream refuses, are dropped and counted.
#[derive(Default)]
pub(crate) struct Spool {
    queue: Mutex<Queue>,
    changed: Condvar,
    dropped: watch::Sender<u64>,
}

#[derive(Default)]
struct Queue {
    lines: VecDeque<Vec<u8>>,
    /// Includes the line that is being written.
    bytes: usize,
}

impl Spool {
    /// Its thread runs until the process ends.
    pub(crate) fn start(mut stream: impl Write + Send + 'static) -> io::Result<Arc<Self>> {
        let spool = Arc::<Self>::default();
        let shared = spool.clone();
        thread::Builder::new().name("shoal-output".into()).spawn(move || {
            loop {
                shared.write_next(&mut stream);
            }
        })?;
        Ok(spool)
    }

    pub(crate) fn push(&self, line: &[u8]) {
        let mut queue = self.queue.lock();
        if queue.bytes >= WAITING_BYTES {
            return self.count_drop();
        }
        queue.bytes += line.len();
        queue.lines.push_back(line.to_vec());
        self.changed.notify_all();
    }

    /// Waits until no line is left, for `patience` at most.
    pub(crate) fn flush(&self, patience: Duration) {
        self.changed.wait_while_for(&mut self.queue.lock(), |queue| queue.bytes > 0, patience);
    }

    /// The number of lines that were dropped so far.
    pub(crate) fn dropped(&self) -> watch::Receiver<u64> {
        self.dropped.subscribe()
    }

    fn write_next(&self, stream: &mut impl Write) {
        let mut queue = self.queue.lock();
        self.changed.wait_while(&mut queue, |queue| queue.lines.is_empty());
        let line = queue.lines.pop_front().unwrap_or_default();
        drop(queue);
        if stream.write_all(&line).and_then(|()| stream.flush()).is_err() {
            self.count_drop();
        }
        self.queue.lock().bytes -= line.len();
        self.changed.notify_all();
    }

    fn count_drop(&self) {
        self.dropped.send_modify(|count| *count += 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read as _;

    const LONG: Duration = Duration::from_secs(60);

    #[test]
    fn a_stalled_reader_gets_the_first_lines_whole_and_the_others_are_counted() {
        const LINE: usize = 1024;
        let (mut reader, writer) = io::pipe().unwrap();
        let (spool, count) = (Spool::start(writer).unwrap(), 4 * WAITING_BYTES / LINE);
        (0..count).for_each(|_| spool.push(&[b'x'; LINE]));
        spool.flush(Duration::from_millis(1));
        let dropped = *spool.dropped().borrow() as usize;
        assert!((1..=count - WAITING_BYTES / LINE).contains(&dropped), "{dropped}");

        reader.read_exact(&mut vec![0; (count - dropped) * LINE]).unwrap();
        spool.flush(LONG);
        spool.push(b"next");
        let mut next = [0; 4];
        reader.read_exact(&mut next).unwrap();
        assert_eq!(&next, b"next");

        drop(reader);
        spool.push(b"unread");
        spool.flush(LONG);
        assert_eq!(*spool.dropped().borrow() as usize, dropped + 1);
    }
}
