//! The keyspace events of commands. They follow from a command's name and from what it has changed, so no command knows of them.

use super::{Workspace, effect::Effect, is};
use bytes::Bytes;
use shoal_proto::types::{EventClasses as Class, KeyEvent, NamedKey, UnixMillis};

/// The events of each class: a command raises the one that has its name, or the one that [`event_name`] gives.
const CLASSES: [(Class, &str); 6] = [
    (Class::GENERIC, "copy_to expire move_from move_to persist rename_from rename_to restore"),
    (Class::STRING, "append incrby incrbyfloat pfadd set setbit setrange"),
    (Class::HASH, "hdel hexpire hincrby hincrbyfloat hpersist hset"),
    (Class::LIST, "linsert lpop lpush lrem lset ltrim rpop rpush sortstore"),
    (Class::SET, "sadd sdiffstore sinterstore spop srem sunionstore"),
    (
        Class::SORTED_SET,
        "georadiusstore geosearchstore zadd zdiffstore zincr zinterstore zpopmax zpopmin zrangestore zrem zremrangebylex \
         zremrangebyrank zremrangebyscore zunionstore",
    ),
];

/// What the running command has done to a key.
#[derive(Debug, Clone)]
pub(super) struct Change<'a> {
    pub(super) key: &'a NamedKey,
    /// The key's expiry before and after, if it had a value then.
    pub(super) before: Option<Option<UnixMillis>>,
    pub(super) after: Option<Option<UnixMillis>>,
}

/// Turns the changes of a command into effects.
pub(super) fn raise(
    workspace: &mut Workspace<'_>,
    command: &'static str,
    arguments: &[Bytes],
    mut changes: Vec<Change<'_>>,
) {
    let is_source = |change: &Change<'_>| arguments.get(1) == Some(&change.key.name);
    // Redis tells of the source first, except for lists.
    let moves_item = command.ends_with("LMOVE") || command.ends_with("RPOPLPUSH");
    changes.sort_by_key(|change| is_source(change) == moves_item);
    for change in changes.iter().filter(|change| change.before.or(change.after).is_some()) {
        let named = |is_source| event(event_name(command, arguments, is_source, change));
        let rotation = (moves_item && arguments[1] == arguments[2]).then(|| named(false));
        for event in rotation
            .into_iter()
            .chain(with_consequence(named(is_source(change)), change).into_iter().flatten())
        {
            // Events beyond the limit are lost; the change stands.
            let _ = workspace.effects.push(Effect::Event(event, change.key.key.clone()));
        }
    }
}

fn event_name(
    command: &'static str,
    arguments: &[Bytes],
    is_source: bool,
    change: &Change<'_>,
) -> &'static str {
    let says = |at: usize, word| arguments.get(at).is_some_and(|argument| is(argument, word));
    // The end stands last, or before `COUNT count`.
    let pops =
        |end, other| arguments.iter().rfind(|it| is(it, end) || is(it, other)).is_some_and(|it| is(it, end));
    let either = |is_first, first, second| if is_first { first } else { second };
    match command {
        "COPY" => "copy_to",
        "RENAME" | "RENAMENX" => either(is_source, "rename_from", "rename_to"),
        "RESTORE-ASKING" | "SHOAL.RESTORE" => "restore",
        "SHOAL.MOVE" => either(is_source, "move_from", "move_to"),
        "EXPIREAT" | "GETEX" | "PEXPIRE" | "PEXPIREAT" | "SHOAL.RENEW" | "SHOAL.TOUCH" => {
            either(change.after == Some(None), "persist", "expire")
        }
        "DECR" | "DECRBY" | "INCR" | "SHOAL.INCR" | "SHOAL.MC.DECR" | "SHOAL.MC.INCR" => "incrby",
        "BITFIELD" => "setbit",
        "PFMERGE" => "pfadd",
        "HMSET" | "HSETEX" | "HSETNX" => "hset",
        "HGETDEL" => "hdel",
        "HEXPIREAT" | "HGETEX" | "HPEXPIRE" | "HPEXPIREAT" => {
            either(says(2, "PERSIST"), "hpersist", "hexpire")
        }
        "BLPOP" | "BRPOP" | "BZPOPMAX" | "BZPOPMIN" => &command[1..],
        "LPUSHX" | "RPUSHX" => command.trim_end_matches('X'),
        "BLMPOP" | "LMPOP" => either(pops("LEFT", "RIGHT"), "lpop", "rpop"),
        "BLMOVE" | "LMOVE" if is_source => either(says(3, "LEFT"), "lpop", "rpop"),
        "BLMOVE" | "LMOVE" => either(says(4, "LEFT"), "lpush", "rpush"),
        "BRPOPLPUSH" | "RPOPLPUSH" => either(is_source, "rpop", "lpush"),
        "SORT" => "sortstore",
        "SMOVE" => either(is_source, "srem", "sadd"),
        "BZMPOP" | "ZMPOP" => either(pops("MIN", "MAX"), "zpopmin", "zpopmax"),
        "ZINCRBY" => "zincr",
        "GEOADD" => "zadd",
        "GEORADIUS" | "GEORADIUSBYMEMBER" => "georadiusstore",
        other => other,
    }
}

/// Every command without an event of its own stores or deletes a string.
fn event(name: &str) -> KeyEvent {
    let mut all = CLASSES
        .iter()
        .flat_map(|(class, names)| names.split(' ').map(|name| KeyEvent { class: *class, name }));
    all.find(|event| event.name.eq_ignore_ascii_case(name)).unwrap_or(KeyEvent::SET)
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
        _ => [Some(event), None],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::program::{Cell, call};
    use shoal_proto::types::{Key, Tag};

    #[test]
    fn commands_raise_the_events_of_redis() {
        let keys = ["a", "b"].map(|name| NamedKey::from(Key::new(name).unwrap()));
        let mut workspace = Workspace::new(&keys, UnixMillis(1), Tag::FIRST, |_| Cell::default());
        workspace.raises_events = true;
        for (line, expected) in [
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
            ("EVAL redis.call('zincrby','a',1,'m')redis.call('expire','a',0) 1 a", "zincr a, del a"),
        ] {
            let _ = call(&mut workspace, &line.split(' ').map(Bytes::from).collect::<Vec<_>>());
            let shown = workspace.effects.list.drain(..).map(|effect| match effect {
                Effect::Event(event, key) => format!("{} {}", event.name, key.as_bytes().escape_ascii()),
                other => panic!("{other:?}"),
            });
            assert_eq!(shown.collect::<Vec<_>>().join(", "), expected, "{line}");
        }
    }
}
