//! The results of an edit in place, on their way to the other owners.
//!
//! ```text
//! body   ballot:u64 floor:u64 previous:u64 (kind:u8 part)...
//! ```

use super::{
    Action, Op, Ops, Packed, Source, Unread,
    compact::{Reader, Writer},
    tag_bytes,
};
use shoal_proto::types::{Accept, EditBallot, Entry, Key, Patch, Receipt, Tag};

/// An entry of the key that the operation names.
const FIRST_ENTRY: u8 = 0;
const ENTRY: u8 = 1;
const PATCH: u8 = 2;
const RECEIPT: u8 = 3;
/// Since protocol 5.
const COMPACT_PATCH: u8 = 4;
/// Room for a counter or a small patch.
const USUAL_BYTES: usize = 256;

/// What a leader has made in place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Edits {
    /// The entries, patches and receipts of one operation.
    pub accept: Accept,
    /// The last edit in place before them that has left a receipt. It tells an owner whether it has missed one.
    pub previous: Option<Tag>,
    /// The edit just before them, unless another owner had stored it by then. It travels in the place of the fence, where release
    /// 0.1.3 sends 0 and reads nothing.
    pub follows: Option<Tag>,
}

/// [`Edits`] while the leader packs them.
pub struct EditsMut(Vec<u8>);

impl EditsMut {
    /// See [`Edits::previous`].
    #[must_use]
    #[inline]
    pub fn new(ballot: EditBallot, previous: Option<Tag>) -> Self {
        let mut bytes = Vec::with_capacity(USUAL_BYTES);
        bytes.extend_from_slice([Some(ballot.tag), ballot.floor, previous].map(tag_bytes).as_flattened());
        Self(bytes)
    }

    /// Adds an entry of `key`, or else of the key that the operation names.
    #[inline]
    pub fn push_entry(&mut self, key: Option<&Key>, entry: &Entry) {
        match key {
            Some(key) => self.push(ENTRY, key),
            None => self.0.push(FIRST_ENTRY),
        }
        entry.pack(&mut self.0);
    }

    /// Adds a patch.
    pub fn push_patch(&mut self, patch: &Patch) {
        self.push(PATCH, patch);
    }

    /// Adds a patch in the compact form of rounds. The operation names the key `first`.
    pub fn push_compact_patch(&mut self, first: &Key, patch: &Patch) {
        self.0.push(COMPACT_PATCH);
        let mut writer = Writer::new(&mut self.0);
        writer.key = first.as_bytes();
        writer.patch(patch);
    }

    /// Adds a receipt.
    pub fn push_receipt(&mut self, receipt: &Receipt) {
        self.push(RECEIPT, receipt);
    }

    /// The action that stores them.
    #[must_use]
    #[inline]
    pub fn action(&self) -> Action<'_> {
        Action::Replicate(&self.0)
    }

    fn push(&mut self, kind: u8, part: &impl Packed) {
        self.0.push(kind);
        part.pack(&mut self.0);
    }
}

impl Op<'_> {
    /// The ballot of an [`Action::Replicate`].
    #[inline]
    pub(crate) fn ballot_of_edits(&self) -> Option<Tag> {
        if let Action::Replicate(body) = self.action { Unread(body).tag()? } else { None }
    }
}

impl Ops {
    /// The edits of an [`Action::Replicate`]. They share the memory of the batch.
    #[must_use]
    #[inline]
    pub fn edits(&self, op: &Op<'_>) -> Option<Edits> {
        let Action::Replicate(body) = op.action else { return None };
        let mut unread = Unread(body);
        let (ballot, previous) = (EditBallot { tag: unread.tag()??, floor: unread.tag()? }, unread.tag()?);
        let (mut entries, mut patches, mut receipts) = (Vec::new(), Vec::new(), Vec::new());
        let mut source = Source::of(&self.0, unread.0);
        let first = || Key::new(self.0.slice_ref(op.key)).ok();
        while let Some(kind) = source.next() {
            match kind {
                FIRST_ENTRY => push(&mut entries, (first()?, source.next()?)),
                ENTRY => push(&mut entries, source.next()?),
                PATCH => push(&mut patches, source.next()?),
                COMPACT_PATCH => {
                    let mut reader = Reader::new(source);
                    push(&mut patches, reader.patch(first()?)?);
                    source = reader.source;
                }
                RECEIPT => push(&mut receipts, source.next()?),
                _ => return None,
            }
        }
        Some(Edits {
            accept: Accept { vnode: op.vnode, ballot, entries, patches, receipts, horizon: None },
            previous,
            follows: Tag::from_bits(op.fence),
        })
    }
}

/// Most lists get one item, for which `Vec` would make room for four.
#[inline]
fn push<T>(list: &mut Vec<T>, item: T) {
    if list.is_empty() { *list = vec![item] } else { list.push(item) }
}
