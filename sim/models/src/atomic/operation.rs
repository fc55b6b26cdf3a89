//! What clients ask for.

/// A value is the numbers of the operations that made it, four bits each; 0 is no value.
pub type Value = u32;

/// The value before all operations. Only it has an expiry, which it passes on to what [`Kind::Add`] makes of it.
pub const FIRST: Value = 0xE;

/// Whether a value has an expiry.
#[must_use]
pub fn expires(value: Value) -> bool {
    (0..8).any(|place| value >> (4 * place) == FIRST)
}

/// What an operation does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A plain write at QUORUM.
    Set,
    /// A deletion at QUORUM.
    Delete,
    /// A read at QUORUM.
    Read,
    /// A read through a leader.
    Look,
    /// Adds to the value, and answers with what was there.
    Add,
    /// Stores a value if there is none, and answers with what was there.
    SetIfNone,
    /// Deletes the value, and answers with it.
    Take,
    /// Nobody's operation: the time of expiry comes.
    Expire,
}

impl Kind {
    /// Whether a round decides it.
    #[must_use]
    pub fn is_atomic(self) -> bool {
        matches!(self, Self::Look | Self::Add | Self::SetIfNone | Self::Take)
    }

    /// Whether its answer says what was there.
    #[must_use]
    pub fn tells_value(self) -> bool {
        self == Self::Read || self.is_atomic()
    }

    /// The value after operation `op` of this kind.
    #[must_use]
    pub fn applied(self, value: Value, op: usize) -> Value {
        let number = op as Value + 1;
        match self {
            Self::Set => number,
            Self::Delete | Self::Take => 0,
            Self::Add => value << 4 | number,
            Self::SetIfNone if value == 0 => number,
            Self::Expire if expires(value) => 0,
            Self::Read | Self::Look | Self::SetIfNone | Self::Expire => value,
        }
    }
}

/// An attempt at an operation.
#[derive(Debug, Clone, Copy)]
pub struct Attempt {
    /// What the operation does.
    pub kind: Kind,
    /// The owner that leads or coordinates it.
    pub leader: usize,
    /// The first attempt, if this is a later one.
    pub repeats: Option<usize>,
}

/// A first attempt.
pub(super) const fn at(leader: usize, kind: Kind) -> Attempt {
    Attempt { kind, leader, repeats: None }
}

/// A repeat of an attempt that has no answer.
pub(super) const fn again(repeated: usize, leader: usize, kind: Kind) -> Attempt {
    Attempt { kind, leader, repeats: Some(repeated) }
}
