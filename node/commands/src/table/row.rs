//! A row of the table: everything that Shoal knows about one command.

use super::{
    Category, Handler, Route,
    flags::*,
    keys::{self, Channels, KeyUse, Keys},
};
use crate::{ProgramError, Workspace, event::Event, is};
use bytes::Bytes;
use shoal_proto::types::Output;

/// The code of a command. The arguments begin with its name, and fit its arity.
pub(crate) type Code = fn(&mut Workspace<'_>, &[Bytes]) -> Result<Output, ProgramError>;

/// One command or subcommand.
#[derive(Debug)]
pub struct Command {
    /// The name in capitals: `GET`, or `CLIENT|KILL` for a subcommand.
    pub name: &'static str,
    /// The first word of a request: `GET`, or `CLIENT`.
    pub head: &'static str,
    /// The second word of a subcommand, such as `KILL`. Empty for other commands.
    pub subcommand: &'static str,
    /// The number of arguments, the name included; negative for "at least".
    pub arity: i8,
    /// The way of a client's request.
    pub route: Route,
    /// The places of its keys.
    pub keys: Keys,
    /// The arguments after its name, as [`syntax`](super::syntax) reads them.
    pub syntax: &'static str,
    /// One line of help.
    pub summary: &'static str,
    /// The rows that its first argument selects.
    pub subcommands: &'static [Command],
    flags: Flags,
    /// The use of its first key, and that of the others.
    uses: [KeyUse; 2],
    uses_by_options: Option<fn(&[Bytes]) -> KeyUse>,
    reveals: fn(&[Bytes]) -> bool,
    group: Option<&'static str>,
    pub(crate) channels: Channels,
    pub(crate) code: Option<Code>,
    pub(crate) event: Event,
    /// The command whose ACL rules and quotas apply to this internal one.
    pub(crate) checked_as: Option<&'static str>,
}

/// Rows begin with one of these.
impl Command {
    /// A command without keys, flags or code.
    pub(crate) const fn new(name: &'static str, arity: i8, route: Route) -> Self {
        let (head, subcommand) = split(name);
        Self {
            name,
            head,
            subcommand,
            arity,
            route,
            keys: keys::NONE,
            syntax: "",
            summary: "",
            subcommands: &[],
            flags: 0,
            uses: [KeyUse::Edit; 2],
            uses_by_options: None,
            reveals: |_| false,
            group: None,
            channels: Channels::None,
            code: None,
            event: Event::NONE,
            checked_as: None,
        }
    }

    /// Reads the key that follows its name.
    pub(crate) const fn read(name: &'static str, arity: i8, code: Code) -> Self {
        Self::new(name, arity, Route::Query).code(code).on(keys::FIRST).uses(KeyUse::Read).flags(READ_ONLY)
    }

    /// Reads and changes the key that follows its name. Its code must change nothing if it fails.
    pub(crate) const fn write(name: &'static str, arity: i8, event: Event, code: Code) -> Self {
        Self { event, ..Self::new(name, arity, Route::Atomic).code(code).on(keys::FIRST).flags(WRITE) }
    }

    /// Only nodes send it. The workspace undoes its changes if it fails.
    pub(crate) const fn internal(name: &'static str, arity: i8, event: Event, code: Code) -> Self {
        Self { event, ..Self::new(name, arity, Route::Unknown).code(code).on(keys::FIRST).flags(NO_SCRIPT) }
    }

    /// A handler of the frontend serves it.
    pub(crate) const fn node(name: &'static str, arity: i8, handler: Handler) -> Self {
        Self::new(name, arity, Route::Node(handler))
    }

    /// Has nothing but subcommands.
    pub(crate) const fn container(name: &'static str, summary: &'static str, rows: &'static [Self]) -> Self {
        Self::new(name, -2, Route::Help).doc("", summary).subcommands(rows)
    }

    /// The subcommand `HELP` of a container.
    pub(crate) const fn help(name: &'static str) -> Self {
        Self::new(name, 2, Route::Help).doc("", "Prints this help").flags(ANY_TIME)
    }

    /// Shoal lacks it, and says why.
    pub(crate) const fn refused(name: &'static str, reason: &'static str) -> Self {
        Self::new(name, -1, Route::Refused(reason))
    }

    /// Shoal lacks it, and replies as an older Redis would. Clients probe for new commands that way.
    pub(crate) const fn unknown(name: &'static str) -> Self {
        Self::new(name, -1, Route::Unknown)
    }
}

/// Rows go on with these.
impl Command {
    pub(crate) const fn doc(self, syntax: &'static str, summary: &'static str) -> Self {
        Self { syntax, summary, ..self }
    }

    /// Adds flags.
    pub(crate) const fn flags(self, flags: Flags) -> Self {
        Self { flags: self.flags | flags, ..self }
    }

    /// Its keys, which must share a slot if it is an atomic operation.
    pub(crate) const fn on(self, keys: Keys) -> Self {
        Self { keys, ..self }.flags(if keys.movable.is_some() { MOVABLE_KEYS } else { 0 })
    }

    /// Its keys, in any slots.
    pub(crate) const fn across(self, keys: Keys) -> Self {
        self.on(keys).flags(CROSSES_SLOTS)
    }

    pub(crate) const fn uses(self, all: KeyUse) -> Self {
        self.uses_each(all, all)
    }

    pub(crate) const fn uses_each(self, first: KeyUse, others: KeyUse) -> Self {
        Self { uses: [first, others], ..self }
    }

    /// The arguments after its key decide how it uses the key.
    pub(crate) const fn uses_by_options(self, decide: fn(&[Bytes]) -> KeyUse) -> Self {
        Self { uses_by_options: Some(decide), ..self }
    }

    /// With some arguments after its key it returns data of the value, although Redis's key specification does not say so.
    pub(crate) const fn reveals_if(self, reveals: fn(&[Bytes]) -> bool) -> Self {
        Self { reveals, ..self }
    }

    pub(crate) const fn channels(self, channels: Channels) -> Self {
        Self { channels, ..self }
    }

    /// Its group in `COMMAND DOCS`, where Redis names another than its category.
    pub(crate) const fn group(self, group: &'static str) -> Self {
        Self { group: Some(group), ..self }
    }

    pub(crate) const fn route(self, route: Route) -> Self {
        Self { route, ..self }
    }

    pub(crate) const fn code(self, code: Code) -> Self {
        Self { code: Some(code), ..self }
    }

    /// Code that no transaction runs: leaders of the last release lack it, or the node gives a fuller reply.
    pub(crate) const fn script_code(self, code: Code) -> Self {
        self.code(code).flags(SCRIPT_CODE)
    }

    pub(crate) const fn subcommands(self, subcommands: &'static [Self]) -> Self {
        Self { subcommands, ..self }
    }

    pub(crate) const fn checked_as(self, name: &'static str) -> Self {
        Self { checked_as: Some(name), ..self }
    }
}

impl Command {
    /// Whether it has any of `flags`.
    #[inline]
    #[must_use]
    pub fn has(&self, flags: Flags) -> bool {
        self.flags & flags != 0
    }

    /// Whether so many arguments fit its arity.
    #[inline]
    #[must_use]
    pub fn takes(&self, arguments: usize) -> bool {
        let wanted = usize::from(self.arity.unsigned_abs());
        arguments == wanted || (self.arity < 0 && arguments > wanted)
    }

    /// Whether clients can run it.
    #[inline]
    #[must_use]
    pub fn is_offered(&self) -> bool {
        !matches!(self.route, Route::Refused(_) | Route::Unknown)
    }

    /// The subcommand that `first` names, or else this row.
    #[inline]
    #[must_use]
    pub fn select(&self, first: &[u8]) -> &Self {
        self.subcommands.iter().find(|row| is(first, row.subcommand)).unwrap_or(self)
    }

    /// The subcommands that clients can run.
    pub fn offered_subcommands(&self) -> impl Iterator<Item = &'static Self> + Clone + use<> {
        self.subcommands.iter().filter(|row| row.is_offered())
    }

    /// Whether a transaction can run it within its atomic operation, and a script can call it.
    #[must_use]
    pub fn runs_in_programs(&self) -> bool {
        self.code.is_some() && !self.has(NO_SCRIPT | SCRIPT_CODE)
    }

    /// Whether it may change a key, a library or what other clients see.
    #[must_use]
    pub fn may_write(&self) -> bool {
        self.has(WRITE | MAY_WRITE)
    }

    /// Whether a credential with the scope `read` is too weak for it.
    #[must_use]
    pub fn needs_write_scope(&self) -> bool {
        self.may_write() || (self.has(ADMIN) && !self.has(FOR_READERS))
    }

    /// Whether it works on all keys of a database.
    #[must_use]
    pub fn spans_keyspace(&self) -> bool {
        self.has(KEYSPACE) && self.keys.is_none() && self.route != Route::Help
    }

    /// The use of its key number `place`, whatever the options.
    #[must_use]
    pub fn declared_use(&self, place: usize) -> KeyUse {
        self.uses[place.min(1)]
    }

    /// The use of its key number `place` in a request with these arguments.
    #[must_use]
    pub fn key_use(&self, place: usize, arguments: &[Bytes]) -> KeyUse {
        let options = arguments.get(2..).unwrap_or_default();
        self.uses_by_options.map_or_else(|| self.declared_use(place), |decide| decide(options))
    }

    /// The use that ACL rules must allow for that key.
    pub(crate) fn checked_use(&self, place: usize, arguments: &[Bytes]) -> KeyUse {
        let reveals = arguments.get(2..).is_some_and(self.reveals);
        if reveals { KeyUse::Edit } else { self.key_use(place, arguments) }
    }

    /// Whether options can change the use of its key.
    #[must_use]
    pub fn has_variable_use(&self) -> bool {
        self.uses_by_options.is_some()
    }

    /// The keys among `arguments`. Shard channels count as keys only for routing, so they are left out.
    pub fn keys_in<'a>(&self, arguments: &'a [Bytes]) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let keys = if self.uses[0] == KeyUse::Channel { keys::NONE } else { self.keys };
        keys.places(arguments).filter_map(|at| Some(&arguments.get(at)?[..]))
    }

    /// Its flags in `COMMAND INFO`.
    pub fn flag_names(&self) -> impl Iterator<Item = &'static str> {
        NAMES.into_iter().filter(|(flag, _)| self.has(*flag)).map(|(_, name)| name)
    }

    /// Its ACL categories.
    pub fn categories(&self) -> impl Iterator<Item = Category> {
        Category::all().filter(|category| category.contains(self))
    }

    /// Its group in `COMMAND DOCS`. A subcommand has that of its container.
    #[must_use]
    pub fn group_name(&self) -> &'static str {
        const GROUPS: [(Flags, &str); 14] = [
            (KEYSPACE, "generic"),
            (SET, "set"),
            (SORTED_SET, "sorted-set"),
            (LIST, "list"),
            (HASH, "hash"),
            (STRING, "string"),
            (BITMAP, "bitmap"),
            (HYPERLOGLOG, "hyperloglog"),
            (GEO, "geo"),
            (STREAM, "stream"),
            (PUBSUB, "pubsub"),
            (CONNECTION, "connection"),
            (TRANSACTION, "transactions"),
            (SCRIPTING, "scripting"),
        ];
        let row = super::row(self.head);
        row.group.or_else(|| Some(GROUPS.iter().find(|(flag, _)| row.has(*flag))?.1)).unwrap_or("server")
    }
}

/// The parts of a name before and after its bar.
const fn split(name: &'static str) -> (&'static str, &'static str) {
    let mut at = 0;
    while at < name.len() {
        if name.as_bytes()[at] == b'|' {
            return (name.split_at(at).0, name.split_at(at + 1).1);
        }
        at += 1;
    }
    (name, "")
}
