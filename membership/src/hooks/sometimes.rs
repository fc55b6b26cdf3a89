//! Situations that runs under faults must meet: a rule that never had to hold was not tested. Counted under
//! `--cfg madsim` alone.

/// Everything that can be told to have happened, by name.
pub const SITUATIONS: &[&str] = &[
    "ballot lost",
    "ballot of edits outbid",
    "base of an edit spread",
    "batched read hedged",
    "blocking repair",
    "call hedged",
    "call repeated",
    "change of expiry beside a first edit",
    "change of members begun",
    "change of members finished",
    "change of members given up",
    "client's write repeated above an earlier one",
    "collection took several chunks",
    "copy fetched what it lacked",
    "crash point reached",
    "dead members cut off",
    "digest mismatch",
    "edit decided beyond the reserve",
    "edit in place",
    "edit sent as a patch",
    "expiry hid older data",
    "first phase restarted under newer generations",
    "flash read failed",
    "flash reused a segment",
    "flash write failed",
    "flush finished",
    "hint expired",
    "hint refused",
    "hint replayed",
    "hint stored",
    "job redelivered",
    "late fill evicted",
    "late request dropped",
    "lease of a minority lapsed",
    "member left behind",
    "memory begun anew after too long an absence",
    "memory taken back",
    "miss confirmed by new owners",
    "newer generation adopted from a refusal",
    "newer record adopted from a refusal",
    "older copy mended in the background",
    "operation lacked keys",
    "operation repeated at another leader",
    "operations share a round",
    "owner caught up after its return",
    "owner caught up for fewer copies",
    "owners had seen the same versions",
    "owners looked for again",
    "patch without its base",
    "paused node returned",
    "peer spoke an older protocol",
    "pending entry claimed",
    "pipeline answered on a lasting connection",
    "popular value refetched",
    "quorum unavailable",
    "read asked another in place of a late owner",
    "read confirmed in a batch",
    "read met an undecided edit",
    "read restarted under newer generations",
    "read sent by itself",
    "rebuild finished",
    "rebuild had no room",
    "repair failed",
    "request outlived its deadline",
    "round brought an entry",
    "round found owners to differ",
    "round settled",
    "silent peer asked last",
    "silent stream replaced",
    "stale stamp refused",
    "stalled stream given up",
    "subscriber connected again",
    "superseded",
    "transaction finished by a later round",
    "transfer built on an older version",
    "transfer met a lengthy one",
    "unfinished transaction inherited",
    "value evicted",
    "value moved to flash",
    "value returned from flash",
    "value sent straight from the store",
    "values handed to their heir",
    "vnodes share a round",
    "vote of an empty owner not counted",
    "write came after its time was sealed",
    "write refused before it is trusted",
    "write repeated above an earlier one",
    "write restarted under newer generations",
    "write seen by all owners",
    "write sent once more by itself",
    "write taken together with others",
];

/// Tells that a situation has come about. Nothing at all in production builds.
#[cfg(not(madsim))]
#[inline]
pub fn sometimes(_situation: &'static str) {}

#[cfg(madsim)]
pub use counted::{met, sometimes};

#[cfg(madsim)]
mod counted {
    use super::SITUATIONS;
    use parking_lot::Mutex;
    use std::collections::BTreeMap;

    // Held to count one up; never across an await.
    static MET: Mutex<BTreeMap<&'static str, u64>> = Mutex::new(BTreeMap::new());

    /// Tells that a situation has come about.
    ///
    /// # Panics
    /// When [`SITUATIONS`] does not list it.
    pub fn sometimes(situation: &'static str) {
        assert!(SITUATIONS.contains(&situation), "the situation '{situation}' is not listed");
        *MET.lock().entry(situation).or_default() += 1;
    }

    /// How often each situation has come about in this process.
    #[must_use]
    pub fn met() -> BTreeMap<String, u64> {
        let met = MET.lock();
        SITUATIONS
            .iter()
            .map(|name| ((*name).to_owned(), met.get(name).copied().unwrap_or_default()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::SITUATIONS;

    #[test]
    fn every_situation_is_listed_once_and_in_order() {
        assert!(SITUATIONS.is_sorted_by(|one, next| one < next));
    }
}
