//! Unions, intersections and differences of sets and sorted sets.

use super::{Result, at_least, listing, members, number, operand};
use crate::{ProgramError, Workspace, float, is, keyword, limits, number::integer, table::prelude::*, words};
use Operator::{Difference, Intersection, Union};
use bytes::Bytes;
use shoal_proto::types::{
    Collection, Element, Output,
    ValueType::{self, Set, SortedSet},
};

/// One search in a set costs as much as walking past so many of its members.
const SEARCH_COST: usize = 16;
/// A set of more members is in the [order](Collection::order) of large ones. A result of up to so many is sorted by name.
const SMALL: usize = 1_024;
const KEYS: &str = "key [key ...]";
const STORED: &str = "destination key [key ...]";
const LIMITED: &str = "numkeys key [key ...] [LIMIT limit]";
const WEIGHTED: &str =
    "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT] [WITHSCORES]";
const WEIGHTED_STORED: &str =
    "destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT]";

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("SDIFF", -2, |w, a| of_sets(w, None, &a[1..], Difference))
        .doc(KEYS, "Subtracts sets from the first")
        .across(ALL)
        .flags(SET),
    Command::read("SINTER", -2, |w, a| of_sets(w, None, &a[1..], Intersection))
        .doc(KEYS, "Intersects sets")
        .across(ALL)
        .flags(SET),
    Command::read("SINTERCARD", -3, count_sets)
        .doc(LIMITED, "Counts the members that sets share")
        .across(COUNTED)
        .flags(SET),
    Command::read("SUNION", -2, |w, a| of_sets(w, None, &a[1..], Union))
        .doc(KEYS, "Unites sets")
        .across(ALL)
        .flags(SET),
    Command::read("ZDIFF", -3, |w, a| of_sorted(w, None, a, Difference))
        .doc("numkeys key [key ...] [WITHSCORES]", "Subtracts sorted sets from the first")
        .across(COUNTED)
        .flags(SORTED_SET),
    Command::read("ZINTER", -3, |w, a| of_sorted(w, None, a, Intersection))
        .doc(WEIGHTED, "Intersects sorted sets")
        .across(COUNTED)
        .flags(SORTED_SET),
    Command::read("ZINTERCARD", -3, |w, a| count(w, counted(a, 1)?, &[SortedSet, Set]))
        .doc(LIMITED, "Counts the members that sorted sets share")
        .across(COUNTED)
        .flags(SORTED_SET),
    Command::read("ZUNION", -3, |w, a| of_sorted(w, None, a, Union))
        .doc(WEIGHTED, "Unites sorted sets")
        .across(COUNTED)
        .flags(SORTED_SET),
    Command::write("SDIFFSTORE", -3, Event::set("sdiffstore"), |w, a| {
        of_sets(w, Some(&a[1]), &a[2..], Difference)
    })
    .doc(STORED, "Stores the difference of sets")
    .across(ALL)
    .uses_each(KeyUse::Overwrite, KeyUse::Read)
    .flags(SET | DENY_OOM),
    Command::write("SINTERSTORE", -3, Event::set("sinterstore"), |w, a| {
        of_sets(w, Some(&a[1]), &a[2..], Intersection)
    })
    .doc(STORED, "Stores the intersection of sets")
    .across(ALL)
    .uses_each(KeyUse::Overwrite, KeyUse::Read)
    .flags(SET | DENY_OOM),
    Command::write("SUNIONSTORE", -3, Event::set("sunionstore"), |w, a| {
        of_sets(w, Some(&a[1]), &a[2..], Union)
    })
    .doc(STORED, "Stores the union of sets")
    .across(ALL)
    .uses_each(KeyUse::Overwrite, KeyUse::Read)
    .flags(SET | DENY_OOM),
    Command::write("ZDIFFSTORE", -4, Event::sorted_set("zdiffstore"), |w, a| {
        of_sorted(w, Some(&a[1]), a, Difference)
    })
    .doc("destination numkeys key [key ...]", "Stores the difference of sorted sets")
    .across(FIRST_AND_COUNTED)
    .uses_each(KeyUse::Overwrite, KeyUse::Read)
    .flags(SORTED_SET | DENY_OOM),
    Command::write("ZINTERSTORE", -4, Event::sorted_set("zinterstore"), |w, a| {
        of_sorted(w, Some(&a[1]), a, Intersection)
    })
    .doc(WEIGHTED_STORED, "Stores the intersection of sorted sets")
    .across(FIRST_AND_COUNTED)
    .uses_each(KeyUse::Overwrite, KeyUse::Read)
    .flags(SORTED_SET | DENY_OOM),
    Command::write("ZUNIONSTORE", -4, Event::sorted_set("zunionstore"), |w, a| {
        of_sorted(w, Some(&a[1]), a, Union)
    })
    .doc(WEIGHTED_STORED, "Stores the union of sorted sets")
    .across(FIRST_AND_COUNTED)
    .uses_each(KeyUse::Overwrite, KeyUse::Read)
    .flags(SORTED_SET | DENY_OOM),
];

#[derive(Clone, Copy, PartialEq)]
enum Operator {
    Union,
    Intersection,
    Difference,
}

/// At least one collection, each with its weight, and how their scores combine.
struct Operands {
    weighted: Vec<(Collection, f64)>,
    aggregate: fn(f64, f64) -> f64,
    /// Every score counts as 1.
    counts: bool,
}

/// Redis counts what is not a number as zero.
fn or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

fn sum(a: f64, b: f64) -> f64 {
    or_zero(a + b)
}

impl Operands {
    fn new(workspace: &Workspace<'_>, keys: &[Bytes], types: &[ValueType]) -> Result<Self> {
        let weighted = keys.iter().map(|key| Ok((workspace.any_collection(key, types)?, 1.0)));
        Ok(Self { weighted: weighted.collect::<Result<_>>()?, aggregate: sum, counts: false })
    }

    /// The members of the result, with their scores.
    fn combine(&mut self, workspace: &mut Workspace<'_>, operator: Operator) -> Result<Vec<Element<'_>>> {
        if operator != Difference {
            self.weighted.sort_by_key(|(set, _)| set.elements().len());
        }
        let counts = self.counts;
        let score = |member: Element<'_>, weight: f64| {
            or_zero(member.score.filter(|_| !counts).unwrap_or(1.0) * weight)
        };
        let (mut result, aggregate) = (Vec::new(), self.aggregate);
        let (united, filters) =
            self.weighted.split_at(if operator == Union { self.weighted.len() } else { 1 });
        for (set, weight) in united {
            let members = workspace.gather(set.elements().iter())?;
            result.extend(
                members.into_iter().map(|member| (Collection::order(member.name), score(member, *weight))),
            );
        }
        // Large sets are in this order already, so this only merges them.
        result.sort_by_key(|(place, _)| *place);
        result.dedup_by(|(place, own), (first, all)| {
            if place == first {
                *all = aggregate(*all, *own);
            }
            place == first
        });
        for (set, weight) in filters {
            workspace.charge_elements(result.len())?;
            let walks = (SMALL..SEARCH_COST * result.len()).contains(&set.elements().len());
            let mut rest =
                set.elements().iter().map(|member| (Collection::order(member.name), member)).peekable();
            result.retain_mut(|(place, all)| {
                let found = if walks {
                    while rest.next_if(|(at, _)| at < place).is_some() {}
                    rest.next_if(|(at, _)| at == place).map(|(_, member)| member)
                } else {
                    set.get(place.1)
                };
                let found = found.inspect(|member| *all = aggregate(*all, score(*member, *weight)));
                found.is_some() == (operator == Intersection)
            });
        }
        if result.len() <= SMALL {
            result.sort_unstable_by_key(|((_, name), _)| *name);
        }
        Ok(result.into_iter().map(|((_, name), score)| Element::scored(name, score)).collect())
    }
}

fn of_sets(
    workspace: &mut Workspace<'_>,
    destination: Option<&Bytes>,
    keys: &[Bytes],
    operator: Operator,
) -> Result {
    let mut operands = Operands::new(workspace, keys, &[Set])?;
    let result = operands.combine(workspace, operator)?;
    match destination {
        Some(key) => workspace.overwrite(key, Set, result.iter().map(|it| Element::named(it.name)).collect()),
        None => Ok(Output::Set(members(result))),
    }
}

fn of_sorted(
    workspace: &mut Workspace<'_>,
    destination: Option<&Bytes>,
    arguments: &[Bytes],
    operator: Operator,
) -> Result {
    let (keys, options) = counted(arguments, 1 + usize::from(destination.is_some()))?;
    let mut operands = Operands::new(workspace, keys, &[SortedSet, Set])?;
    let (mut options, mut with_scores) = (words(options), false);
    while let Some(option) = options.next() {
        if is(option, "WEIGHTS") && operator != Difference && options.len() >= keys.len() {
            for ((_, weight), text) in operands.weighted.iter_mut().zip(&mut options) {
                *weight =
                    float::double(text).or(Err(ProgramError::Invalid("weight value is not a float")))?;
            }
        } else if is(option, "AGGREGATE") && operator != Difference {
            let aggregates =
                [("SUM", sum as fn(_, _) -> _), ("MIN", f64::min), ("MAX", f64::max), ("COUNT", sum)];
            let name = operand(&mut options)?;
            (operands.aggregate, operands.counts) = (keyword(name, &aggregates)?, is(name, "COUNT"));
        } else if is(option, "WITHSCORES") && destination.is_none() {
            with_scores = true;
        } else {
            return Err(ProgramError::Syntax);
        }
    }
    let mut members = operands.combine(workspace, operator)?;
    if let Some(key) = destination {
        // Adding zero stores -0 as 0.
        members.iter_mut().for_each(|member| member.score = member.score.map(|score| score + 0.0));
        return workspace.overwrite(key, SortedSet, members);
    }
    let sorted = Collection::of(SortedSet, members);
    Ok(listing(&sorted.by_score().iter().collect::<Vec<_>>(), SortedSet, with_scores))
}

/// The keys that the argument at `place` counts, and the options behind them.
fn counted(arguments: &[Bytes], place: usize) -> Result<(&[Bytes], &[Bytes])> {
    match integer(&arguments[place])? {
        ..1 => Err(ProgramError::Described(format!(
            "at least 1 input key is needed for '{}' command",
            arguments[0].to_ascii_lowercase().escape_ascii()
        ))),
        count => arguments[place + 1..].split_at_checked(count as usize).ok_or(ProgramError::Syntax),
    }
}

fn count_sets(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let parts =
        arguments[2..].split_at_checked(at_least(1, &arguments[1], "numkeys should be greater than 0")?);
    count(
        workspace,
        parts.ok_or(ProgramError::Invalid("Number of keys can't be greater than number of args"))?,
        &[Set],
    )
}

fn count(
    workspace: &mut Workspace<'_>,
    (keys, options): (&[Bytes], &[Bytes]),
    types: &[ValueType],
) -> Result {
    let limit = match options {
        [] => Ok(0),
        [option, limit] if is(option, "LIMIT") => at_least(0, limit, "LIMIT can't be negative"),
        _ => Err(ProgramError::Syntax),
    };
    // As in Redis, `SINTERCARD` checks its options first, and `ZINTERCARD` its keys.
    let limit = if types == [Set] { Ok(limit?) } else { limit };
    let (mut sets, limit) = (Operands::new(workspace, keys, types)?.weighted, limit?);
    sets.sort_by_key(|(set, _)| set.elements().len());
    let mut count = 0;
    for member in sets[0].0.elements().iter() {
        let holders = 1 + sets[1..].iter().take_while(|(set, _)| set.get(member.name).is_some()).count();
        workspace.charge(member.name.len() + limits::ELEMENT_WORK_BYTES * sets.len().min(holders + 1))?;
        count += usize::from(holders == sets.len());
        if count == limit && limit > 0 {
            break;
        }
    }
    Ok(number(count))
}
