//! What a process or a thread has used.

use rustix::time::{ClockId, Timespec, clock_gettime};
use std::{fs, io, time::Duration};

/// Processor time of this thread: what it did, however often others had the processor meanwhile.
#[must_use]
pub fn thread_time() -> Duration {
    duration(clock_gettime(ClockId::ThreadCPUTime))
}

/// Resident memory of a process, this one unless told otherwise, in bytes.
///
/// # Errors
/// When there is no such process, or the system is not Linux.
pub fn resident(process: Option<u32>) -> io::Result<u64> {
    let process = process.map_or_else(|| "self".to_owned(), |id| id.to_string());
    Ok(number(&format!("/proc/{process}/status"), "VmRSS:", 0)? << 10)
}

/// Pages that the system has given to this thread so far, each of which takes a while.
///
/// # Errors
/// When the system does not tell.
pub fn page_faults() -> io::Result<u64> {
    number("/proc/thread-self/stat", ")", 7)
}

/// The word with this `index` among those that follow `label` in a file.
fn number(file: &str, label: &str, index: usize) -> io::Result<u64> {
    let text = fs::read_to_string(file).map_err(|error| io::Error::other(format!("{file}: {error}")))?;
    let word = text.rsplit_once(label).and_then(|(_, rest)| rest.split_whitespace().nth(index));
    word.and_then(|word| word.parse().ok()).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

fn duration(time: Timespec) -> Duration {
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec.unsigned_abs() as u32)
}
