//! Processor time. The scheduler counts it in nanoseconds; the ticks of `/proc/PID/stat` are too coarse for short turns.

use anyhow::{Context as _, Result, ensure};
use rustix::time::{ClockId, clock_gettime};
use std::{collections::BTreeMap, fs, path::PathBuf, thread, time::Duration};

/// Servers are quiet when they take less than a tenth of a core for so long.
const QUIET: Duration = Duration::from_millis(20);
const QUIET_TRIES: usize = 100;

/// Nanoseconds that each thread of some processes has run.
pub(crate) struct Usage(BTreeMap<PathBuf, u64>);

impl Usage {
    fn of(pids: &[u32]) -> Result<Self> {
        let mut threads = BTreeMap::new();
        for pid in pids {
            for thread in
                fs::read_dir(format!("/proc/{pid}/task")).with_context(|| format!("process {pid}"))?
            {
                let path = thread?.path().join("schedstat");
                // The thread may have ended since it was listed.
                let Ok(text) = fs::read_to_string(&path) else { continue };
                threads.insert(path, text.split(' ').next().unwrap_or_default().parse()?);
            }
        }
        ensure!(threads.values().any(|&time| time > 0), "this kernel has no /proc/PID/schedstat");
        Ok(Self(threads))
    }

    /// Replication follows the last reply, and the time of a running thread is booked late.
    pub(crate) fn once_quiet(pids: &[u32]) -> Result<Self> {
        let mut usage = Self::of(pids)?;
        for _ in 0..QUIET_TRIES {
            thread::sleep(QUIET);
            let earlier = std::mem::replace(&mut usage, Self::of(pids)?);
            if usage.since(&earlier) < QUIET / 10 {
                break;
            }
        }
        Ok(usage)
    }

    pub(crate) fn since(&self, earlier: &Self) -> Duration {
        let each =
            self.0.iter().map(|(thread, time)| time.saturating_sub(*earlier.0.get(thread).unwrap_or(&0)));
        Duration::from_nanos(each.sum())
    }
}

/// Of this process.
pub(crate) fn own() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}
