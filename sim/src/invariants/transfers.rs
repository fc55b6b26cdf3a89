//! What operations on several keys promise: each takes effect whole and once, or not at all.
//!
//! A list may lose all its elements to a deletion, a flush or an eviction. Later ones then begin it anew.

use super::{Violation, memory, settled};
use crate::{
    evidence::Evidence,
    history::SimTime,
    transfers::{ACCOUNTS, Call, Record, WAITING, WORKING},
};
use shoal_proto::types::Output;
use std::collections::{BTreeMap, BTreeSet};

/// How many promises [`check_all`] judges.
pub const COUNT: usize = 10;

/// What one answer has shown of one list. The queue counts as the list [`WAITING`]: the moved jobs, then the others.
struct Look<'a> {
    by: &'a Record,
    list: usize,
    elements: Vec<u64>,
}

struct Judge<'a> {
    records: BTreeMap<u64, &'a Record>,
    /// By their end.
    looks: Vec<Look<'a>>,
    /// The deletions and flushes.
    losses: Vec<&'a Record>,
    evicts: bool,
}

/// Every broken promise of a run.
#[must_use]
pub fn check_all(evidence: &Evidence, records: &[Record]) -> Vec<Violation> {
    [check(records, evidence.evicts), memory::check(evidence), settled::check(evidence)].concat()
}

/// Every promise that `records` break. Each is named once.
fn check(records: &[Record], evicts: bool) -> Vec<Violation> {
    let mut looks: Vec<_> = records.iter().flat_map(looks).collect();
    looks.sort_by_key(|look| look.by.end);
    let losses = records.iter().filter(|record| is_loss(record.call)).collect();
    let records = records.iter().map(|record| (record.number, record)).collect();
    let judge = Judge { records, looks, losses, evicts };
    let objections = [
        judge.once(),
        judge.whole(),
        judge.kept(),
        judge.in_place(),
        judge.taken(),
        judge.delivered(),
        judge.balanced(),
    ];
    objections.into_iter().flatten().collect()
}

type Objection = Option<Violation>;

impl Judge<'_> {
    /// Objects to the answer of the call `by`, which contradicts the call with the number `other`.
    fn object(&self, promise: &str, what: &str, other: u64, by: &Record) -> Objection {
        let calls = self.records.get(&other).copied().filter(|it| *it != by).into_iter().chain([by]);
        let what = calls.fold(what.to_owned(), |text, call| format!("{text}\n  {}", call.line()));
        Some(Violation { at: Some(by.end.0), ..Violation::new(promise, what) })
    }

    /// An element stands once, and only in a list to which its call may have added it.
    fn once(&self) -> Objection {
        self.looks.iter().find_map(|look| {
            let mut seen = BTreeSet::new();
            let is_due = |number: &u64| {
                self.records
                    .get(number)
                    .is_some_and(|it| it.answer != Err(false) && lists(it).contains(&look.list))
            };
            let number = look.elements.iter().find(|number| !is_due(number) || !seen.insert(**number))?;
            self.object("once", &format!("list {} has {number} once too often", look.list), *number, look.by)
        })
    }

    /// An audit finds a transfer in both accounts, unless one has begun anew since.
    ///
    /// A flush in doubt may take effect long after it has drawn its tag, and spares the keys that rounds have raised above that
    /// tag since. It does so once: a transfer that begins after an audit has shown that is whole.
    fn whole(&self) -> Objection {
        let audits = self.looks.iter().filter(|look| look.by.call == Call::Audit);
        let mut flushes = self.flushes_in_doubt();
        let mut flushed_by = None;
        audits.clone().find_map(|look| {
            let beside = audits.clone().filter(|other| other.by.number == look.by.number).collect::<Vec<_>>();
            let mut may_be_flushed = |transfer: &Record| {
                if flushed_by < Some(transfer.start) {
                    flushed_by =
                        flushes.next().filter(|flush| flush.start <= look.by.end).map(|_| look.by.end);
                }
                flushed_by.is_some()
            };
            let is_torn = |transfer: &&Record| {
                let mut lacking = beside.iter().filter(|other| {
                    lists(transfer).contains(&other.list) && !other.elements.contains(&transfer.number)
                });
                lacking.any(|other| {
                    let first = other.elements.first().and_then(|first| self.records.get(first));
                    let is_older =
                        first.is_some_and(|first| first.answer.is_ok() && first.end < transfer.start);
                    let may_be_deleted = self.may_have_lost(other, |call| call == Call::Delete(other.list));
                    is_older || !(may_be_deleted || may_be_flushed(transfer))
                })
            };
            let torn =
                look.elements.iter().filter_map(|number| self.records.get(number).copied()).find(is_torn)?;
            self.object("whole", "an audit finds half of a transfer", torn.number, look.by)
        })
    }

    /// An element that was acknowledged or seen stays until its list is lost. Then it does not return.
    fn kept(&self) -> Objection {
        let acknowledged = self.records.values().filter(|record| record.answer.is_ok());
        let mut known: BTreeMap<(usize, u64), SimTime> = acknowledged
            .flat_map(|it| lists(it).into_iter().map(|list| ((list, it.number), it.end)))
            .collect();
        let popped: Vec<_> = self.pops().map(|(_, job)| (WAITING, job)).collect();
        // Nodes adopt a flush one by one, and an owner with more room keeps what others evict.
        let may_return = self.evicts || self.records.values().any(|record| record.call == Call::Flush);
        let mut gone = BTreeMap::new();
        for look @ Look { by, list, elements } in &self.looks {
            let has_gone =
                |number: &&u64| gone.get(&(*list, **number)).is_some_and(|since| *since < by.start);
            if let Some(number) = elements.iter().find(has_gone).filter(|_| !may_return) {
                return self.object("no return", &format!("{number} is back in list {list}"), *number, by);
            }
            let due = known.range((*list, 0)..(list + 1, 0)).filter(|(_, since)| **since < by.start);
            let due = due.filter(|(element, _)| !popped.contains(element));
            for (element @ (_, number), _) in due.filter(|((_, number), _)| !elements.contains(number)) {
                if !self.may_have_lost(look, |call| [Call::Delete(*list), Call::Flush].contains(&call)) {
                    return self.object("kept", &format!("list {list} has lost {number}"), *number, by);
                }
                gone.entry(*element).or_insert(by.end);
            }
            for number in elements {
                known
                    .entry((*list, *number))
                    .and_modify(|since| *since = by.end.min(*since))
                    .or_insert(by.end);
            }
        }
        None
    }

    /// An element stands at the place in its account that its call was told.
    fn in_place(&self) -> Objection {
        let mut looks =
            self.looks.iter().filter(|look| look.list < ACCOUNTS && !self.may_have_lost(look, is_loss));
        looks.find_map(|look| {
            let (_, number) = (1..).zip(&look.elements).find(|(place, number)| {
                let Some(record @ Record { answer: Ok(answer), .. }) = self.records.get(number) else {
                    return false;
                };
                let told = lists(record).into_iter().zip(items(answer)).find(|(list, _)| *list == look.list);
                told.is_some_and(|(_, length)| *length != Output::Integer(*place))
            })?;
            self.object(
                "first answer",
                &format!("{number} stands elsewhere in list {}", look.list),
                *number,
                look.by,
            )
        })
    }

    /// A job is handed out once, and is among the moved ones from then on.
    fn taken(&self) -> Objection {
        let mut jobs = BTreeMap::new();
        self.records.values().find_map(|take| {
            let (Call::Take, Ok(job @ Output::Bulk(_))) = (take.call, &take.answer) else { return None };
            let mut later = self.looks.iter().filter(|look| look.list == WAITING && look.by.start > take.end);
            let lacks = |look: &Look<'_>| {
                let moved = look.by.answer.as_ref().map_or(&[][..], |lists| items(&items(lists)[WORKING]));
                !moved.contains(job) && !self.may_have_lost(look, |call| call == Call::Flush)
            };
            if let Some(first) = jobs.insert(number(job), take.number) {
                return self.object("moved once", "a job is handed out twice", first, take);
            }
            self.object(
                "moved once",
                "a job is not among the moved ones",
                take.number,
                later.find(|look| lacks(look))?.by,
            )
        })
    }

    /// A job that a living node has delivered does not return.
    fn delivered(&self) -> Objection {
        self.pops().find_map(|(pop, job)| {
            let look =
                self.looks.iter().find(|look| look.by.start > pop.end && look.elements.contains(&job))?;
            self.object("delivered", "a delivered job is back", pop.number, look.by)
        })
    }

    /// The pops that have delivered a job, with its number.
    fn pops(&self) -> impl Iterator<Item = (&Record, u64)> {
        self.records.values().filter_map(|record| match (record.call, &record.answer) {
            (Call::Pop, Ok(Output::Array(answer))) => Some((*record, number(answer.last()?))),
            _ => None,
        })
    }

    /// The balances add up to 0. Each flush in doubt may change that sum once, by [sparing](Self::whole) some of them.
    fn balanced(&self) -> Objection {
        let balance = |it: &Output| {
            if let Output::Bulk(digits) = it {
                String::from_utf8_lossy(digits).parse().unwrap_or(i32::MAX)
            } else {
                0
            }
        };
        let mut sums = BTreeSet::from([0]);
        self.records.values().filter(|_| !self.evicts).find_map(|record| {
            let (Call::Balances, Ok(answer)) = (record.call, &record.answer) else { return None };
            let sum: i64 = items(items(answer).last()?).iter().map(balance).map(i64::from).sum();
            let flushes = self.flushes_in_doubt().filter(|flush| flush.start <= record.end).count();
            (sums.insert(sum) && sums.len() > 1 + flushes).then(|| {
                self.object("balanced", &format!("the balances add up to {sum}"), record.number, record)
            })?
        })
    }

    fn flushes_in_doubt(&self) -> impl Iterator<Item = &&Record> {
        self.records.values().filter(|it| it.call == Call::Flush && it.answer == Err(true))
    }

    /// Whether nodes evict, or a call of this kind has begun before `look` has ended.
    fn may_have_lost(&self, look: &Look<'_>, is_cause: impl Fn(Call) -> bool) -> bool {
        self.evicts || self.losses.iter().any(|it| is_cause(it.call) && it.start <= look.by.end)
    }
}

fn is_loss(call: Call) -> bool {
    matches!(call, Call::Delete(_) | Call::Flush)
}

/// The lists to which a call adds its number.
fn lists(record: &Record) -> Vec<usize> {
    match record.call {
        Call::Append(list) => vec![list],
        Call::Transfer(from, to) => vec![from, to],
        _ => Vec::new(),
    }
}

fn looks(by: &Record) -> Vec<Look<'_>> {
    let look = |list, parts: &[&Output]| Look {
        by,
        list,
        elements: parts.iter().flat_map(|it| items(it)).map(number).collect(),
    };
    match (by.call, &by.answer) {
        (Call::Read(account), Ok(list)) => vec![look(account, &[list])],
        (Call::Audit, Ok(Output::Array(lists))) => {
            let accounts = (0..ACCOUNTS).map(|account| look(account, &[&lists[account]]));
            accounts.chain([look(WAITING, &[&lists[WORKING], &lists[WAITING]])]).collect()
        }
        _ => Vec::new(),
    }
}

fn items(output: &Output) -> &[Output] {
    match output {
        Output::Array(items) => items,
        single => std::slice::from_ref(single),
    }
}

/// A damaged element gives 0, which no call has.
fn number(element: &Output) -> u64 {
    let Output::Bulk(digits) = element else { return 0 };
    String::from_utf8_lossy(digits).parse().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The promises that these calls break, made one after the other. The first has the number 1.
    fn broken(calls: &[(Call, Result<Output, bool>)]) -> Vec<String> {
        let records = (1..).zip(calls).map(|(number, (call, answer))| {
            let (start, end) = (SimTime(10 * number), SimTime(10 * number + 5));
            Record { number, call: *call, start, end, answer: answer.clone() }
        });
        check(&records.collect::<Vec<_>>(), false).into_iter().map(|violation| violation.invariant).collect()
    }

    fn audit(lists: [&[u64]; 5]) -> (Call, Result<Output, bool>) {
        let list =
            |list: &[u64]| Output::Array(list.iter().map(|it| Output::Bulk(it.to_string().into())).collect());
        (Call::Audit, Ok(Output::Array(lists.map(list).into())))
    }

    #[test]
    fn a_transfer_in_doubt_stands_in_both_accounts_or_in_none() {
        let (doubtful, refused) = ((Call::Transfer(0, 1), Err(true)), (Call::Transfer(0, 1), Err(false)));
        let (none, both, half) =
            (audit([&[]; 5]), audit([&[1], &[1], &[], &[], &[]]), audit([&[1], &[], &[], &[], &[]]));
        let deletion = (Call::Delete(1), Ok(Output::Integer(1)));
        assert_eq!(broken(&[doubtful.clone(), none.clone(), both.clone()]), [""; 0]);
        assert_eq!(broken(&[doubtful.clone(), half.clone()]), ["whole"]);
        assert_eq!(broken(&[doubtful.clone(), both.clone(), none]), ["kept"]);
        assert_eq!(broken(&[refused, both.clone()]), ["once"]);
        assert_eq!(broken(&[doubtful.clone(), both.clone(), deletion.clone(), half.clone()]), [""; 0]);
        assert_eq!(broken(&[doubtful, both.clone(), deletion, half, both]), ["no return"]);
    }

    #[test]
    fn only_a_flush_in_doubt_may_spare_one_account() {
        let after = |flush| {
            let transfer = (Call::Transfer(0, 1), Err(true));
            broken(&[transfer, (Call::Flush, flush), audit([&[1], &[], &[], &[], &[]])])
        };
        assert_eq!(
            [Ok(Output::Nil), Err(false), Err(true)].map(after),
            [vec!["whole"], vec!["whole"], vec![]]
        );
    }

    #[test]
    fn only_a_flush_in_doubt_changes_the_sum_of_the_balances_and_only_once() {
        let sum = |it: &'static str| (Call::Balances, Ok(Output::Bulk(it.into())));
        let after = |flush, last| broken(&[(Call::Flush, flush), sum("-4"), sum(last)]).len();
        assert_eq!([after(Err(true), "-4"), after(Err(true), "-3"), after(Ok(Output::Nil), "-4")], [0, 1, 1]);
    }

    #[test]
    fn a_flush_in_doubt_spares_an_account_only_once() {
        let (transfer, flush) = ((Call::Transfer(0, 1), Err(true)), (Call::Flush, Err(true)));
        let half = |numbers| audit([numbers, &[], &[], &[], &[]]);
        let calls = [flush.clone(), transfer.clone(), half(&[2]), half(&[2]), transfer];
        assert_eq!(broken(&calls), [""; 0]);
        assert_eq!(broken(&[&calls[..], &[half(&[2, 5])]].concat()), ["whole"]);
        assert_eq!(broken(&[&calls[..], &[flush, half(&[2, 5])]].concat()), [""; 0]);
    }

    #[test]
    fn an_acknowledged_call_keeps_its_place_and_a_job_stands_in_one_list() {
        let append = |list, length| (Call::Append(list), Ok(Output::Integer(length)));
        assert_eq!(
            broken(&[append(0, 1), append(0, 2), audit([&[2, 1], &[], &[], &[], &[]])]),
            ["first answer"]
        );
        let take = (Call::Take, Ok(Output::Bulk("1".into())));
        let queue = |waiting, working| {
            broken(&[append(WAITING, 1), take.clone(), audit([&[], &[], &[], waiting, working])])
        };
        assert_eq!(queue(&[], &[1]), [""; 0]);
        assert_eq!(queue(&[1], &[1]), ["once"]);
        assert_eq!(queue(&[1], &[]), ["moved once"]);
        assert_eq!(queue(&[], &[]), ["kept", "moved once"]);
    }

    #[test]
    fn a_job_is_delivered_or_waits() {
        let job = Output::Array(vec![Output::Bulk("list".into()), Output::Bulk("1".into())]);
        let after = |pop, waiting| {
            let append = (Call::Append(WAITING), Ok(Output::Integer(1)));
            broken(&[append, (Call::Pop, pop), audit([&[], &[], &[], waiting, &[]])])
        };
        assert_eq!([after(Ok(job.clone()), &[]), after(Err(true), &[1])], [[""; 0]; 2]);
        assert_eq!([after(Ok(job), &[1]), after(Err(true), &[])], [["delivered"], ["kept"]]);
    }

    #[test]
    fn balances_add_up_to_nothing() {
        let balances = |first: &'static str| {
            let balances = vec![Output::Bulk(first.into()), Output::Nil, Output::Bulk("2".into())];
            broken(&[(Call::Balances, Ok(Output::Array(vec![Output::Integer(0), Output::Array(balances)])))])
        };
        assert_eq!([balances("-2"), balances("-1")], [vec![], vec!["balanced"]]);
    }
}
