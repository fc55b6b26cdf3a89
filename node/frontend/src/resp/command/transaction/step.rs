//! Chooses the commands of a transaction that run as one atomic operation.

use super::preview::{Preview, is_keyless};
use crate::{
    Command,
    resp::{
        RespFrontend,
        command::{CommandError, Prepared, has_level},
        plan::Plan,
        session::Session,
        transaction::Transaction,
        wire::request::Request,
    },
};
use shoal_commands::{
    program,
    table::{
        self, Route,
        flags::{LISTS, READ_ONLY},
    },
    transaction::{Bundle, Watched},
};
use shoal_node_coordinator::CoordinatorError;
use shoal_proto::types::{Consistency, Key, Keyspace, NamedKey, Program};
use std::sync::Arc;

const UNGUARDED: &str = "after WATCH, each command must have all or none of its keys in the watched hash slot, and those in \
                         it must fit one atomic operation: one database, at most 16,384 keys and 9 MiB, no flush, and no \
                         listing of keys or change of users or settings ahead of them";
const TOO_MANY_READS: &str = "reads in one hash slot must fit one atomic operation, at most 16,384 keys and 9 MiB; \
                              send more without MULTI";

/// What the atomic operation of a transaction covers.
#[derive(Debug, Default)]
pub(super) struct Step {
    /// For each command, whether the operation runs it. The others run afterwards.
    pub(super) covers: Vec<bool>,
    /// It checks watched keys, or has a command that is an atomic operation itself.
    is_required: bool,
    may_write: bool,
    /// Plain reads and writes of keys.
    reads: usize,
    writes: usize,
    /// By itself, a plain read would ask fewer owners than a quorum.
    has_weak_read: bool,
    /// Whether all commands and the edits of their keys are at ONE; `None` without a command on keys.
    pub(super) is_at_one: Option<bool>,
    /// A command is to reach every owner.
    pub(super) needs_all_owners: bool,
    /// One of these cannot be asked. A plain write then has to fail, where an atomic operation would not.
    lacks_owner: bool,
    /// A plain command is to tell its outcome, which an atomic operation does not.
    needs_outcome: bool,
}

/// The atomic operation of a transaction; `None` if its commands run one after another.
pub(super) fn choose(
    frontend: &RespFrontend,
    session: &mut Session,
    transaction: &Transaction,
    watched: &[Watched],
) -> Result<Option<(Program, Step)>, CommandError> {
    match bundle(frontend, Preview::new(frontend, session), transaction, watched) {
        Some((Some(program), step)) => {
            Ok((!program.keys.is_empty() && step.is_useful()).then_some((program, step)))
        }
        _ if !watched.is_empty() => Err(CommandError::Discarded(UNGUARDED)),
        Some((None, step)) if !step.may_write && step.is_useful() => {
            Err(CommandError::Discarded(TOO_MANY_READS))
        }
        _ => Ok(None),
    }
}

/// Joins the commands on one slot. Only a transaction with watched keys may have commands on other slots as well. There is no
/// program if they exceed its limits.
fn bundle(
    frontend: &RespFrontend,
    mut preview: Preview<'_>,
    transaction: &Transaction,
    watched: &[Watched],
) -> Option<(Option<Program>, Step)> {
    let slot_of = |named: &NamedKey| frontend.slot_of(named.key.as_bytes());
    let mut slot = watched.first().map(|first| slot_of(&first.named));
    let mut bundle = Bundle::default();
    let mut step = Step { is_required: slot.is_some(), ..Step::default() };
    let watches_only = |keyspace| watched.iter().all(|it| Keyspace::of(it.named.key.as_bytes()) == keyspace);
    let (mut fits, mut is_observed, mut covered_keyspace) = (true, false, None);
    for request in transaction.requests() {
        let (prepared, keyspace) = (preview.prepare(request), preview.keyspace());
        let (row, is_held_back) = (request.command(), preview.holds_back(request));
        // `TIME` tells the time of the operation. A message follows the writes that it announces.
        if is_keyless(request, &prepared) && (is_held_back || row.is_none_or(|it| it.route != Route::Keyless))
        {
            step.covers.push(false);
            continue;
        }
        let plan = if let Prepared::Plan(plan) = &prepared { Some(plan) } else { None };
        let own = plan.and_then(Plan::any_program);
        let program = own.cloned().unwrap_or_else(|| Arc::new(plain(request, plan, keyspace)));
        slot = slot.or_else(|| program.keys.first().map(slot_of));
        let foreign = program.keys.iter().filter(|named| Some(slot_of(named)) != slot).count();
        let is_covered = foreign == 0
            && (own.is_some()
                || table::find(&program.arguments).is_some_and(|it| it.runs_in_programs() && !it.has(LISTS)));
        let is_elsewhere = foreign > 0 && foreign == program.keys.len() && !watched.is_empty();
        // A script finds its keys in the database of the operation's first key.
        let is_later = matches!(prepared, Prepared::Refused(_))
            || (own.is_some_and(|it| it.keys.is_empty()) && !watches_only(keyspace));
        let observes =
            foreign == 0 && !is_covered && row.is_some_and(|it| it.has(READ_ONLY) || it.head == "CLUSTER");
        match () {
            () if is_held_back && !is_elsewhere => return None,
            () if is_later || is_elsewhere => step.covers.push(false),
            // Such as `DBSIZE`. It runs afterwards, and must not see the writes that stand behind it.
            () if observes => {
                is_observed = true;
                step.covers.push(false);
            }
            () if plan.is_some() && is_observed && !program::is_read_only(&program) => return None,
            () if plan.is_some() && *covered_keyspace.get_or_insert(keyspace) != keyspace => return None,
            () if is_covered => {
                fits = fits && bundle.push(&program).is_some();
                step.cover(frontend, plan, &program);
            }
            () => return None,
        }
    }
    Some((bundle.finish(watched).filter(|_| fits), step))
}

/// A command that is no atomic operation by itself, as a program.
fn plain(request: &Request, plan: Option<&Plan>, keyspace: Keyspace) -> Program {
    let keys = plan.iter().flat_map(|plan| plan.commands()).filter_map(Command::key);
    let named =
        |key: &Key| NamedKey { name: key.to_bytes().slice(keyspace.prefix().len()..), key: key.clone() };
    let mut arguments = request.to_vec();
    // An atomic operation waits for no other region.
    let suits = |plan: &Plan| {
        plan.terms.options.consistency != Some(Consistency::EachQuorum) || plan.commands().iter().all(is_read)
    };
    if has_level(request) && plan.is_some_and(suits) {
        arguments.drain(..2);
    }
    Program { keys: keys.map(named).collect(), arguments }
}

fn is_read(command: &Command) -> bool {
    matches!(command, Command::Get(_) | Command::Query(_))
}

impl Step {
    fn cover(&mut self, frontend: &RespFrontend, plan: Option<&Plan>, program: &Program) {
        self.covers.push(true);
        let Some(plan) = plan else { return };
        self.may_write |= !program::is_read_only(program);
        for command in plan.commands() {
            match command {
                Command::Perform(..) | Command::ListIn(..) => self.is_required = true,
                Command::Get(_) => self.reads += 1,
                Command::Query(query) => self.reads += query.keys.len(),
                _ => self.writes += 1,
            }
            let level = frontend.backend.level(command, &plan.terms.options);
            self.has_weak_read |=
                is_read(command) && matches!(level, Some(Consistency::One | Consistency::Two));
            let coordination = frontend.coordination();
            *self.is_at_one.get_or_insert(true) &=
                coordination.needs_only_leader(command, &plan.terms.options);
            if let Command::Perform(program, _) = command {
                self.needs_all_owners |= coordination.beyond_quorum(program, &plan.terms.options).is_some();
            } else if matches!(level, Some(Consistency::Three | Consistency::All)) {
                self.needs_all_owners = true;
                self.lacks_owner |= !command.key().is_some_and(|key| coordination.reaches_all_owners(key));
            }
            self.needs_outcome |= plan.terms.with_outcome;
        }
    }

    fn is_useful(&self) -> bool {
        let is_unfit = self.needs_outcome || (self.lacks_owner && self.may_write);
        self.is_required || (!is_unfit && (self.has_weak_read || self.reads + self.writes > 1))
    }

    /// Whether the commands may run one after another, now that the operation has failed. Plain writes work without a
    /// quorum, but a client that reads may rely on nothing coming between.
    pub(super) fn may_split(&self, error: &CoordinatorError) -> bool {
        use CoordinatorError::{Full, Invalid, Timeout, TooLarge, Unavailable};
        match error {
            _ if self.is_required => false,
            // Nothing can come between one read.
            TooLarge(_) if self.reads + self.writes == 1 => true,
            _ if !self.may_write => false,
            TooLarge(_) | Invalid(_) => true,
            Unavailable { maybe, .. } | Timeout { maybe, .. } | Full { maybe } => !maybe && self.reads == 0,
            _ => false,
        }
    }
}
