//! Hashes, sets, sorted sets and lists.
//!
//! ```no_run
//! # async fn example(client: shoal_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! use shoal_client::Key;
//! use std::time::Duration;
//!
//! let cart = client.hash(Key::new("cart:7")?).with_ttl(Duration::from_secs(900));
//! cart.set([("owner", "ada")], None).await?;
//! assert_eq!(cart.increment("apples", 2).await?, 2);
//! # Ok(())
//! # }
//! ```

mod content;
mod hash;
mod list;
mod set;
mod sorted_set;

pub use content::Content;
pub use hash::Hash;
pub use list::{End, List};
pub use set::Set;
pub use sorted_set::{Order, ScoreRange, SortedSet};

use crate::{
    CallOptions, Client, ClientError,
    atomic::mismatch,
    client::ttl_ms,
    config::{LISTED_BYTES, LISTED_ELEMENTS},
};
use bytes::Bytes;
use shoal_proto::types::Key;
use shoal_proto::wire::collections::v1::{
    self as wire, edit_request::Edit, length::Type, read_request::Query, reply::Answer,
};
use std::{marker::PhantomData, time::Duration};

type Result<T> = std::result::Result<T, ClientError>;

/// A handle on the collection under a key. A missing key is an empty collection, and a key ends with its last element.
///
/// Reads take a level, and sessions do not apply to them. Edits are atomic operations: the client repeats one under its number, so
/// it takes effect once.
///
/// # Errors
/// See [`ClientError`]. A call is [`ClientError::Invalid`] on a key of another type, or if it lists no elements or more than 10,000.
#[derive(Debug, Clone)]
#[must_use]
pub struct Collection<T> {
    client: Client,
    key: Key,
    options: CallOptions,
    ttl: Option<Duration>,
    of: (Type, PhantomData<T>),
}

impl Client {
    /// The hash under a key.
    pub fn hash(&self, key: Key) -> Collection<Hash> {
        self.collection(key, Type::Hash)
    }

    /// The set under a key.
    pub fn unordered_set(&self, key: Key) -> Collection<Set> {
        self.collection(key, Type::Set)
    }

    /// The sorted set under a key.
    pub fn sorted_set(&self, key: Key) -> Collection<SortedSet> {
        self.collection(key, Type::SortedSet)
    }

    /// The list under a key.
    pub fn list(&self, key: Key) -> Collection<List> {
        self.collection(key, Type::List)
    }

    fn collection<T>(&self, key: Key, of: Type) -> Collection<T> {
        Collection {
            client: self.clone(),
            key,
            options: CallOptions::default(),
            ttl: None,
            of: (of, PhantomData),
        }
    }

    async fn query(&self, key: Key, query: Query, options: &CallOptions) -> Result<wire::Reply> {
        let request =
            wire::ReadRequest { consistency: self.level(options), query: Some(query), ..Default::default() };
        self.attempt(key, request, options).await
    }
}

impl<T> Collection<T> {
    /// Chooses the timeout of all calls, and the level of reads.
    pub fn with_options(self, options: CallOptions) -> Self {
        Self { options, ..self }
    }

    /// Lets the key expire `ttl` after each edit. Otherwise edits leave its expiry as it is.
    pub fn with_ttl(self, ttl: Duration) -> Self {
        Self { ttl: Some(ttl), ..self }
    }

    /// Counts the elements.
    pub async fn length(&self) -> Result<u64> {
        count(self.read(Query::Length(wire::Length { r#type: self.of.0.into() })).await?)
    }

    async fn content(&self) -> Result<Option<Content>> {
        Ok(self.client.get_any(self.key.clone(), &self.options).await?.0)
    }

    async fn read(&self, query: Query) -> Result<Option<Answer>> {
        Ok(self.client.query(self.key.clone(), query, &self.options).await?.answer)
    }

    async fn edit(&self, edit: Edit) -> Result<Option<Answer>> {
        let (ttl_ms, edit) = (self.ttl.map_or(Ok(0), ttl_ms)?, Some(edit));
        let request = wire::EditRequest { ttl_ms, edit, ..Default::default() };
        Ok(self.client.attempt(self.key.clone(), request, &self.options).await?.answer)
    }
}

fn copy(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

fn elements(names: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<wire::Elements> {
    Ok(wire::Elements { elements: listed(names.into_iter().map(copy).collect(), Bytes::len)? })
}

/// The transport refuses a far larger message in words that look like a node's failure.
fn listed<T>(elements: Vec<T>, bytes: fn(&T) -> usize) -> Result<Vec<T>> {
    if elements.len() > LISTED_ELEMENTS || elements.iter().map(bytes).sum::<usize>() > LISTED_BYTES {
        let why = format!("a call lists at most {LISTED_ELEMENTS} elements of {LISTED_BYTES} bytes together");
        return Err(ClientError::Invalid(why));
    }
    Ok(elements)
}

fn number(answer: Option<Answer>) -> Result<i64> {
    if let Some(Answer::Number(number)) = answer { Ok(number) } else { Err(mismatch()) }
}

fn count(answer: Option<Answer>) -> Result<u64> {
    number(answer)?.try_into().map_err(|_| mismatch())
}
