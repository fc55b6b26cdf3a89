//! The combinations that no seed draws.

use super::{
    AnyFault::{Episode, Steps},
    Episode::*,
    Load,
    Part::{self, Cluster, Fault},
    Trait::*,
};
use crate::fault::FaultKind::{self, DieJoining, LeaveAndJoin, TwoAtOnce};

/// Why no run has both parts, if there is a reason.
pub(crate) fn why_senseless(one: Part, other: Part) -> Option<&'static str> {
    Some(match (one.min(other), one.max(other)) {
        (Cluster(OneRegion), Part::Load(Load::Travellers) | Fault(Episode(RegionTrouble))) => {
            "it needs a second region"
        }
        (Cluster(Room | NoEviction), Fault(Episode(SoleCopies | Refetch | Forgetting))) => {
            "it needs evictions"
        }
        (Cluster(NoSpareNode), Fault(Steps(LeaveAndJoin | TwoAtOnce | DieJoining))) => "no member can leave",
        (Cluster(SelfHealing | AcceptLoss), Fault(Steps(LeaveAndJoin | TwoAtOnce | DieJoining))) => {
            "a node with --join undoes the operator's order"
        }
        (Cluster(OneCopy), Fault(Steps(kind))) if costs_memory(kind) => {
            "nothing is promised once the only copy is lost"
        }
        (Cluster(OneCopy), Fault(Episode(episode))) if episode != Standstill => {
            "it needs owners that go on without another"
        }
        (Cluster(Eviction | Flash), Part::Load(Load::Queues)) => {
            "a queue that may be evicted promises nothing"
        }
        (Part::Load(Load::Queues), Part::Load(Load::Flushes)) => "a flush deletes the consumer group",
        _ => return None,
    })
}

fn costs_memory(kind: FaultKind) -> bool {
    use FaultKind::*;
    [Restart, RollingRestart, CrashPoint, SilentDeath, LongDeath, DieJoining].contains(&kind)
        || [LateAcrossRestart, RestartApart, RestartAstray].contains(&kind)
}
