//! Answers the messages of rounds that arrive in a batch.
//!
//! Prefetching for rounds saves 10 % of the processor time of pipelined `INCR` on three nodes, and 7 % for `HSET` (medians of 25 turns
//! with and without it).

use super::{Acceptor, FenceCheck, Promises};
use shoal_membership::{ClusterView, hooks::buggify};
use shoal_node_base::limits;
use shoal_peer::batch::{Action, AnswersMut, Op, Ops, Phase, Rounds, Verdict};
use shoal_proto::types::{Accept, UnixMillis, Vnode};
use shoal_store::Loads;
use smallvec::SmallVec;

impl Acceptor<'_> {
    /// Answers an operation of a round that came in a batch. `None` if it has to go apart. What the node does not `take` is refused.
    /// `edited` hears of the edits that it accepts.
    pub(crate) fn answer_round(
        &self,
        view: &ClusterView,
        (ops, op): (&Ops, &Op<'_>),
        takes: impl Fn(Phase) -> bool,
        edited: impl Fn(&Accept),
        now: UnixMillis,
        answers: &mut AnswersMut,
    ) -> Option<()> {
        let Action::Round(phase, message) = op.action else { return None };
        if phase == Phase::Prepare {
            let prepare = ops.prepare(message).filter(|_| takes(phase))?;
            let promise =
                self.prepare(FenceCheck::Hash(op.fence), &prepare, now, &mut Loads::default()).ok()?;
            let fits = promise.bytes() <= limits::BULK_BYTES && answers.has_room();
            return fits.then(|| answers.push_promise(&promise));
        }
        let (mut rounds, mut verdicts) = (ops.rounds(op)?, SmallVec::<[_; limits::PREFETCHED]>::new());
        for place in 0..rounds.heads().count() {
            // The batch has prefetched for the first.
            if place % limits::PREFETCHED == 1 {
                self.prefetch_rounds(rounds.heads().take(limits::PREFETCHED));
            }
            verdicts.push(self.answer_next(view, phase, &mut rounds, takes(phase), &edited, now)?);
        }
        answers.push_verdicts(&verdicts);
        Some(())
    }

    /// Answers the next guess or accept of an operation. `None` if it is malformed.
    #[inline]
    fn answer_next(
        &self,
        view: &ClusterView,
        phase: Phase,
        rounds: &mut Rounds<'_>,
        is_taken: bool,
        edited: impl Fn(&Accept),
        now: UnixMillis,
    ) -> Option<Verdict> {
        if phase == Phase::Accept {
            let (fence, accept, intent) = rounds.next_accept()?;
            let is_accepted = is_taken && self.accept(FenceCheck::Hash(fence), accept, intent, now).is_ok();
            if !is_accepted {
                return Some(Verdict::Apart);
            }
            edited(accept);
            return Some(Verdict::Accepted);
        }
        let ((fence, guess), is_lost) = (rounds.next_guess()?, |place| buggify(place, view.me().as_str()));
        let verdict = match is_taken {
            _ if is_lost("guess lost") => return Some(Verdict::Apart),
            true => self.witness(FenceCheck::Hash(fence), guess, now),
            false => self.refuse_guess(guess),
        };
        if let (Verdict::Accepted, Some(accept)) = (&verdict, &guess.accept) {
            edited(accept);
        }
        Some(if is_lost("answer to a guess lost") { Verdict::Apart } else { verdict })
    }

    /// Prefetches what rounds with these vnodes and first keys will use, so that they wait for memory once and not once each.
    pub fn prefetch_rounds<'a>(&self, heads: impl Iterator<Item = (Vnode, &'a [u8])> + Clone) {
        let vnodes = heads.clone().map(|(vnode, _)| vnode);
        self.prefetch_vnodes(vnodes.clone());
        self.store.prefetch(heads);
        self.visit_promises(vnodes, Promises::prefetch_receipts);
    }

    /// Prefetches the promises of these vnodes, and what the store keeps about each.
    pub fn prefetch_vnodes(&self, vnodes: impl Iterator<Item = Vnode>) {
        self.visit_promises(vnodes, |promises, vnode| {
            promises.prefetch(vnode);
            self.store.prefetch_vnode(vnode);
            self.local.vnodes.lag.prefetch(vnode);
        });
    }

    /// Takes a lane's lock once for consecutive vnodes, because the processor overlaps no fetches across it.
    fn visit_promises(&self, vnodes: impl Iterator<Item = Vnode>, visit: impl Fn(&Promises, Vnode)) {
        let (lanes, mut vnodes) = (self.lanes, vnodes.peekable());
        while let Some(first) = vnodes.peek().copied() {
            let promises = lanes.promises(first);
            while let Some(vnode) = vnodes.next_if(|it| lanes.of(*it) == lanes.of(first)) {
                visit(&promises, vnode);
            }
        }
    }
}
