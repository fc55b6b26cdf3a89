//! Commands on hashes, sets, sorted sets and lists, and what they have in common.

pub(crate) mod algebra;
pub(crate) mod geo;
pub(crate) mod hash;
pub(crate) mod list;
pub(crate) mod pop;
pub(crate) mod sample;
pub(crate) mod scan;
pub(crate) mod set;
pub(crate) mod sort;
pub(crate) mod sorted_set;
#[cfg(test)]
mod tests;
pub mod typed;

use crate::{Item, ProgramError, Workspace, float, limits, number::integer, words};
use bytes::Bytes;
use shoal_proto::types::{Collection, Element, Output, UnixMillis, ValueType};
use std::ops::Range;

type Result<T = Output> = std::result::Result<T, ProgramError>;

impl Workspace<'_> {
    /// The collection under a key; an empty one if the key has no value.
    fn collection(&self, key: &[u8], value_type: ValueType) -> Result<Collection> {
        self.any_collection(key, &[value_type])
    }

    /// The same, if it has one of several types.
    fn any_collection(&self, key: &[u8], types: &[ValueType]) -> Result<Collection> {
        let Some(item) = self.item(key)? else { return Ok(Collection::new(types[0])) };
        item.value
            .collection()
            .filter(|held| types.contains(&held.value_type()))
            .cloned()
            .ok_or(ProgramError::WrongType)
    }

    /// Lets `change` alter the collection under a key. Stores it if `change` succeeds.
    fn change<T>(
        &mut self,
        key: &[u8],
        value_type: ValueType,
        change: impl FnOnce(&mut Collection) -> Result<T>,
    ) -> Result<T> {
        self.change_named(key, value_type, &[], change)
    }

    /// The same for a change of the elements whose `names` it is given. Of a hash it removes those that have expired first, and some
    /// further expired fields.
    fn change_named<T>(
        &mut self,
        key: &[u8],
        value_type: ValueType,
        names: &[Bytes],
        change: impl FnOnce(&mut Collection) -> Result<T>,
    ) -> Result<T> {
        let (mut collection, now) = (self.collection(key, value_type)?, self.now());
        let expired = collection.expired(now);
        let step = expired.min(limits::EXPIRED_FIELDS);
        self.charge_elements(step)?;
        collection.remove_ranks(0..step);
        for name in words(names).filter(|_| expired > step) {
            if collection.field(name, now).is_none() {
                collection.remove(name);
            }
        }
        let live = collection.clone();
        let result = change(&mut collection)?;
        // Expired fields alone make no version, which would undo the edits of another region.
        if !collection.is_clone_of(&live) {
            if expired > 0 {
                self.report_expired_fields(key);
            }
            let expires_at = self.item(key)?.and_then(|item| item.expires_at);
            self.keep(key, collection, expires_at)?;
        }
        Ok(result)
    }

    /// Replaces whatever a key holds by a collection of `elements`, and answers their number.
    fn overwrite(&mut self, key: &[u8], value_type: ValueType, elements: Vec<Element<'_>>) -> Result {
        let len = number(elements.len());
        self.keep(key, Collection::of(value_type, elements), None).map(|()| len)
    }

    /// A key ends with the last live element of its collection.
    fn keep(&mut self, key: &[u8], collection: Collection, expires_at: Option<UnixMillis>) -> Result<()> {
        match collection.elements().len() == collection.expired(self.now()) {
            true => self.delete(key).map(drop),
            false => self.set(key, Item { value: collection.try_into()?, expires_at }),
        }
    }

    pub(crate) fn charge_elements(&mut self, count: usize) -> Result<()> {
        self.charge(count.saturating_mul(limits::ELEMENT_WORK_BYTES))
    }

    /// Collects elements for an answer or a computation, and counts that work.
    fn gather<'a>(&mut self, elements: impl Iterator<Item = Element<'a>>) -> Result<Vec<Element<'a>>> {
        let charged = |it: Element<'a>| {
            self.charge(limits::ELEMENT_WORK_BYTES + it.name.len() + it.value.len()).map(|()| it)
        };
        elements.map(charged).collect()
    }
}

/// `HLEN`, `SCARD`, `ZCARD` and `LLEN`.
fn len(workspace: &Workspace<'_>, key: &[u8], value_type: ValueType) -> Result {
    let held = workspace.collection(key, value_type)?;
    Ok(number(held.elements().len().saturating_sub(held.expired(workspace.now()))))
}

/// `HDEL`, `SREM` and `ZREM`.
fn remove(workspace: &mut Workspace<'_>, arguments: &[Bytes], value_type: ValueType) -> Result {
    workspace.change_named(&arguments[1], value_type, &arguments[2..], |held| {
        Ok(number(words(&arguments[2..]).filter(|name| held.remove(name)).count()))
    })
}

/// The places from `start` to `stop` among `len`. Both ends are included, and count from the last place when negative.
fn places(len: usize, start: i64, stop: i64) -> Range<usize> {
    let len = len as i64;
    let place = |at: i64| if at < 0 { at + len } else { at };
    let (start, stop) = (place(start).max(0), place(stop).min(len - 1));
    if start > stop { 0..0 } else { start as usize..stop as usize + 1 }
}

/// An argument that must be at least `least`; `error` says so.
fn at_least(least: usize, text: &[u8], error: &'static str) -> Result<usize> {
    let number = integer(text).ok().and_then(|number| usize::try_from(number).ok());
    number.filter(|number| *number >= least).ok_or(ProgramError::Invalid(error))
}

/// The next word, which an option needs.
fn operand<'a>(words: &mut impl Iterator<Item = &'a [u8]>) -> Result<&'a [u8]> {
    words.next().ok_or(ProgramError::Syntax)
}

pub(crate) fn number(count: usize) -> Output {
    Output::Integer(count as i64)
}

pub(crate) fn bulk(bytes: &[u8]) -> Output {
    Output::Bulk(Bytes::copy_from_slice(bytes))
}

fn score(score: Option<f64>) -> Output {
    score.map_or(Output::Nil, |score| Output::Double(float::text(score)))
}

fn names(elements: &[Element<'_>]) -> Vec<Output> {
    elements.iter().map(|element| bulk(element.name)).collect()
}

/// The names of a set. Redis keeps a few integers in ascending order, and programs have come to expect it.
fn members(mut elements: Vec<Element<'_>>) -> Vec<Output> {
    const FEW: usize = 512;
    if elements.len() <= FEW && elements.iter().all(|element| integer(element.name).is_ok()) {
        elements.sort_by_cached_key(|element| integer(element.name).ok());
    }
    names(&elements)
}

/// Each name, followed by its value or its score.
fn pairs(elements: &[Element<'_>], value_type: ValueType) -> Vec<Output> {
    let second = |it: &Element<'_>| {
        if value_type == ValueType::Hash { bulk(it.value) } else { score(it.score) }
    };
    elements.iter().flat_map(|element| [bulk(element.name), second(element)]).collect()
}

/// The names, with their values or scores if the client has asked for these.
fn listing(elements: &[Element<'_>], value_type: ValueType, in_pairs: bool) -> Output {
    if in_pairs { Output::Pairs(pairs(elements, value_type)) } else { Output::Array(names(elements)) }
}
