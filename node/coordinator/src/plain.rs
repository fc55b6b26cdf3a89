//! Plain reads and writes of one key, and the outcomes of all. Each runs as a [`Job`] in a batch.

use crate::{
    Coordinator, CoordinatorError, Elements, ExistedReply, Expire, Expiry, ExpiryCondition, GetReply, Job,
    Outcome, RequestOptions, SetReply,
    quorum::{Found, WriteOutcome},
};
use shoal_peer::batch::Change;
use shoal_proto::types::{Consistency, Key, UnixMillis, Value, Version};
use std::time::Duration;

impl Coordinator {
    /// Reads a key.
    ///
    /// # Errors
    /// When the level is out of reach or its owners do not answer in time. A miss is no error.
    pub async fn get(&self, key: Key, options: &RequestOptions) -> Result<GetReply, CoordinatorError> {
        self.run(key, Job::Get(Elements::All), options).await.got(0)
    }

    /// Stores a value.
    ///
    /// # Errors
    /// When the level is out of reach or its owners do not answer in time; the error says whether the write may still
    /// take effect.
    pub async fn set(
        &self,
        key: Key,
        value: Value,
        expiry: Expiry,
        options: &RequestOptions,
    ) -> Result<SetReply, CoordinatorError> {
        let reply = self.run(key, Job::Set(value, expiry), options).await.existed(0)?;
        Ok(SetReply { outcome: reply.outcome })
    }

    /// Deletes a key. Unless a level is chosen it is QUORUM, and ONE, flagged, where a quorum is out of reach: a delete
    /// that only one owner knows of may be outlived by the value.
    ///
    /// # Errors
    /// As [`Coordinator::set`].
    pub async fn delete(&self, key: Key, options: &RequestOptions) -> Result<ExistedReply, CoordinatorError> {
        self.run(key, Job::Delete, options).await.existed(0)
    }

    /// Changes when a key expires.
    ///
    /// # Errors
    /// As [`Coordinator::set`].
    pub async fn expire(
        &self,
        key: Key,
        expiry: Expiry,
        options: &RequestOptions,
    ) -> Result<ExistedReply, CoordinatorError> {
        self.run(key, Job::Expire(Expire { expiry, condition: None, reads: false }), options).await.existed(0)
    }

    /// Changes when a key expires if the condition holds; `existed` says that it did. That is an atomic operation, unless it
    /// removes the expiry of a plain write. Then the level is the chosen one, or else QUORUM.
    ///
    /// # Errors
    /// As [`Coordinator::set`].
    pub async fn expire_if(
        &self,
        key: Key,
        expiry: Expiry,
        condition: ExpiryCondition,
        options: &RequestOptions,
    ) -> Result<ExistedReply, CoordinatorError> {
        let job = Job::Expire(Expire { expiry, condition: Some(condition), reads: false });
        self.run(key, job, options).await.existed(0)
    }

    /// Reads a key and then changes when it expires, each at the level for its kind. The value is the one that was read,
    /// whatever has been written since.
    ///
    /// # Errors
    /// As [`Coordinator::get`] and [`Coordinator::set`]: also when the value was read and its expiry not changed.
    pub async fn get_and_expire(
        &self,
        key: Key,
        expiry: Expiry,
        options: &RequestOptions,
    ) -> Result<GetReply, CoordinatorError> {
        self.run(key, Job::Expire(Expire { expiry, condition: None, reads: true }), options).await.got(0)
    }

    /// What the store charges for a key and its value, as owners of this version keep them; `None` without a value.
    ///
    /// # Errors
    /// As [`Coordinator::get`].
    pub async fn usage(&self, key: Key, options: &RequestOptions) -> Result<Option<u64>, CoordinatorError> {
        let found = self.run(key.clone(), Job::Entry, options).await.found(0)?;
        // The nodes of a tree add a little to the elements that a reference leaves out.
        let absent = found.value.as_ref().filter(|it| it.is_reference()).and_then(Value::collection);
        let absent = absent.map_or(0, |reference| reference.size() as u64 / 8 * 9);
        let entry = found.entry().filter(|_| found.is_live());
        Ok(entry.map(|entry| self.replicas.local.charge(&key, &entry) + absent))
    }

    /// Raises the keyspace events of a write.
    #[inline]
    pub(crate) fn notify_written(&self, key: &Key, change: &Change, outcome: WriteOutcome) {
        if !self.bus.events().is_empty() {
            self.bus.written(key, change.rank(), outcome.was_live, self.now());
        }
    }

    /// Passes an acknowledged write on to samples and other regions, and returns its outcome.
    #[inline]
    pub(crate) fn conclude_write(
        &self,
        key: &Key,
        change: &Change,
        outcome: WriteOutcome,
        reached: Consistency,
        now: UnixMillis,
    ) -> Outcome {
        let Version { tag, expires_at, .. } = change.rank();
        if outcome.superseded_by.is_some() {
            self.metrics.superseded.inc(reached);
        } else {
            self.samples.write(key, change, reached);
            if let (Some(regions), Change::Entry(entry)) = (self.regions(), change)
                && reached != Consistency::EachQuorum
            {
                regions.copy(key, entry);
            }
        }
        Outcome {
            tag: Some(tag),
            revision: Some(tag),
            expires_at,
            ttl: expires_at.map(|at| at.saturating_since(now)),
            reached,
            asked: outcome.asked,
            answered: outcome.answered,
            superseded_by: outcome.superseded_by.map(|version| version.tag),
            repaired: false,
            hinted: outcome.hinted,
            degraded: false,
            unknown: false,
            session_unknown: false,
        }
    }

    pub(crate) fn get_reply(&self, found: Found, reached: Consistency, options: &RequestOptions) -> GetReply {
        GetReply { outcome: self.read_outcome(&found, reached, options), value: found.value }
    }

    pub(crate) fn read_outcome(
        &self,
        found: &Found,
        reached: Consistency,
        options: &RequestOptions,
    ) -> Outcome {
        let (tag, expires_at) = (found.version.map(|version| version.tag), found.key_expiry());
        Outcome {
            tag,
            revision: found.version.map(|version| version.revision()),
            expires_at,
            ttl: self.ttl(expires_at),
            reached,
            asked: found.asked,
            answered: found.answered,
            superseded_by: None,
            repaired: found.repaired,
            hinted: false,
            degraded: false,
            // An entry that is evicted leaves nothing to tell it by.
            unknown: found.forgotten || (reached.is_linearizable() && tag.is_none()),
            session_unknown: options.session.is_in_doubt(tag),
        }
    }

    #[inline]
    pub(crate) fn ttl(&self, expires_at: Option<UnixMillis>) -> Option<Duration> {
        expires_at.map(|at| at.saturating_since(self.now()))
    }
}
