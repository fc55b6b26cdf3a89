//! Clients that were not let in, or not let do what they asked for.

use super::{
    requests::{FRONTENDS, FrontendName},
    table::{Counters, Label, Labels},
};

/// Why a client was not let in, or not let do what it asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refused {
    /// It has shown nothing.
    Missing,
    /// What it has shown is nobody's.
    Wrong,
    /// It may not do this.
    Forbidden,
    /// What it has shown was good once.
    Revoked,
    /// It has not shown anything in time.
    Late,
}

impl Refused {
    pub(super) const ALL: [Self; 5] =
        [Self::Missing, Self::Wrong, Self::Forbidden, Self::Revoked, Self::Late];

    /// Its name as a label.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Wrong => "wrong",
            Self::Forbidden => "forbidden",
            Self::Revoked => "revoked",
            Self::Late => "late",
        }
    }
}

impl Label for (FrontendName, Refused) {
    fn all() -> Vec<Labels> {
        let labels = |frontend, why: Refused| vec![("door", frontend), ("reason", why.name())];
        FRONTENDS.iter().flat_map(|frontend| Refused::ALL.map(|why| labels(*frontend, why))).collect()
    }

    fn index(self) -> usize {
        let (frontend, why) = self;
        frontend as usize * Refused::ALL.len() + why as usize
    }
}

impl Counters<(FrontendName, Refused)> {
    /// Those of one frontend.
    #[must_use]
    pub fn frontend(&self, frontend: FrontendName) -> FrontendRefusals {
        FrontendRefusals { frontend, all: self.clone() }
    }

    /// The first name of [`Self::frontend`].
    #[deprecated(note = "it is called `frontend`")]
    pub fn door(&self, frontend: FrontendName) -> FrontendRefusals {
        self.frontend(frontend)
    }
}

/// What one frontend counts. Clones count together.
#[derive(Debug, Clone)]
pub struct FrontendRefusals {
    frontend: FrontendName,
    all: Counters<(FrontendName, Refused)>,
}

impl FrontendRefusals {
    #[doc(hidden)]
    pub fn frontend_name(&self) -> &'static str {
        FRONTENDS[self.frontend as usize]
    }

    /// Counts one more.
    pub fn count(&self, why: Refused) {
        self.all.inc((self.frontend, why));
    }
}
