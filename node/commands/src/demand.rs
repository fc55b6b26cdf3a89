//! Which changes of a program need free memory. A full node refuses only those, so that clients can make room.

use crate::{
    acl,
    table::{self, Command, flags::*},
};
use bytes::Bytes;
use shoal_proto::types::{Key, Program};
use smallvec::SmallVec;

/// The memory that the commands of a program have needed so far.
#[derive(Debug, Clone, Default)]
pub struct Demand {
    /// A script has run. No coordinator could know in advance what it does.
    pub has_script: bool,
    exemption: Exemption,
    /// The running command needs free memory for the keys that it changes.
    is_growing: bool,
    /// The places of such keys, ascending.
    places: SmallVec<[usize; 2]>,
}

/// When the growing commands of a script may run without free memory, by Redis's rules.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Exemption {
    /// For a script that declares flags, and outside of scripts.
    #[default]
    Never,
    /// For a script without flags, which may have to put elsewhere what it has popped.
    AfterWrite,
    /// For the flag `allow-oom`.
    Always,
}

impl Exemption {
    pub(crate) fn by_flag(allows_oom: bool) -> Self {
        if allows_oom { Self::Always } else { Self::Never }
    }
}

impl Demand {
    /// That of a program that has ended, and needs free memory for the keys at `places`.
    pub(crate) fn of(has_script: bool, places: impl Iterator<Item = usize>) -> Self {
        let mut places = SmallVec::from_iter(places);
        places.sort_unstable();
        Self { has_script, places, ..Self::default() }
    }

    pub(crate) fn begin_script(&mut self, exemption: Exemption) {
        (self.has_script, self.exemption) = (true, exemption);
    }

    pub(crate) fn begin(&mut self, command: &Command) {
        self.is_growing = may_grow(command) && self.exemption != Exemption::Always;
        if command.may_write() && !command.has(NO_SCRIPT) && self.exemption == Exemption::AfterWrite {
            self.exemption = Exemption::Always;
        }
    }

    /// For a command whose arguments decide whether it needs free memory.
    pub(crate) fn require_room(&mut self) {
        self.is_growing = true;
    }

    pub(crate) fn end(&mut self, command: &Command) {
        // No script calls such a command, so any script has ended.
        if command.has(NO_SCRIPT) {
            self.exemption = Exemption::Never;
        }
    }

    pub(crate) fn note_change(&mut self, place: usize) {
        if self.is_growing
            && let Err(at) = self.places.binary_search(&place)
        {
            self.places.insert(at, place);
        }
    }

    /// Whether the program may change its key at `place` only while there is free memory.
    pub(crate) fn needs_room(&self, place: usize) -> bool {
        self.places.binary_search(&place).is_ok()
    }
}

/// Whether `program` is known to add data to the keys that `is_counted` selects. A script is not: its leader sees what it does.
pub fn adds_to(program: &Program, is_counted: impl Fn(&Key) -> bool) -> bool {
    let mut counted = program.keys.iter().map(|named| is_counted(&named.key));
    let mut commands = acl::checked_commands(&program.arguments).peekable();
    if commands.peek().is_some_and(|command| command.has(MOVES)) {
        return counted.eq([false, true]);
    }
    commands.any(may_grow) && changes_key(&program.arguments) && counted.any(|is_counted| is_counted)
}

/// Options make a read of some commands that can write.
fn changes_key(arguments: &[Bytes]) -> bool {
    table::find(arguments).is_some_and(|command| {
        (0..command.keys_in(arguments).count()).any(|place| command.key_use(place, arguments).writes())
    })
}

/// Redis also refuses moves between lists when it is full. Shoal does not, so that a full queue can drain.
fn may_grow(command: &Command) -> bool {
    command.has(DENY_OOM) && !command.has(MOVES)
}
