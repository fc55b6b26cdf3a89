//! Pure: which first member stands for the first election next, and how long the others leave it to that one.
//!
//! Every ballot cancels the election before it, so candidates that do not wait for each other may never found the cluster. Each new ballot
//! therefore makes all wait again, for longer the more have failed and the more voters there are. The round of the ballot says who comes
//! first then, so a candidate that cannot win keeps out no other.

use super::founding::CANDIDATE_SPACING;
use shoal_node_base::limits;
use std::time::Duration;

/// The time for an election grows over so many rounds.
const GROWING_ROUNDS: u64 = 3;

/// The line of candidates, as one of them knows it.
#[derive(Debug, Default)]
pub(super) struct Candidates {
    /// That of the highest ballot.
    round: u64,
    /// When the wait began.
    since: Duration,
}

impl Candidates {
    /// Takes note of a ballot.
    pub(super) fn hear(&mut self, round: u64, now: Duration) {
        if round > self.round {
            *self = Self { round, since: now };
        }
    }

    /// Begins the wait anew.
    pub(super) fn postpone(&mut self, now: Duration) {
        self.since = now;
    }

    /// Whether it is time for the candidate with this `rank` among so many.
    pub(super) fn is_turn(&self, rank: usize, of: usize, now: Duration) -> bool {
        let first = (self.round % of as u64) as usize;
        let before = (rank + of - first) % of + usize::from(self.round > 0);
        now.saturating_sub(self.since) >= self.election_time(of) * before as u32
    }

    /// Returns the round of this node's ballot.
    pub(super) fn stand(&mut self) -> u64 {
        self.round += 1;
        self.round
    }

    /// How long the present election among so many `voters` is left alone.
    pub(super) fn election_time(&self, voters: usize) -> Duration {
        CANDIDATE_SPACING
            * voters.div_ceil(limits::FEW_PEERS) as u32
            * self.round.clamp(1, GROWING_ROUNDS) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(100);

    /// The ranks of those who stand until one has won. An election `takes` so long, and only one who `can_win` does.
    fn ballots(voters: usize, takes: Duration, can_win: impl Fn(usize) -> bool) -> Vec<usize> {
        let mut nodes = Vec::from_iter((0..voters).map(|_| Candidates::default()));
        let (mut ballots, mut began) = (Vec::new(), Duration::ZERO);
        for now in (0..600).map(|step| STEP * step) {
            if ballots.last().is_some_and(|last| can_win(*last)) && now - began >= takes {
                return ballots;
            }
            if let Some(rank) = (0..voters).find(|rank| nodes[*rank].is_turn(*rank, voters, now)) {
                let round = nodes[rank].stand();
                nodes[rank].postpone(now);
                nodes.iter_mut().for_each(|node| node.hear(round, now));
                ballots.push(rank);
                began = now;
            }
        }
        panic!("no founding within a minute: {ballots:?}");
    }

    #[test]
    fn slow_elections_are_given_more_time_until_one_ends() {
        assert_eq!(ballots(3, STEP, |_| true), [0]);
        assert_eq!(ballots(3, 8 * STEP, |_| true), [0, 1, 2]);
        assert_eq!(ballots(99, 20 * STEP, |_| true), [0]);
        assert_eq!(ballots(99, 70 * STEP, |_| true), [0, 1, 2]);
    }

    #[test]
    fn candidates_that_cannot_win_keep_out_no_other() {
        assert_eq!(ballots(5, STEP, |rank| rank == 4), [0, 1, 2, 3, 4]);
    }
}
