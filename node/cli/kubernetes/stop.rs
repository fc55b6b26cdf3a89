//! Pure: what a terminating pod does. SIGTERM is the same for a restart and for scaling down; the StatefulSet tells them apart.
//!
//! It leaves only if it is surplus and enough pods remain for all owners. If it is killed first, it stays a member. If it
//! cannot reach the API, it expects to return.

use serde_json::Value;
use std::time::Duration;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The pod will not return: it hands its keys over, for at most so long.
    Leave(Duration),
    /// The pod will return: it stays a member, and waits at most so long until other owners hold its keys.
    WhenSafe(Duration),
    /// No other pod can keep its keys. It stays a member.
    Now,
}

impl Stop {
    /// The decision for pod `ordinal` of `stateful_set`, where each key has `owners`.
    pub(super) fn of(stateful_set: &Value, ordinal: u64, owners: u64) -> Self {
        let spec = &stateful_set["spec"];
        let replicas = spec["replicas"].as_u64().unwrap_or(0);
        let grace = spec["template"]["spec"]["terminationGracePeriodSeconds"].as_u64().unwrap_or(0);
        let is_deleted = !stateful_set["metadata"]["deletionTimestamp"].is_null();
        if is_deleted || replicas < owners {
            Self::Now
        } else if place(stateful_set, ordinal).is_none_or(|place| place >= replicas) {
            Self::Leave(Duration::from_secs(grace))
        } else {
            Self::of_restart(grace, owners)
        }
    }

    /// The decision for a pod that will return, and is killed after `grace` seconds.
    pub(super) fn of_restart(grace: u64, owners: u64) -> Self {
        // The other half is for the snapshot.
        if owners > 1 { Self::WhenSafe(Duration::from_secs(grace / 2)) } else { Self::Now }
    }
}

/// The place of pod `ordinal` among those of `stateful_set`, whose numbers need not begin at 0. `None` before the first.
pub(super) fn place(stateful_set: &Value, ordinal: u64) -> Option<u64> {
    ordinal.checked_sub(stateful_set["spec"]["ordinals"]["start"].as_u64().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn scaled_to(replicas: u64) -> Value {
        json!({ "spec": { "replicas": replicas, "template": { "spec": { "terminationGracePeriodSeconds": 60 } } } })
    }

    #[test]
    fn only_pods_beyond_the_replicas_leave() {
        assert_eq!(Stop::of(&scaled_to(3), 3, 3), Stop::Leave(Duration::from_secs(60)));
        assert_eq!(Stop::of(&scaled_to(3), 2, 3), Stop::WhenSafe(Duration::from_secs(30)));
        assert_eq!(Stop::of(&scaled_to(1), 1, 1), Stop::Leave(Duration::from_secs(60)));
    }

    #[test]
    fn the_replicas_count_from_the_first_ordinal() {
        let mut shifted = scaled_to(3);
        shifted["spec"]["ordinals"] = json!({ "start": 5 });
        let leaves = |ordinal| matches!(Stop::of(&shifted, ordinal, 3), Stop::Leave(_));
        assert_eq!([4, 5, 7, 8].map(leaves), [true, false, false, true]);
        assert_eq!([4, 5, 7].map(|ordinal| place(&shifted, ordinal)), [None, Some(0), Some(2)]);
    }

    #[test]
    fn no_pod_waits_for_owners_that_will_not_come() {
        assert_eq!(Stop::of(&scaled_to(0), 4, 3), Stop::Now);
        assert_eq!(Stop::of(&scaled_to(2), 2, 3), Stop::Now);
        assert_eq!(Stop::of(&scaled_to(2), 0, 1), Stop::Now);
        let mut deleted = scaled_to(3);
        deleted["metadata"] = json!({ "deletionTimestamp": "2026-01-01T00:00:00Z" });
        assert_eq!(Stop::of(&deleted, 0, 3), Stop::Now);
    }
}
