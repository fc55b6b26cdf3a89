//! Carries the messages of rounds to the owners, and their answers back.
//!
//! The messages of a round are one operation in the owner's next batch. One goes apart, as a request of its own, if it is large, if the link speaks
//! gRPC, or if the owner has more to say than a batch holds. A guess travels only in a batch.

use super::{
    leader::{Leader, News},
    offer::Offer,
    round::Message,
};
use shoal_membership::ClusterView;
use shoal_node_base::{limits, mutant};
use shoal_node_replica::{Done, FenceCheck, Loads, ReplicaError, ReplicaRequest, accept_bytes};
use shoal_peer::{
    Awaited,
    batch::{Answer, RoundMessage, fence},
    round::{Intent, RoundAnswer, RoundResult},
};
use shoal_proto::types::{Accept, NodeId, Refusal, ReplicaOp, Tag, UnixMillis, Vnode};
use smallvec::{SmallVec, smallvec};
use std::{sync::Arc, task::Context};
use tokio::time::Instant;

/// What all messages of a round carry.
#[derive(Clone)]
pub(crate) struct Envelope {
    pub(crate) view: Arc<ClusterView>,
    pub(super) deadline: Instant,
}

/// One message for each vnode of a round.
pub(super) type Messages = SmallVec<[Message; 1]>;

/// What is known at once of the messages of a round.
pub(super) enum Sending {
    /// They travel as one operation, and will have one outcome or else one each.
    Together,
    /// This node has accepted all.
    Accepted,
    /// Each has gone its own way.
    Each(Vec<Option<RoundResult>>),
}

/// Where a message goes.
#[derive(Clone, Copy)]
pub(super) struct Address {
    pub(super) owner: u16,
    /// It may wait for the next message to that owner, for up to 1 ms.
    pub(super) may_gather: bool,
}

/// Messages on their way. They may outlive their round.
pub(super) struct Sent {
    pub(super) envelope: Envelope,
    pub(super) owner: u16,
    pub(super) messages: Messages,
}

/// One reading of both clocks.
#[derive(Clone, Copy)]
pub(crate) struct Now {
    pub(crate) instant: Instant,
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

    /// Sends the messages of a round to one owner.
    pub(super) fn send(
        &mut self,
        envelope: &Envelope,
        address: Address,
        messages: Messages,
        now: Now,
    ) -> Sending {
        if envelope.view.my_index() == Some(address.owner) {
            return self.answer_all_here(&envelope.view, &messages, now.millis);
        }
        let sent = Sent { envelope: envelope.clone(), owner: address.owner, messages };
        let has_room = sent.messages.iter().all(|it| self.has_room_for(&envelope.view, it, now.millis));
        match (has_room, sent.messages.len()) {
            (false, 1) => Sending::Each(vec![Some(Ok(RoundAnswer::Refused(Refusal::Full)))]),
            (false, _) => self.send_each(sent, address, now),
            (true, _) => self.send_together(sent, address, now),
        }
    }

    fn send_together(&mut self, sent: Sent, address: Address, now: Now) -> Sending {
        let Envelope { ref view, deadline } = sent.envelope;
        let links = self.leader.replicas.peers.links_of(view);
        let link =
            links.to(sent.owner).map(|it| it.of(sent.messages[0].vnode())).filter(|link| link.takes_reads());
        let (messages, count) = (sent.messages.iter().map(Message::as_sent), sent.messages.len());
        let packed = link.filter(|_| is_small(&sent.messages[0])).and_then(|link| {
            let op = RoundMessage::pack(messages, |vnode| fence(view, vnode), &mut self.packed)?;
            let timeout = deadline.saturating_duration_since(now.instant);
            Some(link.ask_for_round(&op, timeout, address.may_gather))
        });
        match packed {
            Some(Ok(ticket)) => {
                self.batched.expect(ticket, sent);
                Sending::Together
            }
            Some(Err(error)) => {
                self.follow_up(&sent, &Err(error));
                Sending::Each(vec![Some(Err(error)); count])
            }
            None if count > 1 => self.send_each(sent, address, now),
            None => {
                // A patch on the other stream must not overtake its base.
                link.into_iter().for_each(|link| link.send_all());
                Sending::Each(vec![self.send_apart(sent).map(|_| Err(ReplicaError::Unreachable))])
            }
        }
    }

    fn send_each(&mut self, Sent { envelope, messages, .. }: Sent, address: Address, now: Now) -> Sending {
        let outcome = |message| match self.send(&envelope, address, smallvec![message], now) {
            Sending::Each(mut outcomes) => outcomes.pop().flatten(),
            Sending::Together | Sending::Accepted => None,
        };
        Sending::Each(messages.into_iter().map(outcome).collect())
    }

    /// A leader that refused the edits of a guess after its witness could not tell whether they take effect.
    fn has_room_for(&self, view: &ClusterView, message: &Message, now: UnixMillis) -> bool {
        let Message::Guess(guess) = message else { return true };
        let (Some(accept), local) = (&guess.accept, &self.leader.replicas.local) else { return true };
        if mutant::active("accept_own_guess_first") {
            let check = FenceCheck::Hash(fence(view, accept.vnode));
            let _ = local.acceptor().accept(check, accept, Intent::default(), now);
        }
        local.store.takes_edits(accept.vnode, accept.entries.iter())
    }

    /// Whether batches have come back. If none has, the next one wakes the task.
    pub(super) fn poll(&mut self, context: &Context<'_>) -> bool {
        self.batched.poll_landed(context).is_ready()
    }

    /// Adds the outcomes of the batches that have come back to `heard`. Messages stay together only if all are accepted.
    pub(super) fn collect(&mut self, heard: &mut Vec<(Sent, RoundResult)>) {
        while let Some(landed) = self.batched.try_next() {
            landed.take_each(|sent, answer| {
                if answer == Ok(Answer::Accepted) {
                    return heard.push((sent, Ok(RoundAnswer::Accepted)));
                }
                let Sent { envelope, owner, messages } = sent;
                for (place, message) in messages.into_iter().enumerate() {
                    let sent = Sent { envelope: envelope.clone(), owner, messages: smallvec![message] };
                    match answer.map(|answer| answer.to_round(place)).transpose() {
                        Some(outcome) => {
                            self.follow_up(&sent, &outcome);
                            heard.push((sent, outcome));
                        }
                        None => heard
                            .extend(self.send_apart(sent).map(|it| (it, Err(ReplicaError::Disconnected)))),
                    }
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

    fn answer_all_here(&self, view: &ClusterView, messages: &[Message], now: UnixMillis) -> Sending {
        let mut outcomes = Vec::new();
        for (place, message) in messages.iter().enumerate() {
            // The driver has prefetched for the first.
            if place % limits::PREFETCHED == 1 {
                let next = messages[place..].iter().take(limits::PREFETCHED);
                self.leader.replicas.local.acceptor().prefetch_rounds(next.map(|it| it.as_sent().head()));
            }
            let answer = self.answer_here(fence(view, message.vnode()), message, now);
            if answer != RoundAnswer::Accepted {
                outcomes.resize(messages.len(), Some(Ok(RoundAnswer::Accepted)));
                outcomes[place] = Some(Ok(answer));
            }
        }
        if outcomes.is_empty() { Sending::Accepted } else { Sending::Each(outcomes) }
    }

    fn answer_here(&self, fence: u64, message: &Message, now: UnixMillis) -> RoundAnswer {
        let (acceptor, check) = (self.leader.replicas.local.acceptor(), FenceCheck::Hash(fence));
        let answer = match message {
            Message::Guess(_) => Err(Refusal::NotOwner),
            Message::Prepare(prepare) => {
                acceptor.prepare(check, prepare, now, &mut Loads::default()).map(RoundAnswer::Promise)
            }
            Message::Accept(offer) => {
                acceptor.accept(check, &offer.whole, offer.intent, now).map(|()| RoundAnswer::Accepted)
            }
        };
        // This node's own round is invalid only if an entry is larger than its memory.
        answer.unwrap_or_else(|refusal| {
            RoundAnswer::Refused(if matches!(refusal, Refusal::Invalid(_)) { Refusal::Full } else { refusal })
        })
    }

    /// Sends one message apart. Returns one that cannot go that way.
    fn send_apart(&mut self, sent: Sent) -> Option<Sent> {
        let op = match &sent.messages[0] {
            Message::Guess(_) => return Some(sent),
            Message::Prepare(prepare) => ReplicaOp::Prepare(prepare.clone()),
            Message::Accept(offer) => ReplicaOp::Accept(offer.intent.mark(offer.sent())),
        };
        let (Envelope { view, deadline }, owner) = (sent.envelope.clone(), sent.owner);
        let (leader, vnode) = (self.leader.clone(), sent.messages[0].vnode());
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
    fn follow_up(&mut self, Sent { envelope, owner, messages }: &Sent, outcome: &RoundResult) {
        for message in messages {
            let Message::Accept(Offer { whole, .. }) = message else { return };
            match outcome {
                Ok(RoundAnswer::Refused(Refusal::LacksBase)) => {
                    self.leader.lane(whole.vnode).inbox.lock().queue.note_lagging(whole.vnode, *owner);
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
}

/// Whether a batch takes `message`. The messages of a shared round are all small.
fn is_small(message: &Message) -> bool {
    let bytes = match message {
        Message::Guess(_) => 0,
        Message::Prepare(prepare) => prepare.keys.iter().map(|(key, _)| key.as_bytes().len()).sum(),
        Message::Accept(offer) => accept_bytes(offer.sent()),
    };
    bytes <= limits::BULK_BYTES
}
