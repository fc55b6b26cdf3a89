//! `COMMAND` and `HELP`: the table of commands, as clients and people read it.

use super::{Context, Row, error::CommandError, find, has_level, is};
use crate::resp::wire::{request::Request, writer::Writer};
use bytes::Bytes;
use shoal_commands::{
    glob::Glob,
    table::{
        self, Category,
        flags::NO_MANDATORY_KEYS,
        keys::{KeyUse, Keys, Movable},
        syntax::{self, Argument, Kind},
    },
};

/// `COMMAND [subcommand]`
pub(super) fn command(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let (writer, names) = (&mut context.writer, request.arguments().skip(2));
    match (request.subcommand(), request.len()) {
        ("COUNT", _) => writer.integer(table::offered().len() as i64),
        ("LIST", _) => list(request, writer)?,
        ("DOCS", 2) => document_all(&table::offered(), writer),
        ("DOCS", _) => document_all(&Vec::from_iter(names.filter_map(named)), writer),
        ("GETKEYS", _) => list_keys(request.clone(), false, writer)?,
        ("GETKEYSANDFLAGS", _) => list_keys(request.clone(), true, writer)?,
        ("INFO", 3..) => {
            writer.array(names.len());
            for row in names.map(named) {
                match row {
                    Some(row) => describe(row, writer),
                    None => writer.null_array(),
                }
            }
        }
        _ => describe_all(&table::offered(), writer),
    }
    Ok(())
}

/// `HELP` of any command with subcommands.
pub(super) fn help(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let container = table::row(find(request)?.head);
    let (writer, rows) = (&mut context.writer, container.offered_subcommands());
    writer.array(1 + 2 * rows.clone().count());
    writer.simple(&format!("{} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:", container.name));
    for row in rows {
        writer.simple(format!("{} {}", row.subcommand, row.syntax).trim_end());
        writer.simple(&format!("    {}.", row.summary));
    }
    Ok(())
}

/// The offered command of a name such as `get` or `client|kill`.
fn named(name: &[u8]) -> Option<Row> {
    let words: Vec<Bytes> = name.splitn(2, |byte| *byte == b'|').map(Bytes::copy_from_slice).collect();
    table::find(&words).filter(|row| row.is_offered() && is(name, row.name))
}

fn write_name(row: Row, writer: &mut Writer<'_>) {
    writer.bulk(row.name.to_ascii_lowercase().as_bytes());
}

fn write_flags(flags: impl IntoIterator<Item = impl AsRef<str>>, writer: &mut Writer<'_>) {
    let flags = Vec::from_iter(flags);
    writer.set(flags.len());
    flags.iter().for_each(|flag| writer.simple(flag.as_ref()));
}

/// `COMMAND LIST [FILTERBY MODULE module | ACLCAT category | PATTERN pattern]`
fn list(request: &Request, writer: &mut Writer<'_>) -> Result<(), CommandError> {
    let mut rows = Vec::from_iter(table::offered_with_subcommands());
    match Vec::from_iter(request.arguments().skip(2))[..] {
        [] => {}
        [filter, ..] if !is(filter, "FILTERBY") => return Err(CommandError::Syntax),
        [_, by, _] if is(by, "MODULE") => rows.clear(),
        [_, by, name] if is(by, "ACLCAT") => {
            rows.retain(|row| Category::named(name).is_some_and(|it| it.contains(row)))
        }
        [_, by, pattern] if is(by, "PATTERN") => {
            let pattern = Glob::new(&pattern.to_ascii_lowercase());
            rows.retain(|row| pattern.is_match(row.name.to_ascii_lowercase().as_bytes()));
        }
        _ => return Err(CommandError::Syntax),
    }
    writer.array(rows.len());
    rows.into_iter().for_each(|row| write_name(row, writer));
    Ok(())
}

/// `COMMAND GETKEYS command [argument...]`. The keys behind `CL level` are those of the command that follows.
fn list_keys(mut request: Request, with_flags: bool, writer: &mut Writer<'_>) -> Result<(), CommandError> {
    request.skip(2);
    if has_level(&request) {
        request.skip(2);
    }
    let row = find(&request).map_err(|error| match error {
        CommandError::Arity(_) => {
            CommandError::NotOffered("Invalid number of arguments specified for command")
        }
        _ => CommandError::NotOffered("Invalid command specified"),
    })?;
    let arguments = request.to_vec();
    let places = Vec::from_iter(row.keys.places(&arguments));
    if places.is_empty() && !row.has(NO_MANDATORY_KEYS) {
        return Err(CommandError::NotOffered("The command has no key arguments"));
    }
    writer.array(places.len());
    for (place, at) in places.into_iter().enumerate() {
        if with_flags {
            writer.array(2);
        }
        writer.bulk(request.argument(at));
        if with_flags {
            write_flags(row.key_use(place, &arguments).flag_names(), writer);
        }
    }
    Ok(())
}

fn describe_all(rows: &[Row], writer: &mut Writer<'_>) {
    writer.array(rows.len());
    rows.iter().for_each(|row| describe(row, writer));
}

/// All ten elements that Redis has had since version 7: libraries read them by position. There are no tips about spreading a
/// command over several nodes, since any node takes it whole.
fn describe(row: Row, writer: &mut Writer<'_>) {
    writer.array(10);
    write_name(row, writer);
    writer.integer(row.arity.into());
    write_flags(row.flag_names(), writer);
    [row.keys.first, row.keys.last, row.keys.step].into_iter().for_each(|number| writer.integer(number));
    write_flags(row.categories().map(|category| format!("@{}", category.name())), writer);
    writer.array(0);
    let specifications = KeySpecification::all_of(row);
    writer.array(specifications.len());
    specifications.iter().for_each(|specification| specification.write(row, writer));
    describe_all(&Vec::from_iter(row.offered_subcommands()), writer);
}

/// Keys that a command uses alike, as Redis describes them.
struct KeySpecification {
    key_use: KeyUse,
    /// The search begins at this argument.
    from: i64,
    /// The keys follow this word.
    keyword: Option<&'static str>,
    /// The last key counts from the first, or from the end if it is negative. `None` if the first argument counts the keys.
    last: Option<i64>,
    step: i64,
    /// Only the first of so many equal parts of the arguments has keys; 0 if all have.
    parts: i64,
}

impl KeySpecification {
    fn all_of(row: Row) -> Vec<Self> {
        let (Keys { first, last, step, movable }, [own, others]) =
            (row.keys, [0, 1].map(|at| row.declared_use(at)));
        let range = |key_use, from, last: i64| Self {
            key_use,
            from,
            keyword: None,
            last: Some(if last < 0 { last } else { last - from }),
            step,
            parts: 0,
        };
        let counted = |at: usize, step| Self {
            key_use: others,
            from: at as i64,
            keyword: None,
            last: None,
            step,
            parts: 0,
        };
        let mut all = match () {
            () if step == 0 => Vec::new(),
            () if own == others || first == last => vec![range(own, first, last)],
            () => vec![range(own, first, first), range(others, first + 1, last)],
        };
        match movable {
            None => {}
            Some(Movable::CountedAt(at)) => all.push(counted(at, 1)),
            Some(Movable::PairsCountedAt(at)) => all.push(counted(at, 2)),
            Some(Movable::StoredFrom(at, words)) => {
                all.extend(words.iter().map(|word| Self {
                    keyword: Some(word),
                    last: Some(0),
                    ..counted(at, 1)
                }));
            }
            Some(Movable::StreamsFrom(at)) => {
                all.push(Self { keyword: Some("STREAMS"), last: Some(-1), parts: 2, ..counted(at, 1) });
            }
        }
        all
    }

    fn write(&self, row: Row, writer: &mut Writer<'_>) {
        let search = |writer: &mut Writer<'_>,
                      [name, kind]: [&str; 2],
                      keyword: Option<&str>,
                      numbers: &[(&str, i64)]| {
            writer.bulk(name.as_bytes());
            writer.map(2);
            ["type", kind, "spec"].iter().for_each(|text| writer.bulk(text.as_bytes()));
            writer.map(usize::from(keyword.is_some()) + numbers.len());
            keyword.iter().flat_map(|word| ["keyword", word]).for_each(|text| writer.bulk(text.as_bytes()));
            for (field, number) in numbers {
                writer.bulk(field.as_bytes());
                writer.integer(*number);
            }
        };
        writer.map(3);
        writer.bulk(b"flags");
        write_flags(
            self.key_use.flag_names().iter().chain(row.has_variable_use().then_some(&"variable_flags")),
            writer,
        );
        match self.keyword {
            Some(_) => search(writer, ["begin_search", "keyword"], self.keyword, &[("startfrom", self.from)]),
            None => search(writer, ["begin_search", "index"], None, &[("index", self.from)]),
        }
        let step = ("keystep", self.step);
        match self.last {
            Some(last) => search(
                writer,
                ["find_keys", "range"],
                None,
                &[("lastkey", last), step, ("limit", self.parts)],
            ),
            None => search(writer, ["find_keys", "keynum"], None, &[("keynumidx", 0), ("firstkey", 1), step]),
        }
    }
}

/// The help of `redis-cli`, and its hints while one types.
fn document_all(rows: &[Row], writer: &mut Writer<'_>) {
    writer.map(rows.len());
    for row in rows {
        write_name(row, writer);
        writer.map(3);
        ["summary", row.summary, "group", row.group_name()]
            .iter()
            .for_each(|text| writer.bulk(text.as_bytes()));
        if row.subcommands.is_empty() {
            writer.bulk(b"arguments");
            document_arguments(&syntax::parse(row.syntax), writer);
        } else {
            writer.bulk(b"subcommands");
            document_all(&Vec::from_iter(row.offered_subcommands()), writer);
        }
    }
}

fn document_arguments(arguments: &[Argument], writer: &mut Writer<'_>) {
    writer.array(arguments.len());
    for argument in arguments {
        let (kind, parts) = match &argument.kind {
            Kind::Key => ("key", None),
            Kind::Text => ("string", None),
            Kind::Token => ("pure-token", None),
            Kind::OneOf(parts) => ("oneof", Some(parts)),
            Kind::Block(parts) => ("block", Some(parts)),
        };
        let texts = [("name", Some(&argument.name[..])), ("type", Some(kind)), ("token", argument.token)];
        let texts: Vec<_> = texts.into_iter().filter_map(|(field, text)| Some([field, text?])).collect();
        let flags = [
            ("optional", argument.is_optional),
            ("multiple", argument.repeats),
            ("multiple_token", argument.repeats_token),
        ];
        let flags: Vec<_> = flags.into_iter().filter_map(|(flag, holds)| holds.then_some(flag)).collect();
        writer.map(texts.len() + usize::from(!flags.is_empty()) + usize::from(parts.is_some()));
        texts.iter().flatten().for_each(|text| writer.bulk(text.as_bytes()));
        if !flags.is_empty() {
            writer.bulk(b"flags");
            writer.array(flags.len());
            flags.iter().for_each(|flag| writer.simple(flag));
        }
        if let Some(parts) = parts {
            writer.bulk(b"arguments");
            document_arguments(parts, writer);
        }
    }
}
