//! Sends calls as a library does, and adds each to the history with its circumstances.

use super::{Clients, Kind, answer};
use crate::{
    judges::{
        Event,
        elements::{Answer, Call, Command},
    },
    ledger::Whereabouts,
    options::Options,
    plan::pick,
    timeline::Entry,
    workload::{
        queues::text,
        resp::{Failure, Timeout},
    },
    world::evictions,
};
use futures::future::join_all;
use shoal_proto::types::Output;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::sleep;

/// After a call. Undisturbed clocks differ by less, so the later write wins.
pub(super) const PAUSE: Duration = Duration::from_millis(100);

/// A call on the key of this index, whose element has so many bytes.
type Request = (usize, Call, usize);
type Replies = Vec<(Entry, Result<Output, Failure>)>;

/// Which calls of a batch are made. All are drawn in any case, so that later draws stay the same in a shrunk run.
#[derive(Clone, Copy)]
pub(super) enum Steps {
    /// Each call is a step of its own.
    Each,
    /// All are made, or none.
    Together(bool),
}

impl Clients<'_> {
    /// Makes the calls at once, in a pipeline for each connection. A `SET` or a deletion without a clear answer is repeated at another
    /// node. Returns the keys of the calls that have failed at first.
    pub(super) async fn call(&mut self, requests: Vec<Request>, nodes: &[usize], steps: Steps) -> Vec<usize> {
        let mut routed = Vec::new();
        for (index, call, bytes) in requests {
            let (key, via) = (&self.keys[index], pick(&mut self.rng, nodes));
            let line = key.line((call, bytes), &mut self.rng);
            let via = match steps {
                Steps::Each => self.world.journal.steps.call_among(&self.actor, &key.name, via, nodes).await,
                Steps::Together(is_made) => is_made.then_some(via),
            };
            routed.extend(via.map(|via| (via, index, call, line)));
        }
        let failed = self.attempt(routed).await;
        let repeats = failed
            .iter()
            .filter(|(key, it)| it.answer == Answer::InDoubt && *key < self.lasting)
            .filter_map(|(key, first)| {
                // The repeat of a Redis client is a new write, so it gets a value of its own.
                let call = match first.call {
                    Call::Set(_) => self.write(*key),
                    Call::Delete => Call::Delete,
                    _ => return None,
                };
                let via = self.world.cluster.up().into_iter().min_by_key(|node| *node <= first.via)?;
                Some((
                    via,
                    *key,
                    call,
                    self.keys[*key].line((call, 0), &mut self.world.options.stream("repeats")),
                ))
            });
        self.attempt(repeats.collect()).await;
        failed.into_iter().map(|(key, _)| key).collect()
    }

    async fn attempt(&mut self, calls: Vec<(usize, usize, Call, String)>) -> Vec<(usize, Command)> {
        let (world, mut pipelines) = (self.world, BTreeMap::<_, (Vec<_>, Vec<_>)>::new());
        self.outwait_skew(calls.iter().map(|(_, key, ..)| *key)).await;
        // Meanwhile a node of another cluster may have taken a machine.
        for (via, key, call, line) in calls.into_iter().filter(|(via, ..)| !world.is_stranger(*via)) {
            pipelines.entry((via, self.keys[key].setup(call))).or_default().extend([((key, call), line)]);
        }
        let sent = pipelines
            .into_iter()
            .map(|((via, setup), (calls, lines))| self.observe(via, calls, self.send(via, setup, lines)));
        let mut failed = Vec::new();
        for (index, entry, command) in join_all(sent).await.concat() {
            let key = &mut self.keys[index];
            let values = key.expected.touched(command.call, &command.answer);
            // The judges decide whether the answer is right.
            _ = key.expected.judge(command.call, &command.answer);
            if command.call != Call::Read {
                key.changed = entry.to;
            }
            failed.extend(
                matches!(command.answer, Answer::Refused | Answer::InDoubt).then(|| (index, command.clone())),
            );
            world.journal.add(Entry { values, ..entry }, Event::Session(command));
        }
        failed
    }

    /// Of two writes that are closer together than the clocks of their nodes, the first may win. Faults drive clocks apart.
    async fn outwait_skew(&self, keys: impl Iterator<Item = usize>) {
        if let Some(last) =
            keys.map(|key| self.keys[key].changed).max().filter(|_| !self.world.options.faults.is_empty())
        {
            sleep(Duration::from_micros(
                last.plus(Options::CLOCK_BOUND).0.saturating_sub(self.world.journal.now().0),
            ))
            .await;
        }
    }

    /// Lists the keys of these clients. That counts as a call on each of `keys`.
    pub(super) async fn list(&self, via: usize, keys: &[usize]) {
        self.outwait_skew(keys.iter().copied()).await;
        let listing = async {
            let (mut names, mut cursor, from) = (String::new(), "0".to_owned(), self.world.journal.now());
            let scans = self.world.number().is_multiple_of(2);
            let (entry, output) = loop {
                let line = if scans {
                    format!("SCAN {cursor} MATCH {}:* COUNT 50", self.name)
                } else {
                    format!("KEYS {}:*", self.name)
                };
                let (entry, output) = self.send(via, "SELECT 0", vec![line]).await.remove(0);
                self.world.journal.record(entry.clone());
                let page = output.as_ref().map(text).unwrap_or_default();
                (cursor, names) = (page.split(' ').next().unwrap_or_default().to_owned(), names + &page);
                if !scans || output.is_err() || cursor == "0" {
                    break (entry, output);
                }
            };
            let of = |name: &String| {
                (
                    Entry { key: Some(name.clone()), from, ..entry.clone() },
                    output.clone().map(|_| Output::Integer(names.contains(name).into())),
                )
            };
            keys.iter().map(|key| of(&self.keys[*key].name)).collect()
        };
        for (_, entry, command) in
            self.observe(via, keys.iter().map(|key| (*key, Call::List)).collect(), listing).await
        {
            self.world.journal.add_unshown(entry, Event::Session(command));
        }
    }

    /// Looks at the cluster before and after `calls` get their `replies`.
    async fn observe(
        &self,
        via: usize,
        calls: Vec<(usize, Call)>,
        replies: impl Future<Output = Replies>,
    ) -> Vec<(usize, Entry, Command)> {
        let world = self.world;
        let revisions = |key: usize| {
            self.keys[key]
                .stored()
                .filter(|_| key < self.lasting)
                .map_or(vec![None], |it| world.cluster.revisions(&it))
        };
        let look = || {
            (self.is_promised || world.cluster.quorum_problem(via).is_none(), world.is_calm(), evictions())
        };
        let (held, before) = (
            Vec::from_iter(calls.iter().map(|(key, _)| revisions(*key).iter().any(Option::is_some))),
            look(),
        );
        let whereabouts = |(index, _): &(usize, Call)| {
            let key = self.keys[*index].in_store();
            (world.cluster.whereabouts(&key, world.journal.now()), world.cluster.drops(&key), key)
        };
        let held = Vec::from_iter(held.into_iter().zip(calls.iter().map(whereabouts)));
        let asks_former_owners = world.cluster.is_removed_unawares(via);
        let (replies, after, has_evicted) = (replies.await, look(), world.has_evicted());
        sleep(PAUSE).await;
        let commands = calls.into_iter().zip(held).zip(replies).map(
            |(((index, call), (was_held, (held, drops, name))), (entry, output))| {
                let (key, revisions) = (&self.keys[index], revisions(index));
                let command = Command {
                    call,
                    answer: answer(call, &output),
                    via,
                    is_weak: key.kind == Kind::Fragment,
                    is_single_slot: key.is_single_slot,
                    may_be_evicted: has_evicted && !world.plan.spares(key.expires()),
                    held: if world.cluster.drops(&name) == drops { held } else { Whereabouts::default() },
                    had_quorum: [before.0, after.0],
                    is_calm: before.1 && after.1,
                    was_held: was_held && before.2 == after.2,
                    asks_former_owners,
                    is_everywhere: !revisions.is_empty()
                        && revisions.iter().all(|it| it.is_some() && *it == revisions[0]),
                };
                (index, entry, command)
            },
        );
        commands.collect()
    }

    /// Returns each reply with its entry for the timeline.
    pub(super) async fn send(&self, via: usize, setup: &str, lines: Vec<String>) -> Replies {
        let (journal, timeout) = (&self.world.journal, Timeout::Each(3 * self.world.options.request_timeout));
        self.redis.timed(journal, (via, setup), &lines, timeout).await
    }
}
