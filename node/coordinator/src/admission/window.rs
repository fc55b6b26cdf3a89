//! Pure: how much work one core may have under way. Work is counted in [weights](super::weight).
//!
//! By Little's law, work takes the `target` time if as much is under way as finishes in that time. So the window needs to know
//! neither what a command costs nor which node is the bottleneck. A floor beneath that lets a burst begin, and sinks while most work is
//! late.

use shoal_node_base::limits::{ATOMIC_WEIGHT, CORE_WINDOW, INITIAL_WINDOW, NODE_WINDOW, RESP_SLOW_WEIGHT};
use std::time::Duration;

/// Finished work is averaged over so many target times, because answers come in bursts.
const MEMORY: f64 = 4.0;
/// A pipeline gets one part in so many of the free room. That evens out the shares without a count of connections, as the dynamic
/// thresholds of a switch's buffer do.
const PARTS: usize = 4;

/// Work is late after so many target times.
const LATE: u32 = 4;
/// The floor sinks to one part in so many of its height.
const LOWEST_PART: usize = 16;

#[derive(Debug)]
pub(super) struct Window {
    pub(super) under_way: usize,
    /// What has lately finished per target time, as of `aged_at`.
    finished: f64,
    /// How many of those were scripts or other commands that may be slow.
    finished_slow: f64,
    aged_at: Duration,
    floor: usize,
    highest_floor: usize,
    largest: usize,
}

impl Window {
    /// One of so many `parts` of a window, on one of so many `cores`.
    pub(super) fn new(cores: usize, parts: usize) -> Self {
        let (floor, largest) = (INITIAL_WINDOW / parts, (NODE_WINDOW / cores).max(CORE_WINDOW) / parts);
        Self {
            under_way: 0,
            finished: 0.0,
            finished_slow: 0.0,
            aged_at: Duration::ZERO,
            floor,
            highest_floor: floor,
            largest,
        }
    }

    /// Lets time pass. It counts from any fixed instant.
    pub(super) fn age(&mut self, now: Duration, target: Duration) {
        let passed = now.saturating_sub(std::mem::replace(&mut self.aged_at, now));
        let kept = (1.0 - passed.div_duration_f64(target) / MEMORY).max(0.0);
        (self.finished, self.finished_slow) = (self.finished * kept, self.finished_slow * kept);
    }

    /// Notes that so many commands have finished which might have been slow.
    pub(super) fn finish_slow(&mut self, commands: usize) {
        self.finished_slow += commands as f64 / MEMORY;
    }

    /// The weight of such a command. It sinks once more of them finish within the target time than the largest window would hold. That
    /// proves them cheap, and most scripts are.
    pub(super) fn slow_weight(&self) -> usize {
        let fitting = self.largest as f64 / self.finished_slow.max(1.0);
        (fitting as usize).clamp(ATOMIC_WEIGHT, RESP_SLOW_WEIGHT)
    }

    pub(super) fn finish(&mut self, weight: usize, took: Duration, target: Duration) {
        let step = weight.div_ceil(2);
        let floor = if took > LATE * target { self.floor.saturating_sub(step) } else { self.floor + step };
        self.floor = floor.clamp(self.highest_floor / LOWEST_PART, self.highest_floor);
        self.under_way -= weight;
        self.finished =
            (self.finished + weight as f64 / MEMORY).min((self.largest - self.highest_floor) as f64);
    }

    /// How much a pipeline may have under way, with what it `holds` already.
    pub(super) fn allowance(&self, holds: usize) -> usize {
        let others = self.under_way - holds;
        (self.size().saturating_sub(others) / PARTS).max(self.floor.saturating_sub(others))
    }

    /// Whether pipelines compete for the room. One alone never makes it so.
    pub(super) fn is_crowded(&self) -> bool {
        self.under_way > (self.size() / PARTS * (PARTS - 1)).max(self.floor)
    }

    /// Whether even a single request has to wait. Pipelines stop at half of this, so they hold up no modest client.
    pub(super) fn is_full(&self) -> bool {
        self.under_way >= 2 * self.size()
    }

    fn size(&self) -> usize {
        self.floor + self.finished as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    const TARGET: Duration = Duration::from_millis(60);

    /// Endless pipelines share a server that takes `cost` per weight. Returns the longest wait, and what each holds at the end.
    fn flood(window: &mut Window, pipelines: usize, cost: Duration) -> (Duration, VecDeque<usize>) {
        let (mut queue, mut longest) = (VecDeque::from(vec![0; pipelines]), Duration::ZERO);
        for _ in 0..1_000 * pipelines {
            let done = queue.pop_front().unwrap();
            window.age(window.aged_at + cost * done as u32, TARGET);
            window.finish(done, cost * window.under_way as u32, TARGET);
            let next = window.allowance(0).max(1);
            window.under_way += next;
            queue.push_back(next);
            longest = longest.max(cost * window.under_way as u32);
        }
        (longest, queue)
    }

    #[test]
    fn a_flood_waits_about_the_target_time_whatever_its_commands_cost() {
        for (pipelines, micros) in [(30, 5), (300, 5), (30, 50), (300, 50)] {
            let (mut window, cost) = (Window::new(1, 1), Duration::from_micros(micros));
            let (longest, shares) = flood(&mut window, pipelines, cost);
            let most = TARGET + cost * (INITIAL_WINDOW + pipelines) as u32;
            assert!((TARGET / 2..most).contains(&longest), "{longest:?} for {pipelines} at {cost:?}");
            assert!(window.is_crowded() && !window.is_full());
            assert!(*shares.iter().max().unwrap() <= 2 * shares.iter().min().unwrap(), "{shares:?}");
        }
    }

    #[test]
    fn the_floor_sinks_under_costly_commands_and_rises_after_them() {
        let (mut window, cost) = (Window::new(1, 1), Duration::from_millis(2));
        flood(&mut window, 30, cost);
        assert!(cost * (window.under_way as u32) < 2 * LATE * TARGET, "{window:?}");
        window.under_way = 0;
        flood(&mut window, 1, Duration::from_micros(1));
        assert_eq!(window.floor, INITIAL_WINDOW);
    }

    #[test]
    fn scripts_weigh_less_only_while_many_finish() {
        for (per_target, weight) in [(10, RESP_SLOW_WEIGHT), (1_000, 16), (100_000, ATOMIC_WEIGHT)] {
            let mut window = Window::new(1, 1);
            for turn in 1..100 {
                window.age(turn * TARGET, TARGET);
                window.finish_slow(per_target);
            }
            assert_eq!(window.slow_weight(), weight);
            window.age(window.aged_at + 5 * TARGET, TARGET);
            assert_eq!(window.slow_weight(), RESP_SLOW_WEIGHT);
        }
    }

    #[test]
    fn a_burst_after_a_rest_meets_the_floor() {
        let mut window = Window::new(1, 1);
        flood(&mut window, 1, Duration::from_micros(1));
        assert_eq!((window.size(), window.is_crowded()), (NODE_WINDOW, false));
        window.age(window.aged_at + 5 * TARGET, TARGET);
        assert_eq!([window.allowance(window.under_way), window.allowance(0)], [INITIAL_WINDOW, 0]);
    }
}
