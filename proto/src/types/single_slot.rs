//! Single-slot databases: keyspaces whose keys all lie in one hash slot, whatever their names.

use super::{ClusterConfig, DATABASES, Keyspace};

/// Begins the name of a keyspace's entry among the settings of a [`ClusterConfig`]. Its index follows.
const NAME: &str = "single_slot.";
const SLOTS: u16 = 16_384;

/// The slot of each keyspace that has a single one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SingleSlots([Option<u16>; DATABASES]);

impl SingleSlots {
    /// Those that `config` names.
    pub(super) fn of(config: &ClusterConfig) -> Self {
        let mut slots = Self::default();
        Keyspace::all().for_each(|it| slots.0[it.index()] = entry(config, it).and_then(|(_, slot)| slot));
        slots
    }

    /// The slot of all keys of `keyspace`, if they share one.
    #[must_use]
    #[inline]
    pub fn get(&self, keyspace: Keyspace) -> Option<u16> {
        self.0[keyspace.index()]
    }

    /// The single-slot keyspaces, each with its slot.
    pub fn iter(&self) -> impl Iterator<Item = (Keyspace, u16)> {
        Keyspace::all().filter_map(|keyspace| Some((keyspace, self.get(keyspace)?)))
    }
}

/// The version of a keyspace's entry, and its slot. Of the entries of two regions, the larger one wins.
pub(super) type Entry = (u64, Option<u16>);

/// An entry reads `VERSION SLOT`, or `VERSION` once the keyspace is ordinary again.
pub(super) fn entry(config: &ClusterConfig, keyspace: Keyspace) -> Option<Entry> {
    let mut words = config.settings.get(&name(keyspace))?.split(' ');
    let version = words.next()?.parse().ok()?;
    Some((version, words.next().and_then(|slot| slot.parse().ok()).filter(|slot| *slot < SLOTS)))
}

pub(super) fn set_entry(config: &mut ClusterConfig, keyspace: Keyspace, (version, slot): Entry) {
    let text = slot.map_or_else(|| version.to_string(), |slot| format!("{version} {slot}"));
    config.settings.insert(name(keyspace), text);
}

fn name(keyspace: Keyspace) -> String {
    format!("{NAME}{}", keyspace.index())
}

#[cfg(test)]
mod tests {
    use crate::types::{Consistency, Keyspace, Settings};

    #[test]
    fn regions_take_the_later_choice_in_either_order() {
        let keyspace = Keyspace::new(3).unwrap();
        let set = Settings::default().with_single_slot(keyspace, Some(77), 5);
        let unset = set.with_single_slot(keyspace, None, 6);
        let merged = |ours: &Settings, theirs: &Settings| {
            ours.with_flushes_of(&theirs.shared()).unwrap().single_slots().get(keyspace)
        };
        assert_eq!(merged(&Settings::default(), &set), Some(77));
        assert_eq!((merged(&set, &unset), merged(&unset, &set)), (None, None));
        let founded = Settings::default().with_single_slot(keyspace, Some(77), 0);
        assert_eq!((founded.shared(), merged(&Settings::default(), &founded)), (founded.clone(), None));
    }

    #[test]
    fn only_a_single_slot_keyspace_is_linearizable_by_default() {
        let keyspace = Keyspace::new(3).unwrap();
        let settings = Settings::default().with_single_slot(keyspace, Some(77), 5);
        let level = |key: &[u8]| settings.level_of(key, |levels| levels.read);
        assert_eq!(level(keyspace.key(b"k").unwrap().as_bytes()), Some(Consistency::Linearizable));
        assert_eq!(level(b"k"), None);
    }
}
