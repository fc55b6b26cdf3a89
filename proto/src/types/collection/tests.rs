//! Collections against a `Vec` and a `BTreeMap`.

use super::*;
use crate::types::{Entry, Key, Patch, Tag, Value};
use proptest::{collection::vec, option, prelude::*, sample::Index, test_runner::RngSeed};
use std::collections::{BTreeMap, BTreeSet};

/// Checks the trees, and that an owner with its own copy of `base` arrives at the same elements.
fn check(collection: &Collection, base: &Collection) {
    collection.elements.check();
    collection.by_score.check();
    let elsewhere = Collection::decode(&base.encode()).unwrap();
    let patched = elsewhere.patched(&collection.difference_from(base)).unwrap();
    assert_eq!(patched.encode(), collection.encode());
    assert!(collection.encode().len() <= collection.size());

    let reference = Collection::decode_sent(&collection.reference().encode()).unwrap();
    assert!(Collection::decode(&reference.encode()).is_none(), "no client may store a reference");
    for (base, mut filled) in
        [(base, elsewhere), (&Collection::new(base.value_type), Collection::new(base.value_type))]
    {
        let mut gaps = collection.gaps_in(base).0.into();
        while let chunk @ [_, ..] = &collection.chunk(&mut gaps, 40)[..] {
            filled = filled.patched(chunk).unwrap();
        }
        filled.elements.check();
        assert_eq!(reference.with_elements_of(filled).unwrap().encode(), collection.encode());
    }
}

#[test]
fn varints_of_every_length_are_read_whatever_follows_them() {
    for number in (0..64).flat_map(|bits| [1 << bits, u64::MAX >> bits, 0x9e37_79b9_7f4a_7c15 >> bits]) {
        for rest in [&[][..], &[0; 9], &[0xff; 9]] {
            let mut encoded = Vec::new();
            encode_varint(number, &mut encoded);
            assert_eq!(varint(&mut &encoded[..encoded.len() - 1]), None);
            encoded.extend_from_slice(rest);
            let mut bytes = &encoded[..];
            assert_eq!((varint(&mut bytes), bytes), (Some(number), rest));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_list_is_a_vec(rounds in vec(vec((any::<Index>(), 0..30_usize, vec(vec(0..2_u8, 0..30), 0..25)), 1..4), 1..12)) {
        let (mut list, mut model) = (Collection::new(ValueType::List), Vec::<Vec<u8>>::new());
        for splices in rounds {
            let (base, encoded) = (list.clone(), list.encode());
            for (start, removed, items) in splices {
                let start = start.index(model.len() + 1);
                let places = start..model.len().min(start + removed);
                list.splice(places.clone(), items.iter().map(Vec::as_slice));
                model.splice(places, items);
            }
            prop_assert!(list.elements.iter().map(|item| item.name).eq(&model));
            prop_assert_eq!(base.encode(), encoded);
            check(&list, &base);
        }
    }

    #[test]
    fn a_hash_is_a_map(rounds in vec(vec((0..60_u8, option::of((vec(any::<u8>(), 0..9), option::of(0..9_u8)))), 1..9), 1..30)) {
        let (mut hash, mut model) = (Collection::new(ValueType::Hash), BTreeMap::new());
        for changes in rounds {
            let base = hash.clone();
            for (name, change) in changes {
                match change {
                    Some((value, score)) => {
                        let is_new = hash.put(Element { name: &[name], value: &value, score: score.map(f64::from) });
                        prop_assert_eq!(is_new, model.insert(name, (value, score)).is_none());
                    }
                    None => prop_assert_eq!(hash.remove(&[name]), model.remove(&name).is_some()),
                }
            }
            hash.remove_ranks(0..hash.expired(UnixMillis(1)));
            model.retain(|_, (_, score)| score.is_none_or(|score| score > 1));
            let (encoded, now) = (hash.encode(), UnixMillis(4));
            for name in 0..60 {
                let live = model.get(&name).filter(|(_, score)| score.is_none_or(|score| score > 4));
                prop_assert_eq!(hash.field(&[name], now).map(|it| it.value), live.map(|(value, _)| &value[..]));
                prop_assert_eq!(Collection::encoded_field(&encoded, &[name], now), hash.field(&[name], now));
            }
            let scored: BTreeSet<_> = model.iter().filter_map(|(name, (_, score))| Some(((*score)?, *name))).collect();
            prop_assert!(hash.by_score.iter().map(|it| (it.score.unwrap() as u8, it.name[0])).eq(scored));
            check(&hash, &base);
        }
    }

    #[test]
    fn a_scan_meets_every_member_that_stays(staying in 0..40_u8, count in 1..5_usize, changes in vec((100..120_u8, any::<bool>()), 99)) {
        let mut set = Collection::new(ValueType::Set);
        (0..staying).chain(100..110).for_each(|name| assert!(set.put(Element::named(&[name]))));
        let (mut met, mut cursor) = (BTreeSet::new(), 0);
        for (name, adds) in changes {
            let places;
            (places, cursor) = set.scan(cursor, count);
            met.extend(set.elements.range(places).map(|member| member.name[0]));
            if cursor == 0 {
                break;
            }
            if adds { set.put(Element::named(&[name])) } else { set.remove(&[name]) };
        }
        prop_assert!(cursor == 0 && (0..staying).all(|name| met.contains(&name)));
    }
}

#[test]
fn the_difference_of_a_large_hash_has_only_the_changed_field() {
    let names: Vec<_> = (0..5000_u16).map(u16::to_be_bytes).collect();
    let base = Collection::of(ValueType::Hash, names.iter().map(|name| Element::named(name)).collect());
    let (mut hash, field) = (base.clone(), Element { name: &names[77], value: b"new", score: None });
    hash.put(field);
    let [Splice { removed: 1, inserted, .. }] = &hash.difference_from(&base)[..] else {
        panic!("one splice")
    };
    assert!(Packed(inserted).eq([field]));
}

#[test]
fn damaged_encodings_and_splices_are_refused() {
    let list = Collection::of(ValueType::List, vec![Element::named(b"item")]);
    let encoded = list.encode();
    assert!((0..encoded.len()).all(|len| Collection::decode(&encoded[..len]).is_none()));
    assert!([[0, 0, 0], [9, 0, 0]].iter().all(|encoded| Collection::decode(encoded).is_none()));
    for (place, removed, inserted) in [(2, 0, ""), (0, 2, ""), (1, u32::MAX, ""), (0, 0, "\x10a")] {
        assert!(
            list.patched(&[Splice { by_score: false, place, removed, inserted: inserted.into() }]).is_none()
        );
    }
}

#[test]
fn the_entry_of_a_hash_ends_with_its_last_field() {
    for (second, key, entry) in [
        (Some(20.0), None, Some(20)),
        (Some(20.0), Some(30), Some(20)),
        (Some(20.0), Some(15), Some(15)),
        (None, None, None),
    ] {
        let fields = vec![Element::scored(b"a", 10.0), Element { score: second, ..Element::named(b"b") }];
        let value = Value::try_from(Collection::of(ValueType::Hash, fields)).unwrap();
        let edit = Entry::edit(Tag::FIRST, Tag::FIRST, Some((value, key.map(UnixMillis))));
        assert_eq!((edit.key_expiry(), edit.rank().expires_at), (key.map(UnixMillis), entry.map(UnixMillis)));
    }
}

proptest! {
    #[test]
    fn the_splice_of_a_string_holds_only_what_has_changed(
        (head, tail) in (0..1_000_usize, 0..1_000_usize),
        (removed, inserted) in (vec(0..3_u8, 0..600), vec(0..3_u8, 0..600)),
    ) {
        let string = |middle: &[u8]| crate::types::Value::new([&vec![1; head], middle, &vec![2; tail]].concat()).unwrap();
        let (old, new) = (string(&removed), string(&inserted));
        let splices = Splice::between_strings(&old, &new);
        prop_assert!(splices.iter().map(|it| it.inserted.len()).sum::<usize>() <= inserted.len());
        prop_assert_eq!(splices.iter().try_fold(old, |string, it| it.apply_to_string(string)), Some(new));
    }
}

#[test]
fn the_patch_of_a_rename_builds_only_on_its_old_key() {
    let [from, to, other] = ["from", "to", "other"].map(|name| Key::new(name).unwrap());
    let list = |item: &'static [u8]| {
        let list = Value::try_from(Collection::of(ValueType::List, vec![Element::named(item)])).unwrap();
        Entry::edit(Tag::FIRST, Tag::FIRST, Some((list, None)))
    };
    let (base, alike) = (list(b"one"), list(b"two"));
    assert_eq!(base.version(), alike.version());
    let patch = Patch::after_rename(&to, (&from, &base), &base).unwrap();
    assert!(
        patch.builds_on(&from, base.version())
            && !patch.builds_on(&to, alike.version())
            && !patch.builds_on(&other, alike.version())
    );
    assert_eq!(patch.apply(&base, Tag::FIRST), Some(base));
}
