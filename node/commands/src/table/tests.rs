use super::{flags::*, keys::KeyUse, *};
use std::collections::{BTreeMap, BTreeSet};

fn every_row() -> impl Iterator<Item = &'static Command> {
    all().flat_map(|row| std::iter::once(row).chain(row.subcommands))
}

#[test]
fn every_name_has_one_row_and_is_found_in_any_case() {
    let mut names = BTreeSet::new();
    for row in every_row() {
        assert!(names.insert(row.name), "{} has two rows", row.name);
        assert_eq!(row.name, row.name.to_ascii_uppercase());
        for name in [row.name.to_owned(), row.name.to_ascii_lowercase()] {
            let words: Vec<Bytes> = name.split('|').map(|word| word.to_owned().into()).collect();
            assert_eq!(find(&words).map(|found| found.name), Some(row.name));
        }
    }
    for name in [
        "",
        "G",
        "GETT",
        "GET\0",
        "\0",
        "\0GET",
        "\u{3}GET",
        "INCRBYFLOAX",
        "CLIENT|ID",
        "INCRBYFLOATINCRBYFLOAT",
    ] {
        assert!(get(name.as_bytes()).is_none(), "{name:?}");
    }
}

#[test]
fn every_offered_row_is_complete() {
    for row in offered_with_subcommands() {
        let name = row.name;
        assert!(!row.summary.is_empty(), "{name} lacks its help");
        let runs_code = matches!(row.route, Route::Atomic | Route::Query | Route::Read | Route::Keyless);
        assert!(!runs_code || row.code.is_some(), "{name} lacks its code");
        let has_help = row.select(b"HELP").route == Route::Help;
        assert!(row.subcommands.is_empty() || has_help, "{name} lacks the subcommand HELP");
        if row.keys.is_none() || row.has(SCRIPTING | TRANSACTION | PUBSUB) {
            continue;
        }
        assert_ne!(row.has(WRITE), row.has(READ_ONLY), "{name} reads or writes");
        let has_type =
            row.has(KEYSPACE | STRING | BITMAP | HYPERLOGLOG | HASH | LIST | SET | SORTED_SET | GEO | STREAM);
        assert!(has_type || !row.subcommand.is_empty(), "{name} lacks the category of its type");
        let writes = [0, 1].into_iter().any(|place| row.declared_use(place).writes());
        assert_eq!(writes, row.has(WRITE), "{name} uses its keys against its flags");
    }
}

#[test]
fn internal_commands_are_checked_as_offered_ones() {
    let checked: Vec<_> = all().filter_map(|row| row.checked_as).collect();
    assert!(!checked.is_empty());
    assert!(checked.into_iter().all(|name| row(name).is_offered()));
}

#[test]
fn options_decide_how_some_commands_use_their_key() {
    for (line, expected) in [
        ("SET k get", KeyUse::Overwrite),
        ("SET k v NX", KeyUse::Overwrite),
        ("SET k v get", KeyUse::Edit),
        ("SET k v IFEQ old", KeyUse::Edit),
        ("DELEX k", KeyUse::Delete),
        ("DELEX k IFNE old", KeyUse::Take),
        ("BITFIELD k GET u1 0", KeyUse::Read),
        ("BITFIELD k GET u1 0 incrby u1 0 1", KeyUse::Edit),
    ] {
        let words: Vec<Bytes> = line.split(' ').map(Bytes::from).collect();
        assert_eq!(find(&words).unwrap().key_use(0, &words), expected, "{line}");
    }
}

/// The table of `docs/reference/RESP.md` that lists all commands.
fn manual_table() -> String {
    let mut groups = BTreeMap::<_, [Vec<_>; 2]>::new();
    for row in offered() {
        use Handler::{Copy, Eval, EvalSha, FCall, Move};
        let route = row.select(b"CREATE").route;
        let is_atomic = matches!(route, Route::Atomic | Route::Node(Copy | Eval | EvalSha | FCall | Move));
        groups.entry(row.group_name()).or_default()[usize::from(is_atomic)].push(format!("`{}`", row.name));
    }
    let line = |(group, [plain, atomic]): (&str, [Vec<String>; 2])| {
        format!("| {group} | {} | {} |\n", plain.join(" "), atomic.join(" "))
    };
    String::from_iter(groups.into_iter().map(line))
}

fn manual() -> String {
    std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/RESP.md")).unwrap()
}

#[test]
fn the_manual_names_only_commands_that_are_offered_or_refused_as_it_says() {
    let page = manual();
    for (heading, column, is_offered) in [("\n## Commands\n", 1, true), ("\n## Refused commands\n", 2, false)]
    {
        let section = page.split_once(heading).unwrap().1.split("\n## ").next().unwrap();
        let cells = section.lines().filter_map(|line| line.split('|').nth(column));
        let names = Vec::from_iter(cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)));
        assert!(names.len() > 5, "{heading}");
        for name in names {
            assert_eq!(get(name.as_bytes()).map(Command::is_offered), Some(is_offered), "{name}");
        }
    }
}

#[test]
fn the_manual_lists_all_commands() {
    let table = manual_table();
    assert!(
        manual().contains(&format!("|---|\n{table}\n")),
        "docs/reference/RESP.md needs these rows:\n{table}"
    );
}
