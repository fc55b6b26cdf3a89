//! Many reads or writes at once, as programs of earlier releases ask for them. A [`Batch`](crate::Batch) serves them.

use crate::{Coordinator, CoordinatorError, Elements, Expiry, GetReply, Job, RequestOptions, SetReply};
use shoal_membership::ClusterView;
use shoal_node_base::{limits, metrics::Operation};
use shoal_node_replica::{ValueInfo, ValueReader};
use shoal_proto::types::{Consistency, Key, UnixMillis, Value};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// A value that is to be stored.
pub type Set = (Key, Value, Expiry, RequestOptions);

/// A value that could not be stored together with others.
pub struct UnfinishedSet {
    level: Consistency,
    error: CoordinatorError,
}

/// Reads whose values were taken from this node's own copies, and which stand once enough other owners hold the same.
pub struct BatchedReads {
    now: UnixMillis,
    reads: Vec<Shown>,
}

struct Shown {
    key: Key,
    level: Consistency,
    value: ValueInfo,
    stands: bool,
}

impl BatchedReads {
    /// None yet. Values are taken as of `now`.
    #[must_use]
    pub fn new(_view: Arc<ClusterView>, now: UnixMillis) -> Self {
        Self::without_view(now)
    }

    #[doc(hidden)]
    pub fn without_view(now: UnixMillis) -> Self {
        Self { now, reads: Vec::new() }
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.reads.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.reads.is_empty()
    }

    /// Whether what was shown of this one, in the order in which they were taken, is its answer.
    #[must_use]
    pub fn stands(&self, number: usize) -> bool {
        self.reads.get(number).is_some_and(|read| read.stands)
    }

    /// The levels of those that stand.
    pub fn levels(&self) -> impl Iterator<Item = Consistency> {
        self.reads.iter().filter(|read| read.stands).map(|read| read.level)
    }
}

impl Coordinator {
    /// Reads that are to be answered together, none yet.
    #[must_use]
    pub fn batched_reads(&self, now: UnixMillis) -> BatchedReads {
        BatchedReads::without_view(now)
    }

    /// Shows `look` the value that this node holds of a key, and adds the read to `reads`, at this level or that which reads of the
    /// key are served by. False if others have to be asked for more than whether they hold the same: then nothing has happened.
    #[must_use]
    pub fn take(
        &self,
        reads: &mut BatchedReads,
        key: &[u8],
        level: Option<Consistency>,
        look: ValueReader<'_>,
    ) -> bool {
        let view = self.cluster.view();
        let level = level.unwrap_or_else(|| self.level_by(&view, Operation::Get, key));
        let needs_others = |vnode: &_| level.required(view.owners(*vnode).len()) > 1;
        let Some(vnode) = view.vnode_of(key).filter(needs_others) else { return false };
        let Ok(key) = Key::new(key.to_vec()) else { return false };
        reads.len() < limits::DIGESTS
            && self.hears_of(&key).is_some()
            && self.replicas.local.show(&view, vnode, key.as_bytes(), reads.now, |seen| {
                if seen.is_string() {
                    look(ValueInfo::of(seen), &mut seen.value());
                    reads.reads.push(Shown {
                        key: key.clone(),
                        level,
                        value: ValueInfo::of(seen),
                        stands: false,
                    });
                }
                seen.is_string()
            })
    }

    /// Asks the other owners of all `reads` whether they hold the same. Returns how much of the time is left that the requests have
    /// by these options, for those that do not stand.
    pub async fn confirm(&self, reads: &mut BatchedReads, options: &RequestOptions) -> Duration {
        let began = Instant::now();
        let at_level = |read: &Shown| RequestOptions { consistency: Some(read.level), ..*options };
        let each: Vec<_> = reads.reads.iter().map(at_level).collect();
        let gets: Vec<_> = reads.reads.iter().map(|read| &read.key).zip(&each).collect();
        let replies = self.get_together(&gets).await;
        for (read, reply) in reads.reads.iter_mut().zip(replies) {
            read.stands = reply.is_ok_and(|GetReply { value, outcome }| {
                value.is_some()
                    && (outcome.revision, outcome.expires_at)
                        == (Some(read.value.revision), read.value.expires_at)
            });
        }
        self.timeout(options).saturating_sub(began.elapsed())
    }

    /// Reads keys as [`Coordinator::get`] does, as far as that can be done together. Of those that are still to be read it tells
    /// how much time is left for them.
    pub async fn get_together(&self, gets: &[(&Key, &RequestOptions)]) -> Vec<Result<GetReply, Duration>> {
        let (began, mut replies) = (Instant::now(), Vec::with_capacity(gets.len()));
        for some in gets.chunks(limits::BATCH_IN_FLIGHT) {
            let mut batch = self.batch(self.known_micros(), some.len());
            for (key, options) in some {
                // The other half is kept for what the caller has to read again.
                batch.add(
                    (*key).clone(),
                    Job::Get(Elements::All),
                    &options.within(self.timeout(options) / 2),
                );
            }
            batch.settle().await;
            let left = |number: usize| self.timeout(some[number].1).saturating_sub(began.elapsed());
            replies.extend((0..some.len()).map(|number| batch.got(number).map_err(|_| left(number))));
        }
        replies
    }

    /// Stores values as [`Coordinator::set`] does. Says for each what it has come to, or what is left to be
    /// [finished](Self::finish_set).
    pub async fn set_together(&self, sets: Vec<Set>) -> Vec<Result<SetReply, Box<UnfinishedSet>>> {
        let mut replies = Vec::with_capacity(sets.len());
        for some in sets.chunks(limits::BATCH_IN_FLIGHT) {
            let mut batch = self.batch(self.known_micros(), some.len());
            for (key, value, expiry, options) in some {
                batch.add(key.clone(), Job::Set(value.clone(), *expiry), options);
            }
            batch.settle().await;
            replies.extend((0..some.len()).map(|number| match batch.existed(number) {
                Ok(reply) => Ok(SetReply { outcome: reply.outcome }),
                Err(error) => Err(Box::new(UnfinishedSet { level: batch.level(number), error })),
            }));
        }
        replies
    }

    /// Ends a write that [`Self::set_together`] has left.
    ///
    /// # Errors
    /// As [`Coordinator::set`].
    pub async fn finish_set(&self, unfinished: Box<UnfinishedSet>) -> Result<SetReply, CoordinatorError> {
        Err(unfinished.error)
    }

    /// The level at which it is stored.
    #[must_use]
    pub fn level_of(&self, unfinished: &UnfinishedSet) -> Consistency {
        unfinished.level
    }
}
