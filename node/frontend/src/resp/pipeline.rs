//! Commands of one connection under way at the same time.
//!
//! Consecutive commands of one turn gather in one of three batches:
//!
//! | Batch | Commands | What they share |
//! |---|---|---|
//! | [`quorum_batch`] | plain reads and writes of any keys, and edits at ONE | one message to each owner |
//! | [`atomic_batch`] | atomic operations on different keys | one wait for their leaders |
//! | [`same_slot`] | up to 48 edits of one slot, and `EXPIRE`s of their keys | one atomic operation |
//!
//! Any other command runs by itself. The replies to a pipeline leave together, unless one takes over 5 ms or the client sends
//! more meanwhile. Those of one batch always wait for each other.
//!
//! [`overlap`] says which commands may be under way together. With `pipeline_order = "slot"`, [`slot_order`] applies that to each slot.
//! The reads of a transaction overlap only in [`ordered_reads`].

mod alone;
mod answers;
mod atomic_batch;
pub(super) mod budget;
pub(super) mod hold;
mod keys;
mod ordered_reads;
mod overlap;
mod oversized;
mod quorum_batch;
mod same_slot;
mod set_expire;
pub(super) mod slot_order;
mod throttle;

use super::{
    Backend, RespFrontend,
    blocking::Blocking,
    plan::{
        Commands, Plan, Terms,
        answer::{Answer, Gathering},
    },
    stats::logging::Waited,
};
use crate::{Command, Dispatcher, Reply, Waiting, dispatcher::Subject};
use atomic_batch::AtomicBatch;
use budget::{Budget, Charged, Share};
use futures::{
    FutureExt as _, StreamExt as _,
    channel::oneshot,
    future::{BoxFuture, ready},
    stream::FuturesOrdered,
};
use keys::{KeyHash, OpenKeys, Use};
use ordered_reads::OrderedReads;
use overlap::Overlap;
use quorum_batch::QuorumBatch;
use same_slot::SameSlotBatch;
use shoal_node_base::{limits, metrics::Tally};
use shoal_node_coordinator::{CoordinatorError, Permit};
use shoal_proto::types::{Consistency, Key, UnixMicros, UnixMillis};
use slot_order::{OpenSlots, Stretch};
use std::sync::Arc;
use throttle::Admission;
use tokio::time::Instant;

/// Runs plans on different keys side by side as far as [`Overlap`] allows, and gives their answers back in the order they
/// came. Dropping it abandons what is under way.
pub(super) struct Pipeline<'a> {
    frontend: &'a RespFrontend,
    backend: &'a dyn Backend,
    /// The number of the connection.
    client: u64,
    pub(super) arrival: Arrival,
    /// What was answered at once since the turn began.
    tally: Tally,
    running: FuturesOrdered<BoxFuture<'a, Done>>,
    /// It comes after all that is running. While it is open, the other two batches are empty.
    quorum_batch: Option<Box<QuorumBatch<'a>>>,
    /// It comes after all that is running.
    atomic_batch: AtomicBatch,
    /// It comes after the atomic batch.
    same_slot: SameSlotBatch,
    /// They come after all that is running. While they gather, the batches are empty.
    ordered_reads: OrderedReads,
    /// Some have gathered since the pipeline was last empty.
    has_ordered_reads: bool,
    /// No answer leaves until this is dropped.
    gate: Option<oneshot::Sender<()>>,
    keys: OpenKeys,
    overlap: Overlap,
    /// Present where order is kept only within each slot.
    slots: Option<Box<OpenSlots>>,
    /// The key of the last write, if that is a `SET`.
    last_set: Option<KeyHash>,
    /// Something about all keys is under way, or a blocking command.
    about_all: bool,
    /// Commands started since then.
    admitted: usize,
    /// Bytes of their keys and values that were to be waited for.
    bytes: usize,
    budget: Arc<Budget>,
    admission: Admission,
}

/// How the requests of a turn have come.
#[derive(Default)]
pub(super) struct Arrival {
    /// The cluster's time after that, once the node knows it.
    pub(super) known_time: Option<UnixMicros>,
    pub(super) is_pipelined: bool,
}

/// What something under way has come to.
pub(super) enum Done {
    Answer(Charged),
    /// There was no room for its values beside those before it: it is read again when it is its turn.
    Postponed(Box<Plan>),
    /// Reads that begin when it is their turn.
    Unread(OrderedReads),
    /// Several, in order.
    Parts(Vec<Done>),
    /// The window has room for the next command.
    Admitted(Permit),
    /// The postponed reads of this stretch have been repeated.
    Passed(Stretch),
}

impl<'a> Pipeline<'a> {
    pub(super) fn new(frontend: &'a RespFrontend, client: u64) -> Self {
        Self {
            frontend,
            client,
            backend: &*frontend.backend,
            arrival: Arrival::default(),
            tally: frontend.backend.tally(),
            running: FuturesOrdered::new(),
            quorum_batch: None,
            atomic_batch: AtomicBatch::default(),
            same_slot: SameSlotBatch::default(),
            ordered_reads: OrderedReads::default(),
            has_ordered_reads: false,
            gate: None,
            keys: OpenKeys::default(),
            overlap: Overlap::NoWrites,
            slots: None,
            last_set: None,
            about_all: false,
            admitted: 0,
            bytes: 0,
            budget: Arc::default(),
            admission: Admission::new(frontend.dispatcher.as_ref()),
        }
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty()
            && self.quorum_batch.is_none()
            && self.same_slot.is_empty()
            && self.atomic_batch.is_empty()
    }

    /// Whether a command about all keys is under way, or a blocking one. Nothing starts beside it.
    pub(super) fn is_about_all(&self) -> bool {
        self.about_all
    }

    /// Commands that are under way.
    pub(super) fn len(&self) -> usize {
        self.running.len() - usize::from(self.gate.is_some())
    }

    /// Whether some of the commands under way may not have begun.
    pub(super) fn may_have_unstarted(&self) -> bool {
        !self.is_empty() && (self.orders_by_slot() || self.has_ordered_reads)
    }

    /// Bytes of commands that are under way, and of values that wait to be encoded.
    pub(super) fn held_bytes(&self) -> usize {
        self.bytes + self.budget.taken()
    }

    /// Whether `plan` may start now: there is room, it may overlap the commands under way, and their
    /// [keys](OpenKeys) admit it. What is about all keys starts, and is, alone.
    #[inline]
    pub(super) fn admits(&self, plan: &Plan) -> bool {
        let commands = plan.commands();
        self.admits_in_order(plan)
            || (self.has_room(commands.len())
                && (self.joins_edit(plan)
                    || self.joins_set(plan)
                    || (self.overlap.admits(plan)
                        && (commands.iter().all(|it| self.is_free(plan, it)) || self.joins_same_slot(plan)))
                    || self.slots_admit(plan, Overlap::admits)))
    }

    /// Whether `plan` may start now in a transaction that is not atomic. Even reads keep their order there, or a later one could
    /// return an older state.
    pub(super) fn admits_in_transaction(&self, plan: &Plan) -> bool {
        self.admits_in_order(plan)
            || (self.has_room(plan.commands().len()) && self.slots_admit(plan, Overlap::only_reads_with))
    }

    /// Whether `plan`, which was not admitted, would probably start if order were kept only within each slot.
    pub(super) fn waits_for_other_keys(&self, plan: &Plan) -> bool {
        !self.orders_by_slot()
            && !self.is_empty()
            && self.has_room(plan.commands().len())
            && plan.commands().iter().all(|it| self.is_free(plan, it))
    }

    /// Whether the keys under way admit this `command` of `plan`.
    #[inline]
    fn is_free(&self, plan: &Plan, command: &Command) -> bool {
        match (command.key(), command.is_read()) {
            (None, _) => false,
            (Some(key), false) if matches!(command, Command::Set(..) | Command::Delete(_)) => {
                self.keys.admits_store(key.as_bytes())
            }
            (_, false) => keys_of(command).all(|key| self.keys.admits_write(key)),
            (_, true) => keys_of(command)
                .all(|key| self.keys.admits_read(key, suits_quorum_batch(plan) && self.has_open_batch())),
        }
    }

    /// Whether `plan` may start now and overlaps nothing. Edits of one slot run in order, and so do `SET`s at ONE that wait
    /// only for their leaders.
    pub(super) fn admits_in_order(&self, plan: &Plan) -> bool {
        self.is_empty()
            || (self.running.is_empty()
                && self.atomic_batch.is_empty()
                && self.has_room(1)
                && (self.joins_same_slot(plan) || self.follows_stored_values(plan)))
    }

    fn follows_stored_values(&self, plan: &Plan) -> bool {
        self.overlap == Overlap::AtOne
            && matches!(plan.commands(), [Command::Set(..)])
            && self.overlap.admits(plan)
            && self.keys.are_all_stored()
    }

    /// Whether writes of the same command are under way.
    pub(super) fn continues_run(&self, plan: &Plan) -> bool {
        self.overlap.is_continued_by(plan)
    }

    /// Whether so many more commands may start beside those under way.
    fn has_room(&self, commands: usize) -> bool {
        !self.about_all
            && self.budget.has_room()
            && self.admitted + commands <= limits::RESP_BATCH
            && self.bytes < limits::RESP_REQUEST_BYTES
            && self.is_allowed(commands)
    }

    /// Starts a plan that was admitted. The answer comes back at once if neither it nor anything ahead of it is to be
    /// waited for.
    #[inline]
    pub(super) fn start(
        &mut self,
        dispatcher: &'a Dispatcher,
        plan: Plan,
        now: UnixMillis,
    ) -> Option<Answer> {
        let joins_same_slot = self.joins_same_slot(&plan);
        if !joins_same_slot {
            if suits_quorum_batch(&plan) {
                return self.start_plain(dispatcher, plan, now);
            }
            self.end_same_slot(dispatcher);
            if !matches!(plan.commands, Commands::One(Command::Perform(..))) {
                self.end_atomic_batch(dispatcher);
            }
        }
        self.end_quorum_batch();
        self.start_with(plan, now, |pipeline, command, terms| {
            pipeline.start_one(dispatcher, command, terms, joins_same_slot, now)
        })
    }

    /// Counts `plan` among those under way, and starts it: by `start_one` if it is a single command.
    #[inline]
    pub(super) fn start_with(
        &mut self,
        plan: Plan,
        now: UnixMillis,
        start_one: impl FnOnce(&mut Self, Command, Terms) -> Option<Answer>,
    ) -> Option<Answer> {
        let joins_edit = self.joins_edit(&plan);
        self.note_slots(&plan, joins_edit);
        let overlap = if joins_edit { self.overlap } else { self.overlap.with(&plan) };
        let Plan { commands, terms, .. } = plan;
        self.admitted += commands.len();
        let answer = match commands {
            Commands::One(command) => start_one(self, command, terms),
            Commands::Many(commands) => self.start_many(commands, terms, now),
        };
        if answer.is_none() {
            self.overlap = overlap;
        } else if let Some(slots) = &mut self.slots {
            slots.clear();
        }
        answer
    }

    /// Answers a plain read or write at once if this node can alone, or adds it to the quorum batch.
    #[inline]
    fn start_plain(&mut self, dispatcher: &'a Dispatcher, plan: Plan, now: UnixMillis) -> Option<Answer> {
        let (command, options) = (&plan.commands()[0], &plan.terms.options);
        dispatcher.begin(command, options, &mut self.tally);
        if self.is_empty()
            && let Some(result) =
                dispatcher.try_begun(command, options, (now, self.arrival.known_time), &mut self.tally)
        {
            return Some(self.logged_answer(&plan, result, now));
        }
        self.start_declined(dispatcher, plan, now)
    }

    /// Goes on with a plain read or write that has begun, and that this node's copy alone has not answered.
    #[inline]
    pub(super) fn start_declined(
        &mut self,
        dispatcher: &'a Dispatcher,
        plan: Plan,
        now: UnixMillis,
    ) -> Option<Answer> {
        let (command, terms) = (&plan.commands()[0], &plan.terms);
        if self.is_empty()
            && let Some(result) = self.try_edit(dispatcher, command, terms, now)
        {
            return Some(self.logged_answer(&plan, result, now));
        }
        let joined = self.joins_set(&plan).then(|| self.overlap.with_expiry(&plan)).flatten();
        self.note_slots(&plan, false);
        let overlap = joined.unwrap_or_else(|| self.overlap.with(&plan));
        self.admitted += 1;
        self.weigh(terms.is_slow);
        self.bytes += command.payload_bytes();
        if let Commands::One(command) = plan.commands
            && let Ok((key, job)) = dispatcher.job_of(command)
            && self.add_job(dispatcher, key, job, &plan.terms)
        {
            self.overlap = overlap;
        }
        None
    }

    /// Makes the answer to a plan of one command, and logs it if it is large.
    #[inline]
    fn logged_answer(&self, plan: &Plan, result: Result<Reply, CoordinatorError>, now: UnixMillis) -> Answer {
        let answer = plan.terms.answer(result, now);
        self.frontend.log_reply(self.client, plan.terms.name, plan.commands()[0].key(), &answer);
        answer
    }

    /// Starts nothing until `event`, which has no answer. Only while nothing is under way.
    pub(super) fn wait_until(&mut self, event: BoxFuture<'a, ()>) {
        self.about_all = true;
        self.running.push_back(event.map(|()| Done::Parts(Vec::new())).boxed());
    }

    /// Starts a single read that was admitted, and that has to follow `event`. No batch may be open.
    pub(super) fn read_after(&mut self, event: BoxFuture<'a, ()>, plan: Plan, now: UnixMillis) {
        self.start_with(plan, now, |pipeline, command, terms| {
            pipeline.note(&command, &terms);
            let read = pipeline.run_one(command, terms, pipeline.running.is_empty());
            pipeline.push(event.then(|()| read).boxed());
            None
        });
    }

    /// Starts a blocking command. Only while nothing is under way.
    pub(super) fn block(&mut self, blocking: Blocking) {
        self.about_all = true;
        self.bytes += blocking.attempts().iter().map(|program| program.bytes()).sum::<usize>();
        let share = Share::of(&self.budget);
        let answer = blocking.begin(self.frontend, self.client);
        self.running.push_back(answer.map(|answer| share.charge(answer)).boxed());
    }

    /// Starts a request that nothing overlaps. Only while nothing is under way.
    pub(super) fn run_alone(&mut self, answer: impl Future<Output = Answer> + Send + 'a, is_mute: bool) {
        self.about_all = true;
        let share = Share::of(&self.budget);
        let done = move |answer| share.charge(if is_mute { Answer::Nothing } else { answer });
        self.running.push_back(answer.map(done).boxed());
    }

    /// Makes the next answer of `answer`, ahead of all that is under way. Nothing starts meanwhile.
    pub(super) fn run_first(&mut self, answer: impl Future<Output = Answer> + Send + 'a) {
        self.about_all = true;
        let share = Share::of(&self.budget);
        self.running.push_front(answer.map(|answer| share.charge(answer)).boxed());
    }

    /// What counts the requests that are answered at once.
    #[inline]
    pub(super) fn tally(&mut self) -> &mut Tally {
        &mut self.tally
    }

    /// Ends the open batches, so that they wait for their owners. No batch stays open beyond its turn.
    pub(super) fn end_batches(&mut self, dispatcher: &'a Dispatcher) {
        if !self.is_empty() {
            self.end_quorum_batch();
            self.end_same_slot(dispatcher);
            self.end_atomic_batch(dispatcher);
            self.end_ordered_reads();
            self.slots.iter_mut().for_each(|slots| slots.end_stretch());
        }
    }

    /// Counts what this turn has answered at once.
    pub(super) fn conclude(&mut self) {
        self.backend.conclude(&mut self.tally);
    }

    /// Forgets what was under way.
    fn forget(&mut self) {
        self.admission.finish(self.admitted);
        self.keys.clear();
        self.slots.iter_mut().for_each(|slots| slots.clear());
        (self.overlap, self.about_all, self.has_ordered_reads) = (Overlap::NoWrites, false, false);
        (self.admitted, self.bytes) = (0, 0);
    }

    /// Starts a command that suits no quorum batch.
    fn start_one(
        &mut self,
        dispatcher: &'a Dispatcher,
        command: Command,
        terms: Terms,
        joins_same_slot: bool,
        now: UnixMillis,
    ) -> Option<Answer> {
        let key = self.logged_key(&command);
        let tried = match self.try_edit(dispatcher, &command, &terms, now) {
            Some(result) => Ok(result),
            // A change of expiry must not overtake the edits that it joins.
            None if !self.same_slot.is_empty() && command.expiry_change().is_some() => Err(command),
            None => self.backend.try_execute(command, &terms.options, now, &mut self.tally),
        };
        let command = match tried {
            Ok(result) => {
                self.end_atomic_batch(dispatcher);
                return self.answer_in_order(key, &terms, terms.answer(result, now));
            }
            Err(command) => command,
        };
        self.note(&command, &terms);
        self.weigh(terms.is_slow);
        match command {
            Command::Set(..) => self.send_now(command, terms),
            command if joins_same_slot || self.same_slot.takes(self.backend, &command, &terms) => {
                self.same_slot.push(command, terms);
            }
            command => self.execute(dispatcher, command, terms),
        }
        None
    }

    /// Returns an answer that is known at once, or queues it behind those under way.
    #[inline]
    pub(super) fn answer_in_order(
        &mut self,
        key: Option<Key>,
        terms: &Terms,
        answer: Answer,
    ) -> Option<Answer> {
        self.log_reply(key, terms, &answer);
        if self.is_empty() {
            (self.admitted, self.admission.slow) = (0, 0);
            return Some(answer);
        }
        self.running.push_back(ready(Share::of(&self.budget).charge(answer)).boxed());
        None
    }

    /// Runs an atomic operation in place, or changes the expiry of an edit, unless that would overtake earlier edits
    /// of its slot.
    #[inline]
    fn try_edit(
        &mut self,
        dispatcher: &Dispatcher,
        command: &Command,
        terms: &Terms,
        now: UnixMillis,
    ) -> Option<Result<Reply, CoordinatorError>> {
        match command {
            _ if !self.same_slot.is_empty() => None,
            Command::Perform(program, number) => {
                // An atomic batch runs it in place too, and need not end for that.
                let is_at_one =
                    self.atomic_batch.is_empty() && dispatcher.coordinator.is_at_one(program, &terms.options);
                dispatcher.try_edit(program, *number, is_at_one, now, &mut self.tally)
            }
            _ if (terms.may_overtake || dispatcher.coordinator.has_sole_owners())
                && same_slot::may_be_edit(self.backend, command, terms) =>
            {
                dispatcher.try_edit_expiry(command, &terms.options, now, &mut self.tally)
            }
            _ => None,
        }
    }

    /// Adds an atomic operation to the atomic batch, and runs any other command by itself.
    fn execute(&mut self, dispatcher: &'a Dispatcher, command: Command, terms: Terms) {
        match command {
            Command::Perform(program, None) if !program.keys.is_empty() => {
                self.admission.atomic += 1;
                self.atomic_batch.push(program, terms)
            }
            command => {
                self.end_atomic_batch(dispatcher);
                self.push(self.run_one(command, terms, self.running.is_empty()));
            }
        }
    }

    /// Sends a command to its owners before the next one starts, which this node may store at once.
    pub(super) fn send_now(&mut self, command: Command, terms: Terms) {
        let mut sent = self.run_one(command, terms, false);
        if let Some(done) = (&mut sent).now_or_never() {
            sent = ready(done).boxed();
        }
        self.push(sent);
    }

    /// Runs a command that must be waited for. There is always room for its value if it `is_next` to be answered; otherwise a read may
    /// have to be postponed.
    fn run_one(&self, command: Command, terms: Terms, is_next: bool) -> BoxFuture<'a, Done> {
        let (backend, share) = (self.backend, Share::of(&self.budget));
        // What changes something is done once, whatever it has read.
        let again =
            (!is_next && matches!(command, Command::Get(_) | Command::Query(_))).then(|| command.clone());
        let waited = self.wait_for(&command, &terms);
        let reply = backend.execute(command, terms.options);
        let done = reply.map(move |result| {
            let answer = terms.answer(result, backend.now());
            if let Some(read) = again.filter(|_| !share.has_room_for(answer.len())) {
                waited.end(None);
                return Done::Postponed(terms.again(Commands::One(read)));
            }
            waited.end_with(&answer);
            share.charge(answer)
        });
        done.boxed()
    }

    /// Begins what was postponed, now that it is its turn.
    fn read_again(&mut self, plan: Plan) {
        let Plan { commands, terms, .. } = plan;
        let done = match commands {
            Commands::One(command) => self.run_one(command, terms, true),
            Commands::Many(commands) => {
                let gathering = Gathering::new(commands.len(), &self.budget);
                let all = commands.into_iter().enumerate();
                let all = all.map(|(index, command)| (index, command, terms.options)).collect();
                self.run_many(gathering, all, terms, None)
            }
        };
        self.running.push_front(done);
    }

    /// The key of a command whose reply may have to be logged.
    #[inline]
    pub(super) fn logged_key(&self, command: &Command) -> Option<Key> {
        let may_be_logged = self.frontend.logs_replies() && !matches!(command, Command::Set(..));
        if may_be_logged { command.key().cloned() } else { None }
    }

    #[inline]
    fn log_reply(&self, key: Option<Key>, terms: &Terms, answer: &Answer) {
        if let Some(key) = key {
            self.frontend.log_reply(self.client, terms.name, Some(&key), answer);
        }
    }

    fn wait_for(&self, command: &Command, terms: &Terms) -> Waited<'a> {
        let subject = Subject::named(terms.name, command, &terms.options);
        Waited { frontend: self.frontend, client: self.client, subject, began: Instant::now() }
    }

    /// Remembers what a command under way is about.
    pub(super) fn note(&mut self, command: &Command, terms: &Terms) {
        self.bytes += command.payload_bytes();
        self.about_all |= command.key().is_none();
        self.admission.is_exempt |= match command {
            Command::Lease(..) => true,
            Command::Perform(..) => false,
            _ => self.backend.level(command, &terms.options) == Some(Consistency::EachQuorum),
        };
        let used = match command.is_read().then(|| self.backend.level(command, &terms.options)) {
            None => Use::Write,
            Some(None | Some(Consistency::One)) => Use::Read,
            Some(_) => Use::OrderedRead(None),
        };
        keys_of(command).for_each(|key| _ = self.keys.note(KeyHash::of(key), used));
    }

    fn start_many(&mut self, commands: Vec<Command>, terms: Terms, now: UnixMillis) -> Option<Answer> {
        let backend = self.backend;
        backend.prefetch(&mut commands.iter().filter_map(Command::key).map(Key::as_bytes));
        let key = commands.first().and_then(|first| self.logged_key(first));
        let may_wait = !self.is_empty() && matches!(commands[..], [Command::Get(_), ..]);
        let again = may_wait.then(|| terms.clone().again(Commands::Many(commands.clone())));
        let mut gathering = Gathering::new(commands.len(), &self.budget);
        let mut rest = Vec::new();
        for (index, command) in commands.into_iter().enumerate() {
            match backend.try_execute(command, &terms.options, now, &mut self.tally) {
                Ok(result) => gathering.add(index, terms.answer(result, now)),
                Err(command) => rest.push((index, command, terms.options)),
            }
        }
        if rest.is_empty() {
            let (answer, share) = gathering.finish();
            self.log_reply(key, &terms, &answer);
            if self.is_empty() {
                (self.admitted, self.admission.slow) = (0, 0);
                return Some(answer);
            }
            self.running.push_back(ready(share.charge(answer)).boxed());
            return None;
        }
        match &again {
            // All are read again, and must find what was there before the commands behind them.
            Some(plan) => plan.commands().iter().for_each(|command| self.note(command, &terms)),
            None => rest.iter().for_each(|(_, command, _)| self.note(command, &terms)),
        }
        self.push(self.run_many(gathering, rest, terms, again));
        None
    }

    /// Runs commands that must be waited for and gathers their answers; `again` comes instead once there is no room for their values.
    fn run_many(
        &self,
        gathering: Gathering,
        commands: Vec<Waiting>,
        terms: Terms,
        again: Option<Box<Plan>>,
    ) -> BoxFuture<'a, Done> {
        let backend = self.backend;
        let waited = commands.first().map(|(_, command, _)| self.wait_for(command, &terms));
        let done = async move {
            let gathering = gather(backend, gathering, commands, &terms, again.is_some()).await;
            if let Some(plan) = again.filter(|_| gathering.is_crowded()) {
                return Done::Postponed(plan);
            }
            let (answer, share) = gathering.finish();
            waited.into_iter().for_each(|waited| waited.end_with(&answer));
            share.charge(answer)
        };
        done.boxed()
    }
}

/// Runs `commands`, and collects their answers. If it `may_stop`, it does so once they take too much room.
async fn gather(
    backend: &dyn Backend,
    mut gathering: Gathering,
    commands: Vec<Waiting>,
    terms: &Terms,
    may_stop: bool,
) -> Gathering {
    let mut results = backend.execute_each(commands);
    while let Some((index, result)) = results.next().await {
        gathering.add(index, terms.answer(result, backend.now()));
        if may_stop && gathering.is_crowded() {
            break;
        }
    }
    gathering
}

/// Whether `plan` is a plain read or write whose reply can be encoded straight from a batch.
#[inline]
fn suits_quorum_batch(plan: &Plan) -> bool {
    plan.terms.suit_batch() && matches!(&plan.commands, Commands::One(command) if command.is_job())
}

#[inline]
fn keys_of(command: &Command) -> impl Iterator<Item = &[u8]> {
    let others = match command {
        Command::Perform(program, _) | Command::Query(program) => program.keys.get(1..).unwrap_or_default(),
        _ => &[],
    };
    command.key().into_iter().chain(others.iter().map(|named| &named.key)).map(Key::as_bytes)
}

#[cfg(test)]
mod tests;
