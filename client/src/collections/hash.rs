use super::{
    Answer, Collection, Content, Edit, Query, Result, copy, count, elements, listed, mismatch, number,
    ttl_ms, wire,
};
use bytes::Bytes;
use std::time::Duration;

/// A [`Collection`] of fields with values.
#[derive(Debug, Clone, Copy)]
pub enum Hash {}

impl Collection<Hash> {
    /// Reads a field.
    pub async fn get(&self, field: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        self.get_many([field]).await?.pop().ok_or_else(mismatch)
    }

    /// Reads fields. The values come in their order.
    pub async fn get_many(&self, fields: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<Vec<Option<Bytes>>> {
        match self.read(Query::HashGet(elements(fields)?)).await? {
            Some(Answer::Values(found)) => Ok(found.values.into_iter().map(|it| it.value).collect()),
            _ => Err(mismatch()),
        }
    }

    /// Reads all fields with their values.
    pub async fn all(&self) -> Result<Vec<(Bytes, Bytes)>> {
        match self.content().await? {
            None => Ok(Vec::new()),
            Some(Content::Hash(fields)) => Ok(fields),
            Some(other) => Err(other.wrong_type()),
        }
    }

    /// How long a field has to live; `None` if it is missing or has no expiry of its own.
    pub async fn field_ttl(&self, field: impl AsRef<[u8]>) -> Result<Option<Duration>> {
        match self.read(Query::HashTtl(wire::Element { name: copy(field) })).await? {
            None => Ok(None),
            answer => Ok(Some(Duration::from_millis(count(answer)?))),
        }
    }

    /// Stores fields. They expire after `ttl`, or else with the key.
    pub async fn set(
        &self,
        fields: impl IntoIterator<Item = (impl AsRef<[u8]>, impl AsRef<[u8]>)>,
        ttl: Option<Duration>,
    ) -> Result<()> {
        let fields: Vec<_> = fields
            .into_iter()
            .map(|(name, value)| wire::Field { name: copy(name), value: copy(value) })
            .collect();
        let fields = listed(fields, |it| it.name.len() + it.value.len())?;
        self.edit(Edit::HashSet(wire::SetFields { fields, ttl_ms: ttl.map_or(Ok(0), ttl_ms)? }))
            .await
            .map(drop)
    }

    /// Removes fields, and counts those that existed.
    pub async fn remove(&self, fields: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<u64> {
        count(self.edit(Edit::HashRemove(elements(fields)?)).await?)
    }

    /// Adds to the decimal number in a field, and returns the sum. A missing field counts from 0.
    pub async fn increment(&self, field: impl AsRef<[u8]>, amount: i64) -> Result<i64> {
        number(self.edit(Edit::HashIncrement(wire::IncrementField { name: copy(field), amount })).await?)
    }
}
