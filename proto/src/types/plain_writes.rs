use super::{Entry, Key, Tag, UnixMillis, Value};
use bytes::Bytes;
use std::iter;

/// Values that users have written, on their way to another owner together. All keys and values lie in one piece of memory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PlainWrites {
    /// Each key followed by its value.
    data: Bytes,
    parts: Vec<PlainWrite>,
    /// The [marks](Entry::quorum_mark) of all, or of none.
    quorums: Vec<bool>,
}

/// The same while more are added.
#[derive(Debug, Default)]
pub struct PlainWritesMut {
    data: Vec<u8>,
    parts: Vec<PlainWrite>,
    quorums: Vec<bool>,
}

/// What there is to one of them beside its key and its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlainWrite {
    /// Bytes of the key.
    pub key_len: u32,
    /// Bytes of the value.
    pub value_len: u32,
    /// When it was written.
    pub tag: Tag,
    /// When it expires.
    pub expires_at: Option<UnixMillis>,
    /// The [digest](super::Fence::digest) of its version, without the hash of the value, under the stamp it was planned with.
    pub digest: u64,
}

/// The parts do not fit each other, or one is too long.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("keys and values do not fit their lengths")]
pub struct InvalidPlainWrites;

impl PlainWritesMut {
    /// None, with room for so many writes of so many bytes together.
    #[must_use]
    pub fn with_capacity(writes: usize, bytes: usize) -> Self {
        Self { data: Vec::with_capacity(bytes), parts: Vec::with_capacity(writes), quorums: Vec::new() }
    }

    /// Adds the write of an entry. False if it is not that of a value whose expiry was never changed: then it is not added.
    pub fn push(&mut self, key: &Key, entry: &Entry, digest: u64) -> bool {
        let rank = entry.rank();
        let Some(value) = entry.value().filter(|_| rank.touch == 0 && rank.touched_at.is_none()) else {
            return false;
        };
        let (key, value) = (key.as_bytes(), value.as_bytes());
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
        self.parts.push(PlainWrite {
            key_len: key.len() as u32,
            value_len: value.len() as u32,
            tag: rank.tag,
            expires_at: rank.expires_at,
            digest,
        });
        self.quorums.extend(entry.quorum_mark());
        true
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.parts.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Bytes of keys and values.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.data.len()
    }

    /// As they are to be sent.
    #[must_use]
    pub fn freeze(self) -> PlainWrites {
        PlainWrites { data: self.data.into(), parts: self.parts, quorums: Vec::new() }
            .with_quorum_marks(self.quorums)
    }
}

impl PlainWrites {
    /// Puts together what was sent apart.
    ///
    /// # Errors
    /// When a key or a value is too long, or bytes are missing or left over.
    pub fn from_parts(data: Bytes, parts: Vec<PlainWrite>) -> Result<Self, InvalidPlainWrites> {
        let fits = |part: &PlainWrite| {
            part.key_len as usize <= super::MAX_KEY_BYTES && part.value_len as usize <= super::MAX_VALUE_BYTES
        };
        let bytes: u64 = parts.iter().map(|part| u64::from(part.key_len) + u64::from(part.value_len)).sum();
        let fit = bytes == data.len() as u64 && parts.iter().all(fits);
        if fit { Ok(Self { data, parts, quorums: Vec::new() }) } else { Err(InvalidPlainWrites) }
    }

    /// Gives each write its [mark](Entry::quorum_mark). They have none unless there is one for each.
    #[doc(hidden)]
    #[must_use]
    pub fn with_quorum_marks(self, marks: Vec<bool>) -> Self {
        Self { quorums: if marks.len() == self.parts.len() { marks } else { Vec::new() }, ..self }
    }

    /// Those marks.
    #[doc(hidden)]
    #[must_use]
    pub fn quorum_marks(&self) -> &[bool] {
        &self.quorums
    }

    /// Each key followed by its value, and what there is to each beside them.
    #[must_use]
    pub fn parts(&self) -> (&Bytes, &[PlainWrite]) {
        (&self.data, &self.parts)
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.parts.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Bytes of keys and values.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.data.len()
    }

    /// Each of them: its key, what is written, and its digest.
    pub fn iter(&self) -> impl Iterator<Item = (Key, Entry, u64)> {
        let (mut rest, mut parts) = (self.data.clone(), self.parts.iter());
        let mut marks = self.quorums.iter().copied();
        iter::from_fn(move || {
            let part = parts.next()?;
            let key = Key::new(rest.split_to(part.key_len as usize)).ok()?;
            let value = Value::new(rest.split_to(part.value_len as usize)).ok()?;
            let entry = Entry::live(part.tag, 0, part.expires_at, value).with_quorum_mark(marks.next());
            Some((key, entry, part.digest))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn tag(bits: u64) -> Tag {
        Tag::from_bits(bits).unwrap()
    }

    proptest! {
        #[test]
        fn writes_are_given_back_as_they_were_added(
            added in proptest::collection::vec(
                (proptest::collection::vec(any::<u8>(), 0..9), proptest::collection::vec(any::<u8>(), 0..9), 1..99u64),
                0..9
            )
        ) {
            let mut writes = PlainWritesMut::default();
            let added: Vec<_> = added
                .into_iter()
                .map(|(key, value, tick)| {
                    let expires_at = (tick % 2 == 0).then_some(UnixMillis(tick));
                    let entry = Entry::live(tag(tick), 0, expires_at, Value::new(value).unwrap());
                    (Key::new(key).unwrap(), entry, tick * 7)
                })
                .collect();
            for (key, entry, digest) in &added {
                prop_assert!(writes.push(key, entry, *digest));
            }
            let (len, bytes) = (writes.len(), writes.bytes());
            let writes = writes.freeze();
            prop_assert_eq!((writes.len(), writes.bytes()), (len, bytes));
            prop_assert_eq!(&writes.iter().collect::<Vec<_>>(), &added);
            let (data, parts) = writes.parts();
            prop_assert_eq!(PlainWrites::from_parts(data.clone(), parts.to_vec()), Ok(writes.clone()));
        }
    }

    #[test]
    fn only_values_are_taken_whose_expiry_was_never_changed() {
        let (mut writes, key) = (PlainWritesMut::default(), Key::new("k").unwrap());
        let touched = Entry::live(tag(1), 0, None, Value::default()).touched_at(Some(tag(2)));
        for other in [Entry::tombstone(tag(1)), Entry::live(tag(1), 1, None, Value::default()), touched] {
            assert!(!writes.push(&key, &other, 0));
        }
        assert!(writes.is_empty() && writes.freeze().is_empty());
    }

    #[test]
    fn parts_that_do_not_fit_are_refused() {
        let part =
            |key_len, value_len| PlainWrite { key_len, value_len, tag: tag(1), expires_at: None, digest: 0 };
        let refused = |data: &[u8], parts: &[PlainWrite]| {
            PlainWrites::from_parts(Bytes::copy_from_slice(data), parts.to_vec()).is_err()
        };
        assert!(!refused(b"abc", &[part(1, 0), part(0, 2)]));
        assert!(refused(b"abc", &[part(1, 1)]), "bytes are left over");
        assert!(refused(b"abc", &[part(1, 3)]), "bytes are missing");
        assert!(refused(b"", &[part(u32::MAX, 1)]), "lengths must not wrap around");
        assert!(refused(
            &[0; super::super::MAX_KEY_BYTES + 1],
            &[part(super::super::MAX_KEY_BYTES as u32 + 1, 0)]
        ));
    }
}
