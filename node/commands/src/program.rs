//! Runs programs, and answers the coordinator's questions about them. A program is one command with its keys.

use crate::{
    Cell, Item, ProgramError, TOO_MUCH, Workspace, acl, event, limits,
    rehearsal::Rehearsal,
    table::{self, Command, Handler, Route, flags::*},
    transaction,
    undeclared::{Search, Slot},
};
use bytes::Bytes;
use shoal_proto::types::{Databases, Key, NamedKey, Output, Program, Tag, UnixMillis, Value};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Deref,
    sync::{Arc, OnceLock},
};

/// The row of a command that a leader can run.
fn find(arguments: &[Bytes]) -> Option<&'static Command> {
    table::find(arguments).filter(|command| command.code.is_some() && !command.has(SCRIPT_CODE))
}

/// A program with the row of its command. A leader looks the name up once, and then asks this.
#[derive(Debug, Clone)]
pub struct Call {
    program: Arc<Program>,
    command: Option<&'static Command>,
    search: Option<Arc<Search>>,
    familiar_bytes: usize,
}

impl Call {
    /// Looks up the command of `program`.
    #[must_use]
    pub fn new(program: Arc<Program>) -> Self {
        Self { command: find(&program.arguments), program, search: None, familiar_bytes: 0 }
    }

    /// Makes this a call of `command` on `key` while `work` runs. It reuses the memory of the last one, and keeps no argument.
    pub fn reused<T>(
        &mut self,
        command: &'static Command,
        key: impl Into<NamedKey>,
        rest: impl Iterator<Item = Bytes>,
        work: impl FnOnce(&Self) -> T,
    ) -> T {
        self.command = Some(command);
        let Program { keys, arguments } = Arc::make_mut(&mut self.program);
        keys.push(key.into());
        arguments.extend([command.name.into(), keys[0].name.clone()].into_iter().chain(rest));
        let result = work(self);
        let Program { keys, arguments } = Arc::make_mut(&mut self.program);
        keys.clear();
        arguments.clear();
        result
    }

    /// Its program, for a caller that outlives it.
    #[must_use]
    pub fn shared(&self) -> Arc<Program> {
        self.program.clone()
    }

    /// Runs the program. An error is an output, too, and has changed nothing.
    pub fn run(&self, workspace: &mut Workspace<'_>) -> Output {
        let Some(search) = &self.search else { return self.output(workspace) };
        if let Some(output) = search.rehearsal.get().and_then(|it| it.as_ref()?.replay(workspace)) {
            return output;
        }
        workspace.begin_search(search);
        let output = self.output(workspace);
        // A run that was cut short is repeated in the same round.
        let is_whole = !(workspace.must_be_brief && workspace.ends_round());
        if let Some(findings) = workspace.findings.as_ref().filter(|it| is_whole && it.is_void()) {
            search.missed.get_or_init(|| (findings.named(), workspace.now()));
        }
        output
    }

    fn output(&self, workspace: &mut Workspace<'_>) -> Output {
        let command = self.command.ok_or(ProgramError::UnknownCommand);
        command.and_then(|command| run(command, workspace, &self.arguments)).unwrap_or_else(Output::from)
    }

    /// Whether it may use keys that it has not declared.
    #[must_use]
    #[inline]
    pub fn finds_keys(&self) -> bool {
        calls(self.command, self).any(|(command, arguments)| finds_keys(command, arguments))
    }

    /// Whether it has another way to run, and would hold up a round for too long or omit keys that its leader has no room for.
    #[must_use]
    #[inline]
    pub fn outgrows_round(&self) -> bool {
        let (Some(search), Some(command)) = (&self.search, self.command) else { return false };
        (command.has(WALKS) && search.slot.size() > Some(limits::ROUND_LISTED_KEYS))
            || (matches!(command.route, Route::Node(Handler::Keys | Handler::Scan))
                && search.slot.lacks_keys())
    }

    /// The undeclared keys that its leader has added. They follow a repeat of its first key.
    pub fn found_keys(&self) -> impl Iterator<Item = &Key> {
        let keys = if self.search.is_some() { &self.keys[..] } else { &[] };
        keys.iter().skip(1).skip_while(|named| **named != keys[0]).skip(1).map(|named| &named.key)
    }

    /// Each of its scripts, and the name of each other command that finds keys.
    pub fn codes(&self) -> impl Iterator<Item = &Bytes> {
        let finders = calls(self.command, self).filter(|(command, arguments)| finds_keys(command, arguments));
        finders.filter_map(|(command, arguments)| {
            acl::unrestricted(arguments).get(usize::from(command.has(SCRIPTING)))
        })
    }

    /// Notes that its leader has run so many bytes of its [codes](Self::codes) before. They do not keep it from being small.
    pub fn set_familiar(&mut self, bytes: usize) {
        self.familiar_bytes = bytes;
    }

    /// Lets it find keys in `slot` during one round, in which it may be the first. Adds the keys that its last round has lacked,
    /// and returns whether there are any.
    pub fn search_in(&mut self, slot: Arc<dyn Slot>, seed: u64, is_first: bool) -> bool {
        let last = self.search.take();
        let missed = last.as_ref().and_then(|last| last.missed.get()).filter(|(keys, _)| !keys.is_empty());
        let had_missed = last.as_ref().is_some_and(|last| last.has_missed);
        let time = last.as_ref().and_then(|last| last.time);
        let time = time.or(missed.filter(|_| had_missed).map(|(_, time)| *time));
        if let Some((keys, _)) = missed {
            Arc::make_mut(&mut self.program).widen(keys.iter().cloned());
        }
        let has_missed = had_missed || missed.is_some();
        self.search = Some(Arc::new(Search {
            slot,
            seed,
            time,
            has_missed,
            is_first,
            missed: OnceLock::new(),
            rehearsal: OnceLock::new(),
        }));
        missed.is_some()
    }

    /// Runs it on the leader's copy and on what earlier rehearsals have `changed`, and adds the keys that it finds. Returns whether
    /// it has run to its end, which a long one does not. [`Call::run`] takes this result if it meets the same values.
    pub fn rehearse(
        &mut self,
        slot: &dyn Slot,
        changed: &mut BTreeMap<Key, Cell>,
        now: UnixMillis,
        databases: Databases,
    ) -> bool {
        if !self.is_small() {
            return false;
        }
        let mut before = Vec::with_capacity(self.program.keys.len());
        let mut workspace = Workspace::new(&self.program.keys, now, Tag::FIRST, |named| {
            let cell = changed.get(&named.key).cloned().unwrap_or_else(|| slot.read(&named.key, now));
            before.push(cell.item.clone());
            cell
        });
        (workspace.must_be_brief, workspace.databases) = (true, databases);
        self.search.iter().for_each(|search| workspace.begin_search(search));
        workspace.findings.get_or_insert_default().earlier = std::mem::take(changed);
        let output = self.output(&mut workspace);
        let findings = workspace.findings.get_or_insert_default();
        *changed = std::mem::take(&mut findings.earlier);
        let stands = findings.lacks_only_keys() && !workspace.ends_round();
        for (_, named, cell) in workspace.all_cells().filter(|(.., cell)| cell.is_changed) {
            changed.insert(named.key.clone(), Cell { is_changed: false, ..cell.clone() });
        }
        if let Some(search) = self.search.as_ref().filter(|_| stands) {
            search.rehearsal.get_or_init(|| Some(Rehearsal::new(&mut workspace, before, output)));
        }
        let (is_whole, findings) = (!workspace.ends_round(), workspace.findings.take());
        drop(workspace);
        if let Some(findings) = findings.filter(|it| it.is_void() && !it.keys.is_empty()) {
            Arc::make_mut(&mut self.program).widen(findings.named());
        }
        is_whole
    }

    /// Whether it may compute for milliseconds.
    #[must_use]
    pub fn is_slow(&self) -> bool {
        is_slow_as(self.command, self)
    }

    /// Whether it is a known command whose arguments alone cause little work.
    #[must_use]
    pub fn is_small(&self) -> bool {
        self.command.is_some()
            && self.arguments.len() <= limits::QUICK_ARGUMENTS
            && self.bytes() <= limits::QUICK_PAYLOAD_BYTES + self.familiar_bytes
    }

    /// Whether it waits for an element if it finds none.
    #[must_use]
    pub fn is_blocking(&self) -> bool {
        self.command.is_some_and(|command| command.has(BLOCKING))
    }

    /// Whether its command changes no key, whatever it finds.
    #[must_use]
    pub fn only_reads(&self) -> bool {
        self.command.is_some_and(|command| command.has(READ_ONLY))
    }

    /// The keys that its commands delete by name. Those of scripts are unknown.
    pub fn deleted_keys(&self) -> impl Iterator<Item = &Key> {
        calls(self.command, self)
            .filter(|(command, _)| command.event.is_deletion())
            .flat_map(|(_, arguments)| self.keys.iter().filter(|named| arguments[1..].contains(&named.name)))
            .map(|named| &named.key)
    }
}

impl Default for Call {
    fn default() -> Self {
        Self::new(Arc::new(Program { keys: Vec::new(), arguments: Vec::new() }))
    }
}

impl Deref for Call {
    type Target = Program;

    fn deref(&self) -> &Program {
        &self.program
    }
}

/// Runs one command.
///
/// # Errors
/// That of the command, which has then changed nothing.
pub fn call(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    run(find(arguments).ok_or(ProgramError::UnknownCommand)?, workspace, arguments)
}

/// The same, for a caller that has the row.
pub(crate) fn run(
    command: &Command,
    workspace: &mut Workspace<'_>,
    arguments: &[Bytes],
) -> Result<Output, ProgramError> {
    let code = command.code.ok_or(ProgramError::UnknownCommand)?;
    if !command.takes(arguments.len()) {
        return Err(ProgramError::Arity(command.name));
    }
    if let Some(restriction) = workspace.restriction.as_ref().filter(|_| !command.has(NO_SCRIPT)) {
        restriction.check_call(command, arguments)?;
    }
    workspace.demand.begin(command);
    let result = match command.has(NO_SCRIPT) {
        true => workspace.all_or_nothing(|workspace| code(workspace, arguments)),
        // A snapshot would share the value, so that each `APPEND` of a transaction would copy it.
        false => code(workspace, arguments),
    };
    workspace.demand.end(command);
    if workspace.raises_events {
        let changes = std::mem::take(&mut workspace.changes);
        if result.is_ok() {
            event::raise(workspace, command, arguments, changes);
        }
    }
    result
}

/// Runs a program that only reads, on the values that plain reads have found under its keys. `seed` decides what it draws.
#[must_use]
pub fn inspect(
    program: &Program,
    values: impl IntoIterator<Item = Option<Value>>,
    now: UnixMillis,
    seed: u64,
) -> Output {
    let items = values.into_iter().map(|value| Some(Item { value: value?, expires_at: None }));
    inspect_items(program, items, now, seed)
}

/// The same for values with their expiries.
#[must_use]
#[inline]
pub fn inspect_items(
    program: &Program,
    items: impl IntoIterator<Item = Option<Item>>,
    now: UnixMillis,
    seed: u64,
) -> Output {
    query(program, items, now, seed, None).0
}

/// The same for a thread that others wait for. `None` if the program would copy or scan more bytes than `work`.
#[doc(hidden)]
#[must_use]
#[inline]
pub fn inspect_within(
    program: &Program,
    items: impl IntoIterator<Item = Option<Item>>,
    now: UnixMillis,
    seed: u64,
    work: usize,
) -> Option<Output> {
    let (output, done) = query(program, items, now, seed, Some(work));
    (done <= work).then_some(output)
}

/// The output of a program that only reads, and the work that it has done. It may stop early once that exceeds `brief_work`.
#[inline]
fn query(
    program: &Program,
    items: impl IntoIterator<Item = Option<Item>>,
    now: UnixMillis,
    seed: u64,
    brief_work: Option<usize>,
) -> (Output, usize) {
    let mut items = items.into_iter();
    let cell = |_: &_| Cell { item: items.next().flatten(), ..Cell::default() };
    let mut workspace = Workspace::new(&program.keys, now, Tag::from_bits(seed).unwrap_or(Tag::FIRST), cell);
    workspace.output_bytes = limits::RESP_ANSWER_BYTES;
    if let Some(work) = brief_work {
        (workspace.must_be_brief, workspace.brief_work) = (true, work);
    }
    let is_known = |row: &&Command| row.route == Route::Read || !row.has(SCRIPT_CODE);
    let output = match table::find(&program.arguments).filter(is_known) {
        Some(row) => run(row, &mut workspace, &program.arguments).unwrap_or_else(Output::from),
        None => ProgramError::UnknownCommand.into(),
    };
    let fits = output.bytes() <= limits::RESP_ANSWER_BYTES;
    (if fits { output } else { ProgramError::Invalid(TOO_MUCH).into() }, workspace.work)
}

/// Runs a command, and drops its changes. Its first key holds `item`, and the others nothing.
///
/// # Errors
/// That of the command.
pub fn evaluate(
    command: &Command,
    program: &Program,
    mut item: Option<Item>,
    now: UnixMillis,
) -> Result<Output, ProgramError> {
    let cell = |_: &NamedKey| Cell { item: item.take(), ..Cell::default() };
    run(command, &mut Workspace::new(&program.keys, now, Tag::FIRST, cell), &program.arguments)
}

/// The error that a command finds in its arguments before it reads a key.
#[must_use]
pub fn argument_error(command: &Command, arguments: &[Bytes], now: UnixMillis) -> Option<ProgramError> {
    let mut keyless = Workspace::new(&[], now, Tag::FIRST, |_| Cell::default());
    let error = command.runs_in_programs().then(|| run(command, &mut keyless, arguments).err())?;
    error.filter(|error| *error != ProgramError::UndeclaredKey)
}

/// Whether `command` may use keys that its arguments do not declare.
#[must_use]
#[inline]
pub fn finds_keys(command: &Command, arguments: &[Bytes]) -> bool {
    command.has(SCRIPTING | LISTS)
        || (command.has(PATTERNS) && arguments.iter().skip(2).any(|argument| argument.contains(&b'*')))
}

fn is_read(command: &Command) -> bool {
    command.runs_in_programs() && !command.may_write()
}

/// Whether `program` is a command that only reads.
#[must_use]
pub fn is_query(program: &Program) -> bool {
    find(&program.arguments).is_some_and(is_read)
}

/// Whether `program` changes no key, whatever it finds. Any number of attempts at it may run.
#[must_use]
pub fn is_read_only(program: &Program) -> bool {
    let only_reads =
        |arguments| find(acl::unrestricted(arguments)).is_some_and(|it| it.has(READ_ONLY) || is_read(it));
    match transaction::is_exec(&program.arguments) {
        true => transaction::nested(&program.arguments).all(only_reads),
        false => program.is_read() || only_reads(&program.arguments),
    }
}

/// Whether `program` takes keys of several slots.
#[must_use]
pub fn crosses_slots(program: &Program) -> bool {
    find(&program.arguments).is_some_and(|command| command.has(CROSSES_SLOTS))
}

/// The keys that a command on several slots may change.
#[must_use]
pub fn changed_keys(program: &Program) -> BTreeSet<&Key> {
    let command = find(&program.arguments);
    let writes = |place: &usize| command.is_some_and(|command| command.declared_use(*place).writes());
    (0..program.keys.len()).filter(writes).map(|place| &program.keys[place].key).collect()
}

/// Whether `program` may compute for milliseconds.
#[must_use]
pub fn is_slow(program: &Program) -> bool {
    is_slow_as(find(&program.arguments), program)
}

/// The same, for a caller that has the row.
#[must_use]
pub fn is_slow_as(command: Option<&'static Command>, program: &Program) -> bool {
    let is_large = || program.bytes() > limits::QUICK_PAYLOAD_BYTES;
    program.arguments.len() > limits::QUICK_ARGUMENTS
        || calls(command, program).any(|(command, arguments)| {
            command.has(COMPUTES) || (command.has(DECODES) && is_large()) || finds_keys(command, arguments)
        })
}

/// Whether a client may cache what `program` returns: it runs a read or a script.
#[must_use]
pub fn may_read(program: &Program) -> bool {
    calls(find(&program.arguments), program).any(|(command, _)| is_read(command) || command.has(SCRIPTING))
}

/// The command of `program` and those within it, with their arguments.
fn calls<'a>(
    command: Option<&'static Command>,
    program: &'a Program,
) -> impl Iterator<Item = (&'static Command, &'a [Bytes])> {
    let nested =
        transaction::nested(&program.arguments).filter_map(|arguments| Some((find(arguments)?, arguments)));
    command.map(|command| (command, &program.arguments[..])).into_iter().chain(nested)
}
