//! Which commands, keys and channels a user may use.

use super::{Commands, KeyAccess, Scope, rule::has_subcommands};
use crate::{
    dump,
    glob::Glob,
    is, limits,
    table::{self, Command, Route, flags::WRITE, keys::Channels},
};
use bytes::Bytes;
use std::{fmt, sync::OnceLock};

/// The default permits nothing.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Permissions {
    /// The last rule that names a command decides.
    commands: Vec<(bool, Commands)>,
    pub(super) keys: Vec<(KeyAccess, Pattern)>,
    pub(super) channels: Vec<Pattern>,
}

/// The thing that a user may not use, as printable text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// A command, or `command|subcommand`.
    #[error("has no permissions to run the '{0}' command")]
    Command(String),
    /// A key.
    #[error("has no permissions to access the '{0}' key")]
    Key(String),
    /// A channel, or a pattern of channels.
    #[error("has no permissions to access the '{0}' channel")]
    Channel(String),
}

/// A glob. Most are a prefix and a star, which need no automaton.
#[derive(Debug, Clone)]
pub(super) struct Pattern {
    text: String,
    /// The length of the literal beginning.
    literal: usize,
    rest: OnceLock<Glob>,
}

impl Pattern {
    fn new(text: &str) -> Self {
        let literal = text.find(['*', '?', '[', '\\']).unwrap_or(text.len());
        Self { text: text.into(), literal, rest: OnceLock::new() }
    }

    fn is_all(&self) -> bool {
        self.text == "*"
    }

    fn is_match(&self, name: &[u8]) -> bool {
        let (prefix, rest) = self.text.as_bytes().split_at(self.literal);
        name.strip_prefix(prefix).is_some_and(|name| match rest {
            b"" => name.is_empty(),
            b"*" => true,
            _ => self.rest.get_or_init(|| Glob::new(rest)).is_match(name),
        })
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Permissions {
    /// Checks a request: its command, its keys and its channels.
    pub fn check_request(&self, command: &Command, arguments: &[Bytes]) -> Result<(), Violation> {
        self.check(command, arguments, &mut command.keys_in(arguments))
    }

    /// Checks a command with these keys. `arguments` begin with its name; other protocols than RESP pass none.
    pub fn check(
        &self,
        command: &Command,
        arguments: &[Bytes],
        keys: &mut dyn Iterator<Item = &[u8]>,
    ) -> Result<(), Violation> {
        let operands = arguments.get(1..).unwrap_or_default();
        let first = operands.first().map_or(&[][..], |first| first);
        if !self.may_run(command, first) {
            let (head, is_sub) = (command.head, has_subcommands(command.head) && !first.is_empty());
            let name = if is_sub { format!("{head}|{}", printable(first)) } else { head.into() };
            return Err(Violation::Command(name.to_ascii_lowercase()));
        }
        for (place, key) in keys.enumerate() {
            self.check_key(key, command.checked_use(place, arguments).into())?;
        }
        // Redis lets a flush pass any key pattern, so that `+@write` could drop the keys of all other users.
        if command.has(WRITE) && command.spans_keyspace() && !self.has_all_keys(KeyAccess::Write) {
            return Err(Violation::Key("*".into()));
        }
        let denied = match command.channels {
            Channels::None => None,
            Channels::First => operands.first().filter(|name| !self.has_channel(name)),
            Channels::All => operands.iter().find(|name| !self.has_channel(name)),
            Channels::Patterns => operands.iter().find(|pattern| !self.has_channel_pattern(pattern)),
        };
        denied.map_or(Ok(()), |channel| Err(Violation::Channel(printable(channel))))
    }

    /// Checks one key.
    pub fn check_key(&self, key: &[u8], access: KeyAccess) -> Result<(), Violation> {
        if self.patterns(access).any(|it| it.is_match(key)) {
            Ok(())
        } else {
            Err(Violation::Key(printable(key)))
        }
    }

    /// Whether the rules allow a command with this first argument.
    #[must_use]
    pub fn may_run(&self, command: &Command, first: &[u8]) -> bool {
        let applies = |(allows, commands): &&(bool, Commands)| match commands {
            Commands::All => true,
            // An internal command has no categories, and falls under every denial.
            Commands::Category(_) if command.route == Route::Unknown => !allows,
            Commands::Category(category) => category.contains(command),
            Commands::Named(name, sub) => {
                name == command.head && sub.as_ref().is_none_or(|sub| is(first, sub))
            }
        };
        self.commands.iter().rfind(applies).is_some_and(|(allows, _)| *allows)
    }

    /// Whether the user may read a key.
    pub fn may_read(&self, key: &[u8]) -> bool {
        self.patterns(KeyAccess::Read).any(|pattern| pattern.is_match(key))
    }

    /// Whether the user may use a channel.
    pub fn has_channel(&self, channel: &[u8]) -> bool {
        self.channels.iter().any(|pattern| pattern.is_match(channel))
    }

    /// As in Redis, a subscription's pattern must equal one of the user's.
    pub fn has_channel_pattern(&self, pattern: &[u8]) -> bool {
        self.channels.iter().any(|own| own.is_all() || own.text.as_bytes() == pattern)
    }

    /// Whether the user may receive a message. A keyspace event also requires read access to its key.
    pub fn may_receive(&self, channel: &[u8], payload: &[u8]) -> bool {
        let key = key_of_channel(channel).or(channel.starts_with(b"__keyevent@").then_some(payload));
        self.has_channel(channel) && key.is_none_or(|key| self.may_read(key))
    }

    /// Checks a request that is no command, such as one for the cluster's status. It may show any key, or change anything.
    pub fn check_scope(&self, scope: Scope) -> Result<(), Violation> {
        let (name, first, access) = match scope {
            Scope::Read => ("INFO", "", KeyAccess::Read),
            Scope::Write => ("ACL", "SETUSER", KeyAccess::Both),
        };
        self.check_request(table::row(name).select(first.as_bytes()), &[name.into(), first.into()])?;
        if self.has_all_keys(access) { Ok(()) } else { Err(Violation::Key("*".into())) }
    }

    /// Checks a request that may return the value of any key, as a backup does.
    pub fn check_backup(&self) -> Result<(), Violation> {
        self.check(table::row(dump::WITH_EXPIRY), &[], &mut std::iter::empty())?;
        if self.may_read_all() { Ok(()) } else { Err(Violation::Key("*".into())) }
    }

    /// Whether the user may read every key.
    pub fn may_read_all(&self) -> bool {
        self.has_all_keys(KeyAccess::Read)
    }

    /// Whether no check can fail.
    pub fn is_unrestricted(&self) -> bool {
        self.commands == [(true, Commands::All)]
            && self.has_all_keys(KeyAccess::Both)
            && self.channels.iter().any(Pattern::is_all)
    }

    /// Whether it surely permits all that `other` does.
    #[doc(hidden)]
    pub fn includes(&self, other: &Self) -> bool {
        let covers = |own: &Pattern, pattern: &Pattern| own.is_all() || own == pattern;
        let named = self.commands.iter().chain(&other.commands).filter_map(|(_, commands)| match commands {
            Commands::Named(_, first) => first.as_deref(),
            _ => None,
        });
        let mut rows = table::all().flat_map(|row| std::iter::once(row).chain(row.subcommands));
        let keeps = |row: &Command| {
            let mut firsts = named.clone().chain([row.subcommand]).map(str::as_bytes);
            firsts.all(|first| self.may_run(row, first) || !other.may_run(row, first))
        };
        other.keys.iter().all(|(access, pattern)| self.patterns(*access).any(|own| covers(own, pattern)))
            && other.channels.iter().all(|pattern| self.channels.iter().any(|own| covers(own, pattern)))
            && (self.commands == other.commands || rows.all(keeps))
    }

    fn has_all_keys(&self, access: KeyAccess) -> bool {
        self.patterns(access).any(Pattern::is_all)
    }

    fn patterns(&self, access: KeyAccess) -> impl Iterator<Item = &Pattern> {
        self.keys
            .iter()
            .filter(move |(own, _)| *own == access || *own == KeyAccess::Both || access == KeyAccess::Either)
            .map(|(_, pattern)| pattern)
    }

    pub(super) fn add_commands(&mut self, allows: bool, commands: &Commands) {
        self.commands.retain(|(_, earlier)| earlier != commands && *commands != Commands::All);
        if allows || *commands != Commands::All {
            self.commands.push((allows, commands.clone()));
        }
    }

    pub(super) fn add_keys(&mut self, access: KeyAccess, text: &str) -> Result<(), &'static str> {
        if self.has_all_keys(KeyAccess::Both) && (access, text) != (KeyAccess::Both, "*") {
            return Err("The user has all keys, so another pattern has no effect. Begin with 'resetkeys'");
        }
        match self.keys.iter_mut().find(|(_, pattern)| pattern.text == text) {
            Some((own, _)) if *own != access => *own = KeyAccess::Both,
            Some(_) => {}
            None => self.keys.push((access, Pattern::new(text))),
        }
        if self.has_all_keys(KeyAccess::Both) {
            self.keys.retain(|(_, pattern)| pattern.is_all());
        }
        Ok(())
    }

    pub(super) fn add_channels(&mut self, text: &str) -> Result<(), &'static str> {
        let pattern = Pattern::new(text);
        if pattern.is_all() {
            self.channels = vec![pattern];
        } else if self.channels.iter().any(Pattern::is_all) {
            return Err(
                "The user has all channels, so another pattern has no effect. Begin with 'resetchannels'",
            );
        } else if !self.channels.contains(&pattern) {
            self.channels.push(pattern);
        }
        Ok(())
    }

    /// The rules about commands, for `ACL GETUSER`.
    pub fn command_rules(&self) -> String {
        let none = (self.commands.first() != Some(&(true, Commands::All))).then_some((false, Commands::All));
        let rules = none.iter().chain(&self.commands).map(|(allows, commands)| {
            let sign = if *allows { '+' } else { '-' };
            match commands {
                Commands::All => format!("{sign}@all"),
                Commands::Category(category) => format!("{sign}@{}", category.name()),
                Commands::Named(name, None) => format!("{sign}{name}"),
                Commands::Named(name, Some(sub)) => format!("{sign}{name}|{sub}"),
            }
        });
        Vec::from_iter(rules).join(" ").to_ascii_lowercase()
    }

    /// The rules about keys.
    pub fn key_rules(&self) -> String {
        let rules = self.keys.iter().map(|(access, Pattern { text, .. })| match access {
            KeyAccess::Read => format!("%R~{text}"),
            KeyAccess::Write => format!("%W~{text}"),
            KeyAccess::Both | KeyAccess::Either => format!("~{text}"),
        });
        Vec::from_iter(rules).join(" ")
    }

    /// The rules about channels.
    pub fn channel_rules(&self) -> String {
        Vec::from_iter(self.channels.iter().map(|pattern| format!("&{}", pattern.text))).join(" ")
    }
}

/// The rules that give a new user these permissions.
impl fmt::Display for Permissions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reset = if self.channels.iter().any(Pattern::is_all) { "" } else { "resetchannels" };
        for part in [self.key_rules(), reset.into(), self.channel_rules()].iter().filter(|it| !it.is_empty())
        {
            write!(f, "{part} ")?;
        }
        f.write_str(&self.command_rules())
    }
}

/// The key that a channel of keyspace events is named after.
#[must_use]
pub fn key_of_channel(channel: &[u8]) -> Option<&[u8]> {
    channel.strip_prefix(b"__keyspace@")?.splitn(2, |byte| *byte == b':').nth(1)
}

/// The beginning of a name, for one line of an error or a log.
pub fn printable(name: &[u8]) -> String {
    String::from_utf8_lossy(&name[..name.len().min(limits::ACL_WORD_BYTES)]).replace(char::is_control, "?")
}
