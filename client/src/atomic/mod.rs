//! Atomic operations: compare-and-set, counters, locks and rate limits.

mod attempts;
mod numbering;
pub(crate) mod operation;
mod types;

pub use types::{Admission, Expected, FencingToken, RateLimit, Revision, Versioned};

use crate::timeline::{self, OpenCall};
use crate::{CallOptions, Client, ClientError, Outcome, client::ttl_ms, span::CallSpan};
use shoal_proto::types::{Key, Tag, Value};
use shoal_proto::wire::atomic::v1::{
    self as wire, compare_and_set, perform_request::Operation, perform_response::Answer,
};
use std::time::Duration;
use tokio::time::Instant;

/// Atomic operations. Each takes effect once, at a quorum, at one moment between its call and its answer. Of [`CallOptions`]
/// only the timeout applies, and sessions do not.
///
/// The client repeats an operation on other nodes under one number. After an error, [`ClientError::maybe`] says whether it may have
/// taken effect; calling the method again is a new operation.
impl Client {
    /// Reads a value and its revision: at QUORUM, unless `options` or the handle choose a level.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn get_with_revision(&self, key: Key, options: &CallOptions) -> Result<Versioned, ClientError> {
        let read = Operation::Read(wire::Read { consistency: self.level(options) });
        let Answer::Found(found) = self.perform(key, read, options).await? else { return Err(mismatch()) };
        let value = found.value.map(Value::new).transpose();
        let value = value.map_err(|error| ClientError::Protocol(error.to_string()))?;
        let outcome = Outcome::try_from(found.outcome)?;
        outcome.tag.into_iter().for_each(|tag| self.hear_tag(tag));
        Ok(Versioned { revision: value.is_some().then_some(Revision(found.revision)), value, outcome })
    }

    /// Stores a value if the key holds what is `expected`. Returns the new revision, or `None` if it does not.
    ///
    /// # Errors
    /// See [`ClientError`]; a TTL of zero is [`ClientError::Invalid`].
    pub async fn compare_and_set(
        &self,
        key: Key,
        expected: impl Into<Expected>,
        value: Value,
        ttl: Option<Duration>,
        options: &CallOptions,
    ) -> Result<Option<Revision>, ClientError> {
        let set = swap(expected.into(), Some(value), ttl.map_or(Ok(0), ttl_ms)?);
        let Answer::Swap(swap) = self.perform(key, set, options).await? else { return Err(mismatch()) };
        Ok(swap.swapped.then_some(Revision(swap.revision)))
    }

    /// [`Client::compare_and_set`] with [`Expected::Absent`].
    ///
    /// # Errors
    /// The same.
    pub async fn set_if_absent(
        &self,
        key: Key,
        value: Value,
        ttl: Option<Duration>,
        options: &CallOptions,
    ) -> Result<Option<Revision>, ClientError> {
        self.compare_and_set(key, Expected::Absent, value, ttl, options).await
    }

    /// Deletes a key if it holds what is `expected`, and returns whether it did.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn compare_and_delete(
        &self,
        key: Key,
        expected: impl Into<Expected>,
        options: &CallOptions,
    ) -> Result<bool, ClientError> {
        let delete = swap(expected.into(), None, 0);
        let Answer::Swap(swap) = self.perform(key, delete, options).await? else { return Err(mismatch()) };
        Ok(swap.swapped)
    }

    /// Adds `amount` to a counter and returns the sum. A new counter starts from 0 and gets `ttl`; others keep their expiry.
    ///
    /// # Errors
    /// See [`ClientError`]; an overflow, or a value that is no decimal number, is [`ClientError::Invalid`].
    pub async fn increment(
        &self,
        key: Key,
        amount: i64,
        ttl: Option<Duration>,
        options: &CallOptions,
    ) -> Result<i64, ClientError> {
        let add = Operation::Increment(wire::Increment { amount, ttl_ms: ttl.map_or(Ok(0), ttl_ms)? });
        let Answer::Count(count) = self.perform(key, add, options).await? else { return Err(mismatch()) };
        Ok(count)
    }

    /// Takes a lock for `ttl`. Returns `None` at once while it is held.
    ///
    /// # Errors
    /// See [`ClientError`]; a TTL of zero, or a value that is no lock, is [`ClientError::Invalid`].
    pub async fn lock(
        &self,
        key: Key,
        ttl: Duration,
        options: &CallOptions,
    ) -> Result<Option<FencingToken>, ClientError> {
        let lock = Operation::Lock(wire::Lock { ttl_ms: ttl_ms(ttl)? });
        let Answer::Token(token) = self.perform(key, lock, options).await? else { return Err(mismatch()) };
        Ok((token > 0).then_some(FencingToken(token)))
    }

    /// Lets a lock expire `ttl` from now. Returns `false` if `token` no longer holds it.
    ///
    /// # Errors
    /// As [`Client::lock`].
    pub async fn renew(
        &self,
        key: Key,
        token: FencingToken,
        ttl: Duration,
        options: &CallOptions,
    ) -> Result<bool, ClientError> {
        let renew = Operation::Renew(wire::Renew { token: token.0, ttl_ms: ttl_ms(ttl)? });
        let Answer::Held(held) = self.perform(key, renew, options).await? else { return Err(mismatch()) };
        Ok(held)
    }

    /// Frees a lock. Returns `false` if `token` no longer holds it.
    ///
    /// # Errors
    /// As [`Client::lock`].
    pub async fn unlock(
        &self,
        key: Key,
        token: FencingToken,
        options: &CallOptions,
    ) -> Result<bool, ClientError> {
        let unlock = Operation::Unlock(wire::Unlock { token: token.0 });
        let Answer::Held(held) = self.perform(key, unlock, options).await? else { return Err(mismatch()) };
        Ok(held)
    }

    /// Takes `cost` units of a limit if that many are available. A cost of 0 only looks.
    ///
    /// # Errors
    /// See [`ClientError`]; a zero in `limit`, a cost above the burst, or a value that is no limit, is [`ClientError::Invalid`].
    pub async fn rate_limit(
        &self,
        key: Key,
        limit: RateLimit,
        cost: u64,
        options: &CallOptions,
    ) -> Result<Admission, ClientError> {
        let RateLimit { rate, period, burst } = limit;
        let period_ms = Some(u64::try_from(period.as_millis()).unwrap_or(u64::MAX));
        let take = Operation::RateLimit(wire::RateLimit { rate, burst, period_ms, cost: Some(cost) });
        let Answer::Admission(told) = self.perform(key, take, options).await? else { return Err(mismatch()) };
        let [retry_after, reset_after] =
            [told.retry_after_ms, told.reset_after_ms].map(Duration::from_millis);
        Ok(Admission { allowed: told.allowed, remaining: told.remaining, retry_after, reset_after })
    }

    async fn perform(
        &self,
        key: Key,
        operation: Operation,
        options: &CallOptions,
    ) -> Result<Answer, ClientError> {
        self.attempt(key, operation, options).await?.ok_or_else(mismatch)
    }

    /// Whether `key` holds the value of the plain write with `tag`, as a step of another call. `None` if the read fails.
    pub(crate) async fn holds_write(
        &self,
        key: &[u8],
        tag: Tag,
        patience: Duration,
        span: &mut CallSpan,
    ) -> Option<bool> {
        let (key, read) = (Key::new(key.to_vec()).ok()?, Operation::Read(wire::Read::default()));
        match attempts::run(self, key, read, patience, span).await {
            Ok(Some(Answer::Found(found))) => Some(found.revision == tag.to_bits()),
            _ => None,
        }
    }

    /// Sends `operation` until a node answers it.
    pub(crate) async fn attempt<O: operation::Operation>(
        &self,
        key: Key,
        operation: O,
        options: &CallOptions,
    ) -> Result<O::Answer, ClientError> {
        self.shared.counters.calls.count();
        let _writing = operation.writes().then(|| self.shared.heard.copies.writing(Some(key.as_bytes())));
        let (name, level) = operation.describe();
        let mut span =
            CallSpan::begin(operation.command().unwrap_or(name), operation.keyspace(key.as_bytes()), level);
        let begun = Instant::now();
        let open = OpenCall::begin(key.as_bytes(), operation.writes(), || {
            timeline::request(name, key.as_bytes(), &operation.show_arguments(), level)
        });
        // Too large to lie in the future of every caller.
        let answer =
            Box::pin(attempts::run(self, key.clone(), operation, self.patience(options), &mut span)).await;
        self.shared.counters.latency.record(begun.elapsed());
        let outcome = answer.as_ref().map(O::outcome);
        answer.iter().filter_map(O::error_code).for_each(|code| span.error_reply(code));
        span.end(outcome);
        open.end(answer.as_ref(), O::show_answer);
        crate::trace::call(format_args!("{name} {}", key.as_bytes().escape_ascii()), outcome);
        answer.inspect_err(|_| self.shared.counters.failures.count())
    }
}

fn swap(expected: Expected, value: Option<Value>, ttl_ms: u64) -> Operation {
    let expected = Some(match expected {
        Expected::Absent => compare_and_set::Expected::Exists(false),
        Expected::Present => compare_and_set::Expected::Exists(true),
        Expected::Revision(Revision(bits)) => compare_and_set::Expected::Revision(bits),
    });
    Operation::CompareAndSet(wire::CompareAndSet { expected, value: value.map(Value::into_bytes), ttl_ms })
}

pub(crate) fn mismatch() -> ClientError {
    ClientError::Protocol("the answer belongs to another kind of operation".into())
}
