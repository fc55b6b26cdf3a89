//! Pure: runs the operations of a round one after another, and says what owners have to accept.

use super::{
    evidence::{Base, Evidence, UNKNOWN},
    memory_check::Room,
    patches::Patches,
    unpublished::Effects,
};
use shoal_commands::{
    Cell, Item, TimeLimit, Workspace,
    effect::Subscribers,
    program::{self, Call},
};
use shoal_node_base::{limits, mutant};
use shoal_node_replica::{COMMITTED_KEY, ReceiptRoom};
use shoal_proto::types::{
    Databases, Decision, EditBallot, Entry, Key, NamedKey, OperationNumber, Output, Patch, Program, Receipt,
    Setback, Tag, UnixMillis, Value, Version,
};
use smallvec::{SmallVec, smallvec};
use std::{collections::BTreeSet, mem, sync::Arc};

/// One attempt at an atomic operation.
#[derive(Debug, Clone)]
pub(crate) struct Operation {
    pub(crate) program: Call,
    pub(crate) number: OperationNumber,
}

/// The state of the leader and its links, read after the promises.
#[derive(Default)]
pub(super) struct Circumstances {
    pub(super) now: UnixMillis,
    pub(super) time_limit: Option<Arc<dyn TimeLimit>>,
    /// The operations run on the driver's thread. The round ends before a slow one that takes long, or comes after the time limit.
    pub(super) must_be_brief: bool,
    pub(super) raises_events: bool,
    pub(super) subscribers: Option<Arc<dyn Subscribers>>,
    pub(super) databases: Databases,
    pub(super) room: Option<Room>,
    /// The newest change in the vnode of which the leader has dropped every trace.
    pub(super) dropped: Option<Tag>,
}

/// The bytes that a value takes in a message of the round. A long collection travels as a reference.
fn sent_bytes(value: &Value) -> usize {
    if value.is_oversized() || value.long().is_some() { 0 } else { value.size() }
}

/// The answers to the operations of a round, in order.
pub(super) type Decisions = SmallVec<[Decision; 1]>;

/// What a round has made of its operations.
#[derive(Debug, Default)]
pub(super) struct Proposal {
    /// Plain writes that a quorum must hold before anything is built on them.
    pub(super) bases: Vec<(Key, Entry)>,
    pub(super) edits: Vec<(Key, Entry)>,
    /// The plain values on which some of them build.
    pub(super) first_edits: Vec<(Key, Version)>,
    /// Some of the edits once more, as patches.
    pub(super) patches: Vec<Patch>,
    pub(super) receipts: Vec<Arc<Receipt>>,
    /// Receipts up to this ballot may be missing from them.
    pub(super) horizon: Option<Tag>,
    /// An operation on several keys has changed one. Owners have to stage the edits, so that all take effect or none.
    pub(super) is_transaction: bool,
    /// An answer rests on a missing key that [may be elsewhere](Evidence::may_be_elsewhere).
    pub(super) lacks_owners: bool,
    /// Owners may be full, and its bases and edits only decide what some of them hold already, or less.
    pub(super) only_decides: bool,
    /// The answers once a quorum has accepted the edits: of the first operation, and of those that fit the round with it. There
    /// is none if the first was not brief, or has lacked keys.
    pub(super) decisions: Decisions,
    /// What the leader then publishes.
    pub(super) effects: Effects,
    /// The operations whose answers come from receipts of this leader's earlier rounds.
    pub(super) recalled: Vec<u128>,
}

/// A round in the making.
struct Draft<'a> {
    evidence: &'a Evidence,
    circumstances: Circumstances,
    flush_of: &'a dyn Fn(&Key) -> Option<Tag>,
    /// Parallel to the round's keys; `None` until an operation has used the key.
    keys: SmallVec<[Option<(Base, Cell)>; 1]>,
    /// At least the bytes of all entries and outputs so far.
    bytes: usize,
    receipts: Vec<Arc<Receipt>>,
    is_closed: bool,
    is_transaction: bool,
    lacks_owners: bool,
    has_changed: bool,
    effects: Effects,
    recalled: Vec<u128>,
}

/// The operation does not fit into the round.
struct Misfit;

/// Runs `operations`. `flush_of` tells the last flush that covers a key.
pub(super) fn propose<'a>(
    evidence: &Evidence,
    operations: impl IntoIterator<Item = &'a Operation, IntoIter: Clone>,
    mut circumstances: Circumstances,
    flush_of: impl Fn(&Key) -> Option<Tag>,
) -> Proposal {
    if let Some(room) = &mut circumstances.room {
        room.are_owners_full = evidence.lacks_room();
    }
    let operations = operations.into_iter();
    let keys = smallvec![None; evidence.keys.len()];
    let mut draft = Draft {
        evidence,
        circumstances,
        flush_of: &flush_of,
        keys,
        bytes: 0,
        receipts: Vec::new(),
        is_closed: false,
        is_transaction: false,
        lacks_owners: false,
        has_changed: false,
        effects: Vec::new(),
        recalled: Vec::new(),
    };
    let mut decisions: Decisions =
        operations.clone().map_while(|operation| draft.add(operation).ok()).collect();
    if decisions.is_empty() && !draft.is_closed {
        decisions.push(Decision::Failed { why: Setback::TooLarge, maybe: false });
    }
    let horizon = draft.carry_receipts();
    let (mut bases, mut edits, mut patches, mut first_edits) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    // Patches of long collections share the message with what was counted.
    let mut room = limits::ATOMIC_BYTES - draft.bytes;
    let replaced = evidence.keys.iter().zip(&draft.keys).filter_map(|(key, used)| {
        let (base, _) = used.as_ref().filter(|(_, cell)| draft.is_transaction && cell.is_rewritten)?;
        Some((key, base.entry.clone()?))
    });
    let mut patcher = Patches::new(replaced);
    for (key, used) in evidence.keys.iter().zip(&mut draft.keys) {
        let Some((base, cell)) = used else { continue };
        // The tombstone of an evicted value would delete it in every region.
        if base.needs_spreading && (cell.is_rewritten || !base.is_evicted) {
            bases.extend(base.entry.clone().map(|entry| (key.clone(), entry)));
        }
        if cell.is_rewritten {
            let version = base.entry.as_ref().map(Entry::rank);
            if let Some(plain) = version.filter(|it| !it.dead && it.ballot().is_none()) {
                first_edits.push((key.clone(), plain));
            }
            let edit = edit(evidence.ballot, version.map(|it| it.tag), cell.item.take(), flush_of(key));
            if let Some(patch) = patcher.of(key, base.entry.as_ref(), &edit) {
                let counted = edit.value().map_or(0, sent_bytes);
                if patch.bytes() < edit.value_size().min(room + counted) {
                    room -= patch.bytes().saturating_sub(counted);
                    patches.push(patch);
                }
            }
            edits.push((key.clone(), base.entry.insert(edit).clone()));
        }
    }
    // Reads take effect at the end of the round, where the version is one that owners store.
    for (operation, decision) in operations.zip(&mut decisions) {
        if let (Decision::Read(entry), Some(named)) = (decision, operation.program.keys.first()) {
            *entry = draft.keys[evidence.place(&named.key)].as_ref().and_then(|(base, _)| base.entry.clone());
        }
    }
    let is_undecided = || draft.keys.iter().flatten().any(|(base, _)| base.needs_deciding);
    let only_decides = draft.circumstances.room.as_ref().is_some_and(|room| {
        !draft.has_changed || (!room.is_used() && !draft.is_transaction && is_undecided())
    });
    let Draft { mut receipts, is_transaction, lacks_owners, effects, recalled, .. } = draft;
    if is_transaction {
        receipts.iter_mut().for_each(|receipt| Arc::make_mut(receipt).keys.push(COMMITTED_KEY));
    }
    Proposal {
        bases,
        edits,
        first_edits,
        patches,
        receipts,
        horizon,
        is_transaction,
        lacks_owners,
        only_decides,
        decisions,
        effects,
        recalled,
    }
}

/// The version that stands above `base` and all that owners have dropped, and below every plain write that the round has not seen.
pub(super) fn edit(ballot: EditBallot, base: Option<Tag>, item: Option<Item>, flush: Option<Tag>) -> Entry {
    let floor = ballot.floor.filter(|_| !mutant::active("edit_under_floor"));
    let flush = flush.filter(|_| !mutant::active("edit_under_flush"));
    let tag = base.max(floor).max(flush.and_then(Tag::next));
    let tag = if mutant::active("edit_with_new_tag") { ballot.tag } else { tag.unwrap_or(Tag::FIRST) };
    Entry::edit(tag, ballot.tag, item.map(|item| (item.value, item.expires_at)))
}

/// An entry of an unfinished transaction, as the round of `ballot` proposes it. A silent owner may hold an undecided edit of a round
/// in between, which must not outrank it.
pub(super) fn renewed(entry: Entry, ballot: EditBallot) -> Entry {
    let Some(old) = entry.rank().local_ballot() else { return entry };
    let tag = if mutant::active("finish_under_old_ballot") { old } else { ballot.tag };
    let floor = ballot.floor.filter(|_| !mutant::active("finish_under_floor"));
    edit(EditBallot { tag, floor }, Some(entry.rank().tag), cell(entry).item, None)
}

impl Draft<'_> {
    /// Runs an operation on what the earlier ones have left, unless it has run before.
    fn add(&mut self, Operation { program, number }: &Operation) -> Result<Decision, Misfit> {
        let Circumstances { must_be_brief, ref time_limit, .. } = self.circumstances;
        let must_be_brief = must_be_brief && program.is_slow();
        self.is_closed |= must_be_brief && time_limit.as_ref().is_some_and(|limit| limit.is_over());
        if self.is_closed || program.outgrows_round() {
            return Err(Misfit);
        }
        let fate = self.evidence.fate(program, *number);
        if number.is_repeat && matches!(fate, Some(UNKNOWN | Decision::TooOld(_))) {
            tracing::debug!(?number, horizons = ?Vec::from_iter(self.evidence.promises.iter().map(|(owner, it)| (owner, it.votes, it.horizon))), receipts = ?Vec::from_iter(self.evidence.receipts().map(|(ballot, _)| ballot)), "repeat in doubt");
        }
        let is_recalled = matches!(fate, Some(Decision::Done(_))) && self.evidence.has_led_alone(*number);
        // The receipt of a repeat stops the attempts that are still on their way.
        let needs_receipt = number.is_repeat
            && fate.is_none()
            && !program::is_read_only(program)
            && !mutant::active("repeat_without_edit");
        let is_contested = needs_receipt && self.evidence.is_contested(*number);
        let is_faulty = number.is_repeat && !program.is_read() && mutant::active("repeated_read_edits");
        let mut found = SmallVec::<[_; 1]>::new();
        for named in &program.keys {
            found.push(self.find(named)?);
        }
        let mut cells = found.iter().map(|(base, cell)| Cell {
            is_changed: false,
            is_rewritten: cell.is_rewritten || (is_contested && base.may_store_anew) || is_faulty,
            ..cell.clone()
        });
        let Circumstances { now, ref time_limit, raises_events, databases, .. } = self.circumstances;
        let ballot = self.evidence.ballot.tag;
        let subscribers = program.finds_keys().then(|| self.circumstances.subscribers.clone()).flatten();
        let mut workspace = Workspace::new(&program.keys, now, ballot, |_| cells.next().unwrap_or_default());
        workspace.time_limit = time_limit.clone();
        workspace.must_be_brief = must_be_brief;
        workspace.raises_events = raises_events;
        workspace.subscribers = subscribers.as_deref();
        workspace.databases = databases;
        workspace.dropped = self.circumstances.dropped;
        workspace.first_tag = program.keys.first().and_then(|named| self.tag(&named.key, &found[0]));
        let call = |workspace: &mut Workspace<'_>| Decision::Done(program.run(workspace));
        let decision = fate.unwrap_or_else(|| match &mut self.circumstances.room {
            _ if program.is_read() => Decision::Read(None),
            Some(room) => room.run(program, Some(*number), &mut workspace, call),
            None => call(&mut workspace),
        });
        if workspace.is_void() || (must_be_brief && workspace.ends_round()) {
            self.is_closed = true;
            return Err(Misfit);
        }
        let output = if let Decision::Done(output) = &decision { Some(output) } else { None };
        let has_changed = workspace.cells().any(|(_, cell)| cell.is_changed);
        if output.is_some() && !has_changed && found.iter().any(is_created) {
            // Libraries expect the winner of a lock to hear first, and the answers of one round leave in any order.
            return Err(Misfit);
        }
        if !self.confirm_misses(program, &mut workspace) {
            return Ok(Decision::Failed { why: Setback::Full, maybe: number.is_repeat });
        }
        if is_contested && !has_changed && workspace.cells().any(|(_, cell)| !cell.is_rewritten) {
            return Ok(UNKNOWN);
        }
        self.make_room(&workspace, &found, output)?;
        if needs_receipt || has_changed {
            self.receipts.push(receipt(program, number.id, &workspace, output));
        }
        self.has_changed |= has_changed;
        self.is_transaction |= has_changed
            && workspace.cells().nth(1).is_some()
            && !mutant::active("store_undecided_transaction");
        for (named, used) in program.keys.iter().zip(&mut found) {
            self.keys[self.evidence.place(&named.key)] = Some(mem::take(used));
        }
        for (named, cell) in workspace.cells() {
            if let Some((_, kept)) = &mut self.keys[self.evidence.place(&named.key)] {
                *kept = cell.clone();
            }
        }
        // An attempt that changes nothing leaves no receipt, so an earlier one may have published already.
        if has_changed || !number.is_repeat {
            self.effects.extend(workspace.effects.list.drain(..).map(|effect| (number.id, effect)));
        }
        if is_recalled {
            self.recalled.push(number.id);
        }
        self.is_closed = workspace.ends_round();
        Ok(decision)
    }

    /// A program has acted on every miss: `HGET` has found nothing, and `HSET` has begun a new hash. So all owners are asked.
    /// If it may write, a value that a silent one holds must not return, so a key without an edit gets a tombstone. False if there is no room for one.
    fn confirm_misses(&mut self, program: &Call, workspace: &mut Workspace<'_>) -> bool {
        let evidence = self.evidence;
        let unsure =
            workspace.cells().filter(|(named, _)| evidence.may_be_elsewhere(evidence.place(&named.key)));
        let unsure =
            unsure.filter(|(_, cell)| !(cell.is_rewritten && mutant::active("create_over_sole_copy")));
        let unsure = Vec::from_iter(unsure.map(|(named, cell)| (named, cell.is_rewritten)));
        if unsure.is_empty() {
            return true;
        }
        self.lacks_owners = true;
        // A tombstone would undo what another region has made of the key.
        if program::is_read_only(program)
            || evidence.has_regions
            || unsure.iter().all(|(_, is_rewritten)| *is_rewritten)
        {
            return true;
        }
        unsure
            .iter()
            .filter(|(_, is_rewritten)| !is_rewritten)
            .for_each(|(named, _)| workspace.store_anew(named));
        self.circumstances.room.as_ref().is_none_or(|room| room.can_guard(workspace))
    }

    /// A key as the operations so far have left it.
    fn find(&self, named: &NamedKey) -> Result<(Base, Cell), Misfit> {
        let place = self.evidence.place(&named.key);
        if let Some(used) = &self.keys[place] {
            return Ok(used.clone());
        }
        let base = self.evidence.base(place, self.circumstances.now).map_err(|_| Misfit)?;
        let cell =
            Cell { is_rewritten: base.needs_deciding, ..base.entry.clone().map(cell).unwrap_or_default() };
        Ok((base, cell))
    }

    /// The tag of the base of `key`, or that of its edit if the round has created the value.
    fn tag(&self, key: &Key, used: &(Base, Cell)) -> Option<Tag> {
        let base = used.0.entry.as_ref().map(|entry| entry.rank().tag);
        let created = || edit(self.evidence.ballot, base, None, (self.flush_of)(key)).rank().tag;
        is_created(used).then(created).or(base)
    }

    /// Counts the bytes that an operation adds. It does not fit if they are too many, or if it changes a final value.
    fn make_room(
        &mut self,
        after: &Workspace<'_>,
        before: &[(Base, Cell)],
        output: Option<&Output>,
    ) -> Result<(), Misfit> {
        let bytes = |cell: &Cell| cell.item.as_ref().map_or(0, |item| sent_bytes(&item.value));
        let was_final =
            |key| self.keys[self.evidence.place(key)].as_ref().is_some_and(|(_, cell)| cell.is_final);
        let counted = |named: &NamedKey| {
            self.keys[self.evidence.place(&named.key)]
                .as_ref()
                .filter(|(_, cell)| cell.is_rewritten)
                .map_or(0, |(_, cell)| bytes(cell))
        };
        // A message has room for this many bytes of each.
        let bases = before.iter().filter(|(base, _)| base.needs_spreading).map(|(_, cell)| bytes(cell)).sum();
        let edits = after
            .cells()
            .filter(|(_, cell)| cell.is_rewritten)
            .map(|(named, cell)| bytes(cell).saturating_sub(counted(named)))
            .sum();
        let bytes =
            self.bytes + output.map_or(0, Output::bytes).max(bases).max(edits).max(after.effects.bytes());
        if bytes > limits::ATOMIC_BYTES
            || after.cells().any(|(named, cell)| cell.is_changed && was_final(&named.key))
        {
            return Err(Misfit);
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Adds the receipts of the undecided edits that the round builds on, since their operations take effect with it. Returns
    /// the ballot up to which some may be missing.
    fn carry_receipts(&mut self) -> Option<Tag> {
        let evidence = self.evidence;
        let is_undecided =
            |place: &usize| self.keys[*place].as_ref().is_some_and(|(base, _)| base.needs_deciding);
        let first = (0..self.keys.len()).find(is_undecided)?;
        let edits: BTreeSet<(Tag, u64)> = (first..self.keys.len())
            .filter(is_undecided)
            .filter_map(|place| Some((evidence.base_ballot(place)?, Receipt::hash(&evidence.keys[place]))))
            .collect();
        (!edits.is_empty() && !mutant::active("carry_no_receipts")).then_some(())?;
        let mut horizon = (first..self.keys.len())
            .filter(is_undecided)
            .filter_map(|place| evidence.horizon_of_base(place))
            .max();
        let (mut carried, mut room) = (BTreeSet::new(), ReceiptRoom::default());
        // One owner may have sent an output for which another had no room.
        let (whole, bare): (Vec<_>, Vec<_>) = evidence.receipts().partition(|(_, it)| it.output.is_some());
        for (ballot, receipt) in whole.into_iter().chain(bare) {
            let is_built_on = |key: &u64| edits.contains(&(*ballot, *key));
            // A quorum has the receipts of a finished transaction.
            let is_needed = receipt.keys.iter().any(is_built_on) && !receipt.keys.contains(&COMMITTED_KEY);
            if !is_needed || !carried.insert(receipt.operation) {
                continue;
            }
            let is_whole = receipt.keys.iter().all(is_built_on);
            let output = receipt.output.as_ref().filter(|_| is_whole);
            match room.take(receipt, output) {
                Some(receipt) => self.receipts.push(receipt),
                None => horizon = horizon.max(Some(*ballot)),
            }
        }
        horizon
    }
}

/// A key that holds `entry`, as programs see it.
#[inline]
pub(super) fn cell(entry: Entry) -> Cell {
    let (revision, expires_at) = (Some(entry.rank().revision()), entry.key_expiry());
    Cell { item: entry.into_value().map(|value| Item { value, expires_at }), revision, ..Cell::default() }
}

/// Whether the round has given a value to a key that had none.
fn is_created((base, cell): &(Base, Cell)) -> bool {
    cell.item.is_some() && base.entry.as_ref().and_then(Entry::value).is_none()
}

pub(super) fn receipt(
    program: &Program,
    operation: u128,
    workspace: &Workspace<'_>,
    output: Option<&Output>,
) -> Arc<Receipt> {
    let edited = workspace.cells().filter(|(_, cell)| cell.is_rewritten);
    Arc::new(Receipt {
        operation,
        fingerprint: program.fingerprint(),
        keys: edited.map(|(named, _)| Receipt::hash(&named.key)).collect(),
        output: output.map(Output::detached),
    })
}
