//! Reads and edits a part of a string, whether that lies in pages or in one piece.

use super::{Content, MAX_VALUE_BYTES, Shared, Value, ValueTooLong};
use crate::types::{PAGE_BYTES, Pages, paged::PagedString};
use bytes::Bytes;
use std::{ops::Range, sync::Arc};

#[doc(hidden)]
impl Value {
    /// The string that has given these [pages](Value::to_pages), and had this `rest` behind them.
    #[must_use]
    pub fn from_pages(pages: Arc<Pages>, rest: Bytes) -> Self {
        Self(Content::Shared(Shared::Paged(Arc::new(PagedString::new(pages, rest)))))
    }

    /// The whole pages of a string, for a store. `copy` makes those that it does not have yet.
    pub fn to_pages(&self, mut copy: impl FnMut(&[u8]) -> Bytes) -> Arc<Pages> {
        if let Some(stored) = self.paged().and_then(PagedString::unedited) {
            return stored.clone();
        }
        let stored = |number| self.paged()?.stored_page(number).cloned();
        let page = |number| stored(number).unwrap_or_else(|| copy(self.page(number)));
        Arc::new(Pages::new((0..self.string_len() / PAGE_BYTES).map(page).collect()))
    }

    /// The length of a string; 0 of a collection.
    #[must_use]
    #[inline]
    pub fn string_len(&self) -> usize {
        self.paged().map_or_else(|| self.as_bytes().len(), PagedString::len)
    }

    /// A page of a string. The last one is short, and those behind it are empty.
    #[must_use]
    #[inline]
    pub fn page(&self, number: usize) -> &[u8] {
        match self.paged() {
            Some(string) => string.page(number),
            None => self.as_bytes().chunks(PAGE_BYTES).nth(number).unwrap_or_default(),
        }
    }

    /// A copy of what a string has within `range`.
    #[must_use]
    pub fn read(&self, range: Range<usize>) -> Vec<u8> {
        let end = range.end.min(self.string_len());
        let mut bytes = Vec::with_capacity(end.saturating_sub(range.start));
        while let at = range.start + bytes.len()
            && at < end
        {
            let rest = &self.page(at / PAGE_BYTES)[at % PAGE_BYTES..];
            bytes.extend_from_slice(&rest[..rest.len().min(end - at)]);
        }
        bytes
    }

    /// The string with `part` at `offset`, behind zeros if that lies past its end.
    ///
    /// # Errors
    /// When it would be too long.
    pub fn overwritten(mut self, offset: usize, part: &[u8]) -> Result<Self, ValueTooLong> {
        let end = offset.saturating_add(part.len());
        if end > MAX_VALUE_BYTES {
            return Err(ValueTooLong { len: end });
        }
        if let Content::Shared(Shared::Paged(string)) = &mut self.0 {
            Arc::make_mut(string).overwrite(offset, part);
            return Ok(self);
        }
        let mut bytes = Vec::from(self.into_bytes());
        bytes.resize(end.max(bytes.len()), 0);
        bytes[offset..end].copy_from_slice(part);
        Self::new(bytes)
    }

    /// The bytes of this string that [`Value::overwritten`] copies before it changes any.
    #[must_use]
    pub fn copied_by_edit(&self) -> usize {
        match &self.0 {
            Content::Shared(Shared::Paged(string)) => PAGE_BYTES * usize::from(Arc::strong_count(string) > 1),
            _ if self.is_unique() => 0,
            _ => self.string_len(),
        }
    }

    /// Whether both are one value, and not only equal.
    #[must_use]
    pub fn is_clone_of(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Content::String(one), Content::String(other)) => std::ptr::eq(&one[..], &other[..]),
            (Content::Shared(Shared::Paged(one)), Content::Shared(Shared::Paged(other))) => {
                Arc::ptr_eq(one, other)
            }
            (Content::Shared(Shared::Lock(one)), Content::Shared(Shared::Lock(other))) => {
                Arc::ptr_eq(one, other)
            }
            _ => self.collection().zip(other.collection()).is_some_and(|(one, other)| one.is_clone_of(other)),
        }
    }

    /// Whether both strings have come from the same pages of a store.
    pub(in crate::types) fn shares_pages_with(&self, other: &Self) -> bool {
        self.paged().zip(other.paged()).is_some_and(|(one, other)| one.has_base_of(other))
    }

    #[inline]
    fn paged(&self) -> Option<&PagedString> {
        if let Content::Shared(Shared::Paged(string)) = &self.0 { Some(string) } else { None }
    }
}
