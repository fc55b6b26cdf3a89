//! Sorted sets: commands on ranges of ranks, scores or names.

use crate::{
    ProgramError, Workspace,
    collection::{
        Result, listing, number, operand, places,
        pop::End::{self, Back, Front},
    },
    float, is,
    number::integer,
    table::prelude::*,
    words,
};
use By::{Name, Rank, Score};
use bytes::Bytes;
use shoal_proto::types::{Collection, Sequence, ValueType::SortedSet};
use std::{cmp::Ordering, ops::Range};

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("ZCOUNT", 4, |w, a| count(w, a, Score))
        .doc("key min max", "Counts the members between two scores")
        .flags(SORTED_SET | FAST),
    Command::read("ZLEXCOUNT", 4, |w, a| count(w, a, Name))
        .doc("key min max", "Counts the members between two names")
        .flags(SORTED_SET | FAST),
    Command::read("ZRANGE", -4, |w, a| range(w, None, &a[1..], None))
        .doc(
            "key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
            "Reads a range of members",
        )
        .flags(SORTED_SET),
    Command::read("ZRANGEBYLEX", -4, |w, a| range(w, None, &a[1..], Some((Name, Front))))
        .doc("key min max [LIMIT offset count]", "Reads the members between two names")
        .flags(SORTED_SET),
    Command::read("ZRANGEBYSCORE", -4, |w, a| range(w, None, &a[1..], Some((Score, Front))))
        .doc("key min max [WITHSCORES] [LIMIT offset count]", "Reads the members between two scores")
        .flags(SORTED_SET),
    Command::read("ZREVRANGE", -4, |w, a| range(w, None, &a[1..], Some((Rank, Back))))
        .doc("key start stop [WITHSCORES]", "Reads a range of members, descending")
        .flags(SORTED_SET),
    Command::read("ZREVRANGEBYLEX", -4, |w, a| range(w, None, &a[1..], Some((Name, Back))))
        .doc("key max min [LIMIT offset count]", "Reads the members between two names, descending")
        .flags(SORTED_SET),
    Command::read("ZREVRANGEBYSCORE", -4, |w, a| range(w, None, &a[1..], Some((Score, Back))))
        .doc(
            "key max min [WITHSCORES] [LIMIT offset count]",
            "Reads the members between two scores, descending",
        )
        .flags(SORTED_SET),
    Command::write("ZRANGESTORE", -5, Event::sorted_set("zrangestore"), |w, a| {
        range(w, Some(&a[1]), &a[2..], None)
    })
    .doc(
        "destination source min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]",
        "Stores a range of members",
    )
    .across(TWO)
    .uses_each(KeyUse::Overwrite, KeyUse::Read)
    .flags(SORTED_SET | DENY_OOM),
    Command::write("ZREMRANGEBYLEX", 4, Event::sorted_set("zremrangebylex"), |w, a| remove(w, a, Name))
        .doc("key min max", "Removes the members between two names")
        .uses(KeyUse::Trim)
        .flags(SORTED_SET),
    Command::write("ZREMRANGEBYRANK", 4, Event::sorted_set("zremrangebyrank"), |w, a| remove(w, a, Rank))
        .doc("key start stop", "Removes the members between two ranks")
        .uses(KeyUse::Trim)
        .flags(SORTED_SET | REPLAYABLE),
    Command::write("ZREMRANGEBYSCORE", 4, Event::sorted_set("zremrangebyscore"), |w, a| remove(w, a, Score))
        .doc("key min max", "Removes the members between two scores")
        .uses(KeyUse::Trim)
        .flags(SORTED_SET | REPLAYABLE),
];

/// The kind of the bounds of a range.
#[derive(Clone, Copy, PartialEq)]
enum By {
    Rank,
    Score,
    Name,
}

impl By {
    /// The sorted set and the ranks that `key start stop` name. A bad bound outranks a wrong type.
    fn select(
        self,
        workspace: &Workspace<'_>,
        arguments: &[Bytes],
        from: End,
    ) -> Result<(Collection, Range<usize>)> {
        let ranks = |members: &Sequence| self.ranks(members, &arguments[1], &arguments[2], from);
        match workspace.collection(&arguments[0], SortedSet) {
            Ok(set) => ranks(set.by_score()).map(|ranks| (set, ranks)),
            Err(error) => ranks(&Sequence::default()).and(Err(error)),
        }
    }

    /// The ascending ranks of the members from `start` to `stop`, as seen `from` one end.
    fn ranks(self, members: &Sequence, start: &[u8], stop: &[u8], from: End) -> Result<Range<usize>> {
        if self == Rank {
            let len = members.len();
            let ranks = places(len, integer(start)?, integer(stop)?);
            return Ok(if from == Front { ranks } else { len - ranks.end..len - ranks.start });
        }
        let (min, max) = if from == Front { (start, stop) } else { (stop, start) };
        let (start, end) = (self.cut(members, min, Front)?, self.cut(members, max, Back)?);
        Ok(start..end.max(start))
    }

    /// How many members come before the cut that `bound` makes at one end of a range.
    fn cut(self, members: &Sequence, bound: &[u8], end: End) -> Result<usize> {
        let exclusive = bound.strip_prefix(b"(");
        let is_before = if exclusive.is_some() == (end == Front) { Ordering::is_le } else { Ordering::is_lt };
        if self == Score {
            let score = float::bound(exclusive.unwrap_or(bound))
                .ok_or(ProgramError::Invalid("min or max is not a float"))?;
            return Ok(members
                .partition_point(|member| member.score.partial_cmp(&Some(score)).is_some_and(is_before)));
        }
        match bound {
            b"-" => Ok(0),
            b"+" => Ok(members.len()),
            [b'(' | b'[', name @ ..] => {
                Ok(members.partition_point(|member| is_before(member.name.cmp(name))))
            }
            _ => Err(ProgramError::Invalid("min or max not valid string range item")),
        }
    }
}

fn ranks(workspace: &Workspace<'_>, arguments: &[Bytes], by: By) -> Result<Range<usize>> {
    by.select(workspace, &arguments[1..], Front).map(|(_, ranks)| ranks)
}

fn count(workspace: &mut Workspace<'_>, arguments: &[Bytes], by: By) -> Result {
    Ok(number(ranks(workspace, arguments, by)?.len()))
}

fn remove(workspace: &mut Workspace<'_>, arguments: &[Bytes], by: By) -> Result {
    let ranks = ranks(workspace, arguments, by)?;
    workspace.charge_pass(0, ranks.len() * crate::limits::ELEMENT_WORK_BYTES)?;
    workspace.change(&arguments[1], SortedSet, |set| {
        set.remove_ranks(ranks.clone());
        Ok(number(ranks.len()))
    })
}

/// `key start stop option...`. The older commands have their bounds and their direction `fixed`.
fn range(
    workspace: &mut Workspace<'_>,
    destination: Option<&Bytes>,
    arguments: &[Bytes],
    fixed: Option<(By, End)>,
) -> Result {
    let ((mut by, mut from), mut options) = (fixed.unzip(), words(&arguments[3..]));
    let (mut with_scores, mut offset, mut count) = (false, 0, -1);
    while let Some(option) = options.next() {
        match option {
            _ if is(option, "WITHSCORES") && destination.is_none() => with_scores = true,
            _ if is(option, "LIMIT") && options.len() >= 2 => {
                (offset, count) = (integer(operand(&mut options)?)?, integer(operand(&mut options)?)?);
            }
            _ if is(option, "REV") && from.is_none() => from = Some(Back),
            _ if is(option, "BYSCORE") && by.is_none() => by = Some(Score),
            _ if is(option, "BYLEX") && by.is_none() => by = Some(Name),
            _ => return Err(ProgramError::Syntax),
        }
    }
    let (by, from) = (by.unwrap_or(Rank), from.unwrap_or(Front));
    if by == Rank && count != -1 {
        return Err(ProgramError::Invalid(
            "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
        ));
    }
    if by == Name && with_scores {
        return Err(ProgramError::Invalid(
            "syntax error, WITHSCORES not supported in combination with BYLEX",
        ));
    }
    let (set, mut ranks) = by.select(workspace, arguments, from)?;
    if by != Rank {
        from.take(&mut ranks, offset.try_into().unwrap_or(usize::MAX));
        ranks = from.take(&mut ranks, count.try_into().unwrap_or(usize::MAX));
    }
    let members = workspace.gather(set.by_score().range(ranks))?;
    match destination {
        Some(key) => workspace.overwrite(key, SortedSet, members),
        None => Ok(listing(&from.nearest_first(members), SortedSet, with_scores)),
    }
}
