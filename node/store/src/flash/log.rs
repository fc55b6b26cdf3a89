//! Pure: the head of the log, the records that wait for the device, and the limit on its wear.
//!
//! A position counts all bytes since the log began. Its offset on the device is the remainder by the size.

use crate::{cold::Extent, limits};
use bytes::Bytes;
use std::{collections::VecDeque, ops::Range, time::Duration};

/// The most bytes of one write, unless one record is larger.
const BATCH_BYTES: u64 = 4 * 1024 * 1024;
/// The writer is woken for one part in so many of the buffer.
const BATCH_PART: u64 = 16;
/// The first use of a key is its write.
const POPULAR_USES: u32 = 2;
/// The write rate is an average over so much time.
const RATE_WINDOW: Duration = Duration::from_secs(5);

pub(super) struct Log {
    size: u64,
    /// The position of the next record.
    pub(super) head: u64,
    /// By ascending position. A record stays until its write has ended.
    buffer: VecDeque<(u64, Bytes)>,
    buffered_bytes: u64,
    buffer_limit: u64,
    wear: Wear,
    /// A write has failed a moment ago.
    pub(super) is_paused: bool,
    pub(super) written_bytes: u64,
    /// Bytes a second in the last window.
    pub(super) write_rate: u64,
    /// The time of the current window, and the written bytes at its start.
    window: (Duration, u64),
}

/// A token bucket of bytes. A large record may overdraw it.
struct Wear {
    per_second: u64,
    burst: u64,
    left: i64,
}

/// Records that follow each other on the device.
pub(super) struct Batch {
    pub(super) positions: Range<u64>,
    pub(super) records: Vec<Bytes>,
}

impl Log {
    pub(super) fn new(size: u64, buffer_limit: u64, write_rate: Option<u64>) -> Self {
        let per_second = write_rate.unwrap_or(limits::FLASH_WRITE_RATE);
        let burst = write_rate.unwrap_or(size.max(per_second));
        Self {
            size,
            head: 0,
            buffer: VecDeque::new(),
            buffered_bytes: 0,
            buffer_limit,
            wear: Wear { per_second, burst, left: burst.try_into().unwrap_or(i64::MAX) },
            is_paused: false,
            written_bytes: 0,
            write_rate: 0,
            window: (Duration::ZERO, 0),
        }
    }

    /// Near the limit on wear it takes only values that were read, where the policy counts `uses`.
    pub(super) fn admits(&self, len: u64, uses: Option<u32>) -> bool {
        let is_popular = uses.is_none_or(|uses| uses >= POPULAR_USES);
        !self.is_paused
            && len <= self.size / 2
            && self.buffered_bytes < self.buffer_limit
            && (self.wear.is_ample() || (is_popular && self.wear.left > 0))
    }

    /// Whether it would take any value, and many more.
    pub(super) fn has_room(&self) -> bool {
        !self.is_paused && !self.is_busy()
    }

    /// Whether waiting would make room.
    pub(super) fn is_busy(&self) -> bool {
        self.buffered_bytes > self.buffer_limit / 4 || !self.wear.is_ample()
    }

    /// Returns where the record lies, and whether it completes a batch.
    pub(super) fn append(&mut self, record: Bytes) -> (Extent, bool) {
        let (len, had_batch) = (record.len() as u64, self.has_batch());
        if self.head % self.size + len > self.size {
            self.head = self.head.next_multiple_of(self.size);
        }
        let extent = Extent { position: self.head, len: len as u32 };
        self.buffer.push_back((self.head, record));
        self.head += len;
        self.buffered_bytes += len;
        self.wear.left -= len as i64;
        (extent, !had_batch && self.has_batch())
    }

    pub(super) fn is_written(&self) -> bool {
        self.buffer.is_empty()
    }

    pub(super) fn has_batch(&self) -> bool {
        self.buffered_bytes >= self.buffer_limit / BATCH_PART
    }

    pub(super) fn unwritten(&self, position: u64) -> Option<Bytes> {
        let place = self.buffer.binary_search_by_key(&position, |(position, _)| *position).ok()?;
        Some(self.buffer[place].1.clone())
    }

    /// The oldest records, up to the end of the device.
    pub(super) fn next_batch(&self) -> Option<Batch> {
        let start = self.buffer.front()?.0;
        let limit = (start + BATCH_BYTES).min((start + 1).next_multiple_of(self.size));
        let records = self.buffer.iter().take_while(|(position, _)| *position < limit);
        let records: Vec<_> = records.map(|(_, record)| record.clone()).collect();
        let len: u64 = records.iter().map(|record| record.len() as u64).sum();
        Some(Batch { positions: start..start + len, records })
    }

    /// Frees the buffer of the next batch.
    pub(super) fn written(&mut self, positions: &Range<u64>) {
        let count = self.buffer.partition_point(|(position, _)| *position < positions.end);
        self.buffer.drain(..count);
        self.buffered_bytes -= positions.end - positions.start;
        self.written_bytes += positions.end - positions.start;
    }

    /// Drops all buffered records, and pauses.
    pub(super) fn fail(&mut self) {
        self.buffer.clear();
        (self.buffered_bytes, self.is_paused) = (0, true);
    }

    /// Lets time pass.
    pub(super) fn advance(&mut self, elapsed: Duration) {
        let Wear { per_second, burst, left } = self.wear;
        let earned = (per_second as f64 * elapsed.as_secs_f64()) as i64;
        self.wear.left = left.saturating_add(earned).min(burst.try_into().unwrap_or(i64::MAX));
        self.window.0 += elapsed;
        if self.window.0 >= RATE_WINDOW {
            self.write_rate =
                ((self.written_bytes - self.window.1) as f64 / self.window.0.as_secs_f64()) as u64;
            self.window = (Duration::ZERO, self.written_bytes);
        }
    }
}

impl Wear {
    /// Half a second's worth is kept for popular values.
    fn is_ample(&self) -> bool {
        self.left > (self.per_second / 2) as i64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn append(log: &mut Log, len: usize) -> u64 {
        log.append(vec![0; len].into()).0.position
    }

    #[test]
    fn no_record_and_no_batch_crosses_the_end_of_the_device() {
        let mut log = Log::new(1_000, 10_000, None);
        assert_eq!(
            [400, 400, 400, 100, 500, 1].map(|len| append(&mut log, len)),
            [0, 400, 1_000, 1_400, 1_500, 2_000]
        );
        let batches = std::iter::from_fn(|| {
            let Batch { positions, .. } = log.next_batch()?;
            assert!(log.unwritten(positions.start).is_some());
            log.written(&positions);
            assert!(log.unwritten(positions.start).is_none());
            Some(positions)
        });
        assert_eq!(Vec::from_iter(batches), [0..800, 1_000..2_000, 2_000..2_001]);
        assert_eq!((log.written_bytes, log.buffered_bytes), (1_801, 0));
    }

    #[test]
    fn a_full_buffer_and_a_failed_write_refuse_values() {
        let mut log = Log::new(1 << 30, 1_000, None);
        append(&mut log, 999);
        assert!(log.admits(5_000, None) && !log.has_room());
        append(&mut log, 1);
        assert!(!log.admits(1, None));
        log.fail();
        assert!(!log.admits(1, None) && !log.is_busy() && log.next_batch().is_none());
    }

    #[test]
    fn the_rate_bounds_what_is_admitted_and_prefers_what_was_read() {
        let admitted = |log: &mut Log, uses| {
            std::iter::from_fn(|| log.admits(100, Some(uses)).then(|| append(log, 100))).count()
        };
        let mut log = Log::new(1 << 30, 1 << 30, Some(10_000));
        assert_eq!([1, 2, 2].map(|uses| admitted(&mut log, uses)), [50, 50, 0]);
        log.advance(Duration::from_millis(100));
        assert_eq!([1, 2].map(|uses| admitted(&mut log, uses)), [0, 10]);
        log.advance(Duration::from_secs(3_600));
        assert_eq!(admitted(&mut log, 2), 100, "a rest earns one second's worth");
    }
}
