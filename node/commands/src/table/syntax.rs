//! Reads the line that describes a command's arguments, for `COMMAND DOCS`.
//!
//! Words in capitals are tokens. `[a]` is optional, `<a | b>` and `A|B` are choices. `a [a ...]` repeats `a`, and `[a ...]` is
//! optional and repeats.

use std::iter::Peekable;

const KEYS: [&str; 6] = ["key", "newkey", "source", "sourcekey", "destination", "destkey"];
/// Tokens without capitals.
const SIGNS: [&str; 4] = ["*", "$", "=", "~"];

/// An argument as Redis describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Argument {
    /// Its name in lower case.
    pub name: String,
    /// Its type.
    pub kind: Kind,
    /// The word that precedes it, or that it is.
    pub token: Option<&'static str>,
    /// A request may omit it.
    pub is_optional: bool,
    /// A request may repeat it.
    pub repeats: bool,
    /// The token repeats with it.
    pub repeats_token: bool,
}

/// The type of an argument.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// A key.
    Key,
    /// Any other value.
    Text,
    /// A token without a value.
    Token,
    /// One of these.
    OneOf(Vec<Argument>),
    /// All of these, in order.
    Block(Vec<Argument>),
}

/// The arguments that a line describes.
#[must_use]
pub fn parse(line: &'static str) -> Vec<Argument> {
    let is_bracket = |letter| "[]<>".contains(letter);
    let pieces = line.split_whitespace().flat_map(|word| word.split_inclusive(is_bracket));
    // A closing bracket clings to the word before it.
    let symbols =
        pieces.flat_map(|piece| <[_; 2]>::from(piece.split_at(piece.find(is_bracket).unwrap_or(0))));
    let mut choices = choices(&mut symbols.filter(|symbol| !symbol.is_empty()).peekable());
    if choices.len() == 1 { choices.remove(0) } else { vec![one_of(choices)] }
}

/// The sequences between bars, up to a closing bracket or an ellipsis.
fn choices(symbols: &mut Peekable<impl Iterator<Item = &'static str>>) -> Vec<Vec<Argument>> {
    let (mut all, mut sequence) = (Vec::new(), Vec::new());
    while let Some(symbol) = symbols.next_if(|symbol| !["]", ">", "..."].contains(symbol)) {
        match symbol {
            "|" => all.push(std::mem::take(&mut sequence)),
            "[" | "<" => {
                let inner = choices(symbols);
                let repeats = symbols.next_if_eq(&"...").is_some();
                symbols.next();
                append(&mut sequence, inner, symbol == "[", repeats);
            }
            _ => sequence.push(one_of(symbol.split('|').map(|it| vec![word(it)]).collect())),
        }
    }
    all.push(sequence);
    all.into_iter().map(attach_tokens).collect()
}

/// Appends what stood in brackets. If that repeats the end of the sequence, the two become one argument.
fn append(sequence: &mut Vec<Argument>, inner: Vec<Vec<Argument>>, mut is_optional: bool, repeats: bool) {
    if repeats && sequence.ends_with(&inner[0]) {
        sequence.truncate(sequence.len() - inner[0].len());
        is_optional = false;
    }
    let mut argument = one_of(inner);
    argument.is_optional |= is_optional;
    argument.repeats |= repeats;
    argument.repeats_token |= repeats && argument.token.is_some();
    sequence.push(argument);
}

/// Joins each token with the argument that must follow it.
fn attach_tokens(sequence: Vec<Argument>) -> Vec<Argument> {
    let mut joined: Vec<Argument> = Vec::new();
    for mut argument in sequence {
        if argument.token.is_none() && !argument.is_optional {
            argument.token =
                joined.pop_if(|last| last.kind == Kind::Token && !last.is_optional).and_then(|it| it.token);
        }
        joined.push(argument);
    }
    joined
}

fn word(word: &'static str) -> Argument {
    let name = word.to_ascii_lowercase();
    match word {
        _ if name != word || SIGNS.contains(&word) => {
            Argument { token: Some(word), ..Argument::new(name, Kind::Token) }
        }
        _ if KEYS.contains(&word) => Argument::new(name, Kind::Key),
        _ => Argument::new(name, Kind::Text),
    }
}

fn one_of(choices: Vec<Vec<Argument>>) -> Argument {
    group(choices.into_iter().map(|sequence| group(sequence, Kind::Block)).collect(), Kind::OneOf)
}

/// One part needs no group.
fn group(parts: Vec<Argument>, kind: fn(Vec<Argument>) -> Kind) -> Argument {
    match <[_; 1]>::try_from(parts) {
        Ok([only]) => only,
        Err(parts) => {
            Argument::new(parts.iter().map(|it| &it.name[..]).collect::<Vec<_>>().join("-"), kind(parts))
        }
    }
}

impl Argument {
    fn new(name: String, kind: Kind) -> Self {
        Self { name, kind, token: None, is_optional: false, repeats: false, repeats_token: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(arguments: &[Argument], between: &str) -> String {
        let show = |argument: &Argument| {
            let body = match &argument.kind {
                Kind::Key => format!("@{}", argument.name),
                Kind::Text => argument.name.clone(),
                Kind::Token => String::new(),
                Kind::OneOf(parts) => format!("({})", shown(parts, "|")),
                Kind::Block(parts) => format!("({})", shown(parts, " ")),
            };
            let marks = [(argument.is_optional, "?"), (argument.repeats, "+"), (argument.repeats_token, "+")];
            let marks: String = marks.into_iter().filter_map(|(holds, mark)| holds.then_some(mark)).collect();
            format!("{}{body}{marks}", argument.token.map(|token| format!("{token}:")).unwrap_or_default())
        };
        arguments.iter().map(show).collect::<Vec<_>>().join(between)
    }

    #[test]
    fn a_line_has_tokens_choices_and_repetitions() {
        for (line, expected) in [
            ("", ""),
            ("key value [NX | IFEQ old] [GET]", "@key value (NX:|IFEQ:old)? GET:?"),
            ("key value [key value ...]", "(@key value)+"),
            ("[key [key ...]] [arg ...]", "@key?+ arg?+"),
            ("[WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN]", "WEIGHTS:weight?+ AGGREGATE:(SUM:|MIN:)?"),
            ("[LIMIT offset count] <FROM a | TO b>", "(LIMIT:offset count)? (FROM:a|TO:b)"),
            ("[GET pattern ...]", "GET:pattern?++"),
        ] {
            assert_eq!(shown(&parse(line), " "), expected, "{line}");
        }
    }

    #[test]
    fn every_word_in_capitals_of_every_command_is_a_token() {
        for command in crate::table::offered_with_subcommands() {
            let parsed = shown(&parse(command.syntax), " ");
            for word in command.syntax.split([' ', '[', ']', '<', '>', '|']) {
                let is_token = word.starts_with(|letter: char| letter.is_ascii_uppercase());
                assert!(!is_token || parsed.contains(&format!("{word}:")), "{}: {parsed}", command.name);
            }
        }
    }
}
