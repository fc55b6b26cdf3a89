//! The calls of a run with atomic operations.

use super::{GIVE_UP, Session, tag_of};
use crate::{
    atomic::{Reply, Request, Sighting, calls::Role, decode},
    content::KeyId,
};
use shoal_client::{CallOptions, ClientError, FencingToken, Revision};
use shoal_proto::types::{Consistency, Key, Value};
use tokio::time::timeout;

impl Session {
    /// Makes a request. Values that it stores take at least `bytes`.
    pub async fn request(&self, key: Key, request: Request, level: Consistency, bytes: usize) -> Reply {
        let options = self.options(level);
        let replied =
            timeout(self.call_timeout + GIVE_UP, Box::pin(self.reply(key, request, bytes, &options)));
        let (maybe, error) = match replied.await {
            Ok(Ok(reply)) => return reply,
            Ok(Err(error)) => (error.maybe(), error.to_string()),
            Err(_) => (true, "the client never returned".to_owned()),
        };
        Reply::Failed { maybe: maybe && request != Request::Read, error }
    }

    async fn reply(
        &self,
        key: Key,
        request: Request,
        bytes: usize,
        options: &CallOptions,
    ) -> Result<Reply, ClientError> {
        let client = &self.client;
        let expected = |old: Option<Sighting>| old.map(|old| Revision(old.revision));
        let needs_revision = matches!(KeyId::parse(&key).map(Role::of), Some(Role::Mixed | Role::Document));
        Ok(match request {
            // Only this kind of read is hedged, or confirmed by digests.
            Request::Read if !needs_revision => {
                let found = client.get(key, options).await?.value;
                found.map_or(Reply::No, |value| {
                    Reply::Value(Sighting { value: decode(value.as_bytes()), revision: 0 })
                })
            }
            Request::Read => {
                let found = client.get_with_revision(key, options).await?;
                found.value.map_or(Reply::No, |value| sighted(decode(value.as_bytes()), found.revision))
            }
            Request::Write(Some(new), ttl) => {
                Reply::Written(tag_of(client.set(key, encode(new, bytes), ttl, options).await?.outcome.tag)?)
            }
            Request::Write(None, _) => {
                Reply::Written(tag_of(client.delete(key, options).await?.outcome.tag)?)
            }
            Request::Flush => Reply::Written(client.flush().await?.tag),
            Request::Expire(ttl) => held(client.expire(key, ttl, options).await?.existed),
            Request::Add(amount, ttl) => Reply::Number(
                client.increment(key, amount.cast_signed(), ttl, options).await?.cast_unsigned(),
            ),
            Request::Swap { old, new: Some(new), ttl } => sighted(
                new,
                client.compare_and_set(key, expected(old), encode(new, bytes), ttl, options).await?,
            ),
            Request::Swap { old, new: None, .. } => {
                held(client.compare_and_delete(key, expected(old), options).await?)
            }
            Request::Lock(ttl) => {
                client.lock(key, ttl, options).await?.map_or(Reply::No, |token| Reply::Number(token.0))
            }
            Request::Renew(token, ttl) => held(client.renew(key, FencingToken(token), ttl, options).await?),
            Request::Unlock(token) => held(client.unlock(key, FencingToken(token), options).await?),
            Request::Exists | Request::Typed(..) => unreachable!("{request:?} goes over RESP"),
        })
    }
}

fn held(has_held: bool) -> Reply {
    if has_held { Reply::Yes } else { Reply::No }
}

fn sighted(value: u64, revision: Option<Revision>) -> Reply {
    revision.map_or(Reply::No, |Revision(revision)| Reply::Value(Sighting { value, revision }))
}

fn encode(number: u64, bytes: usize) -> Value {
    let digits = number.to_string();
    let padding = " ".repeat(bytes.saturating_sub(digits.len()));
    Value::new(digits + &padding).unwrap_or_else(|_| unreachable!("sizes stay far below the limit"))
}
