//! Runs consecutive reads of a transaction side by side, and answers as if each had waited for the one before it.
//!
//! A client that reads a flag and then its data must not get data from before that flag. So the versions of the keys are read first, and
//! then many reads run in one *pass*. Those that find the same version again all hold for the moment at which the pass began. The first one
//! that finds another holds for a later moment, so the reads behind it take a further pass.

use super::{Done, Pipeline, budget::Share};
use crate::{
    Backend as _, Command, Dispatcher,
    resp::{
        plan::{Commands, Plan, Terms},
        stats::logging::Waited,
    },
};
use futures::{FutureExt as _, future::ready};
use shoal_node_base::limits;
use shoal_node_coordinator::{Batch, CoordinatorError, Job};
use shoal_proto::types::{Tag, UnixMillis};
use std::mem;

/// The reads of the first pass. Nothing is known yet about the size of their values.
const FIRST_WIDTH: usize = 4;
/// A pass in which no key has changed is followed by one of so many times as many reads.
const GROWTH: usize = 16;
/// A pass aims at so many bytes of values, because its reads share one timeout and wait in memory for each other.
const PASS_BYTES: usize = 4 * limits::RESP_CHUNK_BYTES;

/// Reads that begin once all commands before them have been answered.
#[derive(Default)]
pub(in crate::resp) struct OrderedReads {
    reads: Vec<Read>,
    /// How many the next pass tries. `None` before the first.
    width: Option<usize>,
    /// The last pass has not waited for all its values, so they may still fill the links.
    has_abandoned: bool,
}

struct Read {
    command: Command,
    terms: Terms,
    last_seen: Option<Seen>,
}

/// The state in which a read has found its key.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Seen {
    revision: Option<Tag>,
    expires_at: Option<UnixMillis>,
    exists: bool,
}

impl Pipeline<'_> {
    /// Whether `plan` may join the ordered reads behind the commands under way.
    pub(in crate::resp) fn may_read_in_order(&self, plan: &Plan) -> bool {
        matches!(&plan.commands, Commands::One(command) if command.is_read() && command.is_job())
            && !(self.is_empty() || self.orders_by_slot() || plan.terms.is_ordered || plan.terms.is_slow)
            && self.frontend.dispatcher.is_some()
            && self.has_room(1)
    }

    /// Adds a read that [may join](Self::may_read_in_order). No other kind of command may start until the pipeline is empty.
    pub(in crate::resp) fn read_in_order(&mut self, plan: Plan) {
        let (Commands::One(command), Some(dispatcher)) = (plan.commands, &self.frontend.dispatcher) else {
            unreachable!("an ordered read is one command of a dispatcher")
        };
        if self.ordered_reads.reads.is_empty() {
            self.end_batches(dispatcher);
        }
        dispatcher.begin(&command, &plan.terms.options, &mut self.tally);
        self.note(&command, &plan.terms);
        self.note_last(None);
        self.admitted += 1;
        self.has_ordered_reads = true;
        self.ordered_reads.reads.push(Read { command, terms: plan.terms, last_seen: None });
    }

    /// Gives the reads that have gathered their place among the answers.
    pub(super) fn end_ordered_reads(&mut self) {
        if !self.ordered_reads.reads.is_empty() {
            self.running.push_back(ready(Done::Unread(mem::take(&mut self.ordered_reads))).boxed());
        }
    }

    /// Begins the next pass, now that all earlier commands have been answered.
    pub(super) fn begin_pass(&mut self, mut unread: OrderedReads) {
        let dispatcher = self.frontend.dispatcher.as_ref().expect("only a dispatcher gets ordered reads");
        let tried = unread.reads.iter().take(unread.width.unwrap_or(FIRST_WIDTH));
        let waits = tried.map(|read| self.wait_for(&read.command, &read.terms)).collect();
        let share = Share::of(&self.budget);
        let pass = async move {
            if unread.width.is_none() {
                unread.read_versions(dispatcher).await;
            }
            unread.pass(dispatcher, waits, share).await
        };
        self.running.push_front(pass.boxed());
    }
}

impl OrderedReads {
    /// No read follows the last one, so its version does not matter.
    async fn read_versions(&mut self, Dispatcher { coordinator, .. }: &Dispatcher) {
        let Some((_, followed)) = self.reads.split_last_mut() else { return };
        let mut batch = coordinator.batch(coordinator.known_micros(), followed.len());
        for Read { command, terms, .. } in &*followed {
            batch.add(command.key().expect("a job has a key").clone(), Job::Exists, &terms.options);
        }
        batch.settle().await;
        for (number, read) in followed.iter_mut().enumerate() {
            read.last_seen = Seen::by(&batch, number);
        }
    }

    /// Runs as many reads as there are `waits`, and answers those at the front that are in order.
    async fn pass(mut self, dispatcher: &Dispatcher, waits: Vec<Waited<'_>>, mut share: Share) -> Done {
        let mut batch = dispatcher.coordinator.batch(dispatcher.coordinator.known_micros(), waits.len());
        for Read { command, terms, .. } in &self.reads[..waits.len()] {
            let Ok((key, job)) = dispatcher.job_of(command.clone()) else { unreachable!("it is a job") };
            batch.add(key, terms.narrow(job), &terms.options);
            if batch.bytes() > PASS_BYTES {
                break;
            }
        }
        while batch.waits_for(0) || (batch.is_waiting() && batch.bytes() <= 2 * PASS_BYTES) {
            batch.advance().await;
            share.resize(batch.bytes());
        }
        let answered = self.count_in_order(&batch);
        self.has_abandoned = batch.is_waiting();
        // Keys that keep changing would waste most of a wide pass.
        let growth = if answered == waits.len() { GROWTH } else { 2 };
        self.width = Some((answered * PASS_BYTES / batch.bytes().max(1)).min(answered * growth).max(1));
        let reads = self.reads.drain(..answered).zip(waits).enumerate();
        let mut parts = Vec::from_iter(reads.map(|(number, (read, waited))| {
            let answer = read.terms.answer(dispatcher.take_reply(&mut batch, number), dispatcher.now());
            waited.end_with(&answer);
            share.another().charge(answer)
        }));
        parts.extend((!self.reads.is_empty()).then_some(Done::Unread(self)));
        Done::Parts(parts)
    }

    /// Notes what the reads of a pass have seen, and returns how many of the first may be answered.
    fn count_in_order(&mut self, batch: &Batch<'_>) -> usize {
        let mut count = batch.len();
        for (number, read) in self.reads[..count].iter_mut().enumerate() {
            match batch.error(number) {
                None if batch.waits_for(number) => count = count.min(number),
                // It may only have waited behind the values of the others.
                Some(CoordinatorError::Timeout { .. }) if number > 0 || self.has_abandoned => {
                    count = count.min(number)
                }
                Some(_) => {}
                None => {
                    let before = mem::replace(&mut read.last_seen, Seen::by(batch, number));
                    if before.is_none() || before != read.last_seen {
                        count = count.min(number + 1);
                    }
                }
            }
        }
        count
    }
}

impl Seen {
    /// What a read that has ended has found. `None` if it has failed, or if another node has run it and told no version.
    fn by(batch: &Batch<'_>, number: usize) -> Option<Self> {
        let (outcome, exists) = (batch.existed(number).ok()?.outcome, batch.has_found(number));
        let seen = Self { revision: outcome.revision, expires_at: outcome.expires_at, exists };
        (seen.revision.is_some() || !exists).then_some(seen)
    }
}
