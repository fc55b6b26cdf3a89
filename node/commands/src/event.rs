//! The keyspace events of commands. Most follow from a command's row and from what it has changed. Where they do not, the
//! command [reports](Workspace::report) them.

use crate::{
    Workspace,
    effect::Effect,
    is,
    table::{
        Command,
        flags::{LIST, MOVES},
    },
};
use bytes::Bytes;
use shoal_proto::types::{EventClasses as Class, KeyEvent, NamedKey, UnixMillis};

const FIELDS_EXPIRED: KeyEvent = KeyEvent { class: Class::HASH, name: "hexpired" };

/// The event that a command raises for each key that it changes. `del` follows or replaces it if the key is gone.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Event {
    class: Class,
    name: Name,
}

#[derive(Debug, Clone, Copy)]
enum Name {
    None,
    Fixed(&'static str),
    Chosen(fn(&Cause<'_>) -> &'static str),
}

/// The facts by which a command chooses among its events.
pub(crate) struct Cause<'a> {
    pub(crate) arguments: &'a [Bytes],
    /// The key is the one that follows the command's name.
    pub(crate) is_source: bool,
    /// The key has a value that never expires.
    is_persistent: bool,
}

impl Event {
    pub(crate) const NONE: Self = Self { class: Class::GENERIC, name: Name::None };
    pub(crate) const SET: Self = Self::string("set");
    pub(crate) const DEL: Self = Self::generic("del");
    pub(crate) const EXPIRY: Self =
        Self::chosen(Class::GENERIC, |cause| if cause.is_persistent { "persist" } else { "expire" });

    pub(crate) const fn generic(name: &'static str) -> Self {
        Self { class: Class::GENERIC, name: Name::Fixed(name) }
    }

    pub(crate) const fn string(name: &'static str) -> Self {
        Self { class: Class::STRING, name: Name::Fixed(name) }
    }

    pub(crate) const fn hash(name: &'static str) -> Self {
        Self { class: Class::HASH, name: Name::Fixed(name) }
    }

    pub(crate) const fn list(name: &'static str) -> Self {
        Self { class: Class::LIST, name: Name::Fixed(name) }
    }

    pub(crate) const fn set(name: &'static str) -> Self {
        Self { class: Class::SET, name: Name::Fixed(name) }
    }

    pub(crate) const fn sorted_set(name: &'static str) -> Self {
        Self { class: Class::SORTED_SET, name: Name::Fixed(name) }
    }

    pub(crate) const fn stream(name: &'static str) -> Self {
        Self { class: Class::STREAM, name: Name::Fixed(name) }
    }

    pub(crate) const fn chosen(class: Class, choose: fn(&Cause<'_>) -> &'static str) -> Self {
        Self { class, name: Name::Chosen(choose) }
    }

    pub(crate) fn is_deletion(self) -> bool {
        matches!(self.name, Name::Fixed("del"))
    }

    fn of(self, cause: &Cause<'_>) -> Option<KeyEvent> {
        match self.name {
            Name::None => None,
            Name::Fixed(name) => Some(self.named(name)),
            Name::Chosen(choose) => Some(self.named(choose(cause))),
        }
    }

    /// Events of expiry are generic, whichever command raises them.
    fn named(self, name: &'static str) -> KeyEvent {
        let generic = [KeyEvent::EXPIRE, KeyEvent::PERSIST].into_iter().find(|event| event.name == name);
        generic.unwrap_or(KeyEvent { class: self.class, name })
    }
}

impl Cause<'_> {
    /// Whether the last of the two words among the arguments is `word`.
    pub(crate) fn prefers(&self, word: &str, other: &str) -> bool {
        self.arguments.iter().rfind(|it| is(it, word) || is(it, other)).is_some_and(|it| is(it, word))
    }
}

/// The running command's change of a key.
#[derive(Debug, Clone)]
pub(crate) struct Change<'a> {
    pub(crate) key: &'a NamedKey,
    /// The key's expiry before and after, if it had a value then.
    before: Option<Option<UnixMillis>>,
    pub(crate) after: Option<Option<UnixMillis>>,
    /// The events that the command has reported.
    reported: Option<&'static [&'static str]>,
    drops_expired_fields: bool,
}

impl<'a> Change<'a> {
    pub(crate) fn none(key: &'a NamedKey, expiry: Option<Option<UnixMillis>>) -> Self {
        Self { key, before: expiry, after: expiry, reported: None, drops_expired_fields: false }
    }
}

impl Workspace<'_> {
    /// Names the events of the running command for a key, changed or not. `del` follows them if the key is gone.
    pub(crate) fn report(&mut self, key: &[u8], events: &'static [&'static str]) {
        if let Some(change) = self.change_of(key) {
            change.reported = Some(events);
        }
    }

    /// The running command drops expired fields.
    pub(crate) fn report_expired_fields(&mut self, key: &[u8]) {
        if let Some(change) = self.change_of(key) {
            change.drops_expired_fields = true;
        }
    }
}

/// Turns the changes of a command into effects.
pub(crate) fn raise(
    workspace: &mut Workspace<'_>,
    command: &Command,
    arguments: &[Bytes],
    mut changes: Vec<Change<'_>>,
) {
    let is_source = |change: &Change<'_>| arguments.get(1) == Some(&change.key.name);
    // Redis raises the event of the source first, except for lists.
    let moves_item = command.has(MOVES) && command.has(LIST);
    changes.sort_by_key(|change| is_source(change) == moves_item);
    for change in &changes {
        let is_persistent = change.after == Some(None);
        let event = |is_source| command.event.of(&Cause { arguments, is_source, is_persistent });
        let Some(own) = event(is_source(change)) else { continue };
        let mut events = Vec::from_iter(change.drops_expired_fields.then_some(FIELDS_EXPIRED));
        if let Some(names) = change.reported {
            events.extend(names.iter().map(|name| command.event.named(name)));
            events.extend(change.after.is_none().then_some(KeyEvent::DEL));
        } else if change.before.or(change.after).is_some() {
            events.extend(event(false).filter(|_| moves_item && arguments[1] == arguments[2]));
            events.extend(with_consequence(own, change).into_iter().flatten());
        }
        for event in events {
            // Events beyond the limit are lost; the change stands.
            let _ = workspace.effects.push(Effect::Event(event, change.key.key.clone()));
        }
    }
}

/// A command's event, and the deletion or the expiry that comes with it.
fn with_consequence(event: KeyEvent, change: &Change<'_>) -> [Option<KeyEvent>; 2] {
    let removes_elements =
        ![Class::GENERIC, Class::STRING].contains(&event.class) && !event.name.ends_with("store");
    match change.after {
        None if !event.name.ends_with("_from") => [removes_elements.then_some(event), Some(KeyEvent::DEL)],
        Some(Some(_)) if event == KeyEvent::SET && change.after != change.before => {
            [Some(event), Some(KeyEvent::EXPIRE)]
        }
        _ if event == KeyEvent::PERSIST && change.before == Some(None) => [None, None],
        _ => [Some(event), None],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cell, program::call};
    use shoal_proto::types::{Key, Tag};

    /// Runs the lines one after another on the keys `a` and `b`, each a millisecond later.
    fn check(rows: &[(&str, &str)]) {
        let keys = ["a", "b"].map(|name| NamedKey::from(Key::new(name).unwrap()));
        let mut cells = vec![Cell::default(); keys.len()];
        for ((line, expected), now) in rows.iter().zip(10..) {
            let mut workspace = Workspace::new(&keys, UnixMillis(now), Tag::FIRST, |_| cells.remove(0));
            workspace.raises_events = true;
            let _ =
                call(&mut workspace, &line.split(' ').map(|word| word.to_owned().into()).collect::<Vec<_>>());
            cells = workspace.cells().map(|(_, cell)| cell.clone()).collect();
            let shown = workspace.effects.list.iter().map(|effect| match effect {
                Effect::Event(event, key) => format!("{} {}", event.name, key.as_bytes().escape_ascii()),
                other => panic!("{other:?}"),
            });
            assert_eq!(shown.collect::<Vec<_>>().join(", "), *expected, "{line}");
        }
    }

    #[test]
    fn commands_raise_the_events_of_redis() {
        check(&[
            ("SETEX a 9 x", "set a, expire a"),
            ("APPEND a y", "append a"),
            ("LPUSH a x", ""),
            ("RENAME a b", "rename_from a, rename_to b"),
            ("GETEX b PERSIST", "persist b"),
            ("DEL a b", "del b"),
            ("RPUSH a x", "rpush a"),
            ("RPOPLPUSH a a", "lpush a, rpop a"),
            ("LMOVE a b LEFT RIGHT", "rpush b, lpop a, del a"),
            ("LMPOP 2 a b RIGHT COUNT 2", "rpop b, del b"),
            ("SADD a x", "sadd a"),
            ("SADD a x", ""),
            ("SMOVE a b x", "srem a, del a, sadd b"),
            ("SINTERSTORE b a b", "del b"),
            ("ZADD a CH INCR 1 m", "zincr a"),
            ("ZADD a 1 INCR", "zadd a"),
            ("EVAL redis.call('zincrby','a',1,'m')redis.call('expire','a',0) 1 a", "zincr a, del a"),
        ]);
    }

    #[test]
    fn streams_raise_the_events_of_redis() {
        check(&[
            ("XADD a MAXLEN 0 1 f v", "xadd a, xtrim a"),
            ("XGROUP CREATE a g 0", "xgroup-create a"),
            ("XADD a 2 f v", "xadd a"),
            ("XREADGROUP GROUP g c STREAMS a >", "xgroup-createconsumer a"),
            ("XCLAIM a g c 0 2", ""),
            ("XACK a g 2", ""),
            ("XDEL a 1", ""),
        ]);
    }

    #[test]
    fn fields_that_expire_raise_the_events_of_redis() {
        check(&[
            ("HSETEX a PX 1 FIELDS 1 f 1", "hset a, hexpire a"),
            ("HSET a g 1 h 1", "hexpired a, hset a"),
            ("HPEXPIRE a 1 FIELDS 1 g", "hexpire a"),
            ("HDEL a missing", ""),
            ("HGETEX a PERSIST FIELDS 1 h", ""),
            ("HGETEX a FIELDS 1 h EX 9", "hexpired a, hexpire a"),
            ("HSETEX a KEEPTTL FIELDS 1 h 2", "hset a"),
            ("HGETEX a PERSIST FIELDS 1 h", "hpersist a"),
            ("SHOAL.EXPIRING a 9000 HSET a h 3", "hset a, expire a"),
            ("HEXPIRE a 0 FIELDS 1 h", "hdel a, del a"),
            ("HSETEX a EX 0 FIELDS 1 f 1", "hset a, hdel a, del a"),
        ]);
    }

    #[test]
    fn commands_that_change_nothing_raise_the_events_of_redis() {
        check(&[
            ("SET a x PXAT 999", "set a, expire a"),
            ("SET a x PXAT 999", "set a, expire a"),
            ("SET a x KEEPTTL", "set a"),
            ("SHOAL.TOUCH a 999 0 999 0", "expire a"),
            ("SETBIT a 1 1", ""),
            ("BITFIELD a SET u1 1 1", ""),
            ("GETEX a PERSIST", "persist a"),
            ("GETEX a PERSIST", ""),
            ("SHOAL.TOUCH a 9223372036854775807 0 9223372036854775807 0", ""),
            ("DEL a", "del a"),
            ("HSET a f 1", "hset a"),
            ("HSET a f 1", "hset a"),
            ("HINCRBY a f 0", "hincrby a"),
            ("RPUSH b x", "rpush b"),
            ("LTRIM b 0 -1", "ltrim b"),
        ]);
    }
}
