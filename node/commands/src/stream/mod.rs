//! Commands on streams, and what they have in common.
//!
//! - `entries` adds, lists and removes entries, and `read` waits for them. `page` bounds what readers get at once.
//! - `groups` manages consumer groups, and `pending` their unacknowledged entries. `info` describes both.
//! - `records` keeps all that in a collection.

pub(crate) mod entries;
pub(crate) mod groups;
mod id;
pub(crate) mod info;
mod page;
pub(crate) mod pending;
pub mod read;
mod records;
#[cfg(test)]
mod tests;

pub(crate) use id::Id;
pub(crate) use records::{Consumer, Delivery, Entry, Group, Head, Stream};

use crate::{Item, ProgramError, Workspace, collection::bulk, limits};
use shoal_proto::types::{Output, ValueType};

type Result<T = Output> = std::result::Result<T, ProgramError>;

impl Workspace<'_> {
    /// The stream under a key, if the key has a value.
    fn stream(&self, key: &[u8]) -> Result<Option<Stream>> {
        let Some(item) = self.item(key)? else { return Ok(None) };
        let held = item.value.collection().filter(|held| held.value_type() == ValueType::Stream);
        held.cloned().map(Stream).map(Some).ok_or(ProgramError::WrongType)
    }

    /// Stores a stream if it has changed, with these keyspace events. A stream stays when its last entry goes.
    fn keep_stream(
        &mut self,
        key: &[u8],
        Stream(records): Stream,
        events: &'static [&'static str],
    ) -> Result<()> {
        let held = self.item(key)?;
        if !held.and_then(|item| item.value.collection()).is_some_and(|held| records.is_clone_of(held)) {
            let expires_at = held.and_then(|item| item.expires_at);
            self.set(key, Item { value: records.try_into()?, expires_at })?;
        }
        self.report(key, events);
        Ok(())
    }

    /// Counts the work of finding or changing so many records.
    fn charge_records(&mut self, count: usize) -> Result<()> {
        self.charge(count.saturating_mul(limits::STREAM_RECORD_WORK_BYTES))
    }

    /// An entry as replies show it.
    fn show(&mut self, entry: Entry<'_>) -> Result {
        self.charge(entry.bytes() + limits::ELEMENT_WORK_BYTES * (3 + entry.words().count()))?;
        Ok(Output::Array(vec![entry.id.into(), Output::Array(entry.words().map(bulk).collect())]))
    }

    fn show_all<'a>(&mut self, entries: impl Iterator<Item = Entry<'a>>) -> Result<Vec<Output>> {
        entries.map(|entry| self.show(entry)).collect()
    }
}

/// A name from a client, for the text of an error.
fn quoted(name: &[u8]) -> String {
    const LONGEST: usize = 128;
    format!("'{}'", crate::word::line(name, LONGEST))
}

fn no_key_or_group(key: &[u8], group: &[u8], context: &str) -> ProgramError {
    ProgramError::Script(format!(
        "NOGROUP No such key {} or consumer group {}{context}",
        quoted(key),
        quoted(group)
    ))
}

fn no_group(key: &[u8], group: &[u8]) -> ProgramError {
    ProgramError::Script(format!(
        "NOGROUP No such consumer group {} for key name {}",
        quoted(group),
        quoted(key)
    ))
}

/// Redis's error for the options of a subcommand.
fn wrong_options(command: &str, subcommand: &[u8]) -> ProgramError {
    let subcommand = quoted(subcommand);
    ProgramError::Described(format!(
        "unknown subcommand or wrong number of arguments for {subcommand}. Try {command} HELP."
    ))
}

/// A counter or a time as a reply.
fn integer_output(number: u64) -> Output {
    Output::Integer(number.cast_signed())
}

/// A `COUNT` in which 0 and less mean all.
fn or_all(count: i64) -> usize {
    usize::try_from(count).ok().filter(|count| *count > 0).unwrap_or(usize::MAX)
}
