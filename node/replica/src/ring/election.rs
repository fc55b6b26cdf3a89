//! One attempt to have a record chosen: asks the voters, and counts what they say.
//!
//! The nodes behind the seeds, the *first members*, elect the first record by single-decree Paxos: `RingPrepare`, `RingAccept`,
//! then `RingLearn` announces the result. A voter writes its vote to disk before it answers, and refuses a proposer with another
//! list of voters. A node listens for 0.3 s before it proposes the first record, and members greet a silent seed every 0.1 s. An
//! election may take twice as long as the last one, from 1 to 8 s.
//!
//! Any node may propose the successor of its record. The voters are the members that reads ask by the record before. A voter
//! votes only on the epoch after its own. A proposer that loses adopts the chosen record and checks whether its change is still
//! needed.
//!
//! A node acts on a newer record at once, and acknowledges `RingLearn` when the record is on disk. Gossip carries only its epoch,
//! phase and digest.

use super::RingLedger;
use crate::{Done, Peers, ReplicaRequest};
use parking_lot::Mutex;
use shoal_membership::{
    Cluster,
    hooks::sometimes,
    ring::ballot::{Proposer, Step},
};
use shoal_node_base::mutant;
use shoal_proto::types::{Ballot, NodeId, ReplicaAnswer, ReplicaOp, RingRecord};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};

/// An election may take twice as long as the last one took, within these bounds. Each phase waits for the voters' disks.
const SHORTEST: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_secs(8);

/// What it takes to ask other nodes, and oneself, about ring records.
pub(super) struct Electorate {
    pub(super) ledger: Arc<RingLedger>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) peers: Arc<Peers>,
    /// That of the next election.
    timeout: Mutex<Duration>,
}

/// What is put to the vote.
pub(super) struct Motion {
    pub(super) ballot: Ballot,
    pub(super) record: RingRecord,
    /// Who votes, sorted, as every voter must know them.
    pub(super) voters: Vec<String>,
}

/// How an election ended.
#[derive(Debug)]
pub(super) enum Elected {
    /// This record is the truth of its epoch, or of a later one; not necessarily the one that was proposed.
    Chosen(Box<RingRecord>),
    /// Another proposer has a higher ballot.
    Outbid {
        /// That ballot.
        higher: Ballot,
        /// Some may have accepted the record before: the other proposer may find and choose it.
        maybe: bool,
    },
    /// Too few voters agreed in time.
    Undecided {
        /// Voters that agreed in the phase that was reached.
        votes: usize,
        /// Some may have accepted the record: a later election may find and choose it.
        maybe: bool,
        /// Why a voter would not vote.
        refusal: Option<String>,
    },
}

impl Electorate {
    pub(super) fn new(ledger: Arc<RingLedger>, cluster: Arc<Cluster>, peers: Arc<Peers>) -> Self {
        Self { ledger, cluster, peers, timeout: Mutex::new(SHORTEST) }
    }

    /// Lets the next election take at least `time`, within the bounds.
    pub(super) fn allow(&self, time: Duration) {
        let mut timeout = self.timeout.lock();
        *timeout = time.clamp(*timeout, LONGEST);
    }

    /// Puts `motion` to those of the voters that can be asked, the nodes `asked`. It ends by the `deadline` if there is one.
    pub(super) async fn elect(&self, motion: Motion, asked: &[NodeId], deadline: Option<Instant>) -> Elected {
        let began = Instant::now();
        let until = began + *self.timeout.lock();
        let elected = self.count_votes(motion, asked, deadline.map_or(until, |it| it.min(until))).await;
        *self.timeout.lock() = (2 * began.elapsed()).clamp(SHORTEST, LONGEST);
        elected
    }

    async fn count_votes(&self, motion: Motion, asked: &[NodeId], deadline: Instant) -> Elected {
        let Motion { ballot, record, voters } = motion;
        let epoch = record.epoch();
        // The deliberate bug has whoever proposes a record choose it alone, so that there may be two for one epoch.
        let voting = if mutant::active("choose_alone") { 1 } else { voters.len() };
        let mut proposer = Proposer::new(ballot.clone(), voting, record);
        let prepare = || ReplicaOp::RingPrepare { epoch, ballot: ballot.clone(), voters: voters.clone() };
        let mut answers = self.ask_all(asked, prepare, deadline);
        let (mut accepting, mut votes, mut refusal) = (false, 0, None);
        while let Some((from, answer)) = answers.recv().await {
            let ReplicaAnswer::RingVote(vote) = answer else { continue };
            votes += usize::from(matches!(vote, shoal_proto::types::RingVote::Granted { .. }));
            match proposer.vote(from.clone(), accepting, vote) {
                Step::Wait => {}
                Step::Accept(record) => {
                    // Promises that still come in are of no use; from here on only acceptances are counted.
                    (accepting, votes) = (true, 0);
                    let accept = || ReplicaOp::RingAccept {
                        ballot: ballot.clone(),
                        record: Box::new(record.clone()),
                        voters: voters.clone(),
                    };
                    answers = self.ask_all(asked, accept, deadline);
                }
                Step::Chosen(record) => return Elected::Chosen(Box::new(record)),
                Step::Outbid(higher) => {
                    sometimes("ballot lost");
                    return Elected::Outbid { higher, maybe: accepting };
                }
                Step::Refused(why) => {
                    self.bring_up(&from, deadline);
                    refusal = Some(format!("{from} does not vote: {why}"));
                }
            }
        }
        Elected::Undecided { votes, maybe: accepting, refusal }
    }

    /// Asks a node, possibly this one; a failure to answer is silent.
    fn ask(
        &self,
        node: &NodeId,
        op: ReplicaOp,
        deadline: Instant,
        answers: mpsc::Sender<(NodeId, ReplicaAnswer)>,
    ) {
        let from = node.clone();
        if *node == self.cluster.me().node_id {
            let vote = match op {
                ReplicaOp::RingPrepare { epoch, ballot, voters } => {
                    self.ledger.cast_prepare(epoch, ballot, &voters)
                }
                ReplicaOp::RingAccept { ballot, record, voters } => {
                    self.ledger.cast_accept(ballot, *record, &voters)
                }
                _ => return,
            };
            let ledger = self.ledger.clone();
            return drop(tokio::spawn(async move {
                // A stalled disk must not keep the election open.
                let left = deadline.saturating_duration_since(Instant::now());
                if let Ok(Ok(())) = timeout(left, ledger.saved()).await {
                    // The channel has room for everyone who is asked.
                    let _ = answers.try_send((from, ReplicaAnswer::RingVote(vote)));
                }
            }));
        }
        let done = Done::new(move |outcome| {
            if let Ok(answer) = outcome {
                let _ = answers.try_send((from, answer));
            }
        });
        self.peers.submit(node, ReplicaRequest { stamp: None, op, deadline, done });
    }

    /// Asks everyone; the channel closes once all have answered or cannot any more.
    fn ask_all(
        &self,
        asked: &[NodeId],
        op: impl Fn() -> ReplicaOp,
        deadline: Instant,
    ) -> mpsc::Receiver<(NodeId, ReplicaAnswer)> {
        let (answers, heard) = mpsc::channel(asked.len().max(1));
        for node in asked {
            self.ask(node, op(), deadline, answers.clone());
        }
        heard
    }

    /// A voter that will not vote may lack the record that the proposed one follows.
    fn bring_up(&self, node: &NodeId, deadline: Instant) {
        if let Some(record) = self.ledger.record() {
            let op = ReplicaOp::RingLearn(Box::new((*record).clone()));
            let done = Done::new(|_| ());
            self.peers.submit(node, ReplicaRequest { stamp: None, op, deadline, done });
        }
    }
}

#[cfg(test)]
impl Electorate {
    /// That of a node without links, which has 8 vnodes.
    pub(super) fn alone(
        cluster: Arc<Cluster>,
        file: Arc<dyn shoal_membership::StateFile>,
        seeds: Vec<String>,
    ) -> Self {
        use crate::{PeersConfig, VnodeStates, handshake::Identity};
        use shoal_membership::{Env, Secrets, Seed, env::ManualClock};
        let node_id = cluster.me().node_id;
        let (state, trust) =
            (shoal_proto::types::NodeState::new(node_id.clone(), 1), Arc::new(VnodeStates::new(8)));
        let ledger =
            RingLedger::new(state, file.clone(), cluster.clone(), Arc::default(), seeds, 8, trust).unwrap();
        let identity =
            Identity { cluster: "c".into(), secrets: Secrets::new(["secret"]), node_id, generation: 1 };
        let env = Env { clock: Arc::new(ManualClock::default()), seed: Seed(1), state: file, snapshot: None };
        let peers = Peers::new(PeersConfig { identity, tls: None }, cluster.clone(), env, Default::default());
        Self::new(Arc::new(ledger), cluster, Arc::new(peers))
    }
}
