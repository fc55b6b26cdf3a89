//! The words of `ACL SETUSER`.

use super::Digest;
use crate::{
    limits,
    table::{self, Category, flags::FIRST_ARGUMENT_RULES, keys::KeyUse},
};

/// One change of a user. It holds a password only as its hash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rule {
    /// `on` or `off`
    Enable(bool),
    /// `>password` or `#hash`
    AddPassword(Digest),
    /// `<password` or `!hash`
    RemovePassword(Digest),
    /// `nopass`
    NoPassword,
    /// `resetpass`
    ResetPasswords,
    /// `~pattern`, `%R~pattern` or `%W~pattern`
    Keys(KeyAccess, String),
    /// `resetkeys`
    ResetKeys,
    /// `&pattern`
    Channels(String),
    /// `resetchannels`
    ResetChannels,
    /// Allows or denies commands.
    Commands(bool, Commands),
    /// `reset`
    Reset,
    /// Redis lists it, and it has no effect here.
    Ignored,
}

/// The commands that a rule names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Commands {
    /// `@all`
    All,
    /// Such as `@read`.
    Category(Category),
    /// A command, or one subcommand of it, in capitals.
    Named(String, Option<String>),
}

/// The access to a key that a rule grants, or that a command needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyAccess {
    /// `%R~`
    Read,
    /// `%W~`
    Write,
    /// `~`
    Both,
    /// The command returns only facts about the key, such as its length. Any pattern that matches allows it.
    Either,
}

impl From<KeyUse> for KeyAccess {
    fn from(key_use: KeyUse) -> Self {
        match (key_use.reads(), key_use.writes()) {
            (true, false) => Self::Read,
            (false, true) => Self::Write,
            (true, true) => Self::Both,
            (false, false) => Self::Either,
        }
    }
}

const SYNTAX: &str = "Syntax error";

impl Rule {
    /// The error for a name that neither Shoal nor Redis has.
    pub const UNKNOWN: &str = "Unknown command or category name in ACL";

    /// Reads one word. Where Redis has the same error, it is worded as there.
    pub fn parse(word: &[u8]) -> Result<Self, &'static str> {
        let Some((sign, rest)) = word.split_first() else { return Ok(Self::Ignored) };
        Ok(match sign {
            b'>' => Self::AddPassword(Digest::of(rest)),
            b'<' => Self::RemovePassword(Digest::of(rest)),
            b'#' => Self::AddPassword(hash(rest)?),
            b'!' => Self::RemovePassword(hash(rest)?),
            b'~' => Self::Keys(KeyAccess::Both, text(rest)?.into()),
            b'%' => keys(text(rest)?).ok_or(SYNTAX)?,
            b'&' => Self::Channels(text(rest)?.into()),
            // Shoal has none of its commands, and older nodes would lock out a user with this rule.
            b'+' | b'-' if rest.eq_ignore_ascii_case(b"@array") => Self::Ignored,
            b'+' | b'-' => Self::Commands(*sign == b'+', commands(text(rest)?).ok_or(Self::UNKNOWN)?),
            b'(' => return Err("Selectors are not offered: create a user for each set of permissions"),
            _ => match &*text(word)?.to_ascii_lowercase() {
                "on" => Self::Enable(true),
                "off" => Self::Enable(false),
                "nopass" => Self::NoPassword,
                "resetpass" => Self::ResetPasswords,
                "allkeys" => Self::Keys(KeyAccess::Both, "*".into()),
                "resetkeys" => Self::ResetKeys,
                "allchannels" => Self::Channels("*".into()),
                "resetchannels" => Self::ResetChannels,
                "allcommands" => Self::Commands(true, Commands::All),
                "nocommands" => Self::Commands(false, Commands::All),
                "reset" => Self::Reset,
                "alldbs" | "clearselectors" | "sanitize-payload" | "skip-sanitize-payload" => Self::Ignored,
                _ => return Err(SYNTAX),
            },
        })
    }
}

/// Blanks separate stored rules, so no rule may contain one.
fn text(bytes: &[u8]) -> Result<&str, &'static str> {
    if bytes.len() > limits::ACL_WORD_BYTES {
        return Err("A rule takes at most 256 bytes");
    }
    let text = str::from_utf8(bytes).ok().filter(|text| !text.contains(|c: char| c == ' ' || c.is_control()));
    text.ok_or("Syntax error: a rule is UTF-8 without spaces or control characters")
}

fn hash(digits: &[u8]) -> Result<Digest, &'static str> {
    let mut bytes = [0; 32];
    hex::decode_to_slice(digits, &mut bytes).or(Err(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters",
    ))?;
    Ok(Digest::from_bytes(bytes))
}

fn keys(text: &str) -> Option<Rule> {
    let (letters, pattern) = text.split_once('~')?;
    let access = match &*letters.to_ascii_uppercase() {
        "R" => KeyAccess::Read,
        "W" => KeyAccess::Write,
        "RW" | "WR" => KeyAccess::Both,
        _ => return None,
    };
    Some(Rule::Keys(access, pattern.into()))
}

/// Whether rules may name the first argument of a command, as in `+config|get`.
pub(super) fn has_subcommands(name: &str) -> bool {
    table::get(name.as_bytes())
        .is_some_and(|row| !row.subcommands.is_empty() || row.has(FIRST_ARGUMENT_RULES))
}

fn commands(text: &str) -> Option<Commands> {
    let text = text.to_ascii_uppercase();
    match (text.strip_prefix('@'), text.split_once('|')) {
        (Some("ALL"), _) => Some(Commands::All),
        (Some(category), _) => Category::named(category.as_bytes()).map(Commands::Category),
        (None, Some((name, sub))) => {
            (has_subcommands(name) && !sub.is_empty()).then(|| Commands::Named(name.into(), Some(sub.into())))
        }
        (None, None) => Some(Commands::Named(text, None)),
    }
}
