//! Who carries a session reads nothing older than what it has read and written before, at any level and by any node.

use super::Violation;
use crate::{
    content::KeyId,
    evidence::Evidence,
    history::{Operation, keeps_session},
};
use shoal_proto::types::Tag;
use std::collections::BTreeMap;

const NAME: &str = "sessions";

/// Reads that returned less than their session had seen. A miss that names no tombstone is no older version: values are
/// evicted, and lost with their holders at ONE.
#[must_use]
pub fn check(evidence: &Evidence) -> Vec<Violation> {
    let history = &evidence.history;
    // Calls of one client follow each other.
    let mut seen: BTreeMap<(u16, KeyId), (Tag, &Operation)> = BTreeMap::new();
    let mut violations = Vec::new();
    for operation in history.operations.iter().filter(|operation| keeps_session(operation.client)) {
        let key = operation.key;
        let found = operation.seen().map(|rank| rank.tag);
        let newest = seen.get(&(operation.client, key));
        if let (Some(found), Some((floor, before))) = (found, newest)
            && found < *floor
        {
            let what = format!("{operation} came in a session after {before}");
            violations.push(Violation::on(NAME, history, key, operation.end, what));
        }
        let known = newest.map(|(tag, _)| *tag);
        if let Some(tag) = found.or(operation.own_tag()).filter(|tag| Some(*tag) > known) {
            seen.insert((operation.client, key), (tag, operation));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    #[test]
    fn a_session_reads_its_own_writes_and_never_back() {
        assert_eq!(count(check, [write(1, 0..1, 5).by(2), hit(1, 2..3, 5).by(2).at_one()]), 0);
        assert_eq!(count(check, [write(1, 0..1, 5).by(2), hit(1, 2..3, 4).by(2).at_one()]), 1);
        assert_eq!(count(check, [hit(1, 0..1, 5).by(2).at_one(), hit(1, 2..3, 4).by(2).at_one()]), 1);
        assert_eq!(count(check, [delete(1, 0..1, 5).by(2), miss_of(1, 2..3, 4).by(2).at_one()]), 1);
    }

    #[test]
    fn other_clients_other_keys_and_misses_are_no_matter() {
        assert_eq!(count(check, [write(1, 0..1, 5).by(2), hit(1, 2..3, 4).by(4).at_one()]), 0);
        assert_eq!(count(check, [write(1, 0..1, 5).by(2), hit(2, 2..3, 4).by(2).at_one()]), 0);
        assert_eq!(count(check, [write(1, 0..1, 5).by(2), miss(1, 2..3).by(2).at_one()]), 0);
        assert_eq!(
            count(check, [write(1, 0..1, 5).by(3), hit(1, 2..3, 4).by(3).at_one()]),
            0,
            "carries none"
        );
    }
}
