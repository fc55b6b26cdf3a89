//! The cluster is of use: faults that a quorum tolerates cost little, others not everything, and reads find values.

use super::Violation;
use crate::{
    evidence::{Evidence, Incident},
    fault::FaultKind,
    history::{Answer, Operation, SimTime},
};
use serde::{Deserialize, Serialize};
use shoal_proto::types::Consistency;

pub(crate) const NAME: &str = "availability";
pub(crate) const HITS: &str = "answered reads found a value";
pub(crate) const TOTAL: &str = "QUORUM operations succeeded";
/// Share of QUORUM operations that succeed while no more owners are out than the level tolerates.
const TOLERATED_FLOOR: f64 = 0.8;
/// Share of all QUORUM operations that succeed, whatever is out.
pub(crate) const TOTAL_FLOOR: f64 = 0.35;
/// Share of QUORUM operations that are not told that too few owners can be asked, while enough are there.
const ADMITTED_FLOOR: f64 = 0.98;
/// How long after a fault nodes may take those that it hit to be away.
const NOTICED: u64 = 1_000_000;
/// Share of answered reads that find a value.
pub(crate) const HIT_FLOOR: f64 = 0.1;
/// Shares of fewer operations say nothing.
const SAMPLE: u64 = 30;

/// So many of so many.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Share {
    /// Those that did.
    pub part: u64,
    /// All of them.
    pub whole: u64,
}

impl Share {
    pub(crate) fn of<T>(operations: impl Iterator<Item = T>, part: impl Fn(T) -> bool) -> Self {
        operations.fold(Self::default(), |share, operation| Self {
            part: share.part + u64::from(part(operation)),
            whole: share.whole + 1,
        })
    }

    /// The part by the whole; 1 when there is nothing.
    #[must_use]
    pub fn ratio(self) -> f64 {
        if self.whole == 0 { 1.0 } else { self.part as f64 / self.whole as f64 }
    }
}

/// How useful the cluster was.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Usefulness {
    /// QUORUM operations that succeeded.
    pub quorum: Share,
    /// Those among them during which the level's tolerance was not exceeded, and whose connection packet loss has not broken.
    pub tolerated: Share,
    /// Answered reads that found a value.
    pub hits: Share,
    /// Acknowledged writes that met a larger version, and were told so.
    pub superseded: Share,
}

/// Measures a run.
#[must_use]
pub fn measure(evidence: &Evidence) -> Usefulness {
    let operations = || evidence.history.operations.iter();
    let quorum = || operations().filter(|operation| operation.level == Consistency::Quorum);
    let succeeded = |operation: &Operation| operation.reached().is_some();
    let answered_reads = operations().filter(|operation| !operation.is_mutation() && succeeded(operation));
    let acknowledged = operations().filter(|operation| operation.own_tag().is_some());
    Usefulness {
        superseded: Share::of(acknowledged, |write| {
            matches!(write.answer, Answer::Acknowledged { superseded_by: Some(_), .. })
        }),
        quorum: Share::of(quorum(), succeeded),
        tolerated: Share::of(
            quorum().filter(|it| is_tolerated(evidence, it, 0) && !is_dropped(evidence, it)),
            succeeded,
        ),
        hits: Share::of(answered_reads, |read| matches!(read.answer, Answer::Hit { .. })),
    }
}

/// Shares below their floor.
#[must_use]
pub fn check(evidence: &Evidence) -> Vec<Violation> {
    let Usefulness { quorum, tolerated, hits, .. } = measure(evidence);
    let floors = [
        ("QUORUM operations within the level's tolerance succeeded", tolerated, TOLERATED_FLOOR),
        (TOTAL, quorum, TOTAL_FLOOR),
        (HITS, hits, HIT_FLOOR),
        (
            "QUORUM operations with enough owners there were not turned away",
            admitted(evidence),
            ADMITTED_FLOOR,
        ),
    ];
    below(&floors)
}

/// The same of the outlines of atomic operations.
pub(crate) fn check_atomic(evidence: &Evidence, atomic: impl Iterator<Item = Operation>) -> Vec<Violation> {
    let tolerated: Vec<Operation> = atomic
        .filter(|operation| is_tolerated(evidence, operation, 0) && !lost_contact(evidence, operation))
        .collect();
    let share = Share::of(tolerated.iter(), |operation| operation.reached().is_some());
    below(&[("atomic operations succeeded where a majority stood", share, TOLERATED_FLOOR)])
}

/// Whether the connection of a client broke that has no retries, or uses them up under heavy loss. In the simulator one lost
/// packet breaks it, whatever the nodes do.
fn lost_contact(evidence: &Evidence, operation: &Operation) -> bool {
    (operation.via.is_some() && is_broken(operation)) || is_dropped(evidence, operation)
}

/// Whether its connection broke during a fault that loses packets.
fn is_dropped(evidence: &Evidence, operation: &Operation) -> bool {
    let is_loss = |it: &Incident| it.kind == FaultKind::Loss && it.overlaps(operation.start, operation.end);
    is_broken(operation) && evidence.incidents.iter().any(is_loss)
}

fn is_broken(operation: &Operation) -> bool {
    const BROKEN: [&str; 2] = ["transport error", "connection refused"];
    matches!(&operation.answer, Answer::Failed { error, .. } if BROKEN.iter().any(|text| error.ends_with(text)))
}

pub(crate) fn below(floors: &[(&str, Share, f64)]) -> Vec<Violation> {
    let below = floors.iter().filter(|(_, share, floor)| share.whole >= SAMPLE && share.ratio() < *floor);
    below
        .map(|(what, Share { part, whole }, floor)| {
            Violation::new(
                NAME,
                format!("only {part} of {whole} {what}, at least {:.0} % must", floor * 100.0),
            )
        })
        .collect()
}

/// Those that were not told that too few owners can be asked, of all during which enough could be.
fn admitted(evidence: &Evidence) -> Share {
    let operations = evidence.history.operations.iter();
    // A client whose connections break may reach only a node that is cut off, whose refusal is right.
    let may_stray = |call: &Operation| {
        let kinds =
            || evidence.incidents.iter().filter(|it| it.overlaps(call.start, call.end)).map(|it| it.kind);
        call.via.is_none()
            && kinds().any(|it| it == FaultKind::Loss)
            && kinds().any(FaultKind::takes_nodes_out)
    };
    let quorum = operations.filter(|call| call.level == Consistency::Quorum && !may_stray(call));
    Share::of(
        quorum.filter(|operation| is_tolerated(evidence, operation, NOTICED)),
        |operation| !matches!(&operation.answer, Answer::Failed { error, .. } if error.contains("can be asked")),
    )
}

/// Whether an incident touched an operation: it overlapped one on a key or through a node that the incident hit.
#[must_use]
pub fn bites(evidence: &Evidence, incident: &Incident) -> bool {
    evidence.history.operations.iter().any(|operation| {
        let hit = |node: &usize| {
            Some(*node) == operation.via
                || evidence.owners_during(operation).any(|owners| owners.contains(node))
        };
        incident.overlaps(operation.start, operation.end) && incident.nodes.iter().any(hit)
    })
}

/// Whether enough owners were there, and the node that was asked; who a fault has hit is missing until `after` microseconds
/// after it.
fn is_tolerated(evidence: &Evidence, operation: &Operation, after: u64) -> bool {
    let start = SimTime(operation.start.0.saturating_sub(after));
    let is_out = |node: usize| {
        let mut concerned = evidence.incidents.iter().filter(|incident| incident.kind.takes_nodes_out());
        concerned.any(|incident| incident.nodes.contains(&node) && incident.overlaps(start, operation.end))
    };
    let is_served = |owners: &[usize]| {
        let out = owners.iter().filter(|owner| is_out(**owner)).count();
        out + operation.level.required(owners.len()) <= owners.len()
    };
    !operation.via.is_some_and(is_out) && evidence.owners_during(operation).all(is_served)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    fn with_incident(operations: Vec<Operation>, nodes: Vec<usize>) -> Evidence {
        let mut evidence = evidence(operations);
        evidence.tenures = tenures(&[(0, &[0, 1, 2])]);
        evidence.incidents =
            vec![Incident { kind: FaultKind::Pause, nodes, from: SimTime(100), to: SimTime(200) }];
        evidence
    }

    fn calls(count: u64, failing: u64, during: std::ops::Range<u64>) -> Vec<Operation> {
        let call = |i| {
            let read = hit(1, during.clone(), 1).via(4);
            if i < failing { read.failed() } else { read }
        };
        (0..count).map(call).collect()
    }

    #[test]
    fn failures_beyond_the_tolerance_count_only_towards_the_lower_floor() {
        assert!(check(&with_incident(calls(100, 50, 120..130), vec![0, 1])).is_empty());
        assert_eq!(check(&with_incident(calls(100, 50, 120..130), vec![0])).len(), 1);
        assert_eq!(check(&with_incident(calls(100, 50, 300..310), vec![0, 1])).len(), 1);
        assert_eq!(check(&with_incident(calls(100, 80, 120..130), vec![0, 1])).len(), 1);
    }

    #[test]
    fn hardly_anyone_is_turned_away_while_enough_owners_are_there() {
        let turned_away = |count, during| {
            let mut operations = calls(100, 0, during);
            for operation in &mut operations[..count] {
                let error = "QUORUM needs 2 owners, 1 can be asked".to_owned();
                operation.answer = Answer::Failed { maybe: false, error };
            }
            check(&with_incident(operations, vec![0, 1])).len()
        };
        // Two of three owners are out from 100 to 200, and missed for a second more.
        assert_eq!([turned_away(2, 2_000_000..2_000_010), turned_away(3, 2_000_000..2_000_010)], [0, 1]);
        assert_eq!(turned_away(3, 300..310), 0);
    }

    #[test]
    fn a_call_through_a_node_that_is_out_is_beyond_the_tolerance() {
        let usefulness = measure(&with_incident(calls(100, 50, 120..130), vec![4]));
        assert_eq!((usefulness.tolerated.whole, usefulness.quorum.whole), (0, 100));
    }

    #[test]
    fn under_loss_only_broken_connections_excuse_a_client_that_retries() {
        let broken = |kind, error: &str| {
            let mut evidence = with_incident(Vec::new(), vec![0]);
            evidence.incidents[0].kind = kind;
            let answer = Answer::Failed { maybe: true, error: error.to_owned() };
            let call = Operation { via: None, answer, ..hit(1, 120..130, 1) };
            check_atomic(&evidence, std::iter::repeat_n(call, 100)).len()
        };
        assert_eq!(broken(FaultKind::Loss, "transport error"), 0);
        assert_eq!(broken(FaultKind::Loss, "no answer within 400 ms"), 1);
        assert_eq!(broken(FaultKind::Pause, "transport error"), 1);
    }

    #[test]
    fn who_owned_the_key_at_the_time_counts() {
        let mut evidence = with_incident(calls(100, 50, 120..130), vec![5, 6]);
        assert_eq!(measure(&evidence).tolerated.whole, 100);
        evidence.tenures = tenures(&[(0, &[3, 5, 6]), (110, &[4, 5, 6]), (140, &[0, 1, 2])]);
        assert_eq!(measure(&evidence).tolerated.whole, 0);
    }

    #[test]
    fn a_cluster_that_only_ever_misses_is_of_no_use() {
        let misses: Vec<Operation> = (0..100).map(|_| miss(1, 0..1)).collect();
        assert_eq!(check(&evidence(misses)).len(), 1);
    }

    #[test]
    fn a_fault_bites_when_an_operation_met_it() {
        let bit = |nodes, during: std::ops::Range<u64>| {
            let evidence = with_incident(vec![hit(1, during, 1).via(4)], nodes);
            bites(&evidence, &evidence.incidents[0])
        };
        assert!(bit(vec![2], 150..160) && bit(vec![4], 190..300));
        assert!(!bit(vec![3], 150..160) && !bit(vec![2], 300..301));
    }
}
