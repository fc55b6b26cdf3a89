//! Carries the messages of rounds to the owners, and their answers back.
//!
//! A message is a few bytes in the owner's next batch. It goes apart, as a request of its own, if it is large, if the link speaks
//! gRPC, or if the owner has more to say than a batch holds. A guess travels only in a batch.

use super::{
    leader::{Leader, News},
    offer::Offer,
    round::Message,
};
use crate::{
    limits, mutant,
    replica::{Belief, Done, Loads, ReplicaError, ReplicaRequest, accept_bytes},
};
use shoal_membership::ClusterView;
use shoal_peer::{
    Awaited,
    batch::{Op, RoundMessage},
    round::{Intent, RoundAnswer, RoundResult},
};
use shoal_proto::types::{Accept, Key, NodeId, Refusal, ReplicaOp, Tag, UnixMillis, Vnode};
use std::{sync::Arc, task::Context};
use tokio::time::Instant;

/// What all messages of a round carry.
#[derive(Clone)]
pub(super) struct Envelope {
    pub(super) view: Arc<ClusterView>,
    pub(super) vnode: Vnode,
    /// What `view` says of the vnode's owners.
    pub(super) fence: u64,
    pub(super) deadline: Instant,
}

/// Where a message goes.
#[derive(Clone, Copy)]
pub(super) struct Address {
    pub(super) owner: u16,
    /// It may wait for the next message to that owner, for up to 1 ms.
    pub(super) may_gather: bool,
}

/// A message on its way. It may outlive its round.
pub(super) struct Sent {
    pub(super) envelope: Envelope,
    pub(super) owner: u16,
    pub(super) message: Message,
}

/// One reading of both clocks.
#[derive(Clone, Copy)]
pub(super) struct Now {
    pub(super) instant: Instant,
    pub(super) millis: UnixMillis,
    /// `millis` is the cluster's time.
    pub(super) is_trusted: bool,
}

/// The messages that one driver has sent.
pub(super) struct Courier {
    leader: Arc<Leader>,
    batched: Awaited<Sent>,
    /// How many are on their way apart.
    apart: usize,
    /// The packed form of the last message.
    packed: Vec<u8>,
    /// What owners have missed of rounds that may not have ended.
    missed: Vec<(NodeId, Arc<Accept>)>,
}

impl Courier {
    pub(super) fn new(leader: Arc<Leader>) -> Self {
        Self { leader, batched: Awaited::default(), apart: 0, packed: Vec::new(), missed: Vec::new() }
    }

    /// Whether every message has its outcome.
    pub(super) fn is_idle(&self) -> bool {
        self.apart == 0 && self.batched.is_empty()
    }

    /// Sends a message of a round whose first key is `key`. Returns its outcome if that is known at once.
    pub(super) fn send(
        &mut self,
        envelope: &Envelope,
        key: &Key,
        Address { owner, may_gather }: Address,
        message: Message,
        now: Now,
    ) -> Option<RoundResult> {
        let Envelope { ref view, vnode, fence, deadline } = *envelope;
        if view.my_index() == Some(owner) {
            return Some(Ok(self.answer_here(fence, &message, now.millis)));
        }
        if let Message::Guess(guess) = &message
            && let Some(accept) = &guess.accept
        {
            if mutant::active("accept_own_guess_first") {
                let _ = self.leader.replicas.local.accept(
                    Belief::Fence(fence),
                    accept,
                    Intent::default(),
                    now.millis,
                );
            }
            // A leader that refused the edits after its witness could not tell whether they take effect.
            if !self.leader.replicas.local.store.takes_edits(vnode, accept.entries.iter()) {
                return Some(Ok(RoundAnswer::Refused(Refusal::Full)));
            }
        }
        let sent = |message| Sent { envelope: envelope.clone(), owner, message };
        let links = self.leader.replicas.peers.links_of(view);
        let link = links.to(owner).map(|pair| &pair.operations).filter(|link| link.takes_reads());
        let Some((link, small)) = link.zip(in_batch(&message)) else {
            // A patch on the other stream must not overtake its base.
            link.into_iter().for_each(|link| link.send_gathered());
            return self.send_apart(sent(message)).map(|_| Err(ReplicaError::Unreachable));
        };
        let op = Op { vnode, fence, key: key.as_bytes(), action: link.pack_round(small, &mut self.packed) };
        let timeout = deadline.saturating_duration_since(now.instant);
        let error = link
            .ask_for_round(&op, timeout, may_gather, &mut self.batched, || sent(message.clone()))
            .err()?;
        self.follow_up(&sent(message), &Err(error));
        Some(Err(error))
    }

    /// Whether batches have come back. If none has, the next one wakes the task.
    pub(super) fn poll(&mut self, context: &Context<'_>) -> bool {
        self.batched.poll_landed(context).is_ready()
    }

    /// Adds the outcomes of the batches that have come back to `heard`.
    pub(super) fn collect(&mut self, heard: &mut Vec<(Sent, RoundResult)>) {
        while let Some(landed) = self.batched.try_next() {
            landed.take_each(|sent, answer| match answer.map(|answer| answer.to_round()).transpose() {
                Some(outcome) => {
                    self.follow_up(&sent, &outcome);
                    heard.push((sent, outcome));
                }
                None => {
                    heard.extend(self.send_apart(sent).map(|sent| (sent, Err(ReplicaError::Disconnected))))
                }
            });
        }
    }

    /// A message that went apart has its outcome.
    pub(super) fn returned(&mut self, sent: &Sent, outcome: &RoundResult) {
        self.apart = self.apart.saturating_sub(1);
        self.follow_up(sent, outcome);
    }

    /// Leaves hints of what owners have missed, so that their reads at ONE catch up before anti-entropy does. `is_decided` is
    /// `None` while a round is in flight. Hints have no receipts, so they must not spread undecided edits.
    pub(super) fn leave_hints(&mut self, is_decided: impl Fn(Vnode, Tag) -> Option<bool>) {
        self.missed.retain(|(owner, accept)| {
            let is_decided = is_decided(accept.vnode, accept.ballot.tag);
            if is_decided == Some(true) {
                accept.entries.iter().for_each(|(key, entry)| _ = self.leader.hints.store(owner, key, entry));
            }
            is_decided.is_none()
        });
    }

    fn answer_here(&self, fence: u64, message: &Message, now: UnixMillis) -> RoundAnswer {
        let (local, belief) = (&self.leader.replicas.local, Belief::Fence(fence));
        let answer = match message {
            Message::Guess(_) => Err(Refusal::NotOwner),
            Message::Prepare(prepare) => {
                local.prepare(belief, prepare, now, &mut Loads::default()).map(RoundAnswer::Promise)
            }
            Message::Accept(offer) => {
                local.accept(belief, &offer.whole, offer.intent, now).map(|()| RoundAnswer::Accepted)
            }
        };
        // This node's own round is invalid only if an entry is larger than its memory.
        answer.unwrap_or_else(|refusal| {
            RoundAnswer::Refused(if matches!(refusal, Refusal::Invalid(_)) { Refusal::Full } else { refusal })
        })
    }

    /// Returns a message that cannot go apart.
    fn send_apart(&mut self, sent: Sent) -> Option<Sent> {
        let op = match &sent.message {
            Message::Guess(_) => return Some(sent),
            Message::Prepare(prepare) => ReplicaOp::Prepare(prepare.clone()),
            Message::Accept(offer) => ReplicaOp::Accept(offer.intent.mark(offer.sent())),
        };
        let (Envelope { view, vnode, deadline, .. }, owner) = (sent.envelope.clone(), sent.owner);
        let leader = self.leader.clone();
        let done = Done::new(move |outcome| leader.tell(vnode, News::Heard(sent, outcome.map(Into::into))));
        self.apart += 1;
        self.leader.replicas.submit(
            &view,
            owner,
            ReplicaRequest { stamp: view.stamp(vnode), op, deadline, done },
        );
        None
    }

    /// Notes what an owner has missed because it is out of reach or lags.
    fn follow_up(&mut self, Sent { envelope, owner, message }: &Sent, outcome: &RoundResult) {
        let Message::Accept(Offer { whole, .. }) = message else { return };
        match outcome {
            Ok(RoundAnswer::Refused(Refusal::LacksBase)) => {
                self.leader.lane(envelope.vnode).inbox.lock().queue.note_lagging(envelope.vnode, *owner);
            }
            // What goes apart is overtaken by the leader's next round.
            Ok(RoundAnswer::Refused(Refusal::Outbid(promised)))
                if promised.tag.writer() == whole.ballot.tag.writer() => {}
            Err(_)
            | Ok(RoundAnswer::Refused(Refusal::Late | Refusal::Overloaded | Refusal::Behind { .. })) => {}
            Ok(_) => return,
        }
        self.missed.push((envelope.view.member(*owner).node_id.clone(), whole.clone()));
    }
}

/// `message` as a batch takes it, unless it is large.
fn in_batch(message: &Message) -> Option<RoundMessage<'_>> {
    let (message, bytes) = match message {
        Message::Guess(guess) => (RoundMessage::Guess(guess), 0),
        Message::Prepare(prepare) => {
            (RoundMessage::Prepare(prepare), prepare.keys.iter().map(|(key, _)| key.as_bytes().len()).sum())
        }
        Message::Accept(offer) => {
            (RoundMessage::Accept(offer.sent(), offer.intent), accept_bytes(offer.sent()))
        }
    };
    (bytes <= limits::BULK_BYTES).then_some(message)
}
