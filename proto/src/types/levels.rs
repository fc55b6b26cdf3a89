//! The default levels of users and databases, as entries among the settings of a [`ClusterConfig`].

use super::{ClusterConfig, Consistency, Database, NamespaceLevels};

const USER: &str = "levels.user.";
const DATABASE: &str = "levels.database.";
/// Stands for a level that is not set.
const UNSET: &str = "-";

/// Whose default levels they are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LevelsOf {
    /// A user, wherever it is defined.
    User(String),
    /// A database. They stay with its number through `SWAPDB`.
    Database(Database),
}

impl LevelsOf {
    /// The name of its setting.
    #[must_use]
    pub fn setting(&self) -> String {
        match self {
            Self::User(name) => format!("{USER}{name}"),
            Self::Database(database) => format!("{DATABASE}{database}"),
        }
    }

    /// The inverse of [`LevelsOf::setting`].
    #[must_use]
    pub fn of_setting(name: &str) -> Option<Self> {
        match name.strip_prefix(USER) {
            Some(user) => Some(Self::User(user.into())),
            None => Database::new(name.strip_prefix(DATABASE)?.parse::<u8>().ok()?).map(Self::Database),
        }
    }

    /// All that `config` sets. It leaves out those of a later release.
    pub fn all(config: &ClusterConfig) -> impl Iterator<Item = (Self, NamespaceLevels)> {
        let each = config.settings.iter();
        each.filter_map(|(name, text)| Some((Self::of_setting(name)?, NamespaceLevels::from_text(text)?)))
    }
}

#[doc(hidden)]
impl NamespaceLevels {
    /// `READ WRITE DELETE`, with `-` for a level that is not set.
    #[must_use]
    pub fn to_text(self) -> String {
        [self.read, self.write, self.delete].map(|level| level.map_or(UNSET, Consistency::name)).join(" ")
    }

    /// The inverse of [`NamespaceLevels::to_text`].
    #[must_use]
    pub fn from_text(text: &str) -> Option<Self> {
        let level = |word: &str| if word == UNSET { Some(None) } else { word.parse().ok().map(Some) };
        let [read, write, delete] = text.split_whitespace().map(level).collect::<Option<Vec<_>>>()?[..]
        else {
            return None;
        };
        Some(Self { read, write, delete })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_levels_read_as_they_are_written() {
        for holder in [LevelsOf::User("a.b c".into()), LevelsOf::Database(Database::new(15).unwrap())] {
            assert_eq!(LevelsOf::of_setting(&holder.setting()), Some(holder));
        }
        assert_eq!(LevelsOf::of_setting("levels.database.16"), None);
        let levels = NamespaceLevels::from_text("quorum  ALL -").unwrap();
        assert_eq!((levels.to_text().as_str(), levels.delete), ("QUORUM ALL -", None));
        assert_eq!(
            ["", "ONE ONE", "ONE ONE ONE ONE", "ONE SOME -"].map(NamespaceLevels::from_text),
            [None; 4]
        );
    }
}
