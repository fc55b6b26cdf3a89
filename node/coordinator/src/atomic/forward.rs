//! Sends an operation to the leader of its keys, and repeats it under its number until there is an answer.

use super::{
    leader_waits::{Patience, Reply},
    patience,
};
use crate::{Coordinator, CoordinatorError, Plan};
use shoal_commands::{REBUILDING, program};
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_node_replica::{
    Done, Forwarded, Leads as _, Links, ReplicaError, ReplicaRequest, ReplicaResult, Replicas,
};
use shoal_proto::types::{
    Consistency, Decision, OperationNumber, Output, Owners, Program, Refusal, ReplicaAnswer, ReplicaOp,
    Setback, UnixMillis, Vnode,
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The longest pause between two attempts is two to this power in milliseconds.
const BACKOFF_STEPS: u32 = 6;
/// How often a repeat that is in doubt is tried again, and after which pause. Its round may have lacked an owner that knows.
const DOUBTS: (u32, Duration) = (8, Duration::from_millis(30));
/// The pause before the attempts begin anew.
const ANEW_AFTER: Duration = Duration::from_millis(50);

/// The attempts at one operation.
pub(super) struct Forwarding<'a> {
    pub(super) coordinator: &'a Coordinator,
    pub(super) program: Arc<Program>,
    pub(super) number: OperationNumber,
    /// A client made the number, so this node must keep it.
    pub(super) is_clients: bool,
    pub(super) began: Instant,
    pub(super) deadline: Instant,
    /// Its client has set no timeout, so it may [outlast](Coordinator::outlasts) its deadline.
    pub(super) may_outlast: bool,
    /// Its leader may run it in place.
    pub(super) is_at_one: bool,
}

/// The outcome of a first attempt.
pub(super) struct Attempted<'a> {
    pub(super) forwarding: Forwarding<'a>,
    pub(super) leader: u16,
    pub(super) outcome: ReplicaResult,
}

/// What follows an attempt.
enum Next {
    End(Result<Decision, CoordinatorError>),
    SameLeader,
    OtherLeader,
    /// The owners that have answered cannot tell whether it has taken effect.
    InDoubt,
}

/// The owners of a vnode in the order in which they lead: the same on all nodes that agree on who lives and who is slow.
pub(crate) fn leaders(replicas: &Replicas, view: &ClusterView, vnode: Vnode) -> Owners {
    let mut owners = Owners::from_slice(view.owners(vnode));
    owners.sort_by_key(|owner| (!replicas.lives(view, *owner), view.leads_last(*owner)));
    owners
}

/// Whether the operation has changed nothing, because its leader cannot list all keys yet.
fn needs_other_leader(decision: &Decision) -> bool {
    matches!(decision, Decision::Done(Output::Error(why)) if why == REBUILDING)
}

impl Attempted<'_> {
    /// Returns [`Decision::Done`] or [`Decision::Read`], after further attempts if these are needed.
    pub(super) async fn go_on(self) -> Result<Decision, CoordinatorError> {
        match self.outcome {
            Ok(ReplicaAnswer::Decision(done @ Decision::Done(_))) if !needs_other_leader(&done) => Ok(done),
            outcome => Box::pin(self.forwarding.repeat(Some((self.leader, outcome)))).await,
        }
    }
}

impl Forwarding<'_> {
    /// Makes the first attempt, and [goes on](Attempted::go_on). `vnode` is that of the program's keys.
    pub(super) async fn run(
        self,
        view: &Arc<ClusterView>,
        vnode: Vnode,
    ) -> Result<Decision, CoordinatorError> {
        let (Coordinator { replicas, leader, .. }, reply) = (self.coordinator, Reply::new(1));
        let Some(first) = self.ask_first_owner((view, &replicas.peers.links_of(view)), vnode, &reply, 0)
        else {
            return Box::pin(self.repeat(None)).await;
        };
        leader.lane(vnode).replies.watch(&reply);
        Attempted { leader: first, outcome: reply.outcome().await, forwarding: self }.go_on().await
    }

    /// The usual attempt, which needs no plan. Its outcome appears at `place`. `None` unless the first owner that is not slow
    /// lives and can be asked.
    pub(super) fn ask_first_owner(
        &self,
        (view, links): (&ClusterView, &Links),
        vnode: Vnode,
        reply: &Arc<Reply>,
        place: usize,
    ) -> Option<u16> {
        self.coordinator.repeats.earn(1);
        let owners = view.owners(vnode);
        let leader = owners.iter().find(|it| !view.leads_last(**it)).filter(|it| view.member(**it).live)?;
        if view.my_index() == Some(*leader) {
            self.lead_here(reply.expect(place, self.patience(*leader, self.began, false)));
        } else {
            let can_ask = |it: &u16| view.my_index() == Some(*it) || links.to(*it).is_some();
            let has_successor = owners.iter().any(|it| it != leader && can_ask(it));
            let (to_leader, until) = (links.to(*leader)?, self.patience(*leader, self.began, has_successor));
            to_leader.submit(view, self.request(view, (vnode, *leader), reply.expect(place, until)));
        }
        Some(*leader)
    }

    /// Goes on after the `first` attempt, if there was one.
    async fn repeat(mut self, mut first: Option<(u16, ReplicaResult)>) -> Result<Decision, CoordinatorError> {
        let (coordinator, began) = (self.coordinator, self.began);
        // A pause may have used up its time before its first attempt.
        let timeout = (self.deadline - began).max(coordinator.config.live.request_timeout());
        loop {
            let result = self.try_leaders(first.take()).await;
            let key = self.program.keys[0].key.as_bytes();
            let lacks_quorum = matches!(
                result,
                Err(CoordinatorError::Unavailable { .. } | CoordinatorError::Timeout { .. })
            );
            if !(lacks_quorum && self.may_outlast && coordinator.outlasts(key, began)) {
                return result;
            }
            tokio::time::sleep(ANEW_AFTER).await;
            self.began = Instant::now();
            self.deadline = self.began + timeout;
        }
    }

    /// Tries one leader after the other until the deadline.
    async fn try_leaders(
        &mut self,
        mut first: Option<(u16, ReplicaResult)>,
    ) -> Result<Decision, CoordinatorError> {
        let Self { coordinator: Coordinator { replicas, metrics, .. }, deadline, .. } = *self;
        let (began, mut passed_over, mut tries, mut paused) = (self.began, Owners::new(), 0, 0_u8);
        let mut doubts = 0;
        loop {
            let view = self.coordinator.cluster.view();
            let plan = Plan::new(&view, &self.program.keys[0].key, Consistency::Quorum)?;
            let mut reachable = leaders(replicas, &view, plan.vnode);
            reachable.retain(|owner| replicas.can_ask(&view, *owner));
            let mut untried = reachable.iter().copied().filter(|owner| !passed_over.contains(owner));
            let (leader, outcome) = match (first.take(), untried.next(), untried.next()) {
                (Some(first), ..) => first,
                (None, Some(leader), successor) => {
                    (leader, self.ask(&view, plan.vnode, leader, successor.is_some()).outcome().await)
                }
                (None, None, _) => {
                    let unavailable = |maybe| plan.unavailable(reachable.len().min(plan.required - 1), maybe);
                    let time = (began.elapsed(), deadline - began);
                    let pause = self.coordinator.backoff(plan.vnode, &unavailable(false), paused, time);
                    tokio::time::sleep(pause.ok_or_else(|| unavailable(self.may_have_happened()))?).await;
                    paused = paused.saturating_add(1);
                    passed_over.clear();
                    continue;
                }
            };
            let gives_up = || (began + (deadline - began) / 2..deadline).contains(&Instant::now());
            let pause = match self.judge(outcome, gives_up) {
                Next::End(result) => return result,
                Next::SameLeader => self.pause(tries),
                Next::InDoubt if doubts == DOUBTS.0 || gives_up() => return Err(self.unknown()),
                Next::InDoubt => {
                    doubts += 1;
                    // Another leader may hear other owners.
                    passed_over.push(leader);
                    if reachable.iter().all(|owner| passed_over.contains(owner)) {
                        passed_over.clear();
                    }
                    DOUBTS.1
                }
                Next::OtherLeader => {
                    passed_over.push(leader);
                    Duration::ZERO
                }
            };
            // Its first repeat is free, as after the death of a leader. Beyond the budget, further ones take their time.
            let pause = if tries == 0 || self.coordinator.repeats.spend() {
                pause
            } else {
                pause.max(self.pause(BACKOFF_STEPS))
            };
            if Instant::now() + pause >= deadline {
                return Err(plan.timed_out(began.elapsed(), self.may_have_happened()));
            }
            metrics.atomic_retries.inc();
            tries += 1;
            tokio::time::sleep(pause).await;
        }
    }

    fn ask(&self, view: &ClusterView, vnode: Vnode, leader: u16, has_successor: bool) -> Arc<Reply> {
        let reply = Reply::new(1);
        if view.my_index() == Some(leader) {
            self.lead_here(reply.expect(0, self.patience(leader, self.began, false)));
        } else {
            let request = self.request(
                view,
                (vnode, leader),
                reply.expect(0, self.patience(leader, Instant::now(), has_successor)),
            );
            self.coordinator.replicas.submit(view, leader, request);
        }
        self.coordinator.leader.lane(vnode).replies.watch(&reply);
        reply
    }

    fn lead_here(&self, done: Done) {
        let Self { coordinator, ref program, number, deadline, is_at_one, .. } = *self;
        coordinator.gate.lead(Forwarded {
            program: program.clone(),
            number,
            origin: None,
            is_at_one,
            deadline,
            done,
        });
    }

    /// The request for another node that leads.
    fn request(&self, view: &ClusterView, (vnode, leader): (Vnode, u16), done: Done) -> ReplicaRequest {
        // The answer comes before this node has the result. That of a repeat may, if it is taken from a receipt.
        if self.is_at_one || (self.number.is_repeat && view.has_edits_at_one()) {
            self.coordinator.replicas.local.vnodes.lag.suspect(vnode, self.coordinator.now());
        }

        // This node's reads would ask neither a stand-in nor a leader that is not ready, so they need a round to see the edit.
        let is_at_one = self.is_at_one && view.leader(vnode) == Some(leader) && view.is_ready(leader);
        if is_at_one {
            self.coordinator.note_forwarded(view, leader, self.coordinator.now());
        }
        let op = ReplicaOp::Perform(self.program.clone(), self.number);
        ReplicaRequest {
            stamp: is_at_one.then(|| view.stamp(vnode)).flatten(),
            op,
            deadline: self.deadline,
            done,
        }
    }

    /// Until when it waits for that node.
    fn patience(&self, leader: u16, now: Instant, has_successor: bool) -> Patience {
        let Self { began, deadline, .. } = *self;
        let part = patience::attempt(deadline - began);
        let until = match has_successor {
            false => deadline,
            // Two silent leaders are more likely to wait for a third owner than to have failed, and that one would lead next.
            true if now >= began + part => (now + part).clamp(deadline - part, deadline),
            true => deadline.min(now + part),
        };
        Patience { until, leader, deadline }
    }

    /// `gives_up` says whether the request is in the second half of its time, where another attempt would end in doubt.
    fn judge(&mut self, outcome: ReplicaResult, gives_up: impl Fn() -> bool) -> Next {
        let error = match outcome {
            Ok(ReplicaAnswer::Decision(Decision::TooOld(horizon)))
                if !self.is_clients && !self.number.is_repeat =>
            {
                self.number.issued = UnixMillis(horizon.0 + 1);
                return Next::SameLeader;
            }
            Ok(ReplicaAnswer::Decision(Decision::TooOld(_))) if self.is_clients => {
                CoordinatorError::TooLate { maybe: self.number.is_repeat }
            }
            Ok(ReplicaAnswer::Decision(Decision::TooOld(_))) => return Next::InDoubt,
            Ok(ReplicaAnswer::Decision(Decision::Failed { why, maybe })) => {
                self.number.is_repeat |= maybe;
                match why {
                    Setback::Interrupted => return Next::SameLeader,
                    Setback::Unavailable => return Next::OtherLeader,
                    Setback::Full => CoordinatorError::Full { maybe: self.may_have_happened() },
                    Setback::Reused => {
                        CoordinatorError::Invalid("another operation has used this operation number".into())
                    }
                    Setback::TooLarge if !self.may_have_happened() => super::TOO_LARGE,
                    Setback::TooLarge => self.unknown(),
                    Setback::Unknown => return Next::InDoubt,
                }
            }
            Ok(ReplicaAnswer::Decision(decision)) if needs_other_leader(&decision) => {
                return Next::OtherLeader;
            }
            Ok(ReplicaAnswer::Decision(decision)) => return Next::End(Ok(decision)),
            // The leader has not begun it, and works off a backlog.
            Ok(ReplicaAnswer::Refused(Refusal::Late)) if !gives_up() => return Next::SameLeader,
            Ok(ReplicaAnswer::Refused(Refusal::Overloaded | Refusal::Late))
            | Err(ReplicaError::Overloaded) => match self.may_have_happened() {
                true => return Next::SameLeader,
                false => CoordinatorError::Overloaded("too many atomic operations wait for their leader"),
            },
            Ok(ReplicaAnswer::Refused(Refusal::Invalid(why))) if !self.may_have_happened() => {
                CoordinatorError::Invalid(why)
            }
            Err(ReplicaError::Unreachable) => return Next::OtherLeader,
            Ok(_) | Err(ReplicaError::Timeout | ReplicaError::Disconnected) => {
                sometimes("operation repeated at another leader");
                self.number.is_repeat = true;
                return Next::OtherLeader;
            }
        };
        Next::End(Err(error))
    }

    fn may_have_happened(&self) -> bool {
        self.number.is_repeat && !program::is_read_only(&self.program)
    }

    fn unknown(&self) -> CoordinatorError {
        self.coordinator.metrics.atomic_unknown.inc();
        let why = "the owners cannot tell the result of an interrupted operation; it may have taken effect";
        CoordinatorError::Unfinished { why: why.into(), maybe: true }
    }

    /// Grows with the tries and differs between operations, so that repeats do not come all at once.
    fn pause(&self, tries: u32) -> Duration {
        let chance = xxh3_64_with_seed(&self.number.id.to_le_bytes(), tries.into());
        Duration::from_millis(chance % (1 << tries.min(BACKOFF_STEPS)))
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Conditions, *};
    use crate::{RequestOptions, testing::TestNode};
    use shoal_membership::env::ManualClock;
    use shoal_proto::types::Key;

    #[tokio::test]
    async fn a_node_without_a_ring_record_leaves_several_keys_to_the_next_leader() {
        let (node, reply, now) = (TestNode::new(0, ""), Reply::new(1), Instant::now());
        let mut program = Program::on(Key::new("a").unwrap(), "RENAME", ["b".into()]);
        program.keys.push(Key::new("b").unwrap().into());
        let mut forwarding = Forwarding {
            coordinator: node.coordinator(),
            program: Arc::new(program),
            number: OperationNumber { id: 1, issued: UnixMillis(1), is_repeat: false },
            is_clients: false,
            began: now,
            deadline: now + Duration::from_secs(60),
            may_outlast: false,
            is_at_one: false,
        };
        forwarding.lead_here(reply.expect(0, forwarding.patience(0, now, false)));
        assert!(matches!(forwarding.judge(reply.outcome().await, || false), Next::OtherLeader));
    }

    #[tokio::test]
    async fn an_operation_whose_time_a_pause_has_used_up_gets_it_again() {
        for (number, node) in (1..).zip(&TestNode::cluster(3, 3).await) {
            let clock = Arc::new(ManualClock::default());
            node.peers().cores.pauses.watch(clock.clone());
            clock.advance(Duration::from_secs(1));
            let program = Arc::new(Program::on(Key::new("a").unwrap(), "INCRBY", ["1".into()]));
            let overdue = Conditions::of(&RequestOptions::default(), Instant::now(), false);
            let output = node.coordinator().perform_by(program, None, overdue).await;
            assert_eq!(output.unwrap(), Output::Integer(number));
        }
    }
}
