//! Pure: which pipelined commands on different keys may run side by side.
//!
//! Clients rely on order: they store a job and then enqueue it. So only reads and plain `SET`s overlap, and the commands of a
//! run, which all have one name. Where edits are at ONE, so do all commands that [announce](crate::resp::command::announces)
//! nothing.

use crate::{Command, resp::plan::Plan};
use shoal_node_base::limits;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The writes that are under way.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Overlap {
    #[default]
    NoWrites,
    Run(Write),
    /// Small plain `SET`s, of which some have an `EXPIRE` behind them.
    ExpiringSets,
    /// Writes that may overtake each other.
    AtOne,
    /// Different edits of one slot, which run as one operation. Or any commands, if order is kept only within each slot.
    Mixed,
}

/// A command that may change keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Write {
    name: &'static str,
    /// Tells scripts apart, and `SET` with a condition from the plain one.
    variant: u64,
    is_plain_set: bool,
    is_large: bool,
    may_overtake: bool,
}

impl Overlap {
    #[inline]
    pub(super) fn admits_reads(self) -> bool {
        matches!(self, Self::NoWrites | Self::AtOne | Self::Run(Write { is_plain_set: true, .. }))
    }

    /// Whether a write may start that need not wait for those on other keys.
    #[inline]
    pub(super) fn admits_overtaking(self) -> bool {
        matches!(self, Self::NoWrites | Self::AtOne)
    }

    /// Whether `plan` may start while other commands are under way.
    pub(super) fn admits(self, plan: &Plan) -> bool {
        match (self, Write::of(plan)) {
            (_, None) => self.admits_reads(),
            (_, Some(next)) if next.may_overtake && self.admits_overtaking() => true,
            (Self::NoWrites, Some(next)) => next.is_plain_set,
            (Self::ExpiringSets, Some(next)) => next.is_small_set(),
            (Self::Run(last), Some(next)) => next.continues(last),
            (Self::AtOne | Self::Mixed, Some(_)) => false,
        }
    }

    /// Whether nothing that writes is under way once `plan` has started.
    pub(super) fn only_reads_with(self, plan: &Plan) -> bool {
        self == Self::NoWrites && plan.commands().iter().all(Command::is_read)
    }

    fn continued_by(self, next: Write) -> Option<Write> {
        matches!(self, Self::Run(last) if next.continues(last)).then_some(next)
    }

    /// Whether `plan` belongs to the run that is under way.
    pub(super) fn is_continued_by(self, plan: &Plan) -> bool {
        Write::of(plan).and_then(|next| self.continued_by(next)).is_some()
    }

    /// What is under way once an `expire` has joined the `SET` before it, if it may.
    pub(super) fn with_expiry(self, expire: &Plan) -> Option<Self> {
        match self {
            _ if expire.terms.may_overtake && self.admits_overtaking() => Some(Self::AtOne),
            Self::NoWrites | Self::ExpiringSets => Some(Self::ExpiringSets),
            Self::Run(last) => last.is_small_set().then_some(Self::ExpiringSets),
            Self::AtOne | Self::Mixed => None,
        }
    }

    /// The same after `plan` has started.
    pub(super) fn with(self, plan: &Plan) -> Self {
        match (self, Write::of(plan)) {
            (_, None) => self,
            (_, Some(next)) if next.may_overtake && self.admits_overtaking() => Self::AtOne,
            (Self::NoWrites, Some(first)) => Self::Run(first),
            (Self::ExpiringSets, Some(next)) if next.is_small_set() => self,
            (Self::Run(last), Some(next)) if next.continues(last) => Self::Run(next),
            _ => Self::Mixed,
        }
    }
}

impl Write {
    /// `None` if the plan only reads.
    fn of(plan: &Plan) -> Option<Self> {
        let (name, commands) = (plan.terms.name, plan.commands());
        let first = commands.first().filter(|first| !first.is_read())?;
        let variant = plan.program().map_or(0, |program| {
            let code = program.arguments.iter().skip(1);
            let code = code.take(if name.starts_with("FCALL") { 2 } else { name.starts_with("EVAL").into() });
            code.fold(u64::from(name == "SET"), |hash, part| xxh3_64_with_seed(part, hash))
        });
        let is_large = commands.iter().any(|command| command.payload_bytes() > limits::BULK_BYTES);
        Some(Self {
            name,
            variant,
            is_plain_set: matches!(first, Command::Set(..)),
            is_large,
            may_overtake: plan.terms.may_overtake && !is_large,
        })
    }

    fn is_small_set(self) -> bool {
        self.is_plain_set && !self.is_large
    }

    /// A small write ends a run of large ones, which it would nearly always overtake.
    fn continues(self, last: Self) -> bool {
        (self.name, self.variant) == (last.name, last.variant) && (self.is_large || !last.is_large)
    }
}
