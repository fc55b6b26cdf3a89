use std::{fmt, str::FromStr};

/// How many owners must take part before a request is answered. Weakest first, as far as levels can be compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Consistency {
    /// One owner; a write reaches the others in the background.
    One,
    /// One owner in the coordinator's region.
    LocalOne,
    /// Two owners.
    Two,
    /// Three owners.
    Three,
    /// More than half of the owners in the coordinator's region.
    LocalQuorum,
    /// More than half of the owners.
    Quorum,
    /// More than half of the owners in each region.
    EachQuorum,
    /// Every owner.
    All,
    /// More than half of the owners, twice for a write: its tag lies above whatever was acknowledged before.
    Linearizable,
}

/// The text names no consistency level.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown consistency level '{0}': {expected}", expected = Consistency::EXPECTED)]
pub struct UnknownConsistency(pub String);

impl Consistency {
    /// All levels in their order.
    pub const LEVELS: [Self; 9] = [
        Self::One,
        Self::LocalOne,
        Self::Two,
        Self::Three,
        Self::LocalQuorum,
        Self::Quorum,
        Self::EachQuorum,
        Self::All,
        Self::Linearizable,
    ];

    /// What is said to who names none of them.
    pub const EXPECTED: &str =
        "expected one of ONE, TWO, THREE, QUORUM, ALL, LINEARIZABLE, LOCAL_ONE, LOCAL_QUORUM, EACH_QUORUM";

    /// How many of `replicas` owners must answer. May exceed `replicas`: the level is then out of reach. It counts
    /// the owners of one region.
    #[must_use]
    pub fn required(self, replicas: usize) -> usize {
        match self {
            Self::One | Self::LocalOne => 1,
            Self::Two => 2,
            Self::Three => 3,
            Self::Quorum | Self::Linearizable | Self::LocalQuorum | Self::EachQuorum => replicas / 2 + 1,
            Self::All => replicas,
        }
    }

    /// Whether a read at this level promises what QUORUM promises, given `replicas` owners.
    #[must_use]
    pub fn is_quorum(self, replicas: usize) -> bool {
        self.required(replicas) >= Self::Quorum.required(replicas)
    }

    /// Whether keys are atomic registers at this level: its writes have two phases.
    #[must_use]
    pub fn is_linearizable(self) -> bool {
        self == Self::Linearizable
    }

    /// The name users know.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::One => "ONE",
            Self::Two => "TWO",
            Self::Three => "THREE",
            Self::Quorum => "QUORUM",
            Self::All => "ALL",
            Self::Linearizable => "LINEARIZABLE",
            Self::LocalOne => "LOCAL_ONE",
            Self::LocalQuorum => "LOCAL_QUORUM",
            Self::EachQuorum => "EACH_QUORUM",
        }
    }
}

impl fmt::Display for Consistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Reads a level's name in any case.
impl FromStr for Consistency {
    type Err = UnknownConsistency;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::LEVELS
            .into_iter()
            .find(|level| level.name().eq_ignore_ascii_case(text))
            .ok_or_else(|| UnknownConsistency(text.chars().take(32).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_quorums_always_share_an_owner() {
        for replicas in 1..=9 {
            assert!(2 * Consistency::Quorum.required(replicas) > replicas);
        }
    }

    #[test]
    fn with_one_region_levels_that_name_regions_ask_for_as_many_as_those_that_do_not() {
        for replicas in 1..=9 {
            let required = |level: Consistency| level.required(replicas);
            assert_eq!(required(Consistency::LocalOne), required(Consistency::One));
            for level in [Consistency::LocalQuorum, Consistency::EachQuorum, Consistency::Linearizable] {
                assert_eq!(required(level), required(Consistency::Quorum));
                assert!(level.is_quorum(replicas));
            }
        }
    }

    #[test]
    fn every_level_is_expected_by_name() {
        let names = Consistency::EXPECTED.strip_prefix("expected one of ").unwrap();
        let mut expected: Vec<Consistency> = names.split(", ").map(|name| name.parse().unwrap()).collect();
        expected.sort();
        assert_eq!(expected, Consistency::LEVELS);
        assert!(Consistency::LEVELS.iter().enumerate().all(|(place, level)| *level as usize == place));
    }

    #[test]
    fn names_are_read_in_any_case_and_others_are_named_in_the_error() {
        for level in Consistency::LEVELS {
            assert_eq!(level.name().to_lowercase().parse(), Ok(level));
        }
        assert_eq!("many".parse::<Consistency>(), Err(UnknownConsistency("many".into())));
    }
}
