//! Keyspace events, and the letters by which Redis's `notify-keyspace-events` selects them.

use std::{fmt, ops::BitOr, str::FromStr};

/// The letter of each bit, in the order in which Redis shows them.
const LETTERS: &str = "g$lshzxetdKE";

/// A set of classes of keyspace events, and of the channels that carry them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EventClasses(u32);

/// A letter names no class of events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{}", EventClasses::EXPECTED)]
pub struct UnknownEventClass;

impl EventClasses {
    /// Commands for every type.
    pub const GENERIC: Self = Self(1);
    /// Commands for strings.
    pub const STRING: Self = Self(1 << 1);
    /// Commands for lists.
    pub const LIST: Self = Self(1 << 2);
    /// Commands for sets.
    pub const SET: Self = Self(1 << 3);
    /// Commands for hashes.
    pub const HASH: Self = Self(1 << 4);
    /// Commands for sorted sets.
    pub const SORTED_SET: Self = Self(1 << 5);
    /// Keys that expire.
    pub const EXPIRED: Self = Self(1 << 6);
    /// Commands for streams.
    pub const STREAM: Self = Self(1 << 8);
    /// Every class: the letter `A`.
    pub const ALL: Self = Self((1 << 10) - 1);
    /// A channel for each key.
    pub const KEYSPACE: Self = Self(1 << 10);
    /// A channel for each event.
    pub const KEYEVENT: Self = Self(1 << 11);
    /// The error for any other letter.
    pub const EXPECTED: &str = "Invalid event class character. Use 'Ag$lshzxetdKE'.";

    /// The reverse of [`EventClasses::to_bits`]. Unknown bits select nothing.
    #[must_use]
    pub fn from_bits(bits: u32) -> Self {
        Self(bits)
    }

    /// The set as a number; 0 if it is empty.
    #[must_use]
    pub fn to_bits(self) -> u32 {
        self.0
    }

    /// Whether it selects nothing.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether it has all of `other`.
    #[must_use]
    pub fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}

impl BitOr for EventClasses {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl FromStr for EventClasses {
    type Err = UnknownEventClass;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.chars().try_fold(Self::default(), |classes, letter| match letter {
            'A' => Ok(classes | Self::ALL),
            _ => Ok(classes | Self(1 << LETTERS.find(letter).ok_or(UnknownEventClass)?)),
        })
    }
}

impl fmt::Display for EventClasses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (all, rest) = if self.contains(Self::ALL) { ("A", self.0 ^ Self::ALL.0) } else { ("", self.0) };
        f.write_str(all)?;
        LETTERS
            .char_indices()
            .filter(|(bit, _)| rest >> bit & 1 == 1)
            .try_for_each(|(_, letter)| letter.fmt(f))
    }
}

/// What has happened to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyEvent {
    /// The class that selects it.
    pub class: EventClasses,
    /// Its name in Redis.
    pub name: &'static str,
}

impl KeyEvent {
    /// A string was stored.
    pub const SET: Self = Self { class: EventClasses::STRING, name: "set" };
    /// The key was deleted.
    pub const DEL: Self = Self { class: EventClasses::GENERIC, name: "del" };
    /// It was given an expiry.
    pub const EXPIRE: Self = Self { class: EventClasses::GENERIC, name: "expire" };
    /// Its expiry was removed.
    pub const PERSIST: Self = Self { class: EventClasses::GENERIC, name: "persist" };
    /// It has expired.
    pub const EXPIRED: Self = Self { class: EventClasses::EXPIRED, name: "expired" };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_classes_are_shown_as_redis_shows_them() {
        for (text, shown) in [("", ""), ("Egx", "gxE"), ("KEA", "AKE"), ("$lshzxeKE", "$lshzxeKE")] {
            assert_eq!(text.parse::<EventClasses>().unwrap().to_string(), shown);
        }
        assert_eq!("Ex".parse(), Ok(EventClasses::KEYEVENT | EventClasses::EXPIRED));
        assert_eq!("Eq".parse::<EventClasses>(), Err(UnknownEventClass));
    }
}
