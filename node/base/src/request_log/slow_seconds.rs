//! Pure: the seconds in which there were slow requests, for `LATENCY`.

use crate::limits;
use shoal_proto::types::UnixMillis;
use std::{collections::VecDeque, time::Duration};

#[derive(Debug, Clone, Default)]
pub struct SlowSeconds {
    /// The latest last.
    pub seconds: VecDeque<SlowSecond>,
    /// The longest request, also of the seconds that were dropped.
    pub worst: Duration,
}

#[derive(Debug, Clone, Copy)]
pub struct SlowSecond {
    /// In Unix time.
    pub second: u64,
    pub longest: Duration,
}

impl SlowSeconds {
    pub(super) fn note(&mut self, now: UnixMillis, took: Duration) {
        let second = now.0 / 1_000;
        match self.seconds.back_mut().filter(|last| last.second == second) {
            Some(last) => last.longest = last.longest.max(took),
            None => self.seconds.push_back(SlowSecond { second, longest: took }),
        }
        self.worst = self.worst.max(took);
        if self.seconds.len() > limits::SLOW_SECONDS {
            self.seconds.pop_front();
        }
    }
}
