//! Scripts that provoke the deliberate bugs of operations on several keys. Each ends with an audit.
//!
//! `A`, `B` and `C` own the accounts, and lead in this order.

use super::{
    Script,
    atomic::{
        A, ACCEPTS, ALL, B, C, COMMITS, DECISIONS, FORWARDS, Move, PREPARES, SETTLEMENTS, answered, losing,
        ms, restart,
    },
    script,
};
use crate::{
    fault::Step,
    transfers::{
        Call::{self, Append, Audit, Delete, Pop, Read, Take, Transfer},
        WAITING,
    },
};

const TRANSFER: Call = Transfer(0, 1);

pub(super) const SCRIPTS: &[Script] = &[
    // No store holds a part of a transaction that is not decided.
    script("transfer-that-one-accepted", &["commit_before_decided"])
        .moves(|| vec![only_a_stages(TRANSFER), apart(A, call(B, Append(0)))]),
    // A is cut off while it moves a job, and B adds another.
    script("move-that-one-accepted", &["store_undecided_transaction"])
        .moves(|| vec![call(A, Append(WAITING)), only_a_stages(Take), apart(A, call(B, Append(WAITING)))]),
    // A round finishes a transaction that may be decided, whichever of its two owners it asks.
    script("transfer-that-one-committed", &["trust_one_commit"])
        .moves(|| vec![only_b_commits(), apart(A, call(B, Append(0))), apart(B, call(A, Append(1)))]),
    script("transfer-that-one-staged", &["overlook_staged"])
        .moves(|| vec![only_b_commits(), apart(B, call(A, Append(0)))]),
    // B stages a transfer that only C commits. Then A, which knows nothing of it, guesses.
    script("guess-past-a-transfer", &["witness_any_transaction"]).moves(|| {
        let unheard = losing(&[A], FORWARDS, losing(&[A], ACCEPTS, losing(&[C], COMMITS, call(B, TRANSFER))));
        vec![unheard, apart(B, call(A, Append(2))), apart(C, call(A, Append(0)))]
    }),
    // A transaction that a later round has passed over never takes effect. A finished one outranks such a round.
    script("overtaken-transfer", &["finish_overtaken_transaction"])
        .moves(|| vec![only_a_stages(TRANSFER), apart(A, call(B, Append(0))), call(A, Audit)]),
    script("transfer-finished-past-an-edit", &["finish_under_old_ballot"])
        .moves(|| vec![losing(&[A, B, C], SETTLEMENTS, finished_past_an_edit())]),
    script("transfer-finished-past-a-floor", &["finish_under_floor"]).moves(|| vec![finished_past_an_edit()]),
    // C restarts empty after it has helped to overtake the transfer.
    script("overtaken-transfer-and-a-restart", &["inherit_no_transaction"]).timeout(10_000).moves(|| {
        let staged = losing(&[B, C], ACCEPTS, [vec![Move::Call(A, TRANSFER)], ms(100)].concat());
        vec![
            staged,
            losing(&[A], ALL, call(B, Append(0))),
            restart::<C>(),
            apart(B, [answered(), call(A, Audit)].concat()),
        ]
    }),
    // Only C has heard of the deletion when A stages the transfer. Anti-entropy spreads and drops the tombstone.
    script("transfer-outlives-a-deletion", &["stage_without_tombstones"]).moves(|| {
        let deleted = losing(&[A, B], ALL, call(C, Delete(0)));
        let staged = losing(&[C], ALL, losing(&[B], ACCEPTS, call(A, TRANSFER)));
        vec![call(A, Append(0)), deleted, ms(1_300), staged, ms(1_200), call(A, Read(0)), call(A, Audit)]
    }),
    // A popped job returns unless its client has it. C dies, or gives up, before it hears what A has decided.
    script("pop-of-a-dead-coordinator", &["pop_without_keeper"]).timeout(2_000).moves(|| {
        let killed = [vec![Move::Call(C, Pop)], ms(300), vec![Move::Apply(|owners| Step::Kill(owners[C]))]];
        let restart = vec![Move::Apply(|owners| Step::Start(owners[C])), Move::AwaitReady];
        vec![call(A, Append(WAITING)), losing(&[A], DECISIONS, killed.concat()), ms(4_000), restart]
    }),
    script("pop-in-doubt", &["keep_doubtful_pop"]).moves(|| {
        let unheard = losing(&[A, B], DECISIONS, losing(&[A, B], PREPARES, call(C, Pop)));
        vec![call(A, Append(WAITING)), unheard, ms(3_000)]
    }),
    script("delivered-pop", &["undo_delivered_pop"])
        .moves(|| vec![call(A, Append(WAITING)), call(C, Pop), ms(3_000)]),
];

fn call(via: usize, call: Call) -> Vec<Move> {
    [vec![Move::Call(via, call)], answered()].concat()
}

/// A transaction that A stages, and no other owner hears of.
fn only_a_stages(transaction: Call) -> Vec<Move> {
    losing(&[B, C], FORWARDS, losing(&[B, C], ACCEPTS, call(A, transaction)))
}

/// A transfer that A stages and B commits. A does not hear that.
fn only_b_commits() -> Vec<Move> {
    losing(&[C], FORWARDS, losing(&[C], ACCEPTS, losing(&[B], COMMITS, call(A, TRANSFER))))
}

/// A stages a transfer, only B accepts a later edit, and A finishes the transfer with C.
fn finished_past_an_edit() -> Vec<Move> {
    let undecided = losing(&[C], FORWARDS, losing(&[C], ACCEPTS, call(B, Append(0))));
    [only_a_stages(TRANSFER), apart(A, undecided), apart(B, call(A, Audit)), apart(C, call(A, Audit))]
        .concat()
}

/// `owner` hears no request of another node during `moves`.
fn apart(owner: usize, moves: Vec<Move>) -> Vec<Move> {
    losing(&[owner], ALL, moves)
}
