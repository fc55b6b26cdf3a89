//! The ACL categories of commands.

use super::{Command, flags::*};
use crate::is;

/// A class of commands, such as `@read`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Category {
    name: &'static str,
    /// A command of the category has one of these flags, if there are any.
    any_of: Flags,
    none_of: Flags,
}

/// The categories of Redis, in its order.
const ALL: [Category; 21] = [
    Category::new("keyspace", KEYSPACE),
    Category { none_of: SCRIPTING, ..Category::new("read", READ_ONLY) },
    Category::new("write", WRITE),
    Category::new("set", SET),
    Category::new("sortedset", SORTED_SET),
    Category::new("list", LIST),
    Category::new("hash", HASH),
    Category::new("string", STRING),
    Category::new("bitmap", BITMAP),
    Category::new("hyperloglog", HYPERLOGLOG),
    Category::new("geo", GEO),
    Category::new("stream", STREAM),
    Category::new("pubsub", PUBSUB),
    Category::new("admin", ADMIN | IN_ADMIN),
    Category::new("fast", FAST),
    Category { none_of: FAST, ..Category::new("slow", 0) },
    Category::new("blocking", BLOCKING),
    Category::new("dangerous", DANGEROUS | ADMIN | IN_ADMIN),
    Category::new("connection", CONNECTION),
    Category::new("transaction", TRANSACTION),
    Category::new("scripting", SCRIPTING),
];

impl Category {
    const fn new(name: &'static str, any_of: Flags) -> Self {
        Self { name, any_of, none_of: 0 }
    }

    /// All categories, in the order of Redis.
    pub fn all() -> impl Iterator<Item = Self> {
        ALL.into_iter()
    }

    /// The category of this name, in any case.
    #[must_use]
    pub fn named(name: &[u8]) -> Option<Self> {
        Self::all().find(|category| is(name, category.name))
    }

    /// The name in lower case, without `@`.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.name
    }

    /// Whether `command` belongs to this category.
    #[must_use]
    pub fn contains(self, command: &Command) -> bool {
        (self.any_of == 0 || command.has(self.any_of)) && !command.has(self.none_of)
    }
}
