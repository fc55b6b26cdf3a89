//! Changes the agreed record: proposes the next epoch until that, or one that makes the change needless, is chosen.
//!
//! A slow state directory delays only these changes, such as flushes and changes of members or settings.

use super::{
    RingLedger,
    election::{Elected, Electorate, Motion},
};
use crate::Peers;
use parking_lot::Mutex;
use rand::{Rng as _, rngs::StdRng};
use shoal_membership::Cluster;
use shoal_proto::types::{Ballot, RingRecord};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep, timeout},
};

/// The pause after an election that was lost or came to nothing, on average; doubled up to the longest.
const PAUSE: Duration = Duration::from_millis(10);
const PAUSE_LONGEST: Duration = Duration::from_millis(200);

/// A record was not changed, as far as this node knows.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EditError {
    /// There is no record to change.
    #[error("there is no ring record yet")]
    NoRecord,
    /// No majority agreed by the deadline.
    #[error("{votes} of {members} members agreed to a change of the ring record, {needed} are needed")]
    NoMajority {
        /// Members that agreed in the election that came furthest.
        votes: usize,
        /// How many must.
        needed: usize,
        /// How many there are.
        members: usize,
        /// Some may have accepted the change: the next election will find it then.
        maybe: bool,
    },
    /// What was chosen cannot be adopted here.
    #[error("the new ring record cannot be adopted: {0}")]
    NotAdopted(String),
}

/// Proposes changes of the record on behalf of this node, one at a time.
pub struct RingEditor {
    pub(super) electorate: Electorate,
    // Drawn from once per lost election.
    rng: Mutex<StdRng>,
    /// Whose turn it is: edits of one node would only outbid each other.
    turn: Semaphore,
}

impl RingEditor {
    /// An editor of the record that `ledger` keeps.
    #[must_use]
    pub fn new(ledger: Arc<RingLedger>, cluster: Arc<Cluster>, peers: Arc<Peers>, rng: StdRng) -> Self {
        let electorate = Electorate::new(ledger, cluster, peers);
        Self { electorate, rng: Mutex::new(rng), turn: Semaphore::new(1) }
    }

    /// Has `change` made of the record: `change` is given the newest one and returns its successor, or `None` where
    /// nothing is left to do. It is called again after every election that chose something else. Returns the record in
    /// which nothing is left to do, once this node has adopted it.
    ///
    /// # Errors
    /// When no majority of the members agrees by the deadline.
    pub async fn edit(
        &self,
        change: impl Fn(&RingRecord) -> Option<RingRecord>,
        deadline: Instant,
    ) -> Result<Arc<RingRecord>, EditError> {
        let left = deadline.saturating_duration_since(Instant::now());
        let turn = timeout(left, self.turn.acquire()).await;
        let (mut round, mut pause, mut maybe, mut most_votes) = (0, PAUSE, false, 0);
        loop {
            let record = self.electorate.ledger.record().ok_or(EditError::NoRecord)?;
            let Some(next) = change(&record) else { return Ok(record) };
            if turn.is_err() {
                return Err(no_majority(&record, 0, maybe));
            }
            round = self.electorate.ledger.highest_round().max(round) + 1;
            let ballot = Ballot { round, proposer: self.electorate.cluster.me().node_id };
            let motion = Motion { ballot, voters: RingLedger::voters(&record), record: next };
            let asked = RingLedger::voter_ids(&record);
            let votes = match self.electorate.elect(motion, &asked, Some(deadline)).await {
                Elected::Chosen(chosen) => {
                    let learnt = self.electorate.ledger.adopt(*chosen);
                    learnt.map_err(|error| EditError::NotAdopted(error.to_string()))?;
                    continue;
                }
                Elected::Outbid { higher, maybe: accepted } => {
                    round = higher.round;
                    maybe |= accepted;
                    0
                }
                Elected::Undecided { votes, maybe: accepted, refusal } => {
                    if let Some(why) = refusal {
                        tracing::warn!(why, "the ring record is not changed yet");
                    }
                    maybe |= accepted;
                    votes
                }
            };
            // The deadline may end the last election before even this node's vote is saved.
            most_votes = votes.max(most_votes);
            if Instant::now() + pause >= deadline {
                return Err(no_majority(&record, most_votes, maybe));
            }
            // Competing proposers must not keep outbidding each other in step.
            sleep(self.about(pause)).await;
            pause = (pause * 2).min(PAUSE_LONGEST);
        }
    }

    fn about(&self, pause: Duration) -> Duration {
        pause.mul_f64(0.5 + f64::from(self.rng.lock().next_u32()) / f64::from(u32::MAX))
    }
}

fn no_majority(record: &RingRecord, votes: usize, maybe: bool) -> EditError {
    let members = RingLedger::voters(record).len();
    EditError::NoMajority { votes, needed: members / 2 + 1, members, maybe }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join;
    use rand::SeedableRng as _;
    use shoal_membership::{StateError, StateFile, env::MemoryState};
    use shoal_node_base::testing::{cluster_of, node_id};
    use shoal_proto::types::{NodeState, Settings};

    /// The editor of a cluster of one.
    fn editor(file: Arc<dyn StateFile>) -> RingEditor {
        let cluster = Arc::new(cluster_of(1, 1, 8));
        let Electorate { ledger, peers, .. } = Electorate::alone(cluster.clone(), file, vec![]);
        ledger.learn((**cluster.view().record().unwrap()).clone()).unwrap();
        RingEditor::new(ledger, cluster, peers, StdRng::seed_from_u64(1))
    }

    /// Two saves take longer than a first election may.
    struct SlowDisk;

    impl StateFile for SlowDisk {
        fn load(&self) -> Result<Option<NodeState>, StateError> {
            Ok(None)
        }

        fn save(&self, _state: &NodeState) -> Result<(), StateError> {
            std::thread::sleep(Duration::from_millis(600));
            Ok(())
        }
    }

    #[tokio::test]
    async fn elections_take_as_long_as_a_slow_disk_needs() {
        let settings = Settings::new(77, 0, Vec::new()).unwrap();
        let change = |record: &RingRecord| {
            (*record.settings() != settings).then(|| record.with_settings(settings.clone()))
        };
        let edited = editor(Arc::new(SlowDisk)).edit(change, Instant::now() + Duration::from_secs(60)).await;
        assert_eq!(*edited.unwrap().settings(), settings);
    }

    /// The error of an edit that has time for one election, and meets a rival while its promise is saved.
    async fn outbid() -> Option<EditError> {
        let editor = editor(Arc::new(MemoryState::default()));
        let ledger = &editor.electorate.ledger;
        let (record, ballot) = (ledger.record().unwrap(), Ballot { round: 100, proposer: node_id(1) });
        let change =
            |record: &RingRecord| Some(record.with_settings(Settings::new(77, 0, Vec::new()).unwrap()));
        let rival = async { ledger.cast_prepare(record.epoch() + 1, ballot, &RingLedger::voters(&record)) };
        join(editor.edit(change, Instant::now() + PAUSE), rival).await.0.err()
    }

    #[tokio::test]
    async fn a_change_that_is_outbid_after_its_promises_may_still_take_effect() {
        let expected = Some(EditError::NoMajority { votes: 0, needed: 1, members: 1, maybe: true });
        // On a busy machine the time may be over before the promise is saved.
        let outbid = async { while outbid().await != expected {} };
        timeout(Duration::from_secs(60), outbid).await.unwrap();
    }
}
