use super::{Answer, Collection, Edit, Query, Result, count, elements, mismatch, wire};
use bytes::Bytes;

/// A [`Collection`] of items in a row. The first has the index 0, the last -1.
#[derive(Debug, Clone, Copy)]
pub enum List {}

/// An end of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// That of the first item.
    Front,
    /// That of the last.
    Back,
}

impl Collection<List> {
    /// Reads the items from `start` to `stop`, both included.
    pub async fn range(&self, start: i64, stop: i64) -> Result<Vec<Bytes>> {
        items(self.read(Query::ListRange(wire::IndexRange { start, stop })).await?)
    }

    /// Pushes items one by one, and returns the length afterwards.
    pub async fn push(&self, end: End, items: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<u64> {
        let push = wire::Push { items: elements(items)?.elements, front: end == End::Front };
        count(self.edit(Edit::ListPush(push)).await?)
    }

    /// Takes up to `count` items, the outermost first. It does not wait.
    pub async fn pop(&self, end: End, count: u32) -> Result<Vec<Bytes>> {
        items(self.edit(Edit::ListPop(wire::Pop { count, front: end == End::Front })).await?)
    }

    /// Keeps only the items from `start` to `stop`, both included.
    pub async fn trim(&self, start: i64, stop: i64) -> Result<()> {
        self.edit(Edit::ListTrim(wire::IndexRange { start, stop })).await.map(drop)
    }
}

fn items(answer: Option<Answer>) -> Result<Vec<Bytes>> {
    if let Some(Answer::List(list)) = answer { Ok(list.elements) } else { Err(mismatch()) }
}
