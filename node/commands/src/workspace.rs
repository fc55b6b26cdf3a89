//! The keys of one program, as it reads and changes them.

use crate::{
    NOT_ONE_SLOT, ProgramError,
    acl::Restriction,
    demand::Demand,
    effect::{Effects, Subscribers},
    event::Change,
    limits,
    places::{self, Places},
    undeclared::{Findings, Search, Slot},
};
use bytes::Bytes;
use shoal_proto::types::{
    Databases, MAX_VALUE_BYTES, Message, NamedKey, Tag, UnixMillis, Value, ValueTooLong,
};
use smallvec::SmallVec;
use std::{fmt, sync::Arc, time::Duration};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A live value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Item {
    /// A string or a collection.
    pub value: Value,
    /// When it expires; `None` never.
    pub expires_at: Option<UnixMillis>,
}

/// One key of a [`Workspace`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cell {
    /// Its value, if it has one.
    pub item: Option<Item>,
    /// The revision by which clients know this value; `None` if the round has changed it.
    pub revision: Option<Tag>,
    /// The round stores the key under its ballot, whether it changes or not.
    pub is_rewritten: bool,
    /// The program has changed it.
    pub is_changed: bool,
    /// The program has returned the ballot as its revision, so no later program of the round may change it.
    pub is_final: bool,
}

/// The time limit of a script. The caller has the clock.
pub trait TimeLimit: fmt::Debug + Send + Sync {
    /// Whether the script must end.
    fn is_over(&self) -> bool;

    /// How much of the time has passed.
    fn elapsed(&self) -> Duration {
        Duration::ZERO
    }
}

/// All that a program sees. A clone is cheap, and serves to undo changes.
#[derive(Debug, Clone)]
pub struct Workspace<'a> {
    keys: &'a [NamedKey],
    places: Option<Box<Places<'a>>>,
    /// Without that index, a bit for each key that repeats an earlier one.
    repeats: u32,
    /// Parallel to the keys, and then to the undeclared ones. Of several names for one key, all use the cell of the first.
    cells: SmallVec<[Cell; 1]>,
    pub(crate) findings: Option<Box<Findings>>,
    now: UnixMillis,
    ballot: Tag,
    ends_round: bool,
    needs_quorum: bool,
    /// The steps that scripts have taken. Those of one transaction share a limit.
    pub script_steps: usize,
    /// Of them, those that stand for compiling a known script, and have taken no time.
    pub spared_steps: usize,
    /// Ends scripts whose steps are slow: one instruction may compare megabytes.
    pub time_limit: Option<Arc<dyn TimeLimit>>,
    /// The program runs on a thread that serves clients. It fails as soon as it [ends its round](Workspace::ends_round), and the
    /// caller then drops its changes.
    #[doc(hidden)]
    pub must_be_brief: bool,
    /// Maps a script's databases to keyspaces.
    #[doc(hidden)]
    pub databases: Databases,
    /// Set while a script of a restricted user runs.
    pub(crate) restriction: Option<Arc<Restriction>>,
    /// Bytes of values that the program has copied or scanned. A script takes them, and pays for them in steps.
    pub(crate) work: usize,
    /// The work beyond which it ends its round.
    pub(crate) brief_work: usize,
    /// Bytes that the output may have.
    pub(crate) output_bytes: usize,
    draws: u64,
    #[doc(hidden)]
    pub effects: Effects,
    #[doc(hidden)]
    pub subscribers: Option<&'a dyn Subscribers>,
    #[doc(hidden)]
    pub demand: Demand,
    /// The newest change of any key in the vnode that has left no trace.
    #[doc(hidden)]
    pub dropped: Option<Tag>,
    /// The tag of the value that a round has found or created under the first key.
    #[doc(hidden)]
    pub first_tag: Option<Tag>,
    /// Commands add keyspace events to the effects.
    #[doc(hidden)]
    pub raises_events: bool,
    /// If so, what the running command has changed.
    pub(crate) changes: Vec<Change<'a>>,
}

impl<'a> Workspace<'a> {
    /// The workspace of a program with these keys, in the round of `ballot`.
    pub fn new(
        keys: &'a [NamedKey],
        now: UnixMillis,
        ballot: Tag,
        cell: impl FnMut(&NamedKey) -> Cell,
    ) -> Self {
        Self {
            keys,
            places: Places::of(keys),
            repeats: places::repeats(keys),
            cells: keys.iter().map(cell).collect(),
            findings: None,
            now,
            ballot,
            ends_round: false,
            needs_quorum: false,
            script_steps: 0,
            spared_steps: 0,
            time_limit: None,
            must_be_brief: false,
            databases: Databases::default(),
            restriction: None,
            work: 0,
            brief_work: limits::SHARED_ROUND_WORK_BYTES,
            output_bytes: limits::ATOMIC_BYTES,
            draws: 0,
            effects: Effects::default(),
            subscribers: None,
            demand: Demand::default(),
            dropped: None,
            first_tag: None,
            raises_events: false,
            changes: Vec::new(),
        }
    }

    pub(crate) fn receivers(&self, message: &Message) -> u64 {
        self.subscribers.map_or(0, |subscribers| subscribers.receivers(message))
    }

    /// The cluster's time. It stands still while a program runs.
    #[must_use]
    pub fn now(&self) -> UnixMillis {
        self.now
    }

    /// The round's ballot. Its [ticks](Tag::ticks) are larger than those of every earlier round on these keys.
    #[must_use]
    pub fn ballot(&self) -> Tag {
        self.need_round();
        self.ballot
    }

    /// Makes the operation take a quorum, whatever the level of edits is.
    pub(crate) fn require_quorum(&mut self) {
        self.need_round();
        self.needs_quorum = true;
    }

    /// Whether the program has used a lock, which a leader must not decide alone.
    #[doc(hidden)]
    #[must_use]
    pub fn needs_quorum(&self) -> bool {
        self.needs_quorum
    }

    /// The value of a key, of any type.
    ///
    /// # Errors
    /// When the program has not declared the key. The same holds for every other method that takes a name.
    pub fn item(&self, name: &[u8]) -> Result<Option<&Item>, ProgramError> {
        Ok(self.cells[self.place(name)?].item.as_ref())
    }

    /// Runs `command` as if the time were `then`.
    pub(crate) fn as_of<T>(&mut self, then: UnixMillis, command: impl FnOnce(&mut Self) -> T) -> T {
        let now = std::mem::replace(&mut self.now, then);
        let result = command(self);
        self.now = now;
        result
    }

    /// The value of a key, which must be a string.
    pub fn get(&self, name: &[u8]) -> Result<Option<&Item>, ProgramError> {
        match self.item(name)? {
            Some(item) if item.value.collection().is_some() => Err(ProgramError::WrongType),
            item => Ok(item),
        }
    }

    /// A number under `bound`, by chance. The ballot seeds it, unless the program may have to run again for its keys.
    pub fn draw(&mut self, bound: usize) -> usize {
        self.draws += 1;
        let seed = self.search().map_or(self.ballot.to_bits(), |search| search.seed);
        (xxh3_64_with_seed(&self.draws.to_le_bytes(), seed) % bound as u64) as usize
    }

    /// The bytes of a key's value; none if it has no value.
    pub fn bytes(&self, name: &[u8]) -> Result<Bytes, ProgramError> {
        Ok(self.get(name)?.map(|item| item.value.to_bytes()).unwrap_or_default())
    }

    /// The string of a key; an empty one if it has no value.
    pub(crate) fn string(&self, name: &[u8]) -> Result<Value, ProgramError> {
        Ok(self.get(name)?.map(|item| item.value.clone()).unwrap_or_default())
    }

    /// Puts `part` at `offset` of a string, behind zeros if that lies past its end. The expiry stays.
    pub(crate) fn write(&mut self, name: &[u8], offset: usize, part: &[u8]) -> Result<(), ProgramError> {
        let end = offset.saturating_add(part.len());
        if end > MAX_VALUE_BYTES {
            return Err(ValueTooLong { len: end }.into());
        }
        let (len, copied) = self.get(name)?.map_or((0, 0), |it| (it.value.size(), it.value.copied_by_edit()));
        self.charge(copied + end - offset.min(len))?;
        let (value, expires_at) =
            self.delete(name)?.map(|item| (item.value, item.expires_at)).unwrap_or_default();
        self.set(name, Item { value: value.overwritten(offset, part)?, expires_at })
    }

    /// Pads a value with zeros to at least `len` bytes, and lets `change` alter it. The expiry stays. Of several edits in a
    /// row, only the first copies the value.
    pub fn edit<T>(
        &mut self,
        name: &[u8],
        len: usize,
        change: impl FnOnce(&mut [u8]) -> T,
    ) -> Result<T, ProgramError> {
        if len > MAX_VALUE_BYTES {
            return Err(ValueTooLong { len }.into());
        }
        let held = self.get(name)?.map(|item| &item.value);
        let len = len.max(held.map_or(0, |value| value.as_bytes().len()));
        let reused = held.filter(|value| value.is_unique()).map_or(0, |value| value.as_bytes().len());
        self.charge(len - reused)?;
        let (value, expires_at) =
            self.delete(name)?.map(|item| (item.value, item.expires_at)).unwrap_or_default();
        let mut bytes = Vec::from(value.into_bytes());
        bytes.resize(len, 0);
        let result = change(&mut bytes);
        self.set(name, Item { value: Value::new(bytes)?, expires_at }).map(|()| result)
    }

    /// Counts bytes that a command is about to copy or scan.
    ///
    /// # Errors
    /// When the program would exceed [`limits::PROGRAM_WORK_BYTES`].
    pub fn charge(&mut self, bytes: usize) -> Result<(), ProgramError> {
        if bytes > limits::PROGRAM_WORK_BYTES - self.work {
            return Err(ProgramError::TooMuchWork);
        }
        self.work += bytes;
        self.ends_round |= self.work > self.brief_work;
        if self.ends_round && self.must_be_brief { Err(ProgramError::TooMuchWork) } else { Ok(()) }
    }

    /// Counts the work of one pass over a collection, in which `done` bytes are counted already. A pass costs at most half of
    /// what a program may do, so that a search or a removal works on the largest collection.
    pub(crate) fn charge_pass(&mut self, done: usize, bytes: usize) -> Result<(), ProgramError> {
        self.charge(bytes.min((limits::PROGRAM_WORK_BYTES / 2).saturating_sub(done)))
    }

    /// Stores a value. One that has expired already deletes the key.
    pub fn set(&mut self, name: &[u8], item: Item) -> Result<(), ProgramError> {
        let expires_at = item.expires_at.map(|at| at.min(UnixMillis::MAX));
        let is_live = expires_at.is_none_or(|at| at > self.now);
        self.replace(name, is_live.then_some(Item { expires_at, ..item })).map(drop)
    }

    /// Deletes a key, and returns its value.
    pub fn delete(&mut self, name: &[u8]) -> Result<Option<Item>, ProgramError> {
        self.replace(name, None)
    }

    /// Whether the key still has the value that a client read as `revision`; `None` asks whether it has no value.
    pub fn has_revision(&self, name: &[u8], revision: Option<Tag>) -> Result<bool, ProgramError> {
        self.need_round();
        let cell = &self.cells[self.place(name)?];
        Ok(if revision.is_some() {
            cell.item.is_some() && cell.revision == revision
        } else {
            cell.item.is_none()
        })
    }

    /// The revision of the key's value, for a reply. Call it after the program's last change of the key.
    pub fn revision(&mut self, name: &[u8]) -> Result<Option<Tag>, ProgramError> {
        self.need_round();
        let place = self.place(name)?;
        let cell = &mut self.cells[place];
        if cell.item.is_none() {
            return Ok(None);
        }
        cell.is_final |= cell.is_rewritten;
        Ok(if cell.is_rewritten { Some(self.ballot) } else { cell.revision })
    }

    /// The newest change that a key without a value may have had.
    pub(crate) fn last_change(&self, name: &[u8]) -> Result<Option<Tag>, ProgramError> {
        self.need_round();
        let cell = &self.cells[self.place(name)?];
        Ok(cell.revision.or(cell.is_rewritten.then_some(self.ballot)).max(self.dropped))
    }

    /// The tag that every later change of a key without a value exceeds.
    pub(crate) fn unchanged_through(&mut self, name: &[u8]) -> Result<Option<Tag>, ProgramError> {
        let place = self.place(name)?;
        let cell = &mut self.cells[place];
        cell.is_final |= cell.is_rewritten;
        let skew = if cell.is_rewritten { 0 } else { limits::WATCH_SKEW.as_millis() as u64 };
        let ticks = self.ballot.ticks().saturating_sub(Tag::first_tick(UnixMillis(skew)));
        Ok(Tag::from_ticks(ticks, self.ballot.writer()).max(self.last_change(name)?))
    }

    /// Leaves later programs to the next round, so that earlier ones do not wait for many that are slow.
    pub fn end_round(&mut self) {
        self.ends_round = true;
    }

    /// Whether the program has called [`Workspace::end_round`].
    #[must_use]
    pub fn ends_round(&self) -> bool {
        self.ends_round
    }

    /// Each key once, as the program has left it.
    pub fn cells(&self) -> impl Iterator<Item = (&'a NamedKey, &Cell)> {
        let each = self.keys.iter().zip(&self.cells).enumerate();
        each.filter(|(place, _)| self.is_first(*place)).map(|(_, each)| each)
    }

    /// Whether the program has used keys that its round lacks. The caller then drops its changes and its output.
    #[doc(hidden)]
    #[must_use]
    pub fn is_void(&self) -> bool {
        self.findings.as_ref().is_some_and(|findings| findings.is_void())
    }

    /// The name of the first key that a program without keys has wanted.
    #[doc(hidden)]
    #[must_use]
    pub fn wanted_key(&self) -> Option<&Bytes> {
        self.findings.as_ref()?.wanted.as_ref()
    }

    /// Lets the program find undeclared keys.
    pub(crate) fn begin_search(&mut self, search: &Arc<Search>) {
        self.now = search.time.unwrap_or(self.now);
        self.findings.get_or_insert_default().search = Some(search.clone());
    }

    pub(crate) fn search(&self) -> Option<&Search> {
        self.findings.as_ref()?.search.as_deref()
    }

    /// Keeps the result of a rehearsal from standing in for the run.
    fn need_round(&self) {
        self.search().into_iter().for_each(|search| _ = search.rehearsal.set(None));
    }

    /// Makes a key usable that the program may not have declared.
    pub(crate) fn reach(&mut self, name: &[u8]) -> Result<(), ProgramError> {
        if self.find(name).is_none() {
            let cell = self.findings.get_or_insert_default().add(self.keys, name, self.now)?;
            self.cells.push(cell);
        }
        Ok(())
    }

    /// The leader's copy of the slot, for a program that lists keys.
    pub(crate) fn whole_slot(&mut self) -> Result<Arc<dyn Slot>, ProgramError> {
        self.need_round();
        let findings = self.findings.get_or_insert_default();
        let Some(search) = &findings.search else {
            findings.wanted.get_or_insert_default();
            return Err(NOT_ONE_SLOT);
        };
        findings.is_early |= !search.is_first;
        Ok(search.slot.clone())
    }

    /// The cell of a key that the program has declared or reached.
    pub(crate) fn known(&self, name: &[u8]) -> Option<&Cell> {
        self.find(name).map(|place| &self.cells[place])
    }

    /// The place and the cell of a declared key.
    pub(crate) fn declared(&self, named: &NamedKey) -> Option<(usize, &Cell)> {
        self.first_place(named).map(|place| (place, &self.cells[place]))
    }

    /// [`Workspace::cells`] with their places, and those of the undeclared keys.
    pub(crate) fn all_cells(&self) -> impl Iterator<Item = (usize, &NamedKey, &Cell)> {
        let keys = self.keys.iter().chain(self.found().iter().map(|(named, _)| named));
        let each = keys.zip(&self.cells).enumerate().map(|(place, (named, cell))| (place, named, cell));
        each.filter(|(place, ..)| *place >= self.keys.len() || self.is_first(*place))
    }

    /// Takes the value of each changed key, with its place among the keys.
    #[doc(hidden)]
    pub fn take_changes(&mut self) -> impl Iterator<Item = (usize, Option<Item>)> {
        let changed = self.cells.iter_mut().enumerate().filter(|(_, cell)| cell.is_changed);
        changed.map(|(place, cell)| (place, cell.item.take()))
    }

    /// Has the round store a declared key, although the program has not changed it.
    #[doc(hidden)]
    pub fn store_anew(&mut self, named: &NamedKey) {
        self.first_place(named).into_iter().for_each(|place| self.cells[place].is_rewritten = true);
    }

    /// Whether a command that needs free memory has changed this key.
    #[doc(hidden)]
    pub fn needs_room(&self, named: &NamedKey) -> bool {
        self.first_place(named).is_some_and(|place| self.demand.needs_room(place))
    }

    /// Runs `step`, and undoes its changes if it fails.
    ///
    /// # Errors
    /// That of `step`.
    pub fn all_or_nothing<T, E>(&mut self, step: impl FnOnce(&mut Self) -> Result<T, E>) -> Result<T, E> {
        let (before, effects) = (self.cells.clone(), self.effects.list.len());
        step(self).inspect_err(|_| {
            self.cells = before;
            let reached = self.found()[self.cells.len() - self.keys.len()..].to_vec();
            self.cells.extend(reached.into_iter().map(|(_, cell)| cell));
            self.effects.list.truncate(effects);
        })
    }

    /// The running command's change of a key, if commands raise events.
    pub(crate) fn change_of(&mut self, name: &[u8]) -> Option<&mut Change<'a>> {
        let place = self.raises_events.then(|| self.place(name).ok())??;
        let (key, expiry) = (self.keys.get(place)?, self.cells[place].item.as_ref().map(|it| it.expires_at));
        if !self.changes.iter().any(|change| change.key == key) {
            self.changes.push(Change::none(key, expiry));
        }
        self.changes.iter_mut().find(|change| change.key == key)
    }

    fn replace(&mut self, name: &[u8], item: Option<Item>) -> Result<Option<Item>, ProgramError> {
        let place = self.place(name)?;
        self.restriction.iter().try_for_each(|restriction| restriction.check_write(name))?;
        self.demand.note_change(place);
        if let Some(change) = self.change_of(name) {
            change.after = item.as_ref().map(|it| it.expires_at);
        }
        Ok(self.replace_at(place, item))
    }

    pub(crate) fn replace_at(&mut self, place: usize, item: Option<Item>) -> Option<Item> {
        let cell = &mut self.cells[place];
        // A missing key gets a tombstone, too: the owners of this round may have evicted a value that another still holds.
        (cell.revision, cell.is_rewritten, cell.is_changed) = (None, true, true);
        std::mem::replace(&mut cell.item, item)
    }

    fn place(&self, name: &[u8]) -> Result<usize, ProgramError> {
        let place = self.find(name).ok_or(ProgramError::UndeclaredKey)?;
        if let Some(restriction) = &self.restriction {
            let named = self.keys.get(place).unwrap_or_else(|| &self.found()[place - self.keys.len()].0);
            restriction.check_key(&named.key)?;
        }
        Ok(place)
    }

    fn find(&self, name: &[u8]) -> Option<usize> {
        let declared = match &self.places {
            Some(places) => places.of_name(name),
            None => self.keys.iter().position(|named| named.name == name).and_then(|place| {
                if self.is_first(place) { Some(place) } else { self.first_place(&self.keys[place]) }
            }),
        };
        declared.or_else(|| Some(self.keys.len() + self.findings.as_ref()?.places.get(name)?))
    }

    /// Whether the declared key at `place` repeats no earlier one.
    #[inline]
    fn is_first(&self, place: usize) -> bool {
        self.places
            .as_ref()
            .map_or_else(|| self.repeats & 1 << place == 0, |it| it.of_key(&self.keys[place]) == Some(place))
    }

    fn first_place(&self, named: &NamedKey) -> Option<usize> {
        match &self.places {
            Some(places) => places.of_key(named),
            None => self.keys.iter().position(|other| std::ptr::eq(other, named) || other.key == named.key),
        }
    }

    /// The undeclared keys, each with the cell that it had before the run.
    pub(crate) fn found(&self) -> &[(NamedKey, Cell)] {
        self.findings.as_ref().map_or(&[], |findings| &findings.keys)
    }
}
