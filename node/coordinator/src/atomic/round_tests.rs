use super::{
    evidence::Evidence,
    phase::Terms,
    proposal::Proposal,
    round::{Failure, Message, Round, Step},
};
use crate::Goal;
use shoal_node_replica::ReplicaError;
use shoal_peer::{
    batch::Guess,
    round::{AcceptKind, Promise, RoundAnswer, RoundResult, TransactionState},
};
use shoal_proto::types::{
    Decision, EditBallot, Entry, Key, Output, Owners, Prepare, Refusal, Setback, Tag, UnixMillis, Vnode,
};
use std::time::Duration;

const A: u16 = 0;
const B: u16 = 1;
const C: u16 = 2;
const HEDGE_AFTER: Duration = Duration::from_millis(50);
const BALLOT: EditBallot = EditBallot { tag: Tag::FIRST, floor: None };
const ACCEPTED: RoundResult = Ok(RoundAnswer::Accepted);
const REFUSED: RoundResult = Ok(RoundAnswer::Refused(Refusal::LacksBase));

/// A round that A leads, and its time.
struct Play(Round, Duration, Run);

/// What its operations propose.
type Run = fn() -> Option<Proposal>;

fn terms(owners: u16, origins: &[u16]) -> Terms {
    let owners: Owners = (0..owners).collect();
    let quorum = owners.len() / 2 + 1;
    Terms {
        vnode: Vnode(0),
        ballot: BALLOT,
        goal: Goal { targets: owners.clone(), quorums: [(owners, quorum)].into_iter().collect() },
        me: A,
        origins: origins.into(),
        dead: Owners::new(),
        slow: Owners::new(),
        tardy: Owners::new(),
        insists: false,
        began: Duration::ZERO,
        given_up_at: None,
        unlikely: Owners::new(),
        is_at_one: false,
        asks_all: false,
        is_single_slot: false,
        hedge_after: HEDGE_AFTER,
        deadline: 20 * HEDGE_AFTER,
    }
}

fn prepare() -> Prepare {
    Prepare { vnode: Vnode(0), ballot: BALLOT, keys: Vec::new(), operations: vec![1], issued: UnixMillis(1) }
}

fn promise() -> Promise {
    Promise { votes: true, ..Promise::default() }
}

fn deletion() -> Option<Proposal> {
    let edits = vec![(Key::new("k").unwrap(), Entry::edit(Tag::FIRST, BALLOT.tag, None))];
    Some(Proposal { edits, decisions: [Decision::Done(Output::Nil)].into(), ..Proposal::default() })
}

fn transaction() -> Option<Proposal> {
    deletion().map(|proposal| Proposal { is_transaction: true, ..proposal })
}

/// A promise whose last transaction has this state.
fn after_transaction(state: TransactionState) -> Promise {
    Promise { transaction: Some((Tag::FIRST, state)), ..promise() }
}

fn evidence(terms: &Terms, own: Promise) -> Evidence {
    Evidence {
        ballot: BALLOT,
        keys: Default::default(),
        goal: terms.goal.clone(),
        promises: [(A, own)].into(),
        writers: Default::default(),
        has_regions: false,
        owners: 3,
        may_have_evicted: false,
        must_hold: None,
        void: Vec::new(),
        findings: Vec::new(),
    }
}

impl Play {
    fn two_phases() -> Self {
        Self::among(3, promise(), deletion)
    }

    fn among(owners: u16, own: Promise, run: Run) -> Self {
        let terms = terms(owners, &[]);
        let evidence = evidence(&terms, own);
        Self(Round::new(terms, prepare(), evidence, Vec::new(), Duration::ZERO), Duration::ZERO, run)
    }

    fn guess(origins: &[u16]) -> Self {
        let terms = terms(3, origins);
        let witnesses = terms.witnesses();
        let guess = Guess { prepare: prepare(), accept: None, previous: None, cleared: None };
        let mut round = Round::guess(terms, guess, witnesses, Duration::ZERO);
        round.propose(deletion(), Duration::ZERO);
        Self(round, Duration::ZERO, deletion)
    }

    /// The steps up to the next wait, in words. A accepts what it is sent.
    fn steps(&mut self) -> String {
        let mut words = Vec::new();
        while let Some(step) = self.0.next(self.1) {
            let is_last = matches!(step, Step::Retry | Step::End(_));
            match step {
                Step::Send(A, Message::Accept(_)) => self.0.hear(A, ACCEPTED, self.1),
                Step::Run(..) => self.0.propose(self.2(), self.1),
                _ => {}
            }
            let name = |owner| char::from(b'A' + owner as u8);
            words.push(match step {
                Step::Send(owner, Message::Prepare(_)) => format!("prepare {}", name(owner)),
                Step::Send(owner, Message::Guess(_)) => format!("guess {}", name(owner)),
                Step::Send(owner, Message::Accept(offer)) if offer.intent.kind == AcceptKind::Stage => {
                    format!("stage {}", name(owner))
                }
                Step::Send(owner, Message::Accept(_)) => format!("accept {}", name(owner)),
                Step::Run(_, None) => "run".into(),
                Step::Run(_, Some(unheard)) => {
                    format!("run without {}", String::from_iter(unheard.owners.iter().copied().map(name)))
                }
                Step::Retry => "retry".into(),
                Step::End(Ok(_)) => "decided".into(),
                Step::End(Err(failure)) => {
                    let [Decision::Failed { why, maybe }, Decision::Failed { maybe: false, .. }] =
                        self.0.failures(failure, 2)[..]
                    else {
                        panic!("an operation that did not fit the round is in doubt")
                    };
                    format!("{why:?}, maybe: {maybe}")
                }
            });
            if is_last {
                break;
            }
        }
        words.join("; ")
    }

    fn hear(&mut self, owner: u16, outcome: RoundResult) -> String {
        self.0.hear(owner, outcome, self.1);
        self.steps()
    }

    fn wait(&mut self) -> String {
        self.1 = self.0.wake().unwrap();
        self.steps()
    }
}

#[test]
fn two_phases_ask_one_owner_for_a_promise_and_another_when_that_is_silent() {
    let mut play = Play::two_phases();
    assert_eq!(play.steps(), "prepare B");
    assert_eq!(play.wait(), "prepare C");
    assert_eq!(play.hear(C, Ok(RoundAnswer::Promise(promise()))), "run; accept A; accept B; accept C");
    assert_eq!(play.hear(C, ACCEPTED), "decided");
}

#[test]
fn a_round_hedges_only_if_its_owner_is_late_and_another_is_prompt() {
    for (mut play, hedge) in [(Play::two_phases(), "prepare C"), (Play::guess(&[]), "guess C")] {
        play.steps();
        for (late, steps) in [(&[][..], ""), (&[C], ""), (&[B, C], ""), (&[B], hedge)] {
            assert!(play.0.can_hedge());
            play.0.hedge(|owner| late.contains(&owner));
            assert_eq!(play.steps(), steps, "{late:?}");
        }
        assert!(!play.0.can_hedge());
    }
}

#[test]
fn a_round_without_promises_has_done_nothing() {
    let mut play = Play::two_phases();
    assert_eq!(play.steps(), "prepare B");
    assert_eq!(play.hear(B, Err(ReplicaError::Disconnected)), "prepare C");
    assert_eq!(play.hear(C, Ok(RoundAnswer::Refused(Refusal::Outbid(BALLOT)))), "Interrupted, maybe: false");
}

#[test]
fn an_interrupted_round_leaves_no_doubt_if_it_has_only_decided_bases() {
    let too_old: Run =
        || deletion().map(|it| Proposal { decisions: [Decision::TooOld(UnixMillis(1))].into(), ..it });
    for (run, maybe) in [(too_old, false), (deletion, true)] {
        let (mut play, outbid) =
            (Play::among(3, promise(), run), || Ok(RoundAnswer::Refused(Refusal::Outbid(BALLOT))));
        play.steps();
        play.hear(B, Ok(RoundAnswer::Promise(promise())));
        play.hear(B, outbid());
        assert_eq!(play.hear(C, outbid()), format!("Interrupted, maybe: {maybe}"));
    }
}

#[test]
fn a_guess_is_decided_after_one_round_trip() {
    let mut play = Play::guess(&[]);
    assert_eq!(play.steps(), "guess B");
    assert_eq!(play.hear(B, ACCEPTED), "accept A; accept C; decided");

    let mut play = Play::guess(&[C, B]);
    assert_eq!(play.steps(), "guess B; guess C");
    assert_eq!(play.hear(C, ACCEPTED), "");
    assert_eq!(play.hear(B, ACCEPTED), "accept A; decided");
}

#[test]
fn an_origin_that_refuses_a_guess_gets_the_edits_before_its_answer() {
    let mut play = Play::guess(&[B, C]);
    play.steps();
    assert_eq!(play.hear(B, REFUSED), "");
    assert_eq!(play.hear(C, ACCEPTED), "accept A; accept B");
    assert_eq!(play.hear(B, ACCEPTED), "decided");
}

#[test]
fn only_a_guess_that_no_owner_can_hold_runs_again() {
    let mut play = Play::guess(&[]);
    play.steps();
    assert_eq!(play.hear(B, Err(ReplicaError::Unreachable)), "guess C");
    assert_eq!(play.hear(C, REFUSED), "retry");

    let mut play = Play::guess(&[]);
    play.steps();
    assert_eq!(play.wait(), "guess C");
    assert_eq!(play.hear(C, REFUSED), "");
    assert_eq!(play.wait(), "Interrupted, maybe: true");
    assert!(play.0.is_abandoned());
}

#[test]
fn a_leader_that_is_outbid_after_its_witness_abandons_the_guess() {
    let mut play = Play::guess(&[]);
    play.steps();
    play.0.hear(B, ACCEPTED, play.1);
    assert!(matches!(play.0.next(play.1), Some(Step::Send(A, _))));
    play.0.hear(A, Ok(RoundAnswer::Refused(Refusal::Outbid(BALLOT))), play.1);
    let failure = Failure { why: Setback::Interrupted, maybe: true };
    assert!(matches!(play.0.next(play.1), Some(Step::End(Err(it))) if it == failure));
    assert!(play.0.is_abandoned());
}

#[test]
fn only_guesses_that_take_the_same_steps_share_a_round() {
    let can_share = |other: Play| Play::guess(&[]).0.can_share_with(&other.0, Duration::ZERO);
    let due_at = |deadline| {
        let mut play = Play::guess(&[]);
        play.0.terms.deadline = deadline;
        play
    };
    assert!(can_share(due_at(21 * HEDGE_AFTER)));
    assert!(!can_share(due_at(10 * HEDGE_AFTER)));
    assert!(!can_share(Play::guess(&[C])));
}

#[test]
fn a_vnode_that_leaves_a_shared_round_goes_on_from_where_that_is() {
    let (mut shared, share) = (Play::guess(&[]), Play::guess(&[]).0.into_share().unwrap());
    assert_eq!(shared.steps(), "guess B");
    assert_eq!(shared.wait(), "guess C");
    let mut alone = Play(shared.0.copy_for(share), shared.1, deletion);
    assert_eq!(shared.hear(C, ACCEPTED), "accept A; accept B; decided");
    assert_eq!(alone.hear(C, REFUSED), "");
    assert_eq!(alone.wait(), "Interrupted, maybe: true");
}

#[test]
fn a_witness_completes_a_quorum() {
    let witnesses = [1, 2, 3, 4, 5].map(|owners| terms(owners, &[]).witnesses().to_vec());
    assert_eq!(witnesses, [vec![], vec![B], vec![B, C], vec![], vec![]]);
    assert_eq!(Terms { slow: [B][..].into(), ..terms(3, &[]) }.witnesses()[..], [C, B]);
    assert_eq!(Terms { dead: [B][..].into(), ..terms(3, &[]) }.witnesses()[..], [C]);
}

#[test]
fn edits_gather_only_for_an_owner_of_a_single_slot_that_nobody_waits_for() {
    let spare = |terms: Terms| Vec::from_iter((0..5).filter(|owner| terms.is_spare(*owner)));
    let single = |owners, origins: &[u16]| Terms { is_single_slot: true, ..terms(owners, origins) };
    assert_eq!([spare(single(3, &[])), spare(single(3, &[C]))], [[C], [B]]);
    let without_b = Terms { dead: [B][..].into(), ..single(3, &[]) };
    for terms in [terms(3, &[]), single(3, &[B, C]), single(2, &[]), single(5, &[]), without_b] {
        assert!(spare(terms).is_empty());
    }
}

#[test]
fn the_leader_of_three_commits_a_transaction_after_another_owner() {
    let staged = || {
        let mut play = Play::among(3, promise(), transaction);
        play.steps();
        assert_eq!(play.hear(B, Ok(RoundAnswer::Promise(promise()))), "run; stage A; accept B; accept C");
        play
    };
    let full = || Ok(RoundAnswer::Refused(Refusal::Full));
    for (of_c, end, cleared) in [
        (ACCEPTED, "accept A; decided", Some(BALLOT.tag)),
        (full(), "Full, maybe: false", Some(BALLOT.tag)),
        (Err(ReplicaError::Disconnected), "Full, maybe: true", None),
    ] {
        let mut play = staged();
        assert_eq!(play.hear(B, full()), "");
        assert_eq!((play.hear(C, of_c).as_str(), play.0.cleared()), (end, cleared));
    }
}

#[test]
fn three_of_five_owners_stage_a_transaction_before_any_commits_it() {
    let mut play = Play::among(5, promise(), transaction);
    assert_eq!(play.steps(), "prepare B; prepare C");
    play.hear(B, Ok(RoundAnswer::Promise(promise())));
    assert_eq!(
        play.hear(C, Ok(RoundAnswer::Promise(promise()))),
        "run; stage A; stage B; stage C; stage D; stage E"
    );
    assert_eq!(play.hear(B, ACCEPTED), "");
    assert_eq!(play.hear(C, ACCEPTED), "accept A; accept B; accept C; accept D; accept E");
}

#[test]
fn no_operation_runs_while_a_transaction_may_be_unfinished() {
    let runs = "run; accept A; accept B; accept C";
    for (own, other, steps) in [
        (TransactionState::Staged, after_transaction(TransactionState::Committed), "prepare A"),
        (TransactionState::Committed, after_transaction(TransactionState::Committed), runs),
        (TransactionState::Staged, after_transaction(TransactionState::Cleared), runs),
    ] {
        let mut play = Play::among(3, after_transaction(own), deletion);
        play.steps();
        assert_eq!(play.hear(B, Ok(RoundAnswer::Promise(other))), steps, "{own:?}");
    }
}

#[test]
fn a_failed_round_counts_every_owner_that_may_have_accepted_it() {
    const FENCED: RoundResult = Ok(RoundAnswer::Refused(Refusal::Behind { epoch: 1, phase: 3 }));
    for (lost, holders) in [(ReplicaError::Unreachable, 1), (ReplicaError::Disconnected, 2)] {
        let mut play = Play::two_phases();
        play.steps();
        play.hear(B, Ok(RoundAnswer::Promise(promise())));
        play.hear(C, Err(lost));
        assert_eq!(play.hear(B, FENCED), "Interrupted, maybe: true");
        assert_eq!(play.0.possible_holders(), Some(holders));
    }
    // The other witness may hold a guess only if it was asked.
    for (is_hedged, holders) in [(false, 1), (true, 2)] {
        let mut play = Play::guess(&[]);
        play.steps();
        if is_hedged {
            assert_eq!(play.wait(), "guess C");
        }
        play.0.hear(B, ACCEPTED, play.1);
        assert!(matches!(play.0.next(play.1), Some(Step::Send(A, _))));
        assert_eq!(play.hear(A, FENCED), "Interrupted, maybe: true");
        assert_eq!(play.0.possible_holders(), Some(holders));
    }
}

/// A round of a leader that evicts, and lacks the key. B and C are asked.
fn lacking_a_key(terms: Terms) -> Play {
    let evidence = Evidence {
        keys: [Key::new("k").unwrap()].into(),
        may_have_evicted: true,
        ..evidence(&terms, miss())
    };
    let mut play =
        Play(Round::new(terms, prepare(), evidence, Vec::new(), Duration::ZERO), Duration::ZERO, deletion);
    assert_eq!(play.steps(), "prepare B; prepare C");
    play
}

fn miss() -> Promise {
    Promise { copies: vec![None], ..promise() }
}

#[test]
fn a_round_that_lacks_a_key_waits_only_for_a_prompt_owner() {
    let (missed, without_c) =
        (|| Ok(RoundAnswer::Promise(miss())), "run without C; accept A; accept B; accept C");
    let mut play = lacking_a_key(terms(3, &[]));
    assert_eq!(play.hear(B, missed()), "");
    assert_eq!(play.hear(C, missed()), "run; accept A; accept B; accept C");

    let mut play = lacking_a_key(terms(3, &[]));
    assert_eq!(play.hear(B, missed()), "");
    assert_eq!(play.wait(), without_c);

    let slow = Terms { slow: [C][..].into(), ..terms(3, &[]) };
    assert_eq!(lacking_a_key(slow.clone()).hear(B, missed()), without_c);
    assert_eq!(lacking_a_key(Terms { insists: true, ..slow }).hear(B, missed()), "");
}

#[test]
fn a_round_waits_for_an_origin_for_half_of_an_attempt() {
    let mut play = Play::guess(&[C, B]);
    play.steps();
    assert_eq!(play.hear(C, ACCEPTED), "");
    while play.wait().is_empty() {
        assert!(play.0.lingers_for_origin());
    }
    assert_eq!(play.1, super::patience::hold(play.0.terms.deadline));
}
