//! Spreads a large batch over the cores, so that one core does not limit what a peer can read and write.
//!
//! Each vnode belongs to one share, so the operations on a key keep their order. The stream waits for all shares, so nothing
//! overtakes the batch. It answers every share that no other core has begun, so a busy core delays nothing.

use crate::{
    batch::{Action, Answer, Answers, AnswersMut, Op, Ops, OpsMut},
    limits,
};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};
use tokio::sync::oneshot;

/// Runs a task on one core.
pub type Spawn = Box<dyn Fn(BoxFuture<'static, ()>) + Send + Sync>;

/// The cores of a node.
pub(crate) struct Cores {
    each: Vec<Spawn>,
    /// Counts the tasks, which go to the cores in turn.
    spawned: AtomicUsize,
}

/// The shares that no core has begun, each with the way back for its answers.
type Unbegun = Mutex<Vec<(Ops, oneshot::Sender<Answers>)>>;

impl Cores {
    pub(crate) fn new(each: Vec<Spawn>) -> Self {
        Self { each, spawned: AtomicUsize::new(0) }
    }

    /// The shares of a batch; `None` if it is not worth a wake-up. Rounds are not, since those of many vnodes are one operation.
    pub(crate) fn split(&self, ops: &Ops) -> Option<Vec<Ops>> {
        let count =
            Some(self.each.len().min(ops.0.len() / limits::SHARE_BYTES)).filter(|count| *count > 1)?;
        ops.iter().all(|op| op.is_some_and(|op| !matches!(op.action, Action::Round(..)))).then_some(())?;
        let mut shares: Vec<_> = (0..count).map(|_| OpsMut::with_capacity(ops.0.len() / count)).collect();
        ops.iter().flatten().for_each(|op| _ = shares[share_of(&op, count)].push(&op));
        Some(shares.iter_mut().map(OpsMut::take).collect())
    }

    /// Has `answer` answer the `shares` of `ops`, and adds the answers in the order of `ops`.
    pub(crate) async fn answer(
        &self,
        (ops, shares): (&Ops, Vec<Ops>),
        answer: impl Fn(&Ops, &mut AnswersMut) + Clone + Send + 'static,
        answers: &mut AnswersMut,
    ) {
        let (senders, receivers): (Vec<_>, Vec<_>) = shares.iter().map(|_| oneshot::channel()).unzip();
        let unbegun = Arc::new(Mutex::new(shares.into_iter().zip(senders).collect()));
        // One of these cores may be the stream's own, which finds nothing left.
        for _ in &receivers {
            let (unbegun, answer) = (unbegun.clone(), answer.clone());
            let spawn = &self.each[self.spawned.fetch_add(1, Relaxed) % self.each.len()];
            spawn(Box::pin(async move { answer_unbegun(&unbegun, &answer) }));
        }
        answer_unbegun(&unbegun, &answer);
        let mut answered = Vec::with_capacity(receivers.len());
        for receiver in receivers {
            answered.push((receiver.await.unwrap_or_default(), 0));
        }
        let count = answered.len();
        for op in ops.iter().flatten() {
            let (share, place) = &mut answered[share_of(&op, count)];
            match share.get(*place) {
                Answer::Held(..) if !answers.has_room() => answers.push(Answer::Apart, []),
                answer => answers.push(answer, []),
            }
            *place += 1;
        }
    }
}

fn share_of(op: &Op<'_>, shares: usize) -> usize {
    usize::from(op.vnode.0) % shares
}

fn answer_unbegun(unbegun: &Unbegun, answer: &impl Fn(&Ops, &mut AnswersMut)) {
    for (ops, answered) in std::iter::from_fn(|| unbegun.lock().pop()) {
        let mut answers = AnswersMut::default();
        answer(&ops, &mut answers);
        drop(answered.send(Answers::new(answers.into_bytes(), limits::BATCH_OPS)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{Held, Phase};
    use futures::executor::block_on;
    use shoal_proto::types::{Tag, Version, Vnode};
    use std::{sync::Barrier, thread};

    const KEY_BYTES: usize = 100;

    /// Reads of numbered keys in seven vnodes.
    fn batch(len: usize, last: Action<'_>) -> Ops {
        let mut ops = OpsMut::with_capacity(0);
        for number in 0..len {
            let (key, vnode) = (format!("{number:KEY_BYTES$}"), Vnode(number as u16 % 7));
            let action = if number + 1 == len { last } else { Action::Read };
            ops.push(&Op { vnode, fence: 0, key: key.as_bytes(), action });
        }
        ops.take()
    }

    fn held(value: &[u8]) -> Answer<'_> {
        let (tag, expires_at, touched_at) = (Tag::FIRST, None, None);
        let version = Version { tag, touch: 0, expires_at, touched_at, dead: false, value_hash: 0 };
        Answer::Held(Held { version, votes: true, vouches: true, is_collection: false }, value)
    }

    fn echo(ops: &Ops, answers: &mut AnswersMut) {
        assert!(ops.iter().flatten().is_sorted_by_key(|op| op.key));
        ops.iter().flatten().for_each(|op| answers.push(held(op.key), []));
    }

    fn cores(count: usize, spawn: fn(BoxFuture<'static, ()>)) -> Cores {
        Cores::new((0..count).map(|_| Box::new(spawn) as Spawn).collect())
    }

    fn answered(
        cores: &Cores,
        ops: &Ops,
        answer: impl Fn(&Ops, &mut AnswersMut) + Clone + Send + 'static,
    ) -> AnswersMut {
        let mut answers = AnswersMut::default();
        block_on(cores.answer((ops, cores.split(ops).unwrap()), answer, &mut answers));
        answers
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "only threads run at once")]
    fn cores_answer_their_shares_at_once_as_one_core_would() {
        let (ops, all_began) = (batch(500, Action::Read), Arc::new(Barrier::new(3)));
        let (threads, mut alone) =
            (cores(3, |task| drop(thread::spawn(|| block_on(task)))), AnswersMut::default());
        echo(&ops, &mut alone);
        let together = move |ops: &Ops, answers: &mut AnswersMut| {
            all_began.wait();
            echo(ops, answers);
        };
        assert_eq!(answered(&threads, &ops, together).as_bytes(), alone.as_bytes());
        assert_eq!(
            answered(&cores(3, std::mem::forget), &ops, echo).as_bytes(),
            alone.as_bytes(),
            "busy cores"
        );
    }

    #[test]
    fn small_batches_and_rounds_stay_on_one_core() {
        assert!(cores(4, drop).split(&batch(200, Action::Read)).is_none());
        assert!(
            cores(4, drop)
                .split(&batch(500, Action::Round(Phase::Guess, crate::batch::Packet { bytes: &[] })))
                .is_none()
        );
        assert!(cores(1, drop).split(&batch(500, Action::Read)).is_none());
    }

    #[test]
    fn the_answers_of_all_shares_keep_the_bound_of_one_batch() {
        let large = |ops: &Ops, answers: &mut AnswersMut| {
            ops.iter().for_each(|_| answers.push(held(&[0; 10_000]), []));
        };
        let answers = answered(&cores(3, drop), &batch(500, Action::Read), large);
        assert!(answers.as_bytes().len() < limits::BATCH_ANSWER_BYTES + limits::BULK_BYTES);
        let answers = Answers::new(answers.into_bytes(), 500);
        assert_eq!([answers.get(0), answers.get(499)], [held(&[0; 10_000]), Answer::Apart]);
    }
}
