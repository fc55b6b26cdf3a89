use super::{Answer, Collection, Content, Edit, Query, Result, count, elements, mismatch};
use bytes::Bytes;

/// A [`Collection`] of distinct members.
#[derive(Debug, Clone, Copy)]
pub enum Set {}

impl Collection<Set> {
    /// Whether the set has a member.
    pub async fn contains(&self, member: impl AsRef<[u8]>) -> Result<bool> {
        self.contains_each([member]).await?.pop().ok_or_else(mismatch)
    }

    /// The same of several members, in their order.
    pub async fn contains_each(&self, members: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<Vec<bool>> {
        match self.read(Query::SetContains(elements(members)?)).await? {
            Some(Answer::Flags(found)) => Ok(found.flags),
            _ => Err(mismatch()),
        }
    }

    /// Reads all members.
    pub async fn members(&self) -> Result<Vec<Bytes>> {
        match self.content().await? {
            None => Ok(Vec::new()),
            Some(Content::Set(members)) => Ok(members),
            Some(other) => Err(other.wrong_type()),
        }
    }

    /// Adds members, and counts the new ones.
    pub async fn add(&self, members: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<u64> {
        count(self.edit(Edit::SetAdd(elements(members)?)).await?)
    }

    /// Removes members, and counts those that existed.
    pub async fn remove(&self, members: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<u64> {
        count(self.edit(Edit::SetRemove(elements(members)?)).await?)
    }
}
