//! The reads of a batch: whom each asks, and what it makes of the answers.

use super::{
    Asked, Batch, Kind, Span, Status, append,
    votes::{Verdict, Votes},
};
use crate::{
    coordinator::{
        Coordinator, CoordinatorError, Elements, GetReply, Located, RequestOptions, floor, mutants,
        read::ReadOutcome,
        route::{Access, Route},
    },
    limits,
    metrics::Operation,
    replica::{Detail, ReplicaError},
};
use shoal_membership::hooks::sometimes;
use shoal_peer::batch::{Action, Answer, Op, fence};
use shoal_proto::types::{Entry, Key, MAX_KEY_BYTES, Value, Version, Vnode};
use std::time::Duration;

pub(super) struct Read {
    vnode: Vnode,
    /// A bit for each place in the preference list whose owner was asked.
    asked: u16,
    /// Owners that were asked for the value and have not answered.
    owed_values: u8,
    /// When the owners that it has asked count as slow, from the beginning of the batch.
    pub(super) hedge_at: Duration,
    votes: Votes,
    value: Span,
}

/// What came of the attempt to ask one more owner.
#[derive(PartialEq, Eq)]
enum Next {
    Asked,
    Nobody,
    /// The best owner runs an older release, or a large write of the key is on its way to it.
    Apart,
}

impl Read {
    fn new(vnode: Vnode, votes: Votes) -> Self {
        Self { vnode, asked: 0, owed_values: 0, hedge_at: Duration::MAX, votes, value: Span::default() }
    }

    #[inline]
    pub(super) fn value<'a>(&self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        self.votes.found().filter(|version| !version.dead).map(|_| self.value.of(bytes))
    }
}

impl Batch {
    #[inline]
    fn read(&mut self, number: usize) -> &mut Read {
        match &mut self.requests[number].kind {
            Kind::Read(read) => read,
            Kind::Write(_) => unreachable!("only reads are counted as reads"),
        }
    }
}

impl Coordinator {
    /// Adds a read. False if it has to go apart at once: then nothing has happened.
    pub(crate) fn add_get(&self, batch: &mut Batch, key: &[u8], options: &RequestOptions) -> bool {
        batch.links.view().vnode_of(key).is_some_and(|vnode| self.add_read(batch, vnode, key, options))
    }

    /// The same for a key that is located.
    pub(crate) fn add_located(
        &self,
        batch: &mut Batch,
        (key, at): (&[u8], Located),
        options: &RequestOptions,
    ) -> bool {
        self.add_read(batch, at.vnode, key, options)
    }

    /// The same for many keys, whose memory it prefetches. False once one has to go apart: then those before it are added.
    pub(crate) fn add_gets(&self, batch: &mut Batch, keys: &[&[u8]], options: &RequestOptions) -> bool {
        keys.chunks(limits::PREFETCHED).all(|keys| {
            let (view, mut vnodes) = (batch.links.view(), [Vnode(0); limits::PREFETCHED]);
            for (vnode, key) in vnodes.iter_mut().zip(keys) {
                let Some(found) = view.vnode_of(key) else { return false };
                *vnode = found;
            }
            let mut placed = vnodes.iter().copied().zip(keys.iter().copied());
            self.replicas.local.prefetch_placed(view, placed.clone());
            placed.all(|(vnode, key)| self.add_read(batch, vnode, key, options))
        })
    }

    fn add_read(&self, batch: &mut Batch, vnode: Vnode, key: &[u8], options: &RequestOptions) -> bool {
        let view = batch.links.view();
        let level = options.consistency.unwrap_or_else(|| self.level_by(view, Operation::Get, key));
        let route = Route::within(view, Access::Read, vnode, level);
        if route == Route::Apart || batch.is_full() || key.len() > MAX_KEY_BYTES {
            return false;
        }
        let (owners, floor) = (view.owners(vnode), floor(view, key, options));
        let is_binding = level.is_quorum(owners.len()) && route != Route::Here(vnode);
        let no_votes = || Votes::new(level.required(owners.len()) as u8, is_binding, floor);
        let (mut read, mut unheard) = (Read::new(vnode, no_votes()), 0);
        if let Some(place) = owners.iter().position(|owner| Some(*owner) == view.my_index()) {
            read.asked = 1 << place;
            let detail = if read.votes.compares() { Detail::Both } else { Detail::Value };
            let on_flash =
                self.replicas.local.read_in_place(view, vnode, key, batch.now, detail, |answer, seen| {
                    if read.votes.count(&answer, true) {
                        read.value = append(&mut batch.bytes, seen.into_iter().flat_map(|seen| seen.value()));
                    }
                });
            if let Some(on_flash) = on_flash {
                (read.votes, read.owed_values, unheard) = (no_votes(), 1, 1);
                read.hedge_at = batch.elapsed + self.config.read_patience;
                batch.loading.get_or_insert_default().add(batch.requests.len(), on_flash);
            } else if read.votes.verdict(batch.now) == Verdict::Apart {
                return false;
            }
        } else if let Some(spot) = self.copied_spot(key, level) {
            // One read renews the copy for all, apart.
            let Some(entry) = self.use_copy(&spot, floor, |value| !is_large_or_collection(value)) else {
                return false;
            };
            read.votes = Votes::of_copy(entry.rank());
            read.value = append(&mut batch.bytes, entry.value().map(Value::as_bytes));
        }
        let number = batch.push(key, level, self.patience(options), Kind::Read(read));
        batch.requests[number].unheard = unheard;
        self.proceed(batch, number);
        true
    }

    pub(super) fn count_read(
        &self,
        batch: &mut Batch,
        asked: Asked,
        answer: Result<Answer<'_>, ReplicaError>,
    ) {
        let number = usize::from(asked.request);
        if answer == Err(ReplicaError::Timeout) {
            // The request's own timer ends it, and says that it waited.
            return;
        }
        batch.requests[number].unheard -= 1;
        batch.read(number).owed_values -= u8::from(asked.with_value);
        let mut answer = answer.unwrap_or(Answer::Abstains);
        let (heard, value) = match &mut answer {
            Answer::Held(held, value) => {
                if asked.with_value && !held.version.dead && batch.read(number).votes.compares() {
                    held.version.value_hash = Value::hash_of(value);
                }
                (Some(held.version.stamp()), *value)
            }
            Answer::Nothing { evicted } => (*evicted, &[][..]),
            _ => (None, &[][..]),
        };
        heard.into_iter().for_each(|tag| self.replicas.local.clock.observe(tag));
        if batch.read(number).votes.count(&answer, asked.with_value) {
            batch.read(number).value = append(&mut batch.bytes, [value]);
        }
        self.proceed(batch, number);
    }

    /// Ends a read, or asks as many owners as it still needs.
    #[inline]
    fn proceed(&self, batch: &mut Batch, number: usize) {
        let now = mutants::judged_at(batch.now);
        let verdict = batch.read(number).votes.verdict(now);
        let needed = match verdict {
            Verdict::Settled => return self.conclude_read(batch, number),
            Verdict::Apart => return batch.end(number, Status::Apart),
            Verdict::Unchecked => 1,
            Verdict::Needs(needed) => needed,
        };
        while batch.requests[number].unheard < needed {
            match self.ask_next(batch, number, false) {
                Next::Asked => {}
                Next::Nobody if verdict == Verdict::Unchecked => return self.conclude_read(batch, number),
                Next::Nobody | Next::Apart => return batch.end(number, Status::Apart),
            }
        }
    }

    /// Asks the best owner that can be asked. Of the living it prefers one to which a message is about to leave.
    fn ask_next(&self, batch: &mut Batch, number: usize, is_hedge: bool) -> Next {
        let Batch { links, requests, bytes, awaited, elapsed, .. } = batch;
        let (request, view) = (&mut requests[number], links.view());
        let Kind::Read(read) = &mut request.kind else { return Next::Nobody };
        let (key, vnode) = (request.key.of(bytes), read.vnode);
        let with_value = read.votes.needs_value() && (is_hedge || read.owed_values == 0);
        let action = if with_value { Action::Read } else { Action::ReadVersion };
        let (op, asked) = (
            Op { vnode, fence: fence(view, vnode), key, action },
            Asked { request: number as u16, with_value },
        );
        let mut passed = read.asked;
        loop {
            let others = view.owners(vnode).iter().enumerate().filter(|(place, _)| passed & 1 << place == 0);
            let reachable = others
                .filter_map(|(place, owner)| Some((place, view.member(*owner).live, links.to(*owner)?)));
            let best = reachable.min_by_key(|(_, lives, lanes)| (!lives, !lanes.operations.is_leaving()));
            let Some((place, _, lanes)) = best else { return Next::Nobody };
            if !lanes.operations.takes_reads() || lanes.has_large_write(key) {
                return Next::Apart;
            }
            passed |= 1 << place;
            if lanes.operations.ask(&op, request.patience, &self.follow_up, (awaited, asked)).is_ok() {
                read.asked |= 1 << place;
                read.owed_values += u8::from(with_value);
                read.hedge_at = *elapsed + self.config.read_patience;
                request.unheard += 1;
                return Next::Asked;
            }
        }
    }

    pub(super) fn hedge_or_time_out(&self, batch: &mut Batch, number: usize) {
        let (elapsed, now, is_late) =
            (batch.elapsed, batch.now, batch.elapsed >= batch.requests[number].patience);
        let replicas = batch.links.view().record().map_or(0, |record| record.table().replicas());
        let read = batch.read(number);
        if !is_late && elapsed < read.hedge_at {
            return;
        }
        read.hedge_at = elapsed + self.config.read_patience;
        let (required, answered) = (read.votes.required, read.votes.answered);
        let has_others = (read.asked.count_ones() as usize) < replicas;
        match read.votes.verdict(now) {
            // The owner that was to check the miss is slow.
            Verdict::Unchecked => self.conclude_read(batch, number),
            _ if is_late => self.time_out(batch, number, required, answered.min(required - 1)),
            // Only `read` can say that a session is unmet.
            _ if answered >= required => batch.end(number, Status::Apart),
            _ if has_others && self.may_add() => {
                sometimes("batched read hedged");
                if self.ask_next(batch, number, true) == Next::Apart {
                    batch.end(number, Status::Apart);
                }
            }
            _ => {}
        }
    }

    #[inline]
    fn conclude_read(&self, batch: &mut Batch, number: usize) {
        batch.end(number, Status::Read);
        let request = &mut batch.requests[number];
        let Kind::Read(read) = &mut request.kind else { return };
        read.votes.expire(mutants::judged_at(batch.now));
        let Some(version) = read.votes.found() else { return };
        if read.votes.compares() {
            sometimes("read confirmed in a batch");
            self.metrics.confirmed_reads.inc(request.level);
        } else if read.votes.answered == 1 && batch.links.view().owners(read.vnode).len() > 1 {
            self.samples.read(request.key.of(&batch.bytes), || Version {
                value_hash: read.value(&batch.bytes).map_or(0, Value::hash_of),
                ..version
            });
        }
    }

    /// The reply to a read of `batch` that has ended.
    ///
    /// # Errors
    /// The time that is left for [`Coordinator::get_apart`].
    pub(crate) fn got(
        &self,
        batch: &Batch,
        number: usize,
        options: &RequestOptions,
    ) -> Result<Result<GetReply, CoordinatorError>, Duration> {
        let request = &batch.requests[number];
        match (&request.status, &request.kind) {
            (Status::Read, Kind::Read(read)) => {
                let value = read.value(&batch.bytes).and_then(|value| Value::new(value.to_vec()).ok());
                // The hash in the version may be missing, and no reply shows it.
                let entry = read.votes.found().and_then(|version| Entry::from_parts(version, value));
                let (asked, answered) = (read.asked.count_ones() as u8, read.votes.answered);
                let outcome = ReadOutcome { entry, asked, answered, repaired: false, forgotten: false };
                Ok(Ok(self.get_reply(outcome, request.level, options)))
            }
            (Status::Failed(error), _) => Ok(Err((**error).clone())),
            _ => Err(batch.left(number)),
        }
    }

    /// Reads a key.
    ///
    /// # Errors
    /// When the level is out of reach or its owners do not answer in time. A miss is no error.
    pub async fn get(&self, key: Key, options: &RequestOptions) -> Result<GetReply, CoordinatorError> {
        self.get_with(key, Elements::All, options).await
    }

    /// The same for a caller that may not need the `elements` of a long collection.
    pub(crate) async fn get_with(
        &self,
        key: Key,
        elements: Elements,
        options: &RequestOptions,
    ) -> Result<GetReply, CoordinatorError> {
        let mut left = self.patience(options);
        if let Some(mut batch) = self.known_micros().map(|now| self.batch(now, 1))
            && self.add_get(&mut batch, key.as_bytes(), options)
        {
            self.settle(&mut batch).await;
            left = match self.got(&batch, 0, options) {
                Ok(result) => return result,
                Err(left) => left,
            };
        }
        // Boxed, since it is rare and would make every read larger.
        Box::pin(self.get_apart(key, elements, &options.within(left))).await
    }
}

fn is_large_or_collection(value: &Value) -> bool {
    value.collection().is_some() || value.size() > limits::BULK_BYTES
}
