//! `SORT`. As in Redis Cluster, `BY` and `GET` take no patterns: these name keys of any slot.

use super::{Result, names, operand, pop::End};
use crate::{ProgramError, Workspace, float, is, number::integer, table::prelude::*, words};
use bytes::Bytes;
use shoal_proto::types::{
    Element, Output,
    ValueType::{List, Set, SortedSet},
};

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("SORT_RO", -2, |w, a| sort(w, a, false))
        .doc(
            "key [BY nosort] [LIMIT offset count] [GET #] [ASC | DESC] [ALPHA]",
            "Sorts a list, a set or a sorted set",
        )
        .flags(SET | SORTED_SET | LIST | DANGEROUS | MOVABLE_KEYS)
        .group("generic"),
    Command::write("SORT", -2, Event::list("sortstore"), |w, a| sort(w, a, true))
        .doc(
            "key [BY nosort] [LIMIT offset count] [GET #] [ASC | DESC] [ALPHA] [STORE destination]",
            "Sorts a collection, and may store the result",
        )
        .across(FIRST.and(Movable::StoredFrom(2, &["STORE"])))
        .uses_each(KeyUse::Read, KeyUse::Overwrite)
        .flags(SET | SORTED_SET | LIST | DANGEROUS | DENY_OOM)
        .group("generic"),
];

#[derive(Default)]
struct Options<'a> {
    keeps_order: bool,
    is_alphabetic: bool,
    is_descending: bool,
    offset: usize,
    count: Option<usize>,
    /// How often `GET #` asks for each element.
    gets: usize,
    destination: Option<&'a [u8]>,
}

impl<'a> Options<'a> {
    fn parse(arguments: &'a [Bytes], may_store: bool) -> Result<Self> {
        let (mut options, mut words) = (Self::default(), words(arguments));
        while let Some(word) = words.next() {
            match word {
                _ if is(word, "ASC") || is(word, "DESC") => options.is_descending = is(word, "DESC"),
                _ if is(word, "ALPHA") => options.is_alphabetic = true,
                _ if is(word, "LIMIT") && words.len() >= 2 => {
                    options.offset = integer(operand(&mut words)?)?.try_into().unwrap_or(0);
                    options.count = integer(operand(&mut words)?)?.try_into().ok();
                }
                _ if is(word, "STORE") && may_store => options.destination = Some(operand(&mut words)?),
                _ if is(word, "BY") => match operand(&mut words)?.contains(&b'*') {
                    true => return Err(ProgramError::Invalid("BY option of SORT denied in Cluster mode.")),
                    false => options.keeps_order = true,
                },
                _ if is(word, "GET") => match operand(&mut words)? {
                    b"#" => options.gets += 1,
                    _ => return Err(ProgramError::Invalid("GET option of SORT denied in Cluster mode.")),
                },
                _ => return Err(ProgramError::Syntax),
            }
        }
        Ok(options)
    }
}

fn sort(workspace: &mut Workspace<'_>, arguments: &[Bytes], may_store: bool) -> Result {
    let options = Options::parse(&arguments[2..], may_store)?;
    let held = workspace.any_collection(&arguments[1], &[List, Set, SortedSet])?;
    let weight = |name: &[u8]| match options.is_alphabetic || options.keeps_order {
        true => Ok(0.0),
        false => float::double(name)
            .map(|weight| weight + 0.0)
            .or(Err(ProgramError::Invalid("One or more scores can't be converted into double"))),
    };
    let all = workspace.gather(held.live(workspace.now()))?.into_iter();
    let mut weighted: Vec<_> = all.map(|it| Ok((weight(it.name)?, it.name))).collect::<Result<_>>()?;
    // A set has no order to keep.
    if !options.keeps_order || held.value_type() == Set {
        weighted.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(b.1)));
    }
    let sorted = if options.is_descending { End::Back } else { End::Front }.nearest_first(weighted);
    let page = sorted.into_iter().skip(options.offset).take(options.count.unwrap_or(usize::MAX));
    let items = workspace
        .gather(page.flat_map(|(_, name)| std::iter::repeat_n(Element::named(name), options.gets.max(1))))?;
    match options.destination {
        Some(key) => workspace.overwrite(key, List, items),
        None => Ok(Output::Array(names(&items))),
    }
}
