use super::{
    ClusterConfig, Consistency, DATABASES, Database, Databases, EditLevels, EditLevelsOf, Keyspace, LevelsOf,
    SingleSlots, Tag, single_slot,
};
use bytes::Bytes;
use std::sync::Arc;

/// The most namespaces a cluster can have.
pub const MAX_NAMESPACES: usize = 64;
/// The longest prefix of a namespace, in bytes.
pub const MAX_PREFIX_BYTES: usize = 256;

/// Settings that belong to the cluster rather than to a node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Settings {
    /// Tag bits of the last flush of everything: all at or under it is gone. 0 if there was none.
    pub flush_tag: u64,
    /// Seeds the hash by which nodes name keys to each other. Whoever chooses keys must not know it. 0 in records of old.
    pub hash_seed: u64,
    /// Sorted by prefix, no prefix twice.
    namespaces: Vec<Namespace>,
    /// Tag bits of the last flush of each keyspace.
    keyspace_flushes: Box<[u64; DATABASES]>,
    /// Tag bits of the last flush of a namespace or a keyspace. A newer version needs no look at its key.
    last_partial_flush: u64,
    databases: Databases,
    last_swap: Option<Tag>,
    config: Arc<ClusterConfig>,
    /// What the configuration says of them, since every request asks.
    single_slots: SingleSlots,
    database_levels: Vec<(Database, NamespaceLevels)>,
    /// Those of databases and namespaces.
    edit_levels: Vec<(EditLevelsOf, EditLevels)>,
    has_edits_at_one: bool,
    has_misses_at_one: bool,
    has_user_at_one: bool,
}

/// What holds for all keys that begin alike.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Namespace {
    /// How they begin. No bytes at all: every key.
    pub prefix: Bytes,
    /// The levels of requests that name none.
    pub levels: NamespaceLevels,
    /// Tag bits of the last flush of these keys, as [`Settings::flush_tag`].
    pub flush_tag: u64,
}

impl Namespace {
    fn has_levels(&self) -> bool {
        self.levels != NamespaceLevels::default()
    }

    /// The keyspace whose flush it records, if it covers a whole one.
    fn flushed_keyspace(&self) -> Option<Keyspace> {
        Some(Keyspace::of(&self.prefix))
            .filter(|keyspace| self.flush_tag > 0 && self.prefix == keyspace.prefix())
    }
}

/// The levels of requests that name none; `None` leaves it to a shorter prefix, else to the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct NamespaceLevels {
    /// Of reads.
    pub read: Option<Consistency>,
    /// Of writes and changes of expiry.
    pub write: Option<Consistency>,
    /// Of deletes.
    pub delete: Option<Consistency>,
}

/// The namespaces cannot be.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidNamespace {
    /// The prefix is longer than [`MAX_PREFIX_BYTES`].
    #[error("prefix of {0} bytes exceeds the limit of {MAX_PREFIX_BYTES} bytes")]
    PrefixTooLong(usize),
    /// There would be more than [`MAX_NAMESPACES`].
    #[error(
        "a cluster has at most {MAX_NAMESPACES} namespaces; remove one, or flush everything if they were flushed"
    )]
    TooMany,
    /// They are not sorted by prefix, or one comes twice.
    #[error("namespaces out of order")]
    Order,
}

impl Settings {
    /// The settings a cluster is founded with.
    #[must_use]
    pub fn founding(hash_seed: u64) -> Self {
        Self { hash_seed, ..Self::default() }
    }

    /// Settings from their parts; `namespaces` as [`Settings::recorded_namespaces`] returns them.
    ///
    /// # Errors
    /// When a bound is exceeded, or namespaces are not sorted by prefix.
    pub fn new(flush_tag: u64, hash_seed: u64, namespaces: Vec<Namespace>) -> Result<Self, InvalidNamespace> {
        // A flush of the first keyspace counts, because an older release must be able to read its record.
        let is_free =
            |n: &Namespace| n.flushed_keyspace().is_some_and(|it| it != Keyspace::FIRST) && !n.has_levels();
        if namespaces.iter().filter(|namespace| !is_free(namespace)).count() > MAX_NAMESPACES {
            return Err(InvalidNamespace::TooMany);
        }
        if let Some(long) = namespaces.iter().find(|namespace| namespace.prefix.len() > MAX_PREFIX_BYTES) {
            return Err(InvalidNamespace::PrefixTooLong(long.prefix.len()));
        }
        if !namespaces.is_sorted_by(|a, b| a.prefix < b.prefix) {
            return Err(InvalidNamespace::Order);
        }
        let mut settings = Self { flush_tag, hash_seed, ..Self::default() };
        for mut namespace in namespaces {
            settings.last_partial_flush = settings.last_partial_flush.max(namespace.flush_tag);
            if let Some(keyspace) = namespace.flushed_keyspace() {
                settings.keyspace_flushes[keyspace.index()] = std::mem::take(&mut namespace.flush_tag);
                if !namespace.has_levels() {
                    continue;
                }
            }
            settings.namespaces.push(namespace);
        }
        Ok(settings)
    }

    /// The namespaces of the ring record, where the flush of a keyspace is a flush of its prefix. An older release reads them and
    /// computes the same digest. It takes the first keyspace for all keys, which holds until a client uses another.
    #[must_use]
    pub fn recorded_namespaces(&self) -> Vec<Namespace> {
        let mut namespaces = self.namespaces.clone();
        for (keyspace, flush_tag) in Keyspace::all().zip(*self.keyspace_flushes).filter(|(_, tag)| *tag > 0) {
            entry(&mut namespaces, &keyspace.prefix().into()).flush_tag = flush_tag;
        }
        namespaces
    }

    /// Which keyspace each database names.
    #[must_use]
    pub fn databases(&self) -> Databases {
        self.databases
    }

    /// What operators have set for all nodes.
    #[must_use]
    pub fn config(&self) -> &ClusterConfig {
        &self.config
    }

    /// These settings with another such configuration.
    #[must_use]
    pub fn with_config(self, config: impl Into<Arc<ClusterConfig>>) -> Self {
        let config = config.into();
        let of_database = |(holder, levels)| match holder {
            LevelsOf::Database(database) => Some((database, levels)),
            LevelsOf::User(_) => None,
        };
        let database_levels = LevelsOf::all(&config).filter_map(of_database).collect();
        let mut edit_levels = Vec::from_iter(EditLevelsOf::all(&config));
        let has_misses_at_one = edit_levels.iter().any(|(_, it)| it.miss == Some(Consistency::One));
        let has_edits_at_one = edit_levels.iter().any(|(_, it)| it.edit == Some(Consistency::One));
        let has_user_at_one = edit_levels
            .iter()
            .any(|(holder, it)| matches!(holder, EditLevelsOf::User(_)) && it.edit == Some(Consistency::One));
        edit_levels.retain(|(holder, _)| !matches!(holder, EditLevelsOf::User(_)));
        Self {
            single_slots: SingleSlots::of(&config),
            database_levels,
            edit_levels,
            has_edits_at_one,
            has_misses_at_one,
            has_user_at_one,
            config,
            ..self
        }
    }

    /// The keyspaces of single-slot databases.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn single_slots(&self) -> &SingleSlots {
        &self.single_slots
    }

    /// These settings with all keys of `keyspace` in `slot`, or each in its own again, unless a later `version` has decided that.
    #[doc(hidden)]
    #[must_use]
    pub fn with_single_slot(&self, keyspace: Keyspace, slot: Option<u16>, version: u64) -> Self {
        if single_slot::entry(&self.config, keyspace) >= Some((version, slot)) {
            return self.clone();
        }
        let mut config = self.config().clone();
        single_slot::set_entry(&mut config, keyspace, (version, slot));
        self.clone().with_config(config)
    }

    /// The tag of the last swap of databases.
    #[must_use]
    pub fn last_swap(&self) -> Option<Tag> {
        self.last_swap
    }

    /// The namespaces, sorted by prefix.
    #[must_use]
    pub fn namespaces(&self) -> &[Namespace] {
        &self.namespaces
    }

    /// What the longest prefix of `key` says for which `level` finds something said. Levels hold in every keyspace. Without
    /// one, that of the key's database counts. Without that, a single-slot database is linearizable.
    #[must_use]
    pub fn level_of(
        &self,
        key: &[u8],
        level: impl Fn(&NamespaceLevels) -> Option<Consistency>,
    ) -> Option<Consistency> {
        // Of prefixes of one key the longer sorts behind the shorter.
        let of_key = self.namespaces.iter().filter(|n| Keyspace::name_of(key).starts_with(&n.prefix));
        let is_its = |database| self.databases.keyspace(database) == Keyspace::of(key);
        let of_database = || level(&self.database_levels.iter().find(|(database, _)| is_its(*database))?.1);
        of_key.rev().find_map(|namespace| level(&namespace.levels)).or_else(of_database).or_else(|| {
            let all = self.single_slots.get(Keyspace::of(key)).map(|_| Consistency::Linearizable);
            level(&NamespaceLevels { read: all, write: all, delete: all })
        })
    }

    /// The levels of edits and misses that the longest prefix of `key` sets, or else its database.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn edit_levels_of(&self, key: &[u8]) -> EditLevels {
        let of_key = self.edit_levels.iter().filter(|(holder, _)| match holder {
            EditLevelsOf::Database(database) => self.databases.keyspace(*database) == Keyspace::of(key),
            EditLevelsOf::Namespace(prefix) => Keyspace::name_of(key).starts_with(prefix.as_bytes()),
            EditLevelsOf::User(_) => false,
        });
        of_key.fold(EditLevels::default(), |wider, (_, levels)| levels.or(wider))
    }

    /// Whether any user edits `key` at ONE.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn may_edit_at_one(&self, key: &[u8]) -> bool {
        self.has_edits_at_one
            && self.edit_levels_of(key).edit.map_or(self.has_user_at_one, |it| it == Consistency::One)
    }

    /// Whether any user, database or namespace edits at ONE.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn has_edits_at_one(&self) -> bool {
        self.has_edits_at_one
    }

    /// Whether any user, database or namespace reports a miss after asking one owner.
    #[doc(hidden)]
    #[must_use]
    pub fn has_misses_at_one(&self) -> bool {
        self.has_misses_at_one
    }

    /// The tag of the last flush that was about `key`: all at or under it is gone. `None` if there was none.
    #[must_use]
    pub fn flush_of(&self, key: &[u8]) -> Option<Tag> {
        let flushed = if self.last_partial_flush == 0 { 0 } else { self.partial_flush_of(key) };
        Tag::from_bits(flushed.max(self.flush_tag))
    }

    /// Whether a version of `key` with this tag is gone because it was flushed since.
    #[must_use]
    pub fn flushes(&self, key: &[u8], tag: Tag) -> bool {
        let tag = tag.to_bits();
        tag <= self.flush_tag || (tag <= self.last_partial_flush && tag <= self.partial_flush_of(key))
    }

    /// The tag of the last flush of anything.
    #[must_use]
    pub fn last_flush(&self) -> Option<Tag> {
        Tag::from_bits(self.last_partial_flush.max(self.flush_tag))
    }

    /// These settings with other levels for the keys that begin with `prefix`; without any, what is left of the namespace
    /// is when it was flushed.
    ///
    /// # Errors
    /// When the prefix is too long or there are too many.
    pub fn with_levels(&self, prefix: &Bytes, levels: NamespaceLevels) -> Result<Self, InvalidNamespace> {
        self.with(|namespaces| entry(namespaces, prefix).levels = levels)
    }

    /// These settings after a flush at `tag` of the keys that begin with `prefix`: what it covers of earlier flushes is
    /// forgotten. The empty prefix covers all keyspaces, any other covers keys of one.
    ///
    /// # Errors
    /// When the prefix is too long or there are too many.
    pub fn with_flush(&self, prefix: &Bytes, tag: Tag) -> Result<Self, InvalidNamespace> {
        if !prefix.is_empty() {
            return self.with_partial_flush(prefix, tag);
        }
        let flushed = self.with(|namespaces| forget_flushes(namespaces.iter_mut(), tag))?;
        Ok(Self { flush_tag: self.flush_tag.max(tag.to_bits()), ..flushed })
    }

    /// These settings after a flush at `tag` of one keyspace.
    ///
    /// # Errors
    /// When it is the first keyspace, and there is no room for another namespace.
    pub fn with_keyspace_flush(&self, keyspace: Keyspace, tag: Tag) -> Result<Self, InvalidNamespace> {
        self.with_partial_flush(&keyspace.prefix().into(), tag)
    }

    /// What all regions have in common: the hash seed, the flushes, and the databases with their slots.
    #[must_use]
    pub fn shared(&self) -> Self {
        let unflushed = Self::founding(self.hash_seed).with_databases(self.databases, self.last_swap);
        let shared =
            unflushed.with_flushes_of(self).expect("these flushes fit the settings that they come from");
        shared.with_single_slots_of(self, 0)
    }

    /// These settings with the flushes and the single-slot databases of another region.
    ///
    /// # Errors
    /// When both together have too many prefixes.
    pub fn with_flushes_of(&self, other: &Self) -> Result<Self, InvalidNamespace> {
        let mut merged = match Tag::from_bits(other.flush_tag).filter(|_| other.flush_tag > self.flush_tag) {
            Some(tag) => self.with_flush(&Bytes::new(), tag)?,
            None => self.clone(),
        };
        for Namespace { prefix, flush_tag, .. } in other.recorded_namespaces() {
            if let Some(tag) = Tag::from_bits(flush_tag).filter(|tag| !merged.flushes(&prefix, *tag)) {
                merged = merged.with_partial_flush(&prefix, tag)?;
            }
        }
        // Version 0 is a choice at founding. It comes without a flush, so it would hide the keys of this region.
        Ok(merged.with_single_slots_of(other, 1))
    }

    fn with_single_slots_of(self, other: &Self, least_version: u64) -> Self {
        Keyspace::all().fold(self, |ours, keyspace| match single_slot::entry(&other.config, keyspace) {
            Some((version, slot)) if version >= least_version => {
                ours.with_single_slot(keyspace, slot, version)
            }
            _ => ours,
        })
    }

    /// These settings after the swap that `tag` names. Only a tag above the last one swaps, so a repeat changes nothing.
    #[must_use]
    pub fn with_swap(&self, a: Database, b: Database, tag: Tag) -> Self {
        if Some(tag) <= self.last_swap {
            return self.clone();
        }
        self.clone().with_databases(self.databases.swapped(a, b), Some(tag))
    }

    pub(crate) fn with_databases(self, databases: Databases, last_swap: Option<Tag>) -> Self {
        Self { databases, last_swap, ..self }
    }

    fn with_partial_flush(&self, prefix: &Bytes, tag: Tag) -> Result<Self, InvalidNamespace> {
        self.with(|namespaces| {
            forget_flushes(namespaces.iter_mut().filter(|n| covers(prefix, &n.prefix)), tag);
            let namespace = entry(namespaces, prefix);
            namespace.flush_tag = namespace.flush_tag.max(tag.to_bits());
        })
    }

    fn with(&self, change: impl FnOnce(&mut Vec<Namespace>)) -> Result<Self, InvalidNamespace> {
        let mut namespaces = self.recorded_namespaces();
        change(&mut namespaces);
        namespaces.retain(|namespace| namespace.flush_tag > 0 || namespace.has_levels());
        Ok(Self::new(self.flush_tag, self.hash_seed, namespaces)?
            .with_config(self.config.clone())
            .with_databases(self.databases, self.last_swap))
    }

    fn partial_flush_of(&self, key: &[u8]) -> u64 {
        let flushes = self.namespaces.iter().filter(|n| covers(&n.prefix, key)).map(|n| n.flush_tag);
        flushes.fold(self.keyspace_flushes[Keyspace::of(key).index()], u64::max)
    }
}

/// Whether `key` begins with `prefix` and is in the same keyspace.
fn covers(prefix: &[u8], key: &[u8]) -> bool {
    key.starts_with(prefix) && Keyspace::of(prefix) == Keyspace::of(key)
}

/// Forgets the flushes up to `tag`, for which a wider flush now stands.
fn forget_flushes<'a>(namespaces: impl Iterator<Item = &'a mut Namespace>, tag: Tag) {
    namespaces.filter(|n| n.flush_tag <= tag.to_bits()).for_each(|n| n.flush_tag = 0);
}

/// The namespace of `prefix` among sorted ones; a new one if there is none.
fn entry<'a>(namespaces: &'a mut Vec<Namespace>, prefix: &Bytes) -> &'a mut Namespace {
    let place =
        namespaces.binary_search_by(|namespace| namespace.prefix.cmp(prefix)).unwrap_or_else(|place| {
            namespaces.insert(place, Namespace { prefix: prefix.clone(), ..Namespace::default() });
            place
        });
    &mut namespaces[place]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const READ: fn(&NamespaceLevels) -> Option<Consistency> = |levels| levels.read;

    fn tag(bits: u64) -> Tag {
        Tag::from_bits(bits).unwrap()
    }

    fn prefix(text: &str) -> Bytes {
        Bytes::copy_from_slice(text.as_bytes())
    }

    fn reading(level: Consistency) -> NamespaceLevels {
        NamespaceLevels { read: Some(level), ..NamespaceLevels::default() }
    }

    proptest! {
        #[test]
        fn every_flush_so_far_holds_for_every_key_it_was_about(
            flushes in proptest::collection::vec("[ab]{0,3}", 0..12), key in "[ab]{0,4}"
        ) {
            let (mut settings, mut newest) = (Settings::default(), 0);
            for (at, flushed) in (1..).zip(&flushes) {
                settings = settings.with_flush(&prefix(flushed), tag(at)).unwrap();
                if key.starts_with(flushed) {
                    newest = at;
                }
            }
            prop_assert_eq!(settings.flush_of(key.as_bytes()), Tag::from_bits(newest));
            for at in 1..20 {
                prop_assert_eq!(settings.flushes(key.as_bytes(), tag(at)), at <= newest);
            }
            prop_assert_eq!(settings.last_flush(), Tag::from_bits(flushes.len() as u64));
        }

        #[test]
        fn a_flush_spares_other_keyspaces_unless_it_is_of_everything(
            flushes in proptest::collection::vec(0usize..5, 0..12), index in 0usize..3
        ) {
            let key = Keyspace::new(index).unwrap().key(b"\xff").unwrap();
            let (mut settings, mut newest) = (Settings::default(), 0);
            for (at, flush) in (1..).zip(flushes) {
                let (flushed, is_covered) = match flush {
                    3 => (settings.with_flush(&Bytes::from_static(b"\xff"), tag(at)), index == 0),
                    4 => (settings.with_flush(&Bytes::new(), tag(at)), true),
                    _ => (settings.with_keyspace_flush(Keyspace::new(flush).unwrap(), tag(at)), index == flush),
                };
                settings = flushed.unwrap();
                newest = if is_covered { at } else { newest };
                prop_assert_eq!(settings.flush_of(key.as_bytes()), Tag::from_bits(newest));
                prop_assert_eq!(settings.flushes(key.as_bytes(), tag(at)), is_covered);
                prop_assert_eq!(settings.last_flush(), Some(tag(at)));
            }
        }

        #[test]
        fn the_longest_prefix_that_says_something_wins(
            set in proptest::collection::vec(("[ab]{0,3}", 0usize..9), 0..12), key in "[ab]{0,4}"
        ) {
            let mut settings = Settings::default();
            let mut model = std::collections::BTreeMap::new();
            for (of, level) in set {
                let level = Consistency::LEVELS[level];
                settings = settings.with_levels(&prefix(&of), reading(level)).unwrap();
                model.insert(of, level);
            }
            let longest = (0..=key.len()).rev().find_map(|length| model.get(&key[..length]).copied());
            prop_assert_eq!(settings.level_of(key.as_bytes(), READ), longest);
            let elsewhere = Keyspace::new(5).unwrap().key(key.as_bytes()).unwrap();
            prop_assert_eq!(settings.level_of(elsewhere.as_bytes(), READ), longest);
            prop_assert_eq!(settings.level_of(key.as_bytes(), |levels| levels.write), None);
        }
    }

    #[test]
    fn what_says_nothing_any_more_is_dropped_and_a_flush_is_remembered() {
        let users = prefix("user:");
        let set = Settings::default().with_levels(&users, reading(Consistency::Quorum)).unwrap();
        assert_eq!(set.with_levels(&users, NamespaceLevels::default()).unwrap(), Settings::default());
        let flushed = set.with_flush(&users, tag(9)).unwrap();
        let unset = flushed.with_levels(&users, NamespaceLevels::default()).unwrap();
        assert!(unset.flushes(b"user:1", tag(9)) && !unset.flushes(b"use", tag(1)));
        assert_eq!(unset.with_flush(&Bytes::new(), tag(10)).unwrap().namespaces(), []);
        assert_eq!(flushed.with_flush(&Bytes::new(), tag(10)).unwrap().namespaces(), set.namespaces());
    }

    #[test]
    fn there_are_bounds() {
        let named = |n: usize| prefix(&format!("{n:03}"));
        let add = |settings: Settings, n| settings.with_levels(&named(n), reading(Consistency::All));
        let full = (0..MAX_NAMESPACES).try_fold(Settings::default(), add).unwrap();
        assert_eq!(add(full.clone(), 999), Err(InvalidNamespace::TooMany));
        assert_eq!(full.with_flush(&prefix("x"), tag(1)), Err(InvalidNamespace::TooMany));
        let flush = |settings: Settings, keyspace| settings.with_keyspace_flush(keyspace, tag(1));
        let flushed = Keyspace::all().skip(1).try_fold(full.clone(), flush).unwrap();
        assert_eq!(flushed.namespaces(), full.namespaces());
        assert_eq!(flush(flushed, Keyspace::FIRST), Err(InvalidNamespace::TooMany));
        assert!(full.with_flush(&Bytes::new(), tag(1)).is_ok() && add(full, 7).is_ok());
        let long = Bytes::from(vec![b'x'; MAX_PREFIX_BYTES + 1]);
        let refused = Settings::default().with_levels(&long, reading(Consistency::One)).unwrap_err();
        assert_eq!(refused.to_string(), "prefix of 257 bytes exceeds the limit of 256 bytes");
        let twice = vec![Namespace::default(), Namespace::default()];
        assert_eq!(Settings::new(0, 0, twice), Err(InvalidNamespace::Order));
    }

    #[test]
    fn a_swap_takes_effect_once_and_outlasts_other_changes() {
        let [a, b] = [0, 1].map(|number| Database::new(number).unwrap());
        let swapped = Settings::default().with_swap(a, b, tag(5)).with_flush(&Bytes::new(), tag(9)).unwrap();
        assert_eq!(swapped.databases().keyspace(b), Keyspace::FIRST);
        assert_eq!(swapped.with_swap(a, b, tag(5)).with_swap(a, a, tag(4)), swapped);
        assert_eq!(swapped.with_swap(a, b, tag(6)).databases(), Databases::default());
    }
}
