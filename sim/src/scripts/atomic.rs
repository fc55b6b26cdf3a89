//! Scripts that provoke the deliberate bugs of atomic operations.
//!
//! `A`, `B` and `C` own the key, and lead in this order. A coordinator turns to the next leader after a quarter of its timeout.

use super::{Play, Script, calm, script, with_hints};
use crate::{
    atomic::{
        Request::{self, Add, Expire, Flush, Read, Swap, Typed, Write},
        collection::{Collection, Command, Kind},
    },
    content::KeyId,
    fault::{Quirk, Step},
    options::Options,
    transfers::Call,
};
use std::{collections::BTreeMap, time::Duration};

/// Where a node loses the operations that are forwarded to it.
pub const FORWARDS: &str = "forwarded operation lost";
/// Where it loses its answers to them.
pub const DECISIONS: &str = "decision lost";
/// Where it loses the `Prepare` of another leader.
pub const PREPARES: &str = "prepare lost";
/// Where it loses the `Accept` of another leader.
pub const ACCEPTS: &str = "accept lost";
/// Where a witness loses a guess. Where it loses either phase, it refuses guesses.
pub const GUESSES: &str = "guess lost";
/// Where it loses its answer to one.
pub const VERDICTS: &str = "answer to a guess lost";
/// Where an owner commits a transaction, and does not say so.
pub const COMMITS: &str = "answer to a commit lost";
pub(super) const SETTLEMENTS: &str = "settlement lost";
pub(super) const ALL: &str = Quirk::SwallowRequests.place();

pub(super) const A: usize = 0;
pub(super) const B: usize = 1;
pub(super) const C: usize = 2;
const COUNT: Request = Add(1, None);
const CREATE: Request = Swap { old: None, new: Some(200), ttl: None };
const WRITE: Request = Write(Some(100), None);
const DELETE: Request = Write(None, None);
const LONG: Collection = Collection { kind: Kind::Hash, width: Collection::VERY_WIDE };
const READ_LONG: Request = Typed(LONG, Command::GetAll);

/// A step of such a script. It names owners by their place in the key's preference list.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Move {
    /// A new client sends a request to this owner.
    Begin(usize, Request),
    /// The same with a call on several keys.
    Call(usize, Call),
    /// Waits for the latest request that was not waited for.
    AwaitLast,
    /// Waits until every node is ready.
    AwaitReady,
    /// Waits for so many milliseconds.
    Wait(u64),
    /// An owner loses every message at this place.
    Lose(usize, &'static str),
    /// It no longer misbehaves there.
    Behave(usize, &'static str),
    /// A step on a node or the network, made from the owners' numbers.
    Apply(fn(&[usize]) -> Step),
    /// A new client sends this owner a pipeline that increments many counters, and the key last.
    CountAll(usize),
}

pub(super) const SCRIPTS: &[Script] = &[
    // Both phases of a round need a quorum, and owners keep their promises.
    script("edit-that-one-missed", &["edit_own_copy"])
        .moves(|| vec![losing(&[B], ALL, call(A, COUNT)), without_a(COUNT)]),
    script("edit-accepted-by-one", &["decide_alone"])
        .moves(|| vec![losing(&[B, C], ACCEPTS, [call(A, COUNT), ms(20)].concat()), without_a(COUNT)]),
    script("half-an-edit", &["read_undecided_edit", "trust_undecided_edit"]).moves(|| {
        vec![call(A, COUNT), losing(&[B, C], ACCEPTS, call(A, COUNT)), call(A, Read), without_a(Read)]
    }),
    // B leads a whole round while the `Prepare` of A is on its way.
    script("overtaken-leader", &["break_promises"]).timeout(2_000).moves(|| {
        let slow = slow::<B, 300>();
        let late = [slow, begin(A, COUNT), losing(&[C], PREPARES, ms(150)), prompt(B), answered()].concat();
        vec![losing(&[A], ALL, [begin(B, COUNT), ms(300), late, answered()].concat()), call(B, Read)]
    }),
    // An answer rests only on what every later round finds.
    script("condition-on-half-a-write", &["build_on_minority"])
        .moves(|| vec![losing(&[B, C], ALL, call(A, WRITE)), call(A, CREATE), without_a(Read)]),
    script("edit-expired-by-one-clock", &["forget_expired_edit"]).moves(|| {
        let brief = Expire(Some(Duration::from_secs(1)));
        vec![call(A, COUNT), call(A, brief), ms(600), leap(), call(A, Read), without_a(Read)]
    }),
    // A and B each hold an edit alone. A hint brings the older one to C, which has promised the newer one.
    script("hint-of-an-outbid-edit", &["hint_undecided_edits"]).on(with_hints).moves(|| {
        let (cut, mend) = (cut::<B, C>(), mend::<B, C>());
        let both = [begin(A, COUNT), begin(B, Add(2, None)), ms(250), cut, answered(), answered()].concat();
        let apart = losing(&[B], ALL, losing(&[C], ACCEPTS, both));
        let hinted = [apart, ms(900), losing(&[B], ALL, call(A, Read))].concat();
        vec![call(A, COUNT), losing(&[A], ALL, hinted), mend, ms(500), call(B, Read)]
    }),
    // B and A each hold an edit alone. Anti-entropy brings the older one to C, which has promised the newer one.
    script("copy-of-an-outbid-edit", &["trust_copied_edit"]).moves(|| {
        let alone = |leader, others: [usize; 2], request| {
            let unaccepted = losing(&others, ACCEPTS, losing(&others[..1], PREPARES, call(leader, request)));
            losing(&others, FORWARDS, unaccepted)
        };
        let both = [alone(B, [A, C], Add(2, None)), ms(1_400), alone(A, [B, C], COUNT)].concat();
        vec![call(A, COUNT), both, ms(1_300), without_a(Read), call(A, Read)]
    }),
    // An edit ranks above all that is gone, and below every write that it has not seen.
    script("write-after-an-edit", &["edit_with_new_tag"])
        .moves(|| vec![leap(), losing(&[C], ALL, call(A, COUNT)), call(C, WRITE), call(B, Read)]),
    // B accepts a guess only after A and C have stored a change of expiry.
    script("expiry-beside-the-first-edit", &["lose_expiry_to_first_edit"]).timeout(2_000).moves(|| {
        let changed = call(C, Expire(Some(Duration::from_secs(1))));
        let both = [slow::<B, 35>(), begin(A, COUNT), ms(2), changed, answered(), prompt(B)].concat();
        vec![call(A, WRITE), ms(100), losing(&[C], GUESSES, both), ms(7_000), call(A, Read)]
    }),
    script("edit-after-a-flush", &["edit_under_flush"])
        .moves(|| vec![call(A, Flush), call(A, COUNT), call(A, COUNT)]),
    // Only C still holds the tombstone.
    script("edit-after-a-dropped-tombstone", &["edit_under_floor"]).moves(|| {
        let dropped = [ms(3_000), call(A, COUNT), call(C, COUNT)].concat();
        // Without C nothing is settled, so the first settlement that C misses covers the deletion.
        vec![call(A, DELETE), losing(&[C], ALL, ms(3_000)), losing(&[C], SETTLEMENTS, dropped)]
    }),
    // Ballots go by the cluster's time. B and C answer too late to tell it to A.
    script("leader-that-knows-no-time", &["untrusted_ballots"]).timeout(3_000).moves(|| {
        let astray = vec![
            Move::Apply(|owners| Step::slow(owners[B], 1_100)),
            Move::Apply(|owners| Step::slow(owners[C], 1_100)),
            Move::Apply(|owners| Step::Kill(owners[A])),
            Move::Apply(|owners| Step::SetWall { node: owners[A], ahead_ms: 20_000 }),
            Move::Apply(|owners| Step::Start(owners[A])),
        ];
        let forwarded = [ms(400), begin(B, COUNT)].concat().repeat(5);
        vec![astray, forwarded, prompt(B), prompt(C), ms(2_000), vec![Move::AwaitReady], call(A, COUNT)]
    }),
    // A repeated operation takes effect once.
    script("lost-decision", &["keep_no_receipts"]).moves(|| vec![losing(&[A], DECISIONS, call(B, COUNT))]),
    // B builds on an edit that only A has accepted. Then C repeats the operation of that edit, and A is silent.
    script("repeat-of-what-another-decided", &["carry_no_receipts"]).timeout(2_000).moves(|| {
        vec![
            losing(&[A], FORWARDS, [begin(B, COUNT), ms(200)].concat()),
            losing(&[B, C], ACCEPTS, [begin(C, COUNT), ms(50)].concat()),
            losing(&[C], PREPARES, ms(350)),
            losing(&[A], ALL, answered()),
        ]
    }),
    // The second attempt finds a value. The first one reaches A when that is deleted.
    script("first-attempt-comes-last", &["repeat_without_edit"]).timeout(2_000).moves(|| {
        let held_up = [slow::<A, 900>(), begin(B, CREATE), ms(50), prompt(A)].concat();
        vec![call(A, WRITE), held_up, answered(), call(C, DELETE), ms(800), call(C, Read)]
    }),
    // Only A knows that the value has ended, and that the first attempt has replaced it. The second attempt finds the value.
    script("first-attempt-stands-alone", &["overlook_rival_round"]).moves(|| {
        let alone = [call(A, Expire(Some(Duration::from_millis(1)))), begin(B, CREATE), ms(50)].concat();
        vec![call(A, COUNT), losing(&[B, C], ACCEPTS, alone), losing(&[A], ALL, answered()), call(A, Read)]
    }),
    // A and B have the receipt, and a write replaces the edit. B restarts empty before C repeats the operation.
    script("repeat-across-a-restart", &["inherit_no_promises"]).timeout(10_000).moves(|| {
        let unanswered = losing(&[A], DECISIONS, losing(&[C], ACCEPTS, [begin(C, COUNT), ms(50)].concat()));
        vec![unanswered, call(A, Read), call(A, WRITE), restart::<B>(), losing(&[A], ALL, answered())]
    }),
    // A patch applies only to the version that it was made from. B misses an edit that leaves the size of the hash as it is.
    script("patch-after-a-missed-edit", &["patch_any_base"]).moves(|| {
        let hash = Collection { kind: Kind::Hash, width: Collection::WIDE };
        let add = |member| call(A, Typed(hash, Command::Add(member)));
        let filled = (0..8).flat_map(add).collect();
        vec![filled, losing(&[B], ACCEPTS, add(0)), add(7), without_a(Typed(hash, Command::GetAll))]
    }),
    // The same with a long hash, of which B has to fetch two chunks.
    script("transfer-after-a-missed-edit", &["transfer_from_wrong_base", "transfer_one_chunk"]).moves(|| {
        let filled = (0..8).flat_map(add).collect();
        vec![filled, losing(&[B], ACCEPTS, add(0)), add(7), add(7), without_a(READ_LONG)]
    }),
    // C has missed all of a long hash. The next edits reach it twice, so two requests want to fetch the hash at once.
    script("repeated-edit-of-a-missed-hash", &[]).moves(|| {
        let missed = losing(&[C], ALL, (0..12).flat_map(add).collect());
        let edits = [add(0), add(1), ms(200)].concat();
        vec![missed, losing(&[C], Quirk::RepeatRequests.place(), edits)]
    }),
    // A has a hint of one edit for C, and then holds the next one alone.
    script("hint-of-a-long-hash", &["transfer_newest_version"]).on(with_hints).moves(|| {
        let alone = losing(&[B], FORWARDS, losing(&[B], ACCEPTS, add(7)));
        let hinted = losing(&[C], ALL, [add(0), alone].concat());
        let reads = [C, B].map(|via| call(via, READ_LONG)).concat();
        vec![(0..8).flat_map(add).collect(), hinted, ms(2_500), losing(&[A], ALL, reads)]
    }),
    // A witness accepts a guess before its leader, and only if it has nothing else to tell.
    script("guess-on-a-missed-edit", &["witness_any_version", "accept_own_guess_first"])
        .moves(|| vec![without_a(COUNT), call(A, COUNT)]),
    // The witness accepts the guesses of the other vnodes in the same round.
    script("shared-guess-on-a-missed-edit", &["share_another_vnodes_answer"])
        .on(|options| Options { vnodes: 64, ..calm(options) })
        .moves(|| vec![without_a(COUNT), vec![Move::CountAll(A)], answered()]),
    // The second attempt finds a value, and only B and C keep its receipt. The first one reaches A when that is deleted.
    script("guess-after-its-repeat", &["witness_any_operation"]).timeout(2_000).moves(|| {
        let held_up = [slow::<A, 900>(), begin(B, CREATE), ms(50), prompt(A)].concat();
        let late = [held_up, answered(), call(C, DELETE), ms(800)].concat();
        vec![call(A, WRITE), losing(&[A], ACCEPTS, late), call(C, Read)]
    }),
    // Only B accepts a guess, and A and C build another edit on its base. Then B repeats the operation, and A is silent.
    script("repeat-of-an-outranked-guess", &["trust_guessed_receipt"]).timeout(2_000).moves(|| {
        let abandoned = losing(&[A], DECISIONS, only_b_witnesses([begin(B, COUNT), ms(50)].concat()));
        vec![abandoned, losing(&[B], ALL, call(A, Add(2, None))), losing(&[A], ALL, answered())]
    }),
    // B and C accept a guess and build on it, which A does not hear. Then A repeats the operation with B.
    script("repeat-of-a-decided-guess", &["void_every_failed_round"]).timeout(2_000).moves(|| {
        let (cut, mend) =
            ([cut::<B, A>(), cut::<C, A>()].concat(), [mend::<B, A>(), mend::<C, A>()].concat());
        let unheard = losing(&[B, C], VERDICTS, [cut, begin(A, COUNT), ms(200)].concat());
        vec![unheard, call(B, Add(2, None)), losing(&[C], PREPARES, [mend, ms(100)].concat()), answered()]
    }),
    // A push and a pop share a guess that only B accepts. A repeats the pop with C, and finds nothing. Then B repeats the push.
    script("repeat-beside-an-abandoned-guess", &["forget_abandoned_guess"]).timeout(2_000).moves(|| {
        let list = |command| Typed(Collection { kind: Kind::List, width: 8 }, command);
        let (pop, push) = (list(Command::Pop), list(Command::Add(1)));
        let held_up = [slow::<B, 20>(), slow::<C, 20>()].concat();
        let queued =
            [held_up, begin(A, pop), ms(4), begin(B, push), ms(8), begin(A, pop), prompt(C), ms(8)].concat();
        let abandoned = losing(&[A], DECISIONS, [queued, only_b_witnesses(ms(200))].concat());
        vec![abandoned, prompt(B), losing(&[A], ALL, [ms(700), call(B, list(Command::GetAll))].concat())]
    }),
];

/// The collection that `moves` keep under their key, if they keep one.
#[must_use]
pub fn collections(moves: &[Move]) -> BTreeMap<KeyId, Collection> {
    let named = moves.iter().filter_map(|next| match next {
        Move::Begin(_, Typed(collection, _)) => Some((KeyId(0), *collection)),
        _ => None,
    });
    named.collect()
}

/// The moves of `script`, if it is one of these.
#[must_use]
pub fn moves(script: &Script) -> Option<Vec<Move>> {
    if let Play::Moves(moves) = script.play { Some(moves().concat()) } else { None }
}

fn begin(via: usize, request: Request) -> Vec<Move> {
    vec![Move::Begin(via, request)]
}

pub(super) fn answered() -> Vec<Move> {
    vec![Move::AwaitLast, Move::Wait(5)]
}

fn call(via: usize, request: Request) -> Vec<Move> {
    [begin(via, request), answered()].concat()
}

/// A call that B and C serve alone.
fn without_a(request: Request) -> Vec<Move> {
    losing(&[A], ALL, call(B, request))
}

/// B accepts guesses, and their leader hears of no witness.
fn only_b_witnesses(moves: Vec<Move>) -> Vec<Move> {
    losing(&[B], VERDICTS, losing(&[C], GUESSES, moves))
}

pub(super) fn ms(millis: u64) -> Vec<Move> {
    vec![Move::Wait(millis)]
}

pub(super) fn losing(owners: &[usize], place: &'static str, moves: Vec<Move>) -> Vec<Move> {
    let begin = owners.iter().map(|owner| Move::Lose(*owner, place));
    begin.chain(moves).chain(owners.iter().map(|owner| Move::Behave(*owner, place))).collect()
}

fn prompt(owner: usize) -> Vec<Move> {
    vec![Move::Behave(owner, Quirk::SlowOwner.place())]
}

/// The clock of A leaps ahead.
fn leap() -> Vec<Move> {
    vec![Move::Apply(|owners| Step::Leap(owners[A], Duration::from_millis(450)))]
}

/// A adds a member to the long hash.
fn add(member: u64) -> Vec<Move> {
    call(A, Typed(LONG, Command::Add(member)))
}

fn slow<const OWNER: usize, const MILLIS: u64>() -> Vec<Move> {
    vec![Move::Apply(|owners| Step::slow(owners[OWNER], MILLIS))]
}

fn cut<const FROM: usize, const TO: usize>() -> Vec<Move> {
    vec![Move::Apply(|owners| Step::Cut { from: owners[FROM], to: owners[TO] })]
}

fn mend<const FROM: usize, const TO: usize>() -> Vec<Move> {
    vec![Move::Apply(|owners| Step::Mend { from: owners[FROM], to: owners[TO] })]
}

/// An owner restarts empty.
pub(super) fn restart<const OWNER: usize>() -> Vec<Move> {
    vec![Move::Apply(|it| Step::Kill(it[OWNER])), Move::Apply(|it| Step::Start(it[OWNER])), Move::AwaitReady]
}
