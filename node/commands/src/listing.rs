//! `KEYS`, `SCAN` and `DBSIZE` as programs. Only a single-slot database has one leader that holds all its keys.

use crate::{
    ProgramError, Workspace,
    glob::Glob,
    is, limits,
    number::{cursor, scan_count},
    undeclared::Page,
};
use bytes::Bytes;
use shoal_proto::types::{Keyspace, Output, ValueType};

/// The keys that one step looks at, at least and at most.
const STEP: (usize, usize) = (10, 4_096);

type Result<T = Output> = std::result::Result<T, ProgramError>;

/// `KEYS pattern`
pub(crate) fn keys(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (glob, mut names) = (glob(&arguments[1])?, Vec::new());
    walk(workspace, |name| names.extend(glob.is_match(name).then(|| Bytes::copy_from_slice(name))))?;
    names.sort_unstable();
    Ok(Output::Array(names.into_iter().map(Output::Bulk).collect()))
}

/// `DBSIZE`
pub(crate) fn count(workspace: &mut Workspace<'_>, _: &[Bytes]) -> Result {
    let (slot, now) = (workspace.whole_slot()?, workspace.now());
    let Some(stored) = slot.size() else {
        let mut count = 0;
        return walk(workspace, |_| count += 1).map(|()| Output::Integer(count));
    };
    let changed = workspace.all_cells().filter(|(.., cell)| cell.is_changed);
    let growth = changed.map(|(_, named, cell)| {
        i64::from(cell.item.is_some()) - i64::from(slot.read(&named.key, now).item.is_some())
    });
    Ok(Output::Integer(stored as i64 + growth.sum::<i64>()))
}

/// `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`
pub(crate) fn scan(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (from, mut pattern, mut count, mut wanted) = (cursor(&arguments[1])?, None, 0, None);
    for option in arguments[2..].chunks(2) {
        match option {
            [name, value] if is(name, "MATCH") => pattern = Some(glob(value)?),
            [name, value] if is(name, "COUNT") => count = scan_count(value)? as usize,
            [name, value] if is(name, "TYPE") => wanted = Some(value),
            _ => return Err(ProgramError::Syntax),
        }
    }
    let (page, next) = step(workspace, from, count.clamp(STEP.0, STEP.1))?;
    let is_wanted = |value_type: &ValueType| wanted.is_none_or(|name| is(name, value_type.name()));
    let names = page.iter().filter(|(_, it)| is_wanted(it)).map(|(key, _)| Keyspace::name_of(key.as_bytes()));
    let names = names.filter(|name| pattern.as_ref().is_none_or(|it| it.is_match(name)));
    let names = names.map(|name| Output::Bulk(Bytes::copy_from_slice(name))).collect();
    Ok(Output::Array(vec![Output::Bulk(next.to_string().into()), Output::Array(names)]))
}

fn glob(pattern: &[u8]) -> Result<Glob> {
    match pattern.len() {
        ..=limits::SCAN_PATTERN_BYTES => Ok(Glob::new(pattern)),
        _ => Err(ProgramError::NotWithin("the length of the pattern", 0..=limits::SCAN_PATTERN_BYTES as u64)),
    }
}

fn walk(workspace: &mut Workspace<'_>, mut visit: impl FnMut(&[u8])) -> Result<()> {
    let mut from = 0;
    loop {
        let (page, next) = step(workspace, from, STEP.1)?;
        page.iter().for_each(|(key, _)| visit(Keyspace::name_of(key.as_bytes())));
        if next == 0 {
            return Ok(());
        }
        from = next;
    }
}

/// A page of the leader's copy, as the program has changed it. The keys that the program has created come last.
fn step(workspace: &mut Workspace<'_>, from: u64, count: usize) -> Result<Page> {
    let (slot, now) = (workspace.whole_slot()?, workspace.now());
    let (stored, next) = slot.list(from, count, now)?;
    workspace
        .charge(stored.iter().map(|(key, _)| limits::ELEMENT_WORK_BYTES + key.as_bytes().len()).sum())?;
    let present = stored.into_iter().filter_map(|(key, value_type)| {
        match workspace.known(Keyspace::name_of(key.as_bytes())) {
            Some(cell) => Some((key, cell.item.as_ref()?.value.value_type())),
            None => Some((key, value_type)),
        }
    });
    let mut page = Vec::from_iter(present);
    if next == 0 {
        let created = workspace.all_cells().filter_map(|(_, named, cell)| {
            let value_type = cell.item.as_ref()?.value.value_type();
            slot.read(&named.key, now).item.is_none().then(|| (named.key.clone(), value_type))
        });
        page.extend(created);
    }
    page.retain(|(key, _)| workspace.restriction.as_ref().is_none_or(|it| it.may_read(key)));
    Ok((page, next))
}
