//! Pure: the calls of a run with operations on several keys.
//!
//! All keys share the slot of the first key of the workload. An *account* lists the numbers of the calls that have changed it,
//! so a transfer that is torn, lost or doubled shows. The *queue* is two lists, between which `BLMOVE` moves jobs.

use crate::{
    atomic::{Exchange, Reply, Request},
    content::{KeyId, WriteId},
    history::{Operation, SimTime},
    options::Options,
    timeline::shown,
};
use rand::{RngExt, rngs::StdRng};
use shoal_proto::types::{Consistency, Output};

/// How many accounts there are.
pub const ACCOUNTS: usize = 3;
/// The list of the jobs that wait. It follows the accounts.
pub const WAITING: usize = ACCOUNTS;
/// The list of the jobs that were moved.
pub const WORKING: usize = ACCOUNTS + 1;

/// What a client asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Call {
    /// Appends its number to one list.
    Append(usize),
    /// Appends its number to two accounts at once, and moves 1 from the balance of the first to that of the second.
    Transfer(usize, usize),
    /// Moves the oldest job that waits.
    Take,
    /// Reads all lists at once.
    Audit,
    /// Reads all balances at once, as keys that it does not declare.
    Balances,
    /// Reads an account at QUORUM.
    Read(usize),
    /// Deletes an account at QUORUM.
    Delete(usize),
    /// Deletes all keys.
    Flush,
    /// Stores a large value beside the lists, so that a small memory has to evict.
    Fill,
    /// Pops the oldest job that waits, with `redeliver_pops`. Only scripts use it, because its promise holds for one fault at a time.
    Pop,
}

/// One call and its answer.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// No other call has it.
    pub number: u64,
    /// What was asked.
    pub call: Call,
    /// When the call began.
    pub start: SimTime,
    /// When it returned.
    pub end: SimTime,
    /// Without an answer, whether the call may take effect.
    pub answer: Result<Output, bool>,
}

impl Record {
    /// The call as the timeline shows it, and as violations name it.
    pub(crate) fn line(&self) -> String {
        let Self { number, call, start, end, answer } = self;
        format!(
            "[{start} {end}] call {number}: {call:?} -> {}",
            answer.as_ref().map_or("failed".to_owned(), shown)
        )
    }

    /// The call as a write of the first key, for counts of calls and failures.
    #[must_use]
    pub fn outline(&self, via: usize) -> Operation {
        let Self { start, end, .. } = *self;
        let id = WriteId { client: 0, sequence: self.number as u32, key: KeyId(0) };
        let reply = match self.answer {
            Ok(_) => Reply::Yes,
            Err(maybe) => Reply::Failed { maybe, error: format!("{:?} has failed", self.call) },
        };
        let (level, request) = (Consistency::Quorum, Request::Write(None, None));
        Exchange { id, via: Some(via), level, start, end, request, reply, is_pipelined: false }.outline()
    }
}

/// What is special about the calls of a run.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Habits {
    /// A call that loses data, or makes nodes lose it.
    loss: Option<Call>,
    /// An element takes at least so many bytes. Larger lists travel as patches, and long ones in chunks.
    width: usize,
}

impl Habits {
    /// Those of a drawn run.
    #[must_use]
    pub fn of(options: &Options) -> Self {
        let mut rng = options.stream("transfers");
        let loss = [Some(Call::Delete(0)), Some(Call::Flush), None, None, None][rng.random_range(0..5)];
        let wide = if crate::atomic::collection::Collection::are_long(options) { 4_000 } else { 80 };
        Self {
            loss: if options.evicts() { Some(Call::Fill) } else { loss },
            width: wide * rng.random_range(0..2),
        }
    }

    /// For a run whose other clients may need their keys, and most of a small memory.
    #[cfg(madsim)]
    pub(crate) fn beside_others(self) -> Self {
        Self { loss: self.loss.filter(|call| matches!(call, Call::Delete(_))), ..self }
    }

    /// The next call of a client.
    pub fn draw(self, rng: &mut StdRng) -> Call {
        let account = rng.random_range(0..ACCOUNTS);
        match (self.loss, rng.random_range(0..100)) {
            (Some(Call::Fill), 0..25) => Call::Fill,
            (Some(Call::Delete(_)), 0..5) => Call::Delete(account),
            (Some(Call::Flush), 0..1) => Call::Flush,
            (_, 0..45) => Call::Transfer(account, (account + rng.random_range(1..ACCOUNTS)) % ACCOUNTS),
            (_, 45..65) => Call::Append(account),
            (_, 65..77) => Call::Append(WAITING),
            (_, 77..88) => Call::Take,
            (_, 88..92) => Call::Read(account),
            (_, 92..95) => Call::Balances,
            _ => Call::Audit,
        }
    }

    /// The commands of the call with this number. The answer to the last one counts.
    #[must_use]
    pub fn lines(self, number: u64, call: Call) -> Vec<String> {
        let key = |list: usize| format!("{{{}}}{list}", KeyId(0));
        let append = |list| format!("RPUSH {} {number:0width$}", key(list), width = self.width);
        let read = |list| format!("LRANGE {} 0 -1", key(list));
        let balance = format!("{{{}}}balance", KeyId(0));
        let together = |lines: Vec<String>| [vec!["MULTI".into()], lines, vec!["EXEC".into()]].concat();
        match call {
            Call::Append(list) => vec![append(list)],
            Call::Transfer(from, to) => together(vec![
                append(from),
                append(to),
                format!("DECR {balance}{from}"),
                format!("INCR {balance}{to}"),
            ]),
            Call::Balances => {
                together(vec![format!("SADD {balance}s 0 1 2"), format!("SORT {balance}s GET {balance}*")])
            }
            Call::Take => vec![format!("BLMOVE {} {} LEFT RIGHT 0.02", key(WAITING), key(WORKING))],
            Call::Pop => {
                vec!["CONFIG SET redeliver_pops true".into(), format!("BLPOP {} 0.02", key(WAITING))]
            }
            Call::Audit => together((0..=WORKING).map(read).collect()),
            Call::Read(account) => vec![format!("CL QUORUM {}", read(account))],
            Call::Delete(account) => vec![format!("CL QUORUM DEL {}", key(account))],
            Call::Flush => vec!["FLUSHALL".into()],
            Call::Fill => vec![format!("SETRANGE {} 40000 x", key(WORKING + number as usize))],
        }
    }
}
