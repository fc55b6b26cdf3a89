//! Places on Earth, and the scores that stand for them: 26 bits of longitude and of latitude, interleaved. The easternmost and the
//! northernmost edge take a 27th bit, as in Redis.

use crate::{ProgramError, float};
use std::{collections::BTreeSet, ops::Range};

const BITS: u32 = 26;
const MAX_LONGITUDE: f64 = 180.0;
/// Where the Mercator projection ends.
const MAX_LATITUDE: f64 = 85.051_128_78;
/// The radius in metres that Redis computes with.
const EARTH: f64 = 6_372_797.560_856;

/// The scores of the points on those edges.
const EDGES: Range<u64> = 1 << (2 * BITS)..1 << (2 * BITS + 2);

/// In degrees.
#[derive(Debug, Clone, Copy)]
pub(super) struct Point {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

impl Point {
    pub(super) fn parse(longitude: &[u8], latitude: &[u8]) -> Result<Self, ProgramError> {
        let (longitude, latitude) = (float::double(longitude)?, float::double(latitude)?);
        if longitude.abs() > MAX_LONGITUDE || latitude.abs() > MAX_LATITUDE {
            return Err(ProgramError::Described(format!(
                "invalid longitude,latitude pair {longitude:.6},{latitude:.6}"
            )));
        }
        Ok(Self { longitude, latitude })
    }

    /// The centre of the cell that a score stands for.
    pub(super) fn of_score(score: f64) -> Self {
        let centre = |bits: u64, max: f64| {
            let cell: u64 = (0..=BITS).map(|bit| (bits >> (2 * bit) & 1) << bit).sum();
            let edge = |cell: u64| -max + cell as f64 / f64::from(1 << BITS) * (2.0 * max);
            edge(cell).midpoint(edge(cell + 1)).min(max)
        };
        Self {
            longitude: centre(score as u64 >> 1, MAX_LONGITUDE),
            latitude: centre(score as u64, MAX_LATITUDE),
        }
    }

    pub(super) fn score(self) -> u64 {
        self.interleaved(MAX_LATITUDE)
    }

    /// The standard geohash, whose latitudes reach the poles.
    pub(super) fn geohash(self) -> Vec<u8> {
        let bits = self.interleaved(90.0);
        let digits = (1..=10)
            .map(|at| b"0123456789bcdefghjkmnpqrstuvwxyz"[(bits >> (2 * BITS - 5 * at)) as usize & 31]);
        digits.chain(*b"0").collect()
    }

    /// Metres along a great circle.
    pub(super) fn distance(self, other: Self) -> f64 {
        let haversine = |a: f64, b: f64| ((b.to_radians() - a.to_radians()) / 2.0).sin().powi(2);
        let narrowing = self.latitude.to_radians().cos() * other.latitude.to_radians().cos();
        let sum =
            haversine(self.latitude, other.latitude) + narrowing * haversine(self.longitude, other.longitude);
        2.0 * EARTH * sum.sqrt().min(1.0).asin()
    }

    /// At most ten ranges of scores that have every point within `metres`.
    pub(super) fn surroundings(self, metres: f64) -> impl Iterator<Item = Range<u64>> {
        /// Degrees that keep a point off the edges.
        const HAIR: f64 = 1e-9;
        let (angle, north) = (metres / EARTH, (metres / EARTH).to_degrees());
        let east = match self.latitude.abs() + north < 90.0 {
            true => (angle.sin() / self.latitude.to_radians().cos()).asin().to_degrees(),
            false => MAX_LONGITUDE,
        };
        // Cells are at least as large as the steps between the nine points, so none lies between two of them.
        let cells = (2.0 * MAX_LONGITUDE / east).min(2.0 * MAX_LATITUDE / north);
        let shift = 2 * (BITS - (cells.log2() as u32).min(BITS));
        let cell = |(x, y): (f64, f64)| {
            let longitude =
                (self.longitude + x * east + MAX_LONGITUDE).rem_euclid(2.0 * MAX_LONGITUDE) - MAX_LONGITUDE;
            let latitude = (self.latitude + y * north).min(MAX_LATITUDE - HAIR);
            Self { longitude: longitude.min(MAX_LONGITUDE - HAIR), latitude }.score() >> shift
        };
        let cells: BTreeSet<_> =
            [-1.0, 0.0, 1.0].into_iter().flat_map(|x| [(x, -1.0), (x, 0.0), (x, 1.0)]).map(cell).collect();
        cells.into_iter().map(move |cell| cell << shift..(cell + 1) << shift).chain([EDGES])
    }

    fn interleaved(self, max_latitude: f64) -> u64 {
        let spread = |degrees: f64, max: f64| {
            let cell = (((degrees + max) / (2.0 * max) * f64::from(1 << BITS)) as u64).min(1 << BITS);
            (0..=BITS).map(|bit| (cell >> bit & 1) << (2 * bit)).sum::<u64>()
        };
        spread(self.longitude, MAX_LONGITUDE) << 1 | spread(self.latitude, max_latitude)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_surroundings_have_every_point_within_the_distance(
            (longitude, latitude) in (-180.0..180.0_f64, -85.0..85.0),
            (east, north, scale) in (-360.0..360.0_f64, -170.0..170.0, 0..20),
        ) {
            let (centre, scale) = (Point { longitude, latitude }, 0.5_f64.powi(scale));
            let longitude = (longitude + east * scale + 180.0).rem_euclid(360.0) - 180.0;
            let score = Point { longitude, latitude: latitude + north * scale }.score();
            let metres = centre.distance(Point::of_score(score as f64));
            prop_assert!(centre.surroundings(metres).any(|scores| scores.contains(&score)));
        }
    }
}
