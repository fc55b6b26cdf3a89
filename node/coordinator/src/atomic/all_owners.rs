//! An edit at ALL. A quorum decides it, and its answer waits until the other living owners hold it too.

use crate::{
    Coordinator, Outcome, RequestOptions, order_timeout,
    quorum::{Found, comparable},
};
use futures::future::{BoxFuture, join_all};
use shoal_commands::program;
use shoal_membership::ClusterView;
use shoal_node_base::{limits, metrics::Operation};
use shoal_proto::types::{Consistency, Key, Owners, Program, ReadAnswer, ReplicaAnswer, ReplicaOp};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The pause before owners that lag are asked again. It doubles.
const FIRST_PAUSE: Duration = Duration::from_millis(1);

impl Coordinator {
    /// The level of `program` if it may write, and that level needs more than a quorum.
    #[doc(hidden)]
    #[inline]
    pub fn beyond_quorum(&self, program: &Program, options: &RequestOptions) -> Option<Consistency> {
        let view = self.cluster.glance();
        let replicas = view.record()?.table().replicas();
        let level_of = |key| options.consistency.unwrap_or_else(|| self.level_by(&view, Operation::Set, key));
        let level = program
            .keys
            .iter()
            .map(|it| level_of(it.key.as_bytes()))
            .max_by_key(|it| it.required(replicas))?;
        (level.required(replicas) > Consistency::Quorum.required(replicas)
            && !program::is_read_only(program)
            && !self.is_at_one(program, options))
        .then_some(level)
    }

    /// Whether every owner of `key` can be asked.
    #[doc(hidden)]
    pub fn reaches_all_owners(&self, key: &Key) -> bool {
        let view = self.cluster.view();
        let vnode = view.vnode_of(key.as_bytes());
        vnode.is_some_and(|vnode| view.owners(vnode).iter().all(|owner| self.replicas.can_ask(&view, *owner)))
    }

    /// Waits for the further owners that the level of `program` needs, once it has run. `None` if a quorum is enough.
    #[doc(hidden)]
    #[inline]
    pub fn await_level<'a>(
        &'a self,
        program: &'a Program,
        options: &RequestOptions,
    ) -> Option<BoxFuture<'a, Outcome>> {
        self.beyond_quorum(program, options).map(|level| Box::pin(self.await_owners(program, level)) as _)
    }

    /// Waits until the living owners hold what `program` has made of its keys, and tells how many do.
    async fn await_owners(&self, program: &Program, level: Consistency) -> Outcome {
        let (view, options) = (self.cluster.view(), RequestOptions::default());
        let deadline = Instant::now() + order_timeout(self.timeout(&options));
        let replicas = view.record().map_or(0, |record| record.table().replicas());
        let (mut holders, mut copies_last) = (replicas, Duration::ZERO);
        for keys in program.keys.chunks(limits::PREFETCHED) {
            let counts =
                Vec::from_iter(keys.iter().map(|named| self.await_holders(&view, &named.key, deadline)));
            holders = join_all(counts).await.into_iter().fold(holders, usize::min);
            let copies = keys.iter().filter_map(|named| self.copies_outlive(&view, &named.key, level));
            copies_last = copies.fold(copies_last, Duration::max);
        }
        if !copies_last.is_zero() {
            sleep(copies_last).await;
        }
        // Those that have decided it may have been slow to say so.
        let holders = holders.max(Consistency::Quorum.required(replicas));
        let degraded = holders < level.required(replicas);
        if degraded {
            self.metrics.degraded_edits.inc();
        }
        let found = Found { asked: replicas as u8, answered: holders as u8, ..Found::default() };
        Outcome {
            degraded,
            ..self.read_outcome(&found, if degraded { Consistency::Quorum } else { level }, &options)
        }
    }

    /// How many owners hold the newest version of `key` that any has now, or a later one, once all living ones do or at the `deadline`.
    async fn await_holders(&self, view: &ClusterView, key: &Key, deadline: Instant) -> usize {
        let Some((vnode, stamp)) = view.stamp_of(key.as_bytes()) else { return 0 };
        let mut lagging = Owners::from_slice(view.owners(vnode));
        let (mut newest, mut holders, mut pause) = (None, 0, FIRST_PAUSE);
        loop {
            lagging.retain(|owner| self.replicas.can_ask(view, *owner) && self.replicas.lives(view, *owner));
            let questions =
                lagging.iter().map(|owner| (*owner, ReplicaOp::ReadVersion { key: key.clone() })).collect();
            let answers = self.replicas.ask_each(view, Some(&stamp), questions, deadline).await;
            let held =
                Vec::from_iter(lagging.drain(..).zip(answers).filter_map(|(owner, answer)| match answer {
                    Some(Ok(ReplicaAnswer::Read(held))) => Some((owner, held)),
                    _ => None,
                }));
            let version = |held: &ReadAnswer| held.version.map(comparable);
            let newest =
                *newest.get_or_insert_with(|| held.iter().filter_map(|(_, held)| version(held)).max());
            // An owner that has evicted the key shows no older value.
            let holds = |held: &ReadAnswer| {
                version(held) >= newest || (held.version.is_none() && held.ghost >= newest.map(|it| it.tag))
            };
            lagging.extend(held.iter().filter(|(_, held)| !holds(held)).map(|(owner, _)| *owner));
            holders += held.len() - lagging.len();
            if lagging.is_empty() || Instant::now() + pause >= deadline {
                return holders;
            }
            sleep(pause).await;
            pause *= 2;
        }
    }
}
