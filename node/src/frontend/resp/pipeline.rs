//! Commands of one connection under way at the same time.
//!
//! - Up to 48 consecutive edits of one slot, such as `INCR`, `HSET` or `LPUSH`, and `EXPIRE`s of their keys, travel together as
//!   one atomic operation.
//! - The replies to a pipeline leave together, unless one takes over 5 ms or the client sends more meanwhile.

pub(super) mod budget;
pub(super) mod edits;
pub(super) mod hold;
mod keys;
pub(super) mod overlap;
mod oversized;
pub(super) mod run;
mod runs;
pub(super) mod series;

use super::{
    Backend, RespFrontend,
    blocking::Blocking,
    plan::{
        Commands, Plan, Terms,
        answer::{Answer, Gathering},
    },
    stats::slow_log::Waited,
};
use crate::{
    coordinator::CoordinatorError,
    frontend::{Command, Dispatcher, Reply, Waiting},
    limits,
    metrics::Tally,
};
use budget::{Budget, Share};
use edits::Edits;
use futures::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, ready},
    stream::FuturesOrdered,
};
use keys::{KeyHash, OpenKeys, Use};
use overlap::Overlap;
use run::Run;
use series::Series;
use shoal_proto::types::{Consistency, Key, UnixMicros, UnixMillis};
use std::{mem, sync::Arc};
use tokio::time::Instant;

/// Runs plans on different keys side by side as far as [`Overlap`] allows, and gives their answers back in the order they
/// came. Dropping it abandons what is under way.
pub(super) struct Pipeline<'a> {
    frontend: &'a RespFrontend,
    backend: &'a dyn Backend,
    /// The number of the connection.
    client: u64,
    pub(super) turn: Arrival,
    /// What was answered at once since the turn began.
    tally: Tally,
    running: FuturesOrdered<BoxFuture<'a, Done>>,
    /// Plain reads and writes that share a batch, and come after all that is running.
    run: Option<Box<Run<'a>>>,
    /// Likewise edits of one slot. There are none while there is a run.
    series: Series,
    /// Atomic operations that come after all that is running, and before the series.
    edits: Edits,
    keys: OpenKeys,
    overlap: Overlap,
    /// Something about all keys is under way, or a blocking command.
    about_all: bool,
    /// Commands started since then.
    admitted: usize,
    /// Bytes of their keys and values that were to be waited for.
    bytes: usize,
    budget: Arc<Budget>,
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
    /// An answer, with its share of the budget.
    Answer(Answer, Share),
    /// There was no room for its values beside those before it: it is read again when it is its turn.
    Postponed(Box<Plan>),
    /// Several, in order.
    Parts(Vec<Done>),
}

impl<'a> Pipeline<'a> {
    pub(super) fn new(frontend: &'a RespFrontend, client: u64) -> Self {
        Self {
            frontend,
            client,
            backend: &*frontend.backend,
            turn: Arrival::default(),
            tally: frontend.backend.tally(),
            running: FuturesOrdered::new(),
            run: None,
            series: Series::default(),
            edits: Edits::default(),
            keys: OpenKeys::default(),
            overlap: Overlap::NoWrites,
            about_all: false,
            admitted: 0,
            bytes: 0,
            budget: Arc::default(),
        }
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.run.is_none() && self.series.0.is_empty() && self.edits.is_empty()
    }

    /// Whether a command about all keys is under way, or a blocking one. Nothing starts beside it.
    pub(super) fn is_about_all(&self) -> bool {
        self.about_all
    }

    /// Commands that are under way.
    pub(super) fn len(&self) -> usize {
        self.running.len()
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
        let is_free = |command: &Command| match (command.key(), command.is_read()) {
            (None, _) => false,
            (_, false) => keys_of(command).all(|key| self.keys.admits_write(key)),
            (_, true) => {
                keys_of(command).all(|key| self.keys.admits_read(key, suits_run(plan) && self.has_open_run()))
            }
        };
        self.admits_in_order(plan)
            || (self.has_room(commands.len())
                && (self.joins_edit(plan)
                    || (self.overlap.admits(plan)
                        && (commands.iter().all(is_free) || self.continues_series(plan)))))
    }

    /// Whether `plan` may start now and overlaps nothing. A series runs in order.
    pub(super) fn admits_in_order(&self, plan: &Plan) -> bool {
        self.is_empty()
            || (self.running.is_empty()
                && self.edits.is_empty()
                && self.has_room(1)
                && self.continues_series(plan))
    }

    /// Whether writes of the same command are under way.
    pub(super) fn continues_run(&self, plan: &Plan) -> bool {
        self.overlap.is_continued_by(plan)
    }

    fn continues_series(&self, plan: &Plan) -> bool {
        let Commands::One(command) = &plan.commands else { return false };
        // A run on different keys is quicker side by side, since an operation on several takes a second round trip.
        let would_wait =
            || self.running.is_empty() && self.edits.is_empty() && !self.overlap.is_continued_by(plan);
        !self.series.0.is_empty()
            && (self.series.takes(self.backend, command, &plan.terms)
                || (would_wait() && self.series.shares_slot(self.backend, command, &plan.terms)))
    }

    /// Whether `plan` is a change of expiry that joins the series. It then counts as a part of the edit before it.
    pub(super) fn joins_edit(&self, plan: &Plan) -> bool {
        plan.program().is_none() && self.continues_series(plan)
    }

    /// Whether so many more commands may start beside those under way.
    fn has_room(&self, commands: usize) -> bool {
        !self.about_all
            && self.budget.has_room()
            && self.admitted + commands <= limits::RESP_BATCH
            && self.bytes < limits::RESP_REQUEST_BYTES
    }

    /// Starts a plan that was admitted. The answer comes back at once if neither it nor anything ahead of it is to be
    /// waited for.
    #[inline]
    pub(super) fn start(&mut self, plan: Plan, now: UnixMillis) -> Option<Answer> {
        let continues_series = self.continues_series(&plan);
        if !continues_series {
            if suits_run(&plan)
                && let Some(dispatcher) = self.backend.dispatcher()
            {
                return self.start_job(dispatcher, plan, now);
            }
            self.end_series();
            if !matches!(plan.commands, Commands::One(Command::Perform(..))) {
                self.end_edits();
            }
        }
        let overlap = if self.joins_edit(&plan) { self.overlap } else { self.overlap.with(&plan) };
        let Plan { commands, terms, .. } = plan;
        self.end_run();
        self.admitted += commands.len();
        let answer = match commands {
            Commands::One(command) => self.start_one(command, terms, continues_series, now),
            Commands::Many(commands) => self.start_many(commands, terms, now),
        };
        if answer.is_none() {
            self.overlap = overlap;
        }
        answer
    }

    /// Answers a plain read or write at once, or adds it to the run.
    #[inline]
    fn start_job(&mut self, dispatcher: &'a Dispatcher, plan: Plan, now: UnixMillis) -> Option<Answer> {
        let (command, terms) = (&plan.commands()[0], &plan.terms);
        dispatcher.begin(command, &terms.options, &mut self.tally);
        if self.is_empty()
            && let Some(result) = dispatcher
                .try_begun(command, &terms.options, (now, self.turn.known_time), &mut self.tally)
                .or_else(|| self.try_edit(command, terms, now))
        {
            let answer = terms.answer(result, now);
            self.frontend.log_reply(self.client, terms.name, command.key(), &answer);
            return Some(answer);
        }
        let overlap = self.overlap.with(&plan);
        self.admitted += if terms.is_slow { limits::RESP_SLOW_WEIGHT } else { 1 };
        self.bytes += command.payload_bytes();
        if let Commands::One(command) = plan.commands
            && let Ok((key, job)) = dispatcher.job_of(command)
            && self.add_job(dispatcher, key, job, &plan.terms)
        {
            self.overlap = overlap;
        }
        None
    }

    /// Starts nothing until `event`, which has no answer. Only while nothing is under way.
    pub(super) fn wait_until(&mut self, event: BoxFuture<'a, ()>) {
        self.about_all = true;
        self.running.push_back(event.map(|()| Done::Parts(Vec::new())).boxed());
    }

    /// Starts a blocking command. Only while nothing is under way.
    pub(super) fn block(&mut self, blocking: Blocking) {
        self.about_all = true;
        self.bytes += blocking.attempts().iter().map(|program| program.bytes()).sum::<usize>();
        let share = Share::of(&self.budget);
        let answer = blocking.begin(self.frontend, self.client);
        self.running.push_back(answer.map(|answer| Done::Answer(answer, share)).boxed());
    }

    /// Starts a request that nothing overlaps. Only while nothing is under way.
    pub(super) fn run_alone(&mut self, answer: impl Future<Output = Answer> + Send + 'a, is_mute: bool) {
        self.about_all = true;
        let share = Share::of(&self.budget);
        let done = move |answer| Done::Answer(if is_mute { Answer::Nothing } else { answer }, share);
        self.running.push_back(answer.map(done).boxed());
    }

    /// Makes the next answer of `answer`, ahead of all that is under way. Nothing starts meanwhile.
    pub(super) fn run_first(&mut self, answer: impl Future<Output = Answer> + Send + 'a) {
        self.about_all = true;
        let share = Share::of(&self.budget);
        self.running.push_front(answer.map(|answer| Done::Answer(answer, share)).boxed());
    }

    /// What counts the requests that are answered at once.
    #[inline]
    pub(super) fn tally(&mut self) -> &mut Tally {
        &mut self.tally
    }

    /// Ends a turn: what it has answered at once is counted, and its run waits for the owners.
    pub(super) fn conclude(&mut self) {
        if !self.is_empty() {
            self.end_run();
            self.end_series();
            self.end_edits();
        }
        self.backend.conclude(&mut self.tally);
    }

    /// The next answer in order; `None` when the pipeline is empty.
    pub(super) async fn next(&mut self) -> Option<Answer> {
        let answer = loop {
            match self.running.next().await {
                None => break None,
                Some(Done::Answer(answer, _share)) => break Some(answer),
                Some(Done::Postponed(plan)) => self.read_again(*plan),
                Some(Done::Parts(parts)) => {
                    parts.into_iter().rev().for_each(|part| self.running.push_front(ready(part).boxed()));
                }
            }
        };
        if self.is_empty() {
            self.forget();
        }
        answer
    }

    /// Forgets what was under way.
    fn forget(&mut self) {
        self.keys.clear();
        (self.overlap, self.about_all) = (Overlap::NoWrites, false);
        (self.admitted, self.bytes) = (0, 0);
    }

    fn start_one(
        &mut self,
        command: Command,
        terms: Terms,
        continues_series: bool,
        now: UnixMillis,
    ) -> Option<Answer> {
        let key = self.logged_key(&command);
        let tried = match self.try_edit(&command, &terms, now) {
            Some(result) => Ok(result),
            // A change of expiry must not overtake the series that it joins.
            None if !self.series.0.is_empty() && command.expiry_change().is_some() => Err(command),
            None => self.backend.try_execute(command, &terms.options, now, &mut self.tally),
        };
        match tried {
            Ok(result) if self.is_empty() => {
                self.admitted = 0;
                let answer = terms.answer(result, now);
                self.log_reply(key, &terms, &answer);
                Some(answer)
            }
            Ok(result) => {
                let (answer, mut share) = (terms.answer(result, now), Share::of(&self.budget));
                self.log_reply(key, &terms, &answer);
                share.hold(answer.value_bytes());
                self.end_edits();
                self.running.push_back(ready(Done::Answer(answer, share)).boxed());
                None
            }
            Err(command) => {
                self.note(&command, &terms);
                if terms.is_slow {
                    self.admitted += limits::RESP_SLOW_WEIGHT - 1;
                }
                match command {
                    Command::Set(..) => self.send_now(command, terms),
                    command if continues_series || self.series.takes(self.backend, &command, &terms) => {
                        self.series.0.push((command, terms))
                    }
                    command => self.execute(command, terms),
                }
                None
            }
        }
    }

    /// Has a sole owner run an atomic operation in place, or change the expiry of an edit, unless that would overtake the series that
    /// it continues.
    #[inline]
    fn try_edit(
        &mut self,
        command: &Command,
        terms: &Terms,
        now: UnixMillis,
    ) -> Option<Result<Reply, CoordinatorError>> {
        let dispatcher = self.backend.dispatcher().filter(|_| self.series.0.is_empty())?;
        match command {
            Command::Perform(program, number) => dispatcher.try_edit(program, *number, now, &mut self.tally),
            _ if dispatcher.coordinator.has_sole_owners()
                && series::may_be_edit(self.backend, command, terms) =>
            {
                dispatcher.try_edit_expiry(command, &terms.options, now, &mut self.tally)
            }
            _ => None,
        }
    }

    fn execute(&mut self, command: Command, terms: Terms) {
        match command {
            Command::Perform(program, None)
                if !program.keys.is_empty() && self.backend.dispatcher().is_some() =>
            {
                self.edits.push(program, terms)
            }
            command => {
                self.end_edits();
                self.running.push_back(self.run_one(command, terms, self.running.is_empty()));
            }
        }
    }

    /// Has the edits wait for their leaders.
    #[inline]
    fn end_edits(&mut self) {
        if !self.edits.is_empty()
            && let Some(dispatcher) = self.backend.dispatcher()
        {
            let (edits, share) = (mem::take(&mut self.edits), Share::of(&self.budget));
            self.running.push_back(edits.finish(dispatcher, self.frontend, self.client, share).boxed());
        }
    }

    /// Sends a write to its owners before the next command starts, which this node may store at once.
    fn send_now(&mut self, command: Command, terms: Terms) {
        let mut sent = self.run_one(command, terms, false);
        if let Some(done) = (&mut sent).now_or_never() {
            sent = ready(done).boxed();
        }
        self.running.push_back(sent);
    }

    /// Runs a command that must be waited for. There is always room for its value if it `is_next` to be answered; otherwise a read may
    /// have to be postponed.
    fn run_one(&self, command: Command, terms: Terms, is_next: bool) -> BoxFuture<'a, Done> {
        let (backend, mut share) = (self.backend, Share::of(&self.budget));
        // What changes something is done once, whatever it has read.
        let again =
            (!is_next && matches!(command, Command::Get(_) | Command::Query(_))).then(|| command.clone());
        let waited = self.wait_for(&command, &terms);
        let reply = backend.execute(command, terms.options);
        let done = reply.map(move |result| {
            let answer = terms.answer(result, backend.now());
            let fits = share.take(answer.value_bytes());
            if let Some(read) = again.filter(|_| !fits) {
                waited.end();
                return Done::Postponed(terms.again(Commands::One(read)));
            }
            waited.end_with(&answer);
            if !fits {
                share.hold(answer.value_bytes());
            }
            Done::Answer(answer, share)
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

    #[inline]
    fn end_series(&mut self) {
        if self.series.0.len() > 1 {
            self.end_edits();
            self.perform_series();
        } else if let Some((alone, terms)) = self.series.0.pop() {
            self.execute(alone, terms);
        }
    }

    fn perform_series(&mut self) {
        let series = mem::take(&mut self.series);
        let Some(joined) = series.joined() else {
            if series.is_ordered() {
                let share = Share::of(&self.budget);
                let done = series.one_by_one(self.backend).map(|answers| Done::Answer(answers, share));
                return self.running.push_back(done.boxed());
            }
            return series.0.into_iter().for_each(|(alone, terms)| self.execute(alone, terms));
        };
        let (command, (_, terms)) = (Command::Perform(Arc::new(joined), None), &series.0[0]);
        let (backend, share, waited) =
            (self.backend, Share::of(&self.budget), self.wait_for(&command, terms));
        let done = backend.execute(command, terms.options).then(async move |result| {
            let answers = series.answers(backend, result, waited.began.elapsed()).await;
            waited.end();
            Done::Answer(answers, share)
        });
        self.running.push_back(done.boxed());
    }

    /// The key of a command whose reply may have to be logged.
    #[inline]
    fn logged_key(&self, command: &Command) -> Option<Key> {
        let may_be_logged = self.frontend.stats.is_on() && !matches!(command, Command::Set(..));
        if may_be_logged { command.key().cloned() } else { None }
    }

    #[inline]
    fn log_reply(&self, key: Option<Key>, terms: &Terms, answer: &Answer) {
        if let Some(key) = key {
            self.frontend.log_reply(self.client, terms.name, Some(&key), answer);
        }
    }

    fn wait_for(&self, command: &Command, terms: &Terms) -> Waited<'a> {
        let (frontend, client, key) = (self.frontend, self.client, command.key().cloned());
        Waited { frontend, client, name: terms.name, key, began: Instant::now() }
    }

    /// Remembers what a command under way is about.
    fn note(&mut self, command: &Command, terms: &Terms) {
        self.bytes += command.payload_bytes();
        self.about_all |= command.key().is_none();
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
                self.admitted = 0;
                return Some(answer);
            }
            self.running.push_back(ready(Done::Answer(answer, share)).boxed());
            return None;
        }
        match &again {
            // All are read again, and must find what was there before the commands behind them.
            Some(plan) => plan.commands().iter().for_each(|command| self.note(command, &terms)),
            None => rest.iter().for_each(|(_, command, _)| self.note(command, &terms)),
        }
        self.running.push_back(self.run_many(gathering, rest, terms, again));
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
            Done::Answer(answer, share)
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
fn suits_run(plan: &Plan) -> bool {
    plan.terms.suit_run() && matches!(&plan.commands, Commands::One(command) if command.is_job())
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
