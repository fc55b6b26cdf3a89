//! The form of guesses and accepts, whose tags and ids recur within one and among those of a shared round.
//!
//! A number takes one byte if it is small, or is still in a table that both sides fill alike. Any other takes nine.

use super::{
    Guess, Packed, Source, expiry_bytes,
    packed::{mark_number, numbered_mark},
};
use shoal_proto::types::{
    Accept, EditBallot, Entry, Key, Patch, Prepare, Receipt, Tag, UnixMillis, Version, Vnode,
};
use std::sync::Arc;

/// A first byte below this is the number. Those from here on name the slots of the table.
const FIRST_SLOT: u8 = 128;
const SLOT_BITS: u32 = 6;
/// Eight bytes follow.
const WHOLE: u8 = u8::MAX;

/// The last number that has fallen into each slot.
type Recent = [u64; 1 << SLOT_BITS];

#[inline]
fn slot(number: u64) -> usize {
    (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - SLOT_BITS)) as usize
}

pub(super) struct Writer<'a> {
    pub(super) bytes: &'a mut Vec<u8>,
    /// The first key of the present message. It has travelled ahead, with the vnode.
    pub(super) key: &'a [u8],
    recent: Recent,
}

pub(super) struct Reader<'a> {
    pub(super) source: Source<'a>,
    recent: Recent,
}

impl<'a> Writer<'a> {
    pub(super) fn new(bytes: &'a mut Vec<u8>) -> Self {
        Self { bytes, key: &[], recent: [0; _] }
    }

    pub(super) fn guess(&mut self, Guess { prepare, accept, previous, cleared }: &Guess) {
        self.ballot(prepare.ballot);
        self.list(&prepare.keys, |writer, (key, read)| {
            writer.key(key);
            read.is_some().pack(writer.bytes);
            read.iter().for_each(|read| writer.version(read));
        });
        self.list(&prepare.operations, |writer, id| writer.id(*id));
        self.number(prepare.issued.0);
        self.tag(*previous);
        self.tag(*cleared);
        accept.is_some().pack(self.bytes);
        accept.iter().for_each(|accept| self.accept(accept));
    }

    pub(super) fn accept(
        &mut self,
        Accept { vnode: _, ballot, entries, patches, receipts, horizon }: &Accept,
    ) {
        self.ballot(*ballot);
        self.list(entries, |writer, (key, entry)| {
            writer.key(key);
            // The mark of a lock takes the place of the hash, which 0.1.4 does not read.
            writer.version(&Version {
                value_hash: entry.value().map_or(0, mark_number).into(),
                ..entry.rank()
            });
            entry.value().into_iter().for_each(|value| value.pack(writer.bytes));
        });
        self.list(patches, Self::patch);
        self.list(receipts, |writer, receipt| {
            let Receipt { operation, fingerprint, keys, output } = &**receipt;
            writer.id(*operation);
            writer.number(*fingerprint);
            writer.list(keys, |writer, hash| writer.number(*hash));
            output.pack(writer.bytes);
        });
        self.tag(*horizon);
    }

    #[inline]
    pub(super) fn patch(&mut self, Patch { key, base, tag, key_expiry, splices }: &Patch) {
        self.key(key);
        self.version(base);
        self.tag(Some(*tag));
        self.expiry(*key_expiry);
        splices.pack(self.bytes);
    }

    #[inline]
    pub(super) fn number(&mut self, number: u64) {
        if number < FIRST_SLOT.into() {
            self.bytes.push(number as u8);
        } else if std::mem::replace(&mut self.recent[slot(number)], number) == number {
            self.bytes.push(FIRST_SLOT + slot(number) as u8);
        } else {
            (WHOLE, number).pack(self.bytes);
        }
    }

    #[inline]
    fn list<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T)) {
        self.number(items.len() as u64);
        items.iter().for_each(|item| write(self, item));
    }

    fn key(&mut self, key: &Key) {
        (key.as_bytes() != self.key).then(|| key.clone()).pack(self.bytes);
    }

    fn id(&mut self, id: u128) {
        self.number((id >> 64) as u64);
        self.number(id as u64);
    }

    fn ballot(&mut self, EditBallot { tag, floor }: EditBallot) {
        self.tag(Some(tag));
        self.tag(floor);
    }

    fn version(&mut self, &Version { tag, touch, expires_at, touched_at, dead, value_hash }: &Version) {
        self.tag(Some(tag));
        self.tag(touched_at);
        self.expiry(expires_at);
        self.number(touch.into());
        self.number(value_hash);
        dead.pack(self.bytes);
    }

    #[inline]
    fn tag(&mut self, tag: Option<Tag>) {
        self.number(tag.map_or(0, Tag::to_bits));
    }

    fn expiry(&mut self, expires_at: Option<UnixMillis>) {
        self.number(u64::from_le_bytes(expiry_bytes(expires_at)));
    }
}

/// It reads a message in the place of the last one, whose memory it uses again. Every method returns `None` where the bytes are
/// malformed.
impl<'a> Reader<'a> {
    pub(super) fn new(source: Source<'a>) -> Self {
        Self { source, recent: [0; _] }
    }

    pub(super) fn guess(&mut self, (vnode, first): (Vnode, &Key), last: Option<Guess>) -> Option<Guess> {
        let (keys, operations, last_accept) =
            last.map(|it| (it.prepare.keys, it.prepare.operations, it.accept)).unwrap_or_default();
        let ballot = self.ballot()?;
        let keys = self.list(keys, |reader| {
            Some((reader.key(first)?, if reader.source.next()? { Some(reader.version()?) } else { None }))
        })?;
        let operations = self.list(operations, Self::id)?;
        let prepare = Prepare { vnode, ballot, keys, operations, issued: self.expiry()?.unwrap_or_default() };
        let (previous, cleared) = (self.tag()?, self.tag()?);
        let accept = if self.source.next()? { Some(self.accept((vnode, first), last_accept)?) } else { None };
        Some(Guess { prepare, accept, previous, cleared })
    }

    pub(super) fn accept(
        &mut self,
        (vnode, first): (Vnode, &Key),
        mut last: Option<Arc<Accept>>,
    ) -> Option<Arc<Accept>> {
        use std::mem::take;
        let lists = last.as_mut().and_then(Arc::get_mut);
        let (entries, patches, mut receipts) = lists
            .map(|it| (take(&mut it.entries), take(&mut it.patches), take(&mut it.receipts)))
            .unwrap_or_default();
        let (ballot, mut last_receipt) = (self.ballot()?, receipts.pop());
        let entries = self.list(entries, |reader| Some((reader.key(first)?, reader.entry()?)))?;
        let patches = self.list(patches, |reader| reader.patch(first.clone()))?;
        let receipts =
            self.list(receipts, |reader| Some(in_place_of(last_receipt.take(), reader.receipt()?)))?;
        Some(in_place_of(last, Accept { vnode, ballot, entries, patches, receipts, horizon: self.tag()? }))
    }

    #[inline]
    pub(super) fn patch(&mut self, first: Key) -> Option<Patch> {
        let (key, base, tag) =
            (self.source.next::<Option<Key>>()?.unwrap_or(first), self.version()?, self.tag()??);
        Some(Patch { key, base, tag, key_expiry: self.expiry()?, splices: self.source.next()? })
    }

    #[inline]
    pub(super) fn number(&mut self) -> Option<u64> {
        match self.source.next()? {
            small @ ..FIRST_SLOT => Some(small.into()),
            WHOLE => self.source.next().inspect(|number| self.recent[slot(*number)] = *number),
            named => self.recent.get(usize::from(named - FIRST_SLOT)).copied(),
        }
    }

    #[inline]
    fn list<T>(&mut self, mut items: Vec<T>, mut read: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        items.clear();
        for _ in 0..self.number()? {
            items.push(read(self)?);
        }
        Some(items)
    }

    fn entry(&mut self) -> Option<Entry> {
        let Version { tag, touch, expires_at, touched_at, dead, value_hash: mark } = self.version()?;
        let entry = match dead {
            true => Entry::marker(tag, touch, expires_at),
            false => Entry::live(tag, touch, expires_at, self.source.next()?),
        };
        Some(entry.touched_at(touched_at).with_lock_mark(numbered_mark(mark)))
    }

    fn receipt(&mut self) -> Option<Receipt> {
        let (operation, fingerprint) = (self.id()?, self.number()?);
        let keys = (0..self.number()?).map(|_| self.number()).collect::<Option<_>>()?;
        Some(Receipt { operation, fingerprint, keys, output: self.source.next()? })
    }

    fn key(&mut self, first: &Key) -> Option<Key> {
        Some(self.source.next::<Option<Key>>()?.unwrap_or_else(|| first.clone()))
    }

    fn id(&mut self) -> Option<u128> {
        Some(u128::from(self.number()?) << 64 | u128::from(self.number()?))
    }

    fn ballot(&mut self) -> Option<EditBallot> {
        Some(EditBallot { tag: self.tag()??, floor: self.tag()? })
    }

    fn version(&mut self) -> Option<Version> {
        Some(Version {
            tag: self.tag()??,
            touched_at: self.tag()?,
            expires_at: self.expiry()?,
            touch: self.number()?.try_into().ok()?,
            value_hash: self.number()?,
            dead: self.source.next()?,
        })
    }

    #[inline]
    fn tag(&mut self) -> Option<Option<Tag>> {
        self.number().map(Tag::from_bits)
    }

    fn expiry(&mut self) -> Option<Option<UnixMillis>> {
        super::Unread(&self.number()?.to_le_bytes()).expiry()
    }
}

/// `new` in the memory of `last`, unless somebody has kept that.
fn in_place_of<T>(last: Option<Arc<T>>, new: T) -> Arc<T> {
    let Some(mut last) = last else { return Arc::new(new) };
    let Some(place) = Arc::get_mut(&mut last) else { return Arc::new(new) };
    *place = new;
    last
}
