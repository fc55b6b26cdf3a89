//! The table of commands. Each family of commands has its rows at the top of its file, above their code.

mod category;
pub mod directory;
pub mod flags;
pub mod keys;
mod refused;
mod route;
mod row;
pub mod syntax;
#[cfg(test)]
mod tests;

pub use category::Category;
pub use route::{Handler, Plain, Route, Subscription};
pub use row::Command;

use crate::{collection, server, stream};
use bytes::Bytes;
use directory::Directory;
use std::sync::LazyLock;

/// The vocabulary of rows.
pub(crate) mod prelude {
    pub(crate) use super::{Command, Handler, Plain, Route, Subscription, flags::*, keys::*};
    pub(crate) use crate::event::Event;
}

const FAMILIES: &[&[Command]] = &[
    crate::acl::restriction::COMMANDS,
    crate::bitfield::COMMANDS,
    crate::bitmap::COMMANDS,
    crate::compare::COMMANDS,
    crate::counter::COMMANDS,
    crate::dump::COMMANDS,
    crate::parts::COMMANDS,
    crate::hyperloglog::COMMANDS,
    crate::increment::COMMANDS,
    crate::key::COMMANDS,
    crate::lease::COMMANDS,
    crate::lock::COMMANDS,
    crate::memcached::COMMANDS,
    crate::object::COMMANDS,
    crate::pubsub::COMMANDS,
    crate::rate_limit::COMMANDS,
    crate::replace::COMMANDS,
    #[cfg(not(madsim))]
    crate::script::COMMANDS,
    crate::string::COMMANDS,
    crate::touch::COMMANDS,
    crate::transaction::COMMANDS,
    collection::algebra::COMMANDS,
    collection::geo::COMMANDS,
    collection::geo::search::COMMANDS,
    collection::hash::COMMANDS,
    collection::hash::expiry::COMMANDS,
    collection::list::COMMANDS,
    collection::pop::COMMANDS,
    collection::sample::COMMANDS,
    collection::scan::COMMANDS,
    collection::set::COMMANDS,
    collection::sort::COMMANDS,
    collection::sorted_set::COMMANDS,
    collection::sorted_set::range::COMMANDS,
    collection::typed::COMMANDS,
    stream::entries::COMMANDS,
    stream::groups::COMMANDS,
    stream::info::COMMANDS,
    stream::pending::COMMANDS,
    stream::read::COMMANDS,
    server::COMMANDS,
    server::acl::COMMANDS,
    server::cluster::COMMANDS,
    server::connection::COMMANDS,
    server::diagnosis::COMMANDS,
    server::keyspace::COMMANDS,
    server::scripting::COMMANDS,
    refused::COMMANDS,
];

static BY_NAME: LazyLock<Directory<&Command>> =
    LazyLock::new(|| Directory::new(all().map(|row| (row.name, row))));

/// All rows but those of subcommands, offered or not.
pub fn all() -> impl Iterator<Item = &'static Command> {
    FAMILIES.iter().copied().flatten()
}

/// The commands that clients can run, sorted by name.
#[must_use]
pub fn offered() -> Vec<&'static Command> {
    BY_NAME.sorted().into_iter().copied().filter(|row| row.is_offered()).collect()
}

/// The same, each followed by its subcommands.
pub fn offered_with_subcommands() -> impl Iterator<Item = &'static Command> {
    offered().into_iter().flat_map(|row| std::iter::once(row).chain(row.offered_subcommands()))
}

/// The row of the first word of a request, in any case.
#[must_use]
pub fn get(name: &[u8]) -> Option<&'static Command> {
    BY_NAME.get(name).copied()
}

/// The row of a request: that of its subcommand, if it has a known one.
#[must_use]
pub fn find(arguments: &[Bytes]) -> Option<&'static Command> {
    Some(get(arguments.first()?)?.select(arguments.get(1).map_or(&[], |first| first)))
}

/// The row of a name that stands in Shoal's own code.
#[must_use]
pub fn row(name: &'static str) -> &'static Command {
    get(name.as_bytes()).expect("the code names only commands of the table")
}
