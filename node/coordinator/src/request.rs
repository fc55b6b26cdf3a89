//! Pure: the options and errors of a request. The coordinator and `operations` share them.

use shoal_proto::types::{Consistency, EditLevels, Seen, Tag, WriterId};
use std::time::Duration;

/// What a request may choose; the rest comes from the node's configuration.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RequestOptions {
    /// The consistency level; `None` takes the default for the kind of request.
    pub consistency: Option<Consistency>,
    /// How long the caller will wait; `None` takes the default.
    pub timeout: Option<Duration>,
    /// A tag the client made, kept by every retry of the same write.
    pub tag: Option<Tag>,
    /// What the caller's session knows of the key: a read returns no less, a write becomes larger.
    pub session: Seen,
}

/// The fields of [`RequestOptions`] are released, so a user's levels of edits and misses travel in the place of a client's tag. They
/// take the last ticks there are, under the writer id that nobody has.
const FIRST_LEVELS_TICK: u64 = (u64::MAX >> WriterId::BITS) - 0xf;

impl RequestOptions {
    /// The tag that the client has made.
    #[inline]
    pub(crate) fn clients_tag(&self) -> Option<Tag> {
        self.tag.filter(|_| self.levels_code().is_none())
    }

    /// The levels of edits and misses that it has beside those of its key.
    #[inline]
    pub(crate) fn edit_levels(&self) -> EditLevels {
        let level = |code: u64| EditLevels::CHOICES.get(code as usize).copied().flatten();
        self.levels_code()
            .map(|code| EditLevels { edit: level(code / 4), miss: level(code % 4) })
            .unwrap_or_default()
    }

    /// Adds such `levels`, where it has no stronger ones. A write under a client's tag has only those of its key.
    #[doc(hidden)]
    #[inline]
    pub fn with_edit_levels(self, levels: EditLevels) -> Self {
        if levels == EditLevels::default() || self.clients_tag().is_some() {
            return self;
        }
        let EditLevels { edit, miss } = levels.strongest(self.edit_levels());
        let code = |level| EditLevels::CHOICES.iter().position(|it| *it == level).unwrap_or(0) as u64;
        Self {
            tag: Tag::from_bits((FIRST_LEVELS_TICK + 4 * code(edit) + code(miss)) << WriterId::BITS),
            ..self
        }
    }

    /// Gives its edit the level ONE if it `is_at_one`, and else QUORUM.
    #[doc(hidden)]
    pub fn editing_at_one(self, is_at_one: bool) -> Self {
        let edit = Some(if is_at_one { Consistency::One } else { Consistency::Quorum });
        self.with_edit_levels(EditLevels { edit, miss: None })
    }

    #[inline]
    fn levels_code(&self) -> Option<u64> {
        self.tag.filter(|tag| tag.writer().get() == 0)?.ticks().checked_sub(FIRST_LEVELS_TICK)
    }
}

/// Why a request could not be answered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CoordinatorError {
    /// The node has not joined a ring yet.
    #[error("this node has no ring record yet; it is still looking for the other members")]
    NotReady,
    /// The node does not know the cluster's time yet, which tags and expiry depend on; nothing was done.
    #[error("this node does not know the cluster's time yet; it is still asking the other members")]
    NoTime,
    /// The level needs more owners than can be asked.
    #[error("{level} needs {required} of {replicas} owners, {available} can be asked")]
    Unavailable {
        /// The level asked for.
        level: Consistency,
        /// How many owners it needs.
        required: usize,
        /// How many could be asked.
        available: usize,
        /// How many there are.
        replicas: usize,
        /// The write may still take effect.
        maybe: bool,
    },
    /// The deadline passed first.
    #[error("{level} needs {required} owners, {answered} answered within {waited_ms} ms")]
    Timeout {
        /// The level asked for.
        level: Consistency,
        /// How many owners it needs.
        required: usize,
        /// How many answered in time.
        answered: usize,
        /// How long the request waited.
        waited_ms: u64,
        /// The write may still take effect.
        maybe: bool,
    },
    /// The caller's session has seen a newer version than any of the owners that could be asked holds.
    #[error(
        "the session has seen a newer version than the {answered} of {replicas} owners hold that could be asked"
    )]
    SessionUnmet {
        /// How many answered and are trusted to know.
        answered: usize,
        /// How many there are.
        replicas: usize,
    },
    /// Too much is in flight; nothing was done.
    #[error("overloaded: {0}")]
    Overloaded(&'static str),
    /// What was asked for is more than one answer holds; a smaller request succeeds.
    #[error("{0}")]
    TooLarge(&'static str),
    /// The client's tag would shut out everyone else's writes until the clocks have caught up; nothing was done.
    #[error("tag is {ahead_ms} ms ahead of this node's clock, {allowed_ms} ms are allowed")]
    TagAhead {
        /// How far ahead it is.
        ahead_ms: u64,
        /// How far it may be.
        allowed_ms: u64,
    },
    /// The level gives writes tags of its own, so that the client's cannot be kept; nothing was done.
    #[error("a write at {level} gets its tag from the owners of the key and cannot keep the client's")]
    TagUnusable {
        /// The level.
        level: Consistency,
    },
    /// The cluster was flushed past the write's tag: what the write did before that, if anything, is gone.
    #[error("the cluster was flushed past the tag of this write")]
    Flushed {
        /// The write may have taken effect before the flush.
        maybe: bool,
    },
    /// The owners have agreed on everything up to the write's tag, and take nothing older any more.
    #[error("write timestamp too old")]
    TooLate {
        /// The write may have taken effect before.
        maybe: bool,
    },
    /// A change of what the members agree on, a flush for one, was not finished in time.
    #[error("{why}")]
    Unfinished {
        /// How far it got.
        why: String,
        /// It may still take effect.
        maybe: bool,
    },
    /// Owners have no room for the write, or for the repair that a read needs, and evict nothing.
    #[error("memory is full and nothing is evicted")]
    Full {
        /// Some owners have taken the write, too few for its level.
        maybe: bool,
    },
    /// The request can never succeed as it is.
    #[error("{0}")]
    Invalid(String),
}

impl CoordinatorError {
    /// Whether the request may have taken effect, or still may.
    #[doc(hidden)]
    pub fn is_in_doubt(&self) -> bool {
        matches!(
            self,
            Self::Unavailable { maybe: true, .. }
                | Self::Timeout { maybe: true, .. }
                | Self::Flushed { maybe: true }
                | Self::TooLate { maybe: true }
                | Self::Unfinished { maybe: true, .. }
                | Self::Full { maybe: true }
        )
    }
}
