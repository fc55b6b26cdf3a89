//! Reads that are answered together: this node has the values, and other owners need only say that they hold the same.
//!
//! Where they do, that is a read in which all answers agree. Whatever else can come of one (owners that differ, are silent or do
//! not vote, a value that has just expired) is left to [`Coordinator::get`], by which what does not stand is read again.
//!
//! A digest is a hash over version and stamp. Where enough match, full answers would have agreed. The hash's seed is secret, so
//! that clients cannot construct values that collide.

use super::{
    Coordinator, GetReply, RequestOptions, floor,
    read::{Floor, ReadOutcome},
    route::{Access, Route},
};
use crate::{
    limits,
    metrics::Operation,
    replica::{Done, Outcomes, ReplicaRequest, ValueInfo, ValueReader},
};
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_proto::types::{
    Consistency, Entry, Key, KeyDigests, Owners, ReplicaAnswer, ReplicaOp, UnixMillis, Value, Version, Vnode,
};
use smallvec::SmallVec;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};

/// Reads whose values were taken from this node's own copies, under one view of the cluster, and which stand once enough other
/// owners have said that they hold the same.
pub struct BatchedReads {
    view: Option<Arc<ClusterView>>,
    now: UnixMillis,
    reads: Vec<DigestRead>,
    /// What each of the other owners is asked.
    questions: SmallVec<[Question; 2]>,
}

struct DigestRead {
    held: Version,
    level: Consistency,
    /// How many owners must hold it.
    required: u8,
    /// How many do.
    holders: u8,
}

struct Question {
    owner: u16,
    /// Which reads it is about.
    reads: Vec<u16>,
    digests: KeyDigests,
}

impl BatchedReads {
    /// None yet. Values are taken as of `now`.
    #[must_use]
    pub fn new(view: Arc<ClusterView>, now: UnixMillis) -> Self {
        Self { view: Some(view), ..Self::without_view(now) }
    }

    /// The same under the view that the coordinator has when it takes the first read.
    pub(crate) fn without_view(now: UnixMillis) -> Self {
        Self { view: None, now, reads: Vec::new(), questions: SmallVec::new() }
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
        self.reads.get(number).is_some_and(DigestRead::stands)
    }

    /// The levels of those that stand.
    pub fn levels(&self) -> impl Iterator<Item = Consistency> {
        self.reads.iter().filter(|read| read.stands()).map(|read| read.level)
    }

    /// Whether this owner is asked about one of them already.
    fn asks(&self, owner: u16) -> bool {
        self.questions.iter().any(|question| question.owner == owner)
    }

    /// Whether one more question about `key` can be put to each of `owners`.
    fn have_room(&self, owners: &[u16], key: &[u8]) -> bool {
        let is_full = |question: &Question| {
            owners.contains(&question.owner) && question.digests.bytes() + key.len() > limits::DIGEST_BYTES
        };
        self.reads.len() < limits::DIGESTS && !self.questions.iter().any(is_full)
    }

    fn push(&mut self, read: DigestRead, others: &[u16], key: &[u8], digest: u64) {
        let number = self.reads.len() as u16;
        if number == 0 {
            self.reads.reserve(limits::USUAL_RUN);
        }
        self.reads.push(read);
        for owner in others {
            let known = self.questions.iter().position(|question| question.owner == *owner);
            let place = known.unwrap_or_else(|| {
                let reads = Vec::with_capacity(limits::USUAL_RUN);
                let digests = KeyDigests::with_capacity(limits::USUAL_RUN, limits::USUAL_RUN * key.len());
                self.questions.push(Question { owner: *owner, reads, digests });
                self.questions.len() - 1
            });
            self.questions[place].reads.push(number);
            self.questions[place].digests.push(key, digest);
        }
    }

    /// Counts what an owner has said to its question.
    fn count(&mut self, question: usize, same: &[bool]) {
        for (number, same) in self.questions[question].reads.iter().zip(same) {
            self.reads[usize::from(*number)].holders += u8::from(*same);
        }
    }
}

impl DigestRead {
    fn stands(&self) -> bool {
        self.holders >= self.required
    }
}

impl Coordinator {
    /// Reads that are to be answered together, none yet.
    #[must_use]
    pub fn batched_reads(&self, now: UnixMillis) -> BatchedReads {
        BatchedReads::new(self.cluster.view(), now)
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
        reads.view.get_or_insert_with(|| self.cluster.view());
        let Some(view) = reads.view.as_deref() else { return false };
        let level = level.unwrap_or_else(|| self.level_by(view, Operation::Get, key));
        let Route::Confirm(vnode) = Route::new(view, Access::Read, key, level) else { return false };
        let Some(stamp) = view.stamp(vnode).filter(|_| self.replicas.local.time.is_trusted()) else {
            return false;
        };
        let required = level.required(view.owners(vnode).len());
        let others = others(view, vnode, required - 1, |owner| reads.asks(owner));
        let Some(others) = others.filter(|others| reads.have_room(others, key)) else { return false };
        let Some((held, digest)) =
            self.replicas.local.show_with_digest(view, (vnode, &stamp), key, reads.now, look)
        else {
            return false;
        };
        reads.push(DigestRead { held, level, required: required as u8, holders: 1 }, &others, key, digest);
        true
    }

    /// Asks the other owners of all `reads` whether they hold the same. Returns how much of the time is left that the requests have
    /// by these options, for those that do not stand.
    pub async fn confirm(&self, reads: &mut BatchedReads, options: &RequestOptions) -> Duration {
        let (began, patience) = (Instant::now(), self.patience(options));
        // Half of it is kept for what has to be read again.
        let deadline = began + patience / 2;
        self.earn(reads.len());
        let view = reads.view.get_or_insert_with(|| self.cluster.view());
        let mut outcomes = Outcomes::default();
        for (number, question) in reads.questions.iter_mut().enumerate() {
            let op = ReplicaOp::CompareDigests(std::mem::take(&mut question.digests));
            let done = Done::new(outcomes.of(number as u16));
            let request = ReplicaRequest { stamp: None, op, deadline, done };
            self.replicas.submit(view, question.owner, request);
        }
        let mut unheard = reads.questions.len();
        while unheard > 0 {
            let left = deadline.saturating_duration_since(Instant::now());
            match timeout(self.config.read_patience.min(left), outcomes.next()).await {
                Ok((question, outcome)) => {
                    unheard -= 1;
                    if let Ok(ReplicaAnswer::DigestsCompared(same)) = outcome {
                        reads.count(question.into(), &same);
                    }
                }
                Err(_) if Instant::now() >= deadline => break,
                // Whoever was asked is slow: others are asked instead, as far as that may be added.
                Err(_) if reads.reads.iter().all(|read| read.stands() || self.may_add()) => break,
                Err(_) => {}
            }
        }
        let now = self.now();
        for read in &mut reads.reads {
            if !read.held.is_live(now) {
                // Its tombstone has to be spread before the miss is told.
                read.holders = 0;
            } else if read.stands() {
                sometimes("read confirmed by digests");
                self.metrics.confirmed_reads.inc(read.level);
            }
        }
        patience.saturating_sub(began.elapsed())
    }

    /// Reads keys as [`Coordinator::get`] does, as far as that can be done together. Of those that are still to be read it tells
    /// how much time is left for them.
    pub async fn get_together(&self, gets: &[(&Key, &RequestOptions)]) -> Vec<Result<GetReply, Duration>> {
        let began = Instant::now();
        let mut reads = self.batched_reads(self.now());
        let take = |(key, options): &(&Key, &RequestOptions)| {
            let mut value = Vec::new();
            let look = &mut |shown: ValueInfo, pieces: &mut dyn Iterator<Item = &[u8]>| {
                value.reserve_exact(shown.len);
                pieces.for_each(|piece| value.extend_from_slice(piece));
            };
            let number = reads.len();
            let is_taken = self.take(&mut reads, key.as_bytes(), options.consistency, look);
            is_taken.then_some((number, value))
        };
        let taken: Vec<_> = gets.iter().map(take).collect();
        let shortest = gets.iter().min_by_key(|(_, options)| self.patience(options));
        let options = shortest.map_or_else(RequestOptions::default, |(_, options)| **options);
        self.confirm(&mut reads, &options).await;
        let read = |(taken, (key, options)): (Option<_>, &(&Key, &RequestOptions))| {
            let reply = taken.and_then(|(number, value)| self.reply_to(&reads, number, value, key, options));
            reply.ok_or_else(|| self.patience(options).saturating_sub(began.elapsed()))
        };
        taken.into_iter().zip(gets).map(read).collect()
    }

    /// What a read has come to of which this node had the value. `None` if it does not stand, or is of less than its session has
    /// seen.
    fn reply_to(
        &self,
        reads: &BatchedReads,
        number: usize,
        value: Vec<u8>,
        key: &Key,
        options: &RequestOptions,
    ) -> Option<GetReply> {
        let DigestRead { held, level, required, .. } = *reads.reads.get(number)?;
        let Floor(floor) = floor(reads.view.as_ref()?, key, options);
        if !reads.stands(number) || floor > Some(held.tag) {
            return None;
        }
        let entry = Entry::from_parts(held, Value::new(value).ok());
        let outcome =
            ReadOutcome { entry, asked: required, answered: required, repaired: false, forgotten: false };
        Some(self.get_reply(outcome, level, options))
    }

    pub(super) fn earn(&self, requests: usize) {
        let mut budget = self.budget.lock();
        (0..requests).for_each(|_| budget.earn());
    }
}

/// So many other owners of a vnode that live, in the order in which a read asks them; those first that are `asked` about something
/// else already. `None` if there are fewer.
fn others(view: &ClusterView, vnode: Vnode, needed: usize, asked: impl Fn(u16) -> bool) -> Option<Owners> {
    let mut others: Owners = view.co_owners(vnode).filter(|owner| view.member(*owner).live).collect();
    others.sort_by_key(|owner| !asked(*owner));
    others.truncate(needed);
    (others.len() == needed).then_some(others)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{cluster_of, node_id, view_of};
    use shoal_proto::types::{Tag, WriterId};

    const NOW: UnixMillis = UnixMillis(1);

    fn asked(view: &ClusterView, needed: usize, already: &[u16]) -> Option<Vec<u16>> {
        others(view, Vnode(0), needed, |owner| already.contains(&owner)).map(|others| others.to_vec())
    }

    #[test]
    fn those_are_asked_whom_a_read_by_itself_would_ask_first() {
        let cluster = cluster_of(4, 3, 4);
        for vnode in (0..4).map(Vnode) {
            let view = cluster.view();
            let first = others(&view, vnode, 1, |_| false).unwrap().first().copied();
            assert_eq!(first, view.co_owners(vnode).next());
        }
        let cluster = cluster_of(3, 3, 1);
        assert_eq!(asked(&cluster.view(), 2, &[]), Some(vec![1, 2]));
        cluster.observe_reachable(&node_id(1), false);
        assert_eq!(asked(&cluster.view(), 1, &[]), Some(vec![2]));
        assert_eq!(asked(&cluster.view(), 2, &[]), None, "one is away");
    }

    #[test]
    fn whoever_is_asked_already_is_asked_again() {
        let view = view_of(5, 4, 1);
        let asked = |needed, already: &[u16]| asked(&view, needed, already).unwrap();
        assert_eq!(view.owners(Vnode(0)), [0, 1, 2, 3]);
        assert_eq!(asked(2, &[]), [1, 2]);
        assert_eq!(asked(2, &[3, 4]), [3, 1]);
        assert_eq!(asked(2, &[1, 2, 3]), [1, 2]);
        assert_eq!(asked(3, &[2]), [2, 1, 3]);
    }

    #[test]
    fn a_read_stands_once_all_that_were_asked_hold_the_same() {
        let mut reads = BatchedReads::new(view_of(3, 3, 1), NOW);
        let held = Entry::tombstone(Tag::from_ticks(1, WriterId::client(1)).unwrap()).version();
        let read = |required| DigestRead { held, level: Consistency::Quorum, required, holders: 1 };
        reads.push(read(2), &[1], b"a", 7);
        reads.push(read(2), &[2], b"b", 8);
        reads.push(read(3), &[1, 2], b"c", 9);
        let questions: Vec<_> = reads.questions.iter().map(|q| (q.owner, q.digests.len())).collect();
        assert_eq!(questions, [(1, 2), (2, 2)]);
        let stand = |reads: &BatchedReads| [0, 1, 2, 3].map(|number| reads.stands(number));
        assert_eq!(stand(&reads), [false; 4]);
        reads.count(0, &[true, true]);
        assert_eq!(stand(&reads), [true, false, false, false]);
        reads.count(1, &[false, true]);
        assert_eq!(stand(&reads), [true, false, true, false]);
        assert_eq!(reads.levels().count(), 2);
    }

    #[test]
    fn no_owner_is_asked_for_more_than_one_message_holds() {
        let mut reads = BatchedReads::new(view_of(3, 3, 1), NOW);
        let held = Entry::tombstone(Tag::from_ticks(1, WriterId::client(1)).unwrap()).version();
        let key = vec![b'k'; limits::DIGEST_BYTES / 10];
        while reads.have_room(&[1], &key) {
            reads.push(
                DigestRead { held, level: Consistency::Quorum, required: 2, holders: 1 },
                &[1],
                &key,
                7,
            );
        }
        assert!(reads.len() < 10 && reads.have_room(&[2], &key));
        assert!(reads.questions[0].digests.bytes() <= limits::DIGEST_BYTES);
    }
}
