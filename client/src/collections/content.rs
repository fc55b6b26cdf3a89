//! Whole values of any type.

use super::{Answer, Query, Result, mismatch, wire};
use crate::{CallOptions, Client, ClientError, Outcome};
use bytes::Bytes;
use shoal_proto::types::{Key, ValueType};

/// A whole value.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Content {
    /// Any bytes.
    String(Bytes),
    /// Fields and their values.
    Hash(Vec<(Bytes, Bytes)>),
    /// Members.
    Set(Vec<Bytes>),
    /// Members and their scores, ascending.
    SortedSet(Vec<(Bytes, f64)>),
    /// Items.
    List(Vec<Bytes>),
}

impl Client {
    /// Reads a value of any type; `None` on a miss. [`Client::get`] refuses collections.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn get_any(&self, key: Key, options: &CallOptions) -> Result<(Option<Content>, Outcome)> {
        let reply = self.query(key, Query::Whole(wire::Whole {}), options).await?;
        let outcome = Outcome::try_from(reply.outcome)?;
        outcome.tag.into_iter().for_each(|tag| self.hear_tag(tag));
        Ok((Content::of(reply.answer)?, outcome))
    }
}

impl Content {
    /// Its type.
    #[must_use]
    pub fn value_type(&self) -> ValueType {
        match self {
            Self::String(_) => ValueType::String,
            Self::Hash(_) => ValueType::Hash,
            Self::Set(_) => ValueType::Set,
            Self::SortedSet(_) => ValueType::SortedSet,
            Self::List(_) => ValueType::List,
        }
    }

    pub(super) fn of(answer: Option<Answer>) -> Result<Option<Self>> {
        let Some(answer) = answer else { return Ok(None) };
        Ok(Some(match answer {
            Answer::StringValue(bytes) => Self::String(bytes),
            Answer::Hash(hash) => Self::Hash(hash.fields.into_iter().map(|it| (it.name, it.value)).collect()),
            Answer::Set(set) => Self::Set(set.elements),
            Answer::SortedSet(set) => {
                Self::SortedSet(set.members.into_iter().map(|it| (it.name, it.score)).collect())
            }
            Answer::List(list) => Self::List(list.elements),
            _ => return Err(mismatch()),
        }))
    }

    pub(super) fn wrong_type(&self) -> ClientError {
        ClientError::Invalid(format!("wrong type: the key holds a {}", self.value_type().name()))
    }
}
