//! Adds plain reads and writes to the run of a pipeline.

use super::{
    Pipeline,
    keys::{KeyHash, Use},
};
use crate::{
    coordinator::{Batch, Elements, Job, Located, RequestOptions},
    frontend::{
        Dispatcher,
        resp::{
            pipeline::{
                budget::Share,
                overlap::Overlap,
                run::{Added, Hits, Run},
            },
            plan::{Terms, TranslateReply},
            session::Session,
            wire::{output::Output, writer::Protocol},
        },
    },
    limits,
    metrics::{Operation, Tally},
};
use futures::FutureExt as _;
use shoal_proto::types::{Consistency, Key};
use smallvec::SmallVec;

impl<'a> Pipeline<'a> {
    /// Whether a read of `key` may start now.
    #[inline]
    pub(in crate::frontend::resp) fn admits_read(&self, key: &[u8]) -> bool {
        self.is_empty()
            || (self.has_room(1)
                && self.overlap.admits_reads()
                && self.keys.admits_read(key, self.has_open_run()))
    }

    /// Whether the next plain read or write joins a run that has begun.
    #[inline]
    pub(super) fn has_open_run(&self) -> bool {
        self.run.as_ref().is_some_and(|run| run.has_room())
    }

    /// Lets `show` try to encode the reply to a read: into `output` if nothing is under way, or else among the hits of the run.
    #[inline]
    pub(in crate::frontend::resp) fn show(
        &mut self,
        output: &mut Output,
        show: impl FnOnce(&mut Output, &mut Tally) -> bool,
    ) -> bool {
        let output = if self.is_empty() {
            output
        } else if let Some(run) = self.run.as_mut().filter(|run| run.has_room()) {
            run.next_hits()
        } else {
            return false;
        };
        show(output, &mut self.tally)
    }

    /// Adds a read that was admitted, and whose key stays in the input.
    #[inline]
    pub(in crate::frontend::resp) fn read(
        &mut self,
        dispatcher: &'a Dispatcher,
        (name, protocol, consistency): (&'static str, Protocol, Option<Consistency>),
        (key, located): (&[u8], Located),
        job: Job,
    ) {
        let options = RequestOptions { consistency, ..RequestOptions::default() };
        dispatcher.begin_read(key, consistency, &mut self.tally);
        self.admitted += 1;
        self.bytes += key.len();
        let add = |batch: &mut Batch<'a>| batch.add_read((key, located), job, &options);
        self.add(dispatcher, (name, protocol), KeyHash::of(key), add);
    }

    /// Adds a job that was admitted.
    #[inline]
    pub(super) fn add_job(&mut self, dispatcher: &'a Dispatcher, key: Key, job: Job, terms: &Terms) -> bool {
        let job = if matches!(terms.translate, TranslateReply::Exists) { Job::Exists } else { job };
        let hash = KeyHash::of(key.as_bytes());
        self.add(dispatcher, (terms.name, terms.protocol), hash, |batch| batch.add(key, job, &terms.options))
    }

    /// Whether an `MGET` of these keys may start now.
    pub(in crate::frontend::resp) fn admits_mget(&self, keys: &[&[u8]]) -> bool {
        self.overlap == Overlap::NoWrites
            && self.has_room(keys.len())
            && keys.iter().all(|key| self.keys.admits_read(key, false))
    }

    /// An `MGET` is a run of its own. It writes its reply to `output` at once if it can. `None` leaves large values to a plan.
    pub(in crate::frontend::resp) fn mget(
        &mut self,
        (dispatcher, session): (&'a Dispatcher, &Session),
        keys: &[(&[u8], Located)],
        output: &mut Output,
    ) -> Option<()> {
        let (mut run, options) = (self.new_run(dispatcher, session.protocol, keys.len()), session.options());
        for key in keys {
            run.batch.add_read(*key, Job::Get(Elements::None), &options);
            run.is_small().then_some(())?;
        }
        self.end_series();
        self.end_edits();
        self.write_answered(output);
        self.end_run();
        for (number, (key, _)) in keys.iter().enumerate() {
            if run.batch.level(number) != Consistency::One && run.batch.waits_for(number) {
                self.keys.note(KeyHash::of(key), Use::OrderedRead(None));
            }
            dispatcher.begin_read(key, session.consistency, &mut self.tally);
            self.bytes += key.len();
        }
        self.admitted += keys.len();
        self.keys.note_mget();
        self.run = Some(run);
        self.write_answered(output);
        self.end_run();
        Some(())
    }

    /// Writes the replies of the run, if neither it nor anything before it has to be waited for.
    #[inline]
    pub(in crate::frontend::resp) fn write_answered(&mut self, output: &mut Output) {
        if self.running.is_empty()
            && let Some(run) = self.run.take_if(|run| run.is_answered())
        {
            run.write(output);
            self.forget();
        }
    }

    /// Has the run wait for its owners.
    #[inline]
    pub(super) fn end_run(&mut self) {
        let Some(run) = self.run.take() else { return };
        self.keys.end_run();
        let mut share = Share::of(&self.budget);
        share.hold(run.bytes());
        self.running.push_back(run.finish(self.frontend, self.client, share).boxed());
    }

    /// Has `add` add the command `name` on `key` to the run. Returns whether it has to wait.
    #[inline]
    fn add(
        &mut self,
        dispatcher: &'a Dispatcher,
        (name, protocol): (&'static str, Protocol),
        key: KeyHash,
        add: impl FnOnce(&mut Batch<'a>),
    ) -> bool {
        self.end_series();
        self.end_edits();
        if self.run.as_ref().is_some_and(|run| !run.has_room()) {
            self.end_run();
        }
        let expected = if self.turn.is_pipelined { limits::USUAL_RUN } else { 1 };
        let mut run = self.run.take().unwrap_or_else(|| self.new_run(dispatcher, protocol, expected));
        add(&mut run.batch);
        let number = run.commands.len();
        let was_open = run.batch.waits_for(number);
        if was_open {
            let used = match run.batch.level(number) {
                _ if run.batch.kind(number).operation() != Operation::Get => Use::Write,
                Consistency::One => Use::Read,
                _ => Use::OrderedRead(Some(number as u16)),
            };
            if let Some(earlier) = self.keys.note(key, used) {
                run.batch.order_after(earlier.into());
            }
        }
        run.commands.push(Added { name, was_open });
        self.run = Some(run);
        was_open
    }

    fn new_run(&self, dispatcher: &'a Dispatcher, protocol: Protocol, expected: usize) -> Box<Run<'a>> {
        let batch = dispatcher.coordinator.batch(self.turn.known_time, expected);
        Box::new(Run { dispatcher, batch, commands: SmallVec::new(), hits: Hits::default(), protocol })
    }
}
