//! Sorted sets: commands on single members.

pub(crate) mod range;

use super::{Result, len, number, pop::End, remove, score};
use crate::{ProgramError, Workspace, float, is, table::prelude::*, words};
use bytes::Bytes;
use shoal_proto::types::{Collection, EventClasses, Output, ValueType::SortedSet};

const MEMBERS: &str = "key member [member ...]";

const ADDED: Event =
    Event::chosen(
        EventClasses::SORTED_SET,
        |cause| if has_incr(&cause.arguments[2..]) { "zincr" } else { "zadd" },
    );

/// Whether `ZADD` has that option among these arguments after its key.
fn has_incr(arguments: &[Bytes]) -> bool {
    arguments.iter().take_while(|word| float::double(word).is_err()).any(|word| is(word, "INCR"))
}

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("ZCARD", 2, |w, a| len(w, &a[1], SortedSet))
        .doc("key", "Counts the members of a sorted set")
        .uses(KeyUse::Inspect)
        .flags(SORTED_SET | FAST),
    Command::read("ZMSCORE", -3, scores).doc(MEMBERS, "Reads the scores of members").flags(SORTED_SET | FAST),
    Command::read("ZRANK", -3, |w, a| rank(w, a, End::Front, "ZRANK"))
        .doc("key member [WITHSCORE]", "Returns a member's rank from the lowest")
        .flags(SORTED_SET | FAST),
    Command::read("ZREVRANK", -3, |w, a| rank(w, a, End::Back, "ZREVRANK"))
        .doc("key member [WITHSCORE]", "Returns a member's rank from the highest")
        .flags(SORTED_SET | FAST),
    Command::read("ZSCORE", 3, |w, a| Ok(score(score_of(&w.collection(&a[1], SortedSet)?, &a[2]))))
        .doc("key member", "Reads the score of a member")
        .flags(SORTED_SET | FAST),
    Command::write("ZADD", -4, ADDED, |w, a| add(w, a, false))
        .doc(
            "key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]",
            "Adds members, or changes their scores",
        )
        .uses(KeyUse::Update)
        .reveals_if(has_incr)
        .flags(SORTED_SET | DENY_OOM | FAST | BATCHABLE | REPLAYABLE),
    Command::write("ZINCRBY", 4, Event::sorted_set("zincr"), |w, a| add(w, a, true))
        .doc("key increment member", "Adds to the score of a member")
        .flags(SORTED_SET | DENY_OOM | FAST | BATCHABLE | REPLAYABLE),
    Command::write("ZREM", -3, Event::sorted_set("zrem"), |w, a| remove(w, a, SortedSet))
        .doc(MEMBERS, "Removes members from a sorted set")
        .uses(KeyUse::Trim)
        .flags(SORTED_SET | FAST | BATCHABLE | REPLAYABLE),
];

fn score_of(set: &Collection, member: &[u8]) -> Option<f64> {
    set.get(member)?.score
}

fn scores(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let set = workspace.collection(&arguments[1], SortedSet)?;
    Ok(Output::Array(words(&arguments[2..]).map(|member| score(score_of(&set, member))).collect()))
}

fn rank(workspace: &mut Workspace<'_>, arguments: &[Bytes], from: End, command: &'static str) -> Result {
    let with_score = match &arguments[3..] {
        [] => false,
        [option] if is(option, "WITHSCORE") => true,
        [_] => return Err(ProgramError::Syntax),
        _ => return Err(ProgramError::Arity(command)),
    };
    let set = workspace.collection(&arguments[1], SortedSet)?;
    let Some(own) = score_of(&set, &arguments[2]) else {
        return Ok(if with_score { Output::NilArray } else { Output::Nil });
    };
    let rank = set.rank(&arguments[2], own);
    let rank = number(if from == End::Front { rank } else { set.by_score().len().saturating_sub(rank + 1) });
    Ok(if with_score { Output::Array(vec![rank, score(Some(own))]) } else { rank })
}

pub(super) fn add(workspace: &mut Workspace<'_>, arguments: &[Bytes], increments: bool) -> Result {
    const OPTIONS: [&str; 6] = ["NX", "XX", "GT", "LT", "CH", "INCR"];
    let named = words(&arguments[2..]).take_while(|word| OPTIONS.iter().any(|option| is(word, option)));
    let (options, members) = arguments[2..].split_at(named.count());
    let [nx, xx, gt, lt, ch, incr] = OPTIONS.map(|option| words(options).any(|word| is(word, option)));
    let (members @ [_, ..], []) = members.as_chunks() else { return Err(ProgramError::Syntax) };
    let conflicts = [
        (nx && xx, "XX and NX options at the same time are not compatible"),
        ((gt && lt) || (nx && (gt || lt)), "GT, LT, and/or NX options at the same time are not compatible"),
        (incr && members.len() > 1, "INCR option supports a single increment-element pair"),
    ];
    if let Some((_, why)) = conflicts.iter().find(|(holds, _)| *holds) {
        return Err(ProgramError::Invalid(why));
    }
    let members: Vec<_> =
        members.iter().map(|[score, name]| Ok((float::double(score)?, name))).collect::<Result<_>>()?;
    let increments = increments || incr;
    workspace.change(&arguments[1], SortedSet, |set| {
        let (mut counted, mut stored) = (0, None);
        for (given, name) in members {
            set.rescore(name, |old| {
                let new = old.filter(|_| increments && !nx).map_or(given, |old| old + given);
                if old.map_or(xx, |old| nx || (gt && new <= old) || (lt && new >= old)) {
                    return None;
                }
                counted += usize::from(old.is_none() || (ch && old != Some(new)));
                stored = Some(new);
                // Adding zero stores -0 as 0.
                (!new.is_nan()).then_some(new + 0.0)
            });
            if stored.is_some_and(f64::is_nan) {
                return Err(ProgramError::Invalid("resulting score is not a number (NaN)"));
            }
        }
        Ok(if increments { score(stored) } else { number(counted) })
    })
}
