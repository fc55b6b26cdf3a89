//! Drives the [`Read`] of a request: asks the owners that it names, and counts their answers.

use super::{Asked, Driver, Found, Job, Payload, Span, Stage, hedges::Choice, trace::Traced};
use crate::{
    CoordinatorError, Plan, floor, levels,
    quorum::{
        Places, above_all,
        delivery::{in_batch, is_late},
        each_place, mutants, places_of,
        read::{Mode, Read, Step, Terms, Vote},
    },
};
use shoal_membership::hooks::sometimes;
use shoal_node_base::mutant;
use shoal_node_replica::{Done, ReplicaError, ReplicaRequest, ReplicaResult, Wanted};
use shoal_peer::batch::{Action, Answer, Op, Packed as _, Source, fence};
use shoal_proto::types::{Consistency, Owners, Refusal, ReplicaAnswer, ReplicaOp, Value, Version};
use tokio::sync::oneshot;

impl Driver<'_, '_> {
    /// Begins the first attempt at its read.
    #[inline]
    pub(super) fn begin_read(&mut self) {
        self.read(match () {
            // A new tag has to lie above the watermarks, and other regions are compared by whole entries.
            () if self.request.job.reads_for_tag() || self.reads_regions() => Mode::Detailed,
            () if self.peeks() => Mode::OneValue,
            () => Mode::Brief,
        });
    }

    /// Whether it reads a full cache for a backup, and so counts as no use. Owners would else evict in the order of the backup, each up to
    /// another vnode, and many values would lose their second copy.
    #[inline]
    fn peeks(&self) -> bool {
        matches!(self.request.job, Job::Dump) && self.batch.coordinator.cluster_evicts()
    }

    /// Begins an attempt.
    #[inline]
    pub(crate) fn read(&mut self, mode: Mode) {
        if mode != Mode::Brief && matches!(self.request.job, Job::Query(_)) {
            return self.query_elsewhere();
        }
        let (coordinator, links, vnode, job) =
            (self.batch.coordinator, self.links(), self.request.vnode, &self.request.job);
        let (view, level) = (links.view(), self.read_level());
        let owners = view.owners(vnode);
        let mut terms = Terms::new(level, owners.len());
        if terms.required > terms.owners {
            return self.fail(level, Plan::too_few(level, owners.len()));
        }
        if terms.required > 1 && view.is_isolated() {
            return self.fail(level, self.unavailable(level, 1, false));
        }
        terms.reachable = places_of(owners, |it| Some(it) == view.my_index() || links.to(it).is_some());
        terms.is_moving = terms.is_binding && view.is_changing(vnode);
        // A sole owner is its own quorum.
        terms.is_binding &= terms.owners > 1 || terms.is_moving || !view.is_owner(vnode);
        terms.is_binding &= !job.reads_for_tag();
        terms.needs_payload = !job.reads_for_tag() && (mode != Mode::Brief || self.needs_payload());
        if !job.reads_for_tag() {
            terms.floor = floor(view, self.key(), &self.request.options);
        }
        let is_led = self.follow_edit_levels(&mut terms);
        // Where owners evict or writes take less than a quorum, any one owner may be alone with the version that a change has to build on.
        let builds = job.builds_on_read() && !is_led;
        terms.widens = builds || matches!(job, Job::Search | Job::Dump);
        if terms.widens
            && (self.request.history.has_met_gap
                || coordinator.cluster_evicts()
                || (builds && coordinator.writes_to_minority(view, self.key(), &self.request.options)))
        {
            terms.widens = false;
            terms.also = places_of(owners, |owner| coordinator.replicas.lives(view, owner));
            terms.slow = places_of(owners, |owner| view.is_slow(owner));
        }
        self.batch.reads_to_write |= job.builds_on_read();
        self.request.payload = Payload::None;
        self.enter(Stage::Reading(Read::new(terms, mode)));
        self.proceed_read();
    }

    /// Adds what the levels of edits and misses mean for a read. Returns whether the leader of its key edits alone.
    #[inline]
    fn follow_edit_levels(&self, terms: &mut Terms) -> bool {
        let (view, vnode, vnodes) =
            (self.view(), self.request.vnode, &self.batch.coordinator.replicas.local.vnodes);
        let levels = levels::of_edits(view, self.key(), &self.request.options);
        let is_led = levels.edit == Some(Consistency::One);
        if self.request.history.is_at_one && !terms.is_binding {
            // The leader checks a change of expiry, whichever copy it was decided on.
            terms.believed = terms.reachable;
            return true;
        }
        let needs_newest = is_led && (terms.required > 1 || self.request.job.builds_on_read());
        let lags = vnodes.lag.concerns(vnode, self.batch.now.millis());
        if needs_newest || lags {
            terms.leader = self.leader();
        }
        if lags && view.leader(vnode).is_some_and(|it| !view.is_ready(it)) {
            // Another owner may have led until a moment ago.
            terms.also = places_of(view.owners(vnode), |it| view.member(it).live && view.is_ready(it));
        }
        if levels.miss == Some(Consistency::One) {
            let local = &self.batch.coordinator.replicas.local;
            terms.believed = self.caught_up()
                & places_of(view.owners(vnode), |it| !local.defers_to_home(view, vnode, Some(it)));
        } else if levels.miss.is_none()
            && self.batch.coordinator.replicas.local.is_sure_of_misses(view, vnode, self.batch.now.millis())
        {
            terms.believed = places_of(view.owners(vnode), |it| Some(it) == view.my_index());
        }
        is_led
    }

    /// The owners that are not known to have missed writes.
    #[inline]
    pub(super) fn caught_up(&self) -> Places {
        let (view, vnodes) = (self.view(), &self.batch.coordinator.replicas.local.vnodes);
        places_of(view.owners(self.request.vnode), |it| {
            if Some(it) == view.my_index() { !vnodes.is_behind() } else { view.is_ready(it) }
        })
    }

    /// Takes the steps of its read until that waits or ends.
    #[inline]
    pub(super) fn proceed_read(&mut self) {
        let now = mutant::judged_at(self.batch.now.millis());
        while let Stage::Reading(read) = &self.request.stage {
            match read.next(now) {
                Step::Wait => return,
                Step::Ask(among) => self.ask(among, false),
                Step::Done => return self.conclude_read(),
                Step::Seek(owners) => {
                    if !self.seek(owners) {
                        return;
                    }
                }
                step => return self.take_rare(step),
            }
        }
    }

    #[cold]
    fn take_rare(&mut self, step: Step) {
        let Stage::Reading(read) = &self.request.stage else { return };
        let (level, Terms { owners, required, .. }) = (self.read_level(), read.terms);
        let error = match step {
            Step::Again(mode) => {
                if read.is_contradicted() {
                    self.batch.coordinator.metrics.unconfirmed_reads.inc(level);
                }
                return self.read(mode);
            }
            Step::Repair { holders, lagging } => return self.repair(holders, lagging),
            Step::Decide { accepted } => return self.decide(accepted),
            Step::ConfirmMiss { answered } => return self.confirm_miss(answered),
            Step::Unavailable(available) => {
                if read.asked() == 0 {
                    sometimes("quorum unavailable");
                }
                self.unavailable(level, available.into(), false)
            }
            Step::SessionUnmet => {
                CoordinatorError::SessionUnmet { answered: read.voters().into(), replicas: owners.into() }
            }
            Step::ValueMissing => {
                CoordinatorError::Invalid("the newest version came without its value".into())
            }
            _ => self.timed_out(level, (required, read.answered().min(required - 1)), false),
        };
        self.fail_read(error);
    }

    pub(crate) fn fail_read(&mut self, error: CoordinatorError) {
        let Some(pause) = self.backoff(&error) else { return self.fail(self.read_level(), error) };
        self.enter(Stage::Paused(None));
        self.wake_after(pause);
    }

    /// Asks the best owner `among` these.
    #[inline]
    pub(crate) fn ask(&mut self, among: Places, is_hedge: bool) {
        let Some(Choice { place, owner, is_own, timeout }) = self.choose(among) else { return };
        let replaces_payload = is_hedge && self.arriving() == 0;
        let Stage::Reading(read) = &mut self.request.stage else { return };
        let with_payload = read.ask(place, replaces_payload);
        let mode = read.mode;
        let with_hash = read.compares() || self.request.job.needs_hash();
        let asked = self.asked(place, with_payload);
        self.trace(place, Traced::Asked { with_payload, is_hedge });
        let is_here = mode == Mode::Brief && is_own;
        // This node mostly answers at once, and needs no timer then.
        if !is_here || is_hedge {
            self.hedge_after(timeout);
        }
        match mode {
            _ if is_here => self.ask_here(asked, with_hash),
            Mode::Brief if self.ask_in_batch(owner, asked, with_hash) => {}
            // No answer has told the size of the value.
            _ if with_payload && self.peeks() => self.ask_in_bulk(asked),
            _ => self.ask_alone(asked, true),
        }
    }

    #[inline]
    fn ask_here(&mut self, asked: Asked, with_hash: bool) {
        let (coordinator, now) = (self.batch.coordinator, mutant::judged_at(self.batch.now.millis()));
        let (local, view) =
            (&coordinator.replicas.local, self.request.links.as_ref().unwrap_or(&self.batch.links));
        // The key may lie among the bytes to which the value is added.
        let key = smallvec::SmallVec::<[u8; 128]>::from_slice(self.key());
        let (view, place) = (view.view(), (self.request.vnode, &key[..]));
        let (mut answer, mut payload) = (Answer::Apart, Payload::None);
        if let Job::Query(program) = &self.request.job
            && asked.with_payload
        {
            let output;
            (answer, output) = local.query_in_place(
                view,
                place,
                (program, coordinator.seed(now), shoal_node_base::limits::QUERY_WORK_BYTES),
                now,
                with_hash,
            );
            payload = output.map_or(payload, |it| it.map_or_else(Payload::Value, Payload::Output));
        } else {
            let wanted = if asked.with_payload { Wanted::String } else { Wanted::Nothing };
            let on_flash = local.read_in_place(view, place, now, (wanted, with_hash), |found, seen| {
                answer = found;
                if let Some(seen) = seen.filter(|_| asked.with_payload) {
                    payload = Payload::String(Span::append(&mut self.batch.bytes, seen.value()));
                }
            });
            if let Some(on_flash) = on_flash {
                self.hedge_after(None);
                return self.batch.loading.get_or_insert_default().reads.push((asked, on_flash));
            }
        }
        if matches!(answer, Answer::Nothing { .. }) {
            let is_believed =
                matches!(&self.request.stage, Stage::Reading(read) if read.believes(asked.place.into()));
            local.note_miss(self.view(), self.request.vnode, is_believed.then(|| local.store.hash_of(&key)));
            self.request.history.has_missed_here = true;
        }
        match Vote::brief(&answer) {
            Some(vote) => self.count(asked, vote, payload),
            None => {
                self.hedge_after(None);
                self.ask_alone(asked, true);
            }
        }
    }

    /// Appends the question to the next message to `owner`. False if it needs a request of its own.
    #[inline]
    fn ask_in_batch(&mut self, owner: u16, asked: Asked, with_hash: bool) -> bool {
        let (coordinator, left, mut message) = (self.batch.coordinator, self.left(), Vec::new());
        let action = match &self.request.job {
            _ if !asked.with_payload => Action::ReadVersion { with_hash },
            Job::Query(program) => {
                message.reserve(2 * program.bytes() + shoal_node_base::limits::USUAL_ENTRY_BYTES);
                program.pack(&mut message);
                coordinator.seed(self.batch.now.millis()).pack(&mut message);
                Action::Query { message: &message, with_hash }
            }
            _ => Action::Read,
        };
        let links = self.request.links.as_ref().unwrap_or(&self.batch.links);
        let (vnode, key) = (self.request.vnode, self.request.key.of(&self.batch.bytes));
        in_batch(links, owner, (vnode, key), action).is_some_and(|link| {
            let op = Op { vnode, fence: fence(links.view(), vnode), key, action };
            link.ask(&op, left, &coordinator.resend, (&mut self.batch.awaited, asked)).is_ok()
        })
    }

    /// Asks by a request of its own, whose answer says more; `anew` once more if the owner has to be told of the record first.
    #[cold]
    fn ask_alone(&mut self, asked: Asked, anew: bool) {
        let (Stage::Reading(read), job) = (&self.request.stage, &self.request.job) else { return };
        sometimes("read sent by itself");
        let known = match job {
            Job::Query(_) if asked.with_payload => return self.query_elsewhere(),
            // Only the value tells such a request its type.
            _ if !asked.with_payload && !job.builds_on_read() => Some(above_all()),
            _ => read
                .known()
                .map(|it| if it.ballot().is_some() { Version { value_hash: u64::MAX, ..it } } else { it }),
        };
        let (view, vnode, key) = (self.view(), self.request.vnode, self.owned_key());
        let op = match job {
            _ if job.reads_for_tag() => ReplicaOp::ReadVersion { key },
            _ if self.peeks() => ReplicaOp::Peek { key, known },
            _ => ReplicaOp::Read { key, known },
        };
        let (tell, mut told) = oneshot::channel();
        let done = Done::new(move |outcome| drop(tell.send(outcome)));
        let request = ReplicaRequest { stamp: view.stamp(vnode), op, deadline: self.deadline(), done };
        let place = usize::from(asked.place);
        match self.bulk_link(place).filter(|_| read.sending & 1 << place != 0) {
            Some(bulk) => bulk.submit(request),
            None => self.batch.coordinator.replicas.submit(view, view.owners(vnode)[place], request),
        }
        match told.try_recv() {
            Ok(outcome) => self.hear_read(asked, outcome, anew),
            Err(_) => self.on_output(told, move |driver, outcome| {
                driver.hear_read(asked, outcome.unwrap_or(Err(ReplicaError::Disconnected)), anew);
                driver.proceed_read();
            }),
        }
    }

    /// Acts on the answer that has come in a batch.
    #[inline]
    pub(super) fn on_read_answer(&mut self, asked: Asked, answer: Result<Answer<'_>, ReplicaError>) {
        match answer.map(|answer| (Vote::brief(&answer), answer)) {
            Ok((Some(mut vote), answer)) => {
                let payload = self.payload_of(asked, &mut vote, answer);
                vote.latest()
                    .into_iter()
                    .for_each(|tag| self.batch.coordinator.replicas.local.clock.observe(tag));
                self.count(asked, vote, payload);
            }
            Ok((None, Answer::Large)) => self.fetch_large(asked),
            Ok((None, _)) => self.ask_alone(asked, true),
            Err(error) => self.hear_read(asked, Err(error), false),
        }
        self.proceed_read();
    }

    /// Fetches a large string where it delays no small answers, unless another owner is sending it already.
    #[cold]
    fn fetch_large(&mut self, asked: Asked) {
        let is_needless = self.arriving() != 0 && asked.with_payload;
        match &mut self.request.stage {
            Stage::Reading(read) if is_needless => read.withdraw(asked.place.into()),
            _ => self.ask_in_bulk(asked),
        }
    }

    /// Asks by a request of its own, on the bulk stream if that is free.
    #[cold]
    fn ask_in_bulk(&mut self, asked: Asked) {
        let place = usize::from(asked.place);
        // Behind large writes the question might not arrive in time.
        let is_free = self.bulk_link(place).is_some_and(|bulk| !bulk.has_backlog());
        let Stage::Reading(read) = &mut self.request.stage else { return };
        read.sending |= Places::from(is_free) << place;
        self.ask_alone(asked, true);
    }

    /// What came with `vote`. An owner leaves the hash of a string to the node that gets it.
    #[inline]
    fn payload_of(&mut self, asked: Asked, vote: &mut Vote, answer: Answer<'_>) -> Payload {
        let (Answer::Held(_, bytes), Stage::Reading(read)) = (answer, &self.request.stage) else {
            return Payload::None;
        };
        let Some(version) = vote.version.as_mut().filter(|it| asked.with_payload && !it.dead) else {
            return Payload::None;
        };
        if matches!(self.request.job, Job::Query(_)) {
            return Source::copy(bytes).map_or(Payload::None, Payload::Output);
        }
        if read.compares() || self.request.job.needs_hash() {
            version.value_hash = Value::hash_of(bytes);
        }
        Payload::String(self.batch.append([bytes]))
    }

    /// Counts the outcome of a request of its own.
    fn hear_read(&mut self, asked: Asked, outcome: ReplicaResult, anew: bool) {
        let local = &self.batch.coordinator.replicas.local;
        match outcome {
            Ok(ReplicaAnswer::Read(answer)) => {
                let vote = Vote::detailed(&answer);
                vote.latest().into_iter().for_each(|tag| local.clock.observe(tag));
                return self.count(asked, vote, answer.value.map_or(Payload::None, Payload::Value));
            }
            Ok(ReplicaAnswer::Refused(Refusal::StaleStamp { .. })) if mutant::active("refusal_is_a_miss") => {
                return self.count(asked, Vote { is_trusted: true, ..Vote::default() }, Payload::None);
            }
            Ok(ReplicaAnswer::Refused(refusal @ Refusal::StaleStamp { .. })) => {
                local.learn(self.view(), self.request.vnode, refusal);
                if self.is_outdated() {
                    return self.restart_read();
                }
            }
            // The link has sent it the record since.
            Ok(ReplicaAnswer::Refused(Refusal::Behind { .. })) if anew => {
                return self.ask_alone(asked, false);
            }
            outcome if is_late(&outcome) => return,
            _ => {}
        }
        if let Stage::Reading(read) = &mut self.request.stage {
            read.fail(asked.place.into());
            self.trace(asked.place, Traced::ReadFailed);
        }
    }

    pub(super) fn restart_read(&mut self) {
        let situation = match self.request.job.reads_for_tag() {
            true => "first phase restarted under newer generations",
            false => "read restarted under newer generations",
        };
        self.restart(self.read_level(), situation, None);
    }

    #[inline]
    fn count(&mut self, asked: Asked, mut vote: Vote, payload: Payload) {
        self.trace(asked.place, Traced::Voted(&vote));
        if vote.has_gap() {
            self.note_gap(vote.completeness);
        }
        let Stage::Reading(read) = &mut self.request.stage else { return };
        mutants::misread(&mut vote, self.batch.now.millis());
        if read.count(asked.place.into(), &vote, !matches!(payload, Payload::None)) {
            self.keep(payload);
        }
    }

    #[inline]
    pub(super) fn keep(&mut self, payload: Payload) {
        self.batch.held += match &payload {
            Payload::Value(value) => value.size(),
            Payload::Output(output) => output.bytes(),
            Payload::None | Payload::String(_) => 0,
        };
        self.request.payload = payload;
    }

    #[inline]
    pub(crate) fn conclude_read(&mut self) {
        let Stage::Reading(read) = &self.request.stage else { return };
        if read.mode == Mode::Brief && read.terms.required > 1 && read.found().is_some() {
            sometimes("read confirmed in a batch");
            self.batch.coordinator.metrics.confirmed_reads.inc(self.read_level());
        }
        let found = self.found();
        if self.request.history.has_missed_here && found.is_live() {
            self.batch.coordinator.replicas.local.note_found_elsewhere(self.view(), self.request.vnode);
        }
        self.after_owners(found);
    }

    /// The result of its read. A string or an output stays its payload.
    #[inline]
    pub(crate) fn found(&mut self) -> Found {
        let Stage::Reading(read) = &self.request.stage else { return Found::default() };
        let version = read.found().map(|it| it.as_of(mutant::judged_at(self.batch.now.millis())));
        let mut found = Found {
            version,
            asked: read.asked(),
            answered: read.answered(),
            is_collection: read.is_collection && version.is_some_and(|it| !it.dead),
            is_agreed: read.mode == Mode::Brief,
            has_gap: read.has_gap(),
            forgotten: version.is_none() && read.terms.floor.0.is_some(),
            ..Found::default()
        };
        let has_payload = found.is_live() && read.known().is_some();
        match std::mem::take(&mut self.request.payload) {
            Payload::Value(value) if has_payload => found.value = Some(value),
            payload if has_payload => self.request.payload = payload,
            _ => {}
        }
        found
    }

    /// Gives `found` the string that is its payload.
    pub(crate) fn with_value(&mut self, mut found: Found) -> Found {
        if let Payload::String(span) = std::mem::take(&mut self.request.payload) {
            found.value = Value::new(span.of(&self.batch.bytes).to_vec()).ok();
        }
        found
    }

    /// The members at these places among the owners, and the plan of its read.
    pub(crate) fn plan(&self) -> Option<(impl Fn(Places) -> Owners, Plan)> {
        let owners = self.view().owners(self.request.vnode);
        let plan = Plan::of_vnode(self.view(), self.request.vnode, self.read_level()).ok()?;
        Some((|places| each_place(places).map(|place| owners[place]).collect(), plan))
    }

    /// Has the leader decide an edit, unless a quorum has `accepted` it.
    fn decide(&mut self, accepted: Places) {
        let is_decided =
            self.plan().is_some_and(|(at, plan)| plan.write_goal().is_met(|it| at(accepted).contains(&it)));
        let Stage::Reading(read) = &self.request.stage else { return };
        if is_decided || mutant::active("read_undecided_edit") {
            return self.conclude_read();
        }
        sometimes("read met an undecided edit");
        if matches!(self.request.job, Job::Query(_)) {
            return self.query_elsewhere();
        }
        let (read, found) = (read.clone(), self.found());
        let (coordinator, key, deadline) = (self.batch.coordinator, self.owned_key(), self.deadline());
        self.enter(Stage::Busy);
        self.request.payload = Payload::None;
        let decided = async move { coordinator.read_decided(&key, deadline).await };
        self.on_output(decided, move |driver, decided| {
            let lacked_room = matches!(decided, Err(CoordinatorError::Full { .. }));
            match (decided, read.without_repair(lacked_room)) {
                (Ok(entry), _) => driver.after_owners(Found { repaired: true, ..found.holding(entry) }),
                (Err(CoordinatorError::Unavailable { .. } | CoordinatorError::Full { .. }), Some(mode)) => {
                    driver.read(mode);
                }
                (Err(error), _) => driver.fail_read(error),
            }
        });
    }

    /// Whether its read also asks the other regions.
    #[inline]
    fn reads_regions(&self) -> bool {
        self.batch.coordinator.regions().is_some() && self.read_level() == Consistency::EachQuorum
    }

    /// Goes on with what this region's owners have `found`.
    #[inline]
    pub(crate) fn after_owners(&mut self, found: Found) {
        if !self.reads_regions() {
            return self.after_read(found);
        }
        let (coordinator, key, deadline) = (self.batch.coordinator, self.owned_key(), self.deadline());
        let newest = async move { coordinator.read_regions(&key, found, deadline).await };
        self.hand_over(newest, |driver, found| driver.after_read(found));
    }
}
