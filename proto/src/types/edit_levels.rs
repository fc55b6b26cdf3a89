//! The default levels of edits and misses, as entries among the settings of a [`ClusterConfig`].
//!
//! They stand beside the other levels, because [`NamespaceLevels`](super::NamespaceLevels) and its text are released.

use super::{ClusterConfig, Consistency, Database};

const USER: &str = "edit_levels.user.";
const DATABASE: &str = "edit_levels.database.";
const NAMESPACE: &str = "edit_levels.namespace.";
/// Stands for a level that is not set.
const UNSET: &str = "-";

/// The levels of edits and misses. Each is ONE, QUORUM or not set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct EditLevels {
    /// At ONE, the leader of a key answers an atomic operation before the other owners have its result.
    pub edit: Option<Consistency>,
    /// At ONE, a read at ONE does not check a miss with a second owner.
    pub miss: Option<Consistency>,
}

/// Whose [`EditLevels`] they are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EditLevelsOf {
    /// A user, wherever it is defined.
    User(String),
    /// A database, by its number.
    Database(Database),
    /// The keys with this prefix.
    Namespace(String),
}

impl EditLevels {
    /// What each of them may be, from the weakest.
    pub const CHOICES: [Option<Consistency>; 3] = [None, Some(Consistency::One), Some(Consistency::Quorum)];

    /// `EDIT MISS`, with `-` for a level that is not set.
    #[must_use]
    pub fn to_text(self) -> String {
        [self.edit, self.miss].map(|level| level.map_or(UNSET, Consistency::name)).join(" ")
    }

    /// The inverse of [`EditLevels::to_text`].
    #[must_use]
    pub fn from_text(text: &str) -> Option<Self> {
        let level = |word: &str| match word.trim() {
            UNSET => Some(None),
            word => Some(Some(word.parse().ok()?)).filter(|level| Self::CHOICES.contains(level)),
        };
        let (edit, miss) = text.trim().split_once(' ')?;
        Some(Self { edit: level(edit)?, miss: level(miss)? })
    }

    /// The stronger one of each level that both set.
    #[must_use]
    #[inline]
    pub fn strongest(self, other: Self) -> Self {
        Self { edit: self.edit.max(other.edit), miss: self.miss.max(other.miss) }
    }

    /// Takes the levels that it does not set from `fallback`.
    #[inline]
    pub(super) fn or(self, fallback: Self) -> Self {
        Self { edit: self.edit.or(fallback.edit), miss: self.miss.or(fallback.miss) }
    }
}

impl EditLevelsOf {
    /// The name of its setting.
    #[must_use]
    pub fn setting(&self) -> String {
        match self {
            Self::User(name) => format!("{USER}{name}"),
            Self::Database(database) => format!("{DATABASE}{database}"),
            Self::Namespace(prefix) => format!("{NAMESPACE}{prefix}"),
        }
    }

    /// The inverse of [`EditLevelsOf::setting`].
    #[must_use]
    pub fn of_setting(name: &str) -> Option<Self> {
        let after = |start| name.strip_prefix(start).map(String::from);
        let database = || Database::new(after(DATABASE)?.parse::<u8>().ok()?).map(Self::Database);
        after(USER).map(Self::User).or_else(|| after(NAMESPACE).map(Self::Namespace)).or_else(database)
    }

    /// All that `config` sets. Databases come before namespaces, and a prefix before those that it begins.
    pub fn all(config: &ClusterConfig) -> impl Iterator<Item = (Self, EditLevels)> {
        let each = config.settings.iter();
        each.filter_map(|(name, text)| Some((Self::of_setting(name)?, EditLevels::from_text(text)?)))
    }
}
