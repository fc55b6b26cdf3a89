//! Pure: estimates the recent *sole hits* of this node: those of values that no other owner holds. Without the node they would miss.

use std::time::Duration;

/// A hit counts half after this time. All nodes share it, so their numbers can be added.
const HALF_LIFE: Duration = Duration::from_secs(20);

/// Counts that fade with time.
#[derive(Debug, Default)]
pub(crate) struct SoleHits {
    /// The hits of this node's clients, whichever owner has served them.
    coordinated: f64,
    /// The hits of this node's copies, whichever node has asked.
    served: f64,
    sampled: f64,
    sole: f64,
}

impl SoleHits {
    /// Adds the hits of the time that has `passed`.
    pub(crate) fn advance(&mut self, passed: Duration, coordinated: u64, served: u64) {
        let kept = 0.5_f64.powf(passed.div_duration_f64(HALF_LIFE));
        *self = Self {
            coordinated: self.coordinated * kept + coordinated as f64,
            served: self.served * kept + served as f64,
            sampled: self.sampled * kept,
            sole: self.sole * kept,
        };
    }

    /// Adds a served hit about which the other owners were asked.
    pub(crate) fn sample(&mut self, is_sole: bool) {
        self.sampled += 1.0;
        self.sole += f64::from(u8::from(is_sole));
    }

    /// The recent hits of this node's clients, and its recent sole hits.
    pub(super) fn estimate(&self) -> (u64, u64) {
        let share = if self.sampled > 0.0 { self.sole / self.sampled } else { 0.0 };
        (self.coordinated as u64, (self.served * share) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_stand_for_all_served_hits_and_old_ones_count_less() {
        let mut hits = SoleHits::default();
        hits.advance(Duration::ZERO, 1_000, 400);
        assert_eq!(hits.estimate(), (1_000, 0));
        [true, false, false, false].into_iter().for_each(|is_sole| hits.sample(is_sole));
        assert_eq!(hits.estimate(), (1_000, 100));
        hits.advance(HALF_LIFE, 0, 200);
        [true, true].into_iter().for_each(|is_sole| hits.sample(is_sole));
        assert_eq!(hits.estimate(), (500, 250));
    }
}
