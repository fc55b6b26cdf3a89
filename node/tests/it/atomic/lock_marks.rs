//! The marks of a lock and of a level in each form that a value takes between nodes.

use shoal_peer::batch::{Packed, Source};
use shoal_proto::{
    types::{Entry, KeyCopy, Promise, ReadAnswer, ReplicaAnswer, Tag, UnixMillis, Value},
    wire::replica::v1 as wire,
};

fn text() -> Value {
    Value::new("lock:1798800000000001").unwrap()
}

fn edit(value: Value) -> Entry {
    Entry::edit(Tag::FIRST, Tag::FIRST, Some((value, Some(UnixMillis(9)))))
}

fn unpacked<T: Packed>(message: &T) -> T {
    let mut bytes = Vec::new();
    message.pack(&mut bytes);
    Source::copy(&bytes).unwrap()
}

#[test]
fn the_mark_travels_beside_an_unchanged_version() {
    for sent in [text(), text().into_lock()] {
        let (entry, value) = (edit(sent.clone()), Some(sent.clone()));
        let version = entry.version();
        assert_eq!(version, edit(text()).version());
        let copy = KeyCopy { version, value: value.clone(), is_evicted: false, is_accepted: true };
        let promise =
            Promise { votes: true, copies: vec![Some(copy.clone())], receipts: Vec::new(), horizon: None };
        let read = ReadAnswer {
            votes: true,
            version: Some(version),
            value,
            ghost: None,
            confirmed: None,
            settled: None,
            accepted: true,
        };
        let Ok(ReplicaAnswer::Read(read)) =
            ReplicaAnswer::try_from(wire::reply::Answer::from(ReplicaAnswer::Read(read)))
        else {
            panic!()
        };
        let arrived = [
            unpacked(&entry).into_value(),
            unpacked(&copy).value,
            Entry::try_from(wire::Entry::from(entry)).unwrap().into_value(),
            Promise::try_from(wire::Promise::from(promise)).unwrap().copies.remove(0).unwrap().value,
            read.value,
            Some(sent.detached()),
        ];
        assert_eq!(arrived.map(|it| it.unwrap().is_lock()), [sent.is_lock(); 6]);
    }
}

#[test]
fn the_mark_of_the_level_travels_and_leaves_that_of_a_lock_as_older_releases_read_it() {
    // The flag of the value follows two tags, the expiry and the touch count.
    const FLAG: usize = 26;
    for mark in [None, Some(false), Some(true)] {
        for value in [Value::default(), text(), text().into_lock()] {
            let (is_lock, entry, mut bytes) =
                (value.is_lock(), edit(value).with_quorum_mark(mark), Vec::new());
            let arrived = [unpacked(&entry), wire::Entry::from(entry.clone()).try_into().unwrap()];
            assert_eq!(arrived.each_ref().map(Entry::quorum_mark), [mark.filter(|_| !is_lock), mark]);
            assert_eq!(arrived.map(|it| it.value().unwrap().is_lock()), [is_lock; 2]);
            entry.pack(&mut bytes);
            assert_eq!(bytes[FLAG] == 3, is_lock);
        }
    }
}

#[test]
fn an_entry_of_a_release_without_marks_is_read_by_its_rule() {
    let plain = Entry::live(Tag::FIRST, 0, Some(UnixMillis(9)), text());
    for (entry, is_lock) in [(edit(text()), true), (plain, false), (edit(Value::default()), false)] {
        let arrived = Entry::try_from(wire::Entry { lock: None, ..entry.into() }).unwrap();
        assert_eq!(arrived.value().unwrap().is_lock(), is_lock);
    }
}
