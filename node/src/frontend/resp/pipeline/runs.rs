//! Adds plain reads and writes to the run of a pipeline. Where a method returns false, the ordinary path runs the command.

use super::{Pipeline, hash};
use crate::{
    coordinator::{Located, RequestOptions},
    frontend::resp::{
        budget::Share,
        output::Output,
        overlap::Overlap,
        quick,
        run::{Hits, Run},
        session::Session,
    },
    limits,
    metrics::Tally,
};
use futures::FutureExt as _;
use shoal_proto::types::UnixMicros;

/// What a run needs to know of its connection when it begins.
#[derive(Clone, Copy)]
pub(in crate::frontend::resp) struct Origin<'a> {
    pub(in crate::frontend::resp) session: &'a Session,
    /// The cluster's time, as the node knows it.
    pub(in crate::frontend::resp) now: UnixMicros,
    /// Further requests have arrived.
    pub(in crate::frontend::resp) has_more: bool,
}

impl<'a> Pipeline<'a> {
    /// Lets `show` try to encode the reply to a read of `key`: into `output` if nothing is under way, or else among the hits of the run.
    #[inline]
    pub(in crate::frontend::resp) fn show(
        &mut self,
        key: &[u8],
        output: &mut Output,
        show: impl FnOnce(&mut Output, &mut Tally) -> bool,
    ) -> bool {
        let output = if self.is_empty() {
            output
        } else if self.admits_read(key)
            && self.has_room(1)
            && let Some(run) = self.run.as_mut().filter(|run| run.has_room())
        {
            run.next_hits()
        } else {
            return false;
        };
        show(output, &mut self.tally)
    }

    #[inline]
    pub(in crate::frontend::resp) fn get(&mut self, located: (&[u8], Located), origin: Origin<'_>) -> bool {
        let (key, _) = located;
        self.admits_read(key)
            && self.add(origin, |run, pipeline| {
                let is_added =
                    run.dispatcher.add_get(&mut run.batch, located, &run.options, &mut pipeline.tally);
                if is_added && run.is_open() {
                    pipeline.note_key(hash(key), false);
                }
                is_added.then_some(key.len())
            })
    }

    #[inline]
    fn admits_read(&self, key: &[u8]) -> bool {
        self.overlap.admits_reads() && (self.overlap == Overlap::NoWrites || !self.conflicts(hash(key), true))
    }

    /// A write has to wait only for the commands on its own key.
    #[inline]
    pub(in crate::frontend::resp) fn set(&mut self, set: &quick::Set, origin: Origin<'_>) -> bool {
        let hash = hash(set.key.as_bytes());
        let Some(overlap) = self.overlap.with_set(set.name).filter(|_| !self.conflicts(hash, false)) else {
            return false;
        };
        self.add(origin, |run, pipeline| {
            let write = (&set.key, &set.value, set.expiry);
            let is_added = run.dispatcher.add_set(&mut run.batch, write, &run.options, &mut pipeline.tally);
            if is_added && run.is_open() {
                pipeline.note_key(hash, true);
                pipeline.overlap = overlap;
            }
            is_added.then(|| set.key.as_bytes().len() + set.value.size())
        })
    }

    /// An `MGET` is a run of its own. It writes its reply to `output` at once if it can.
    pub(in crate::frontend::resp) fn mget(
        &mut self,
        keys: &[&[u8]],
        origin: Origin<'_>,
        output: &mut Output,
    ) -> bool {
        if self.overlap != Overlap::NoWrites || !self.has_room(keys.len()) {
            return false;
        }
        let Some(mut run) = self.new_run(origin, keys.len()) else { return false };
        run.is_mget = true;
        if !run.dispatcher.add_gets(&mut run.batch, keys, &run.options, &mut self.tally) {
            return false;
        }
        self.end_series();
        self.end_edits();
        self.end_run();
        self.admitted += keys.len();
        self.bytes += keys.iter().map(|key| key.len()).sum::<usize>();
        (self.reads_any, self.run) = (true, Some(run));
        self.write_answered(output);
        self.end_run();
        true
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
    pub(super) fn end_run(&mut self) {
        let Some(run) = self.run.take() else { return };
        let mut share = Share::of(&self.budget);
        share.hold(run.bytes());
        self.running.push_back(run.finish(self.frontend, self.client, share).boxed());
    }

    /// Has `add` add a command to the run. It returns the bytes of its key and value if it did.
    #[inline]
    fn add(
        &mut self,
        origin: Origin<'_>,
        add: impl FnOnce(&mut Run<'a>, &mut Self) -> Option<usize>,
    ) -> bool {
        if !self.has_room(1) {
            return false;
        }
        self.end_series();
        self.end_edits();
        if self.run.as_ref().is_some_and(|run| !run.has_room()) {
            self.end_run();
        }
        let expected = if origin.has_more { limits::USUAL_RUN } else { 1 };
        let Some(mut run) = self.run.take().or_else(|| self.new_run(origin, expected)) else { return false };
        let added = add(&mut run, self);
        self.run = Some(run).filter(|run| run.batch.len() > 0);
        self.admitted += usize::from(added.is_some());
        self.bytes += added.unwrap_or(0);
        added.is_some()
    }

    fn new_run(&self, Origin { session, now, .. }: Origin<'_>, expected: usize) -> Option<Box<Run<'a>>> {
        let dispatcher = self.backend.dispatcher()?;
        let options = RequestOptions { consistency: session.consistency, ..RequestOptions::default() };
        let batch = dispatcher.batch(now, expected);
        Some(Box::new(Run {
            dispatcher,
            batch,
            hits: Hits::default(),
            options,
            protocol: session.protocol,
            is_mget: false,
        }))
    }
}
