//! Pure: what the readings of all clocks say about one's own.

use std::time::Duration;

/// What one member's clock read, against the monotonic clock of who asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sample {
    /// The member's place in the ring record.
    pub member: u16,
    /// How far ahead of the asker's monotonic clock it was, in microseconds.
    pub ahead_us: i64,
    /// It was the cluster's time; otherwise it was a wall clock.
    pub trusted: bool,
}

/// Where a node stands after a round of questions.
#[derive(Debug, Clone, Copy)]
pub struct Standing<'a> {
    /// The node's place in the ring record; `None` for a gateway, which takes the members' time and gives none.
    pub me: Option<u16>,
    /// How many other members were asked.
    pub asked: usize,
    /// What they answered, one sample each.
    pub samples: &'a [Sample],
    /// How far the node's wall clock is ahead of its monotonic clock.
    pub wall_ahead_us: i64,
    /// How far its cluster time is; `None` as long as it has none.
    pub own_ahead_us: Option<i64>,
    /// For how long it has asked in vain.
    pub waited: Duration,
    /// How long it asks before it goes on with whoever answers; `None` for ever.
    pub patience: Option<Duration>,
}

/// What a node does about its clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Judgement {
    /// Nothing: too few answered.
    Keep,
    /// It begins with the cluster's time, so far ahead of its monotonic clock.
    Adopt(i64),
    /// There is no cluster's time yet, and it is up to this node to begin one.
    Found(i64),
    /// It is behind by so little that it makes up for it in passing; negative is ahead.
    Slew(i64),
    /// It is so far off that it begins anew.
    Step(i64),
}

/// Further from the others a clock is not theirs any more.
pub const DISAGREEMENT: Duration = Duration::from_millis(500);
/// How long all members are waited for before a majority will do.
const ALL: Duration = Duration::from_secs(2);
/// How long the first of them is waited for to begin, before another one does.
const FIRST: Duration = Duration::from_secs(4);

/// Judges a node's clock by what the others said.
///
/// The median of the members' cluster times is the truth, so a minority that lies moves nobody. A node that knows no time
/// yet takes that of whoever does. Where nobody does, after all have started at once, the first member that has heard a
/// majority begins with the median of their wall clocks.
///
/// If the times are split evenly, the later one wins: a clock may stand still while its virtual machine is paused, but hardly leaps ahead.
#[must_use]
pub fn judge(standing: &Standing<'_>) -> Judgement {
    let Standing { me, asked, samples, own_ahead_us, .. } = *standing;
    let mine = me.and(own_ahead_us);
    let trusted = samples.iter().filter(|sample| sample.trusted).map(|sample| sample.ahead_us);
    let times: Vec<i64> = trusted.chain(mine).collect();
    let Some(own) = own_ahead_us else {
        return median(times, i64::max).map_or_else(|| found(standing), Judgement::Adopt);
    };
    if times.len() < majority(asked + usize::from(me.is_some())) {
        return Judgement::Keep;
    }
    let Some(median) = median(times, i64::max) else { return Judgement::Keep };
    let error = median.saturating_sub(own);
    if u128::from(error.unsigned_abs()) > DISAGREEMENT.as_micros() {
        Judgement::Step(median)
    } else {
        Judgement::Slew(error)
    }
}

/// Nobody who answered knows the time.
fn found(standing: &Standing<'_>) -> Judgement {
    let Standing { me, asked, samples, wall_ahead_us, waited, patience, .. } = *standing;
    let Some(me) = me else { return Judgement::Keep };
    let walls = samples.iter().map(|sample| sample.ahead_us).chain([wall_ahead_us]).collect::<Vec<_>>();
    let enough = walls.len() == asked + 1
        || (walls.len() >= majority(asked + 1) && waited >= ALL)
        || patience.is_some_and(|patience| waited >= patience);
    let is_first = samples.iter().all(|sample| sample.member > me);
    match median(walls, i64::min) {
        Some(median) if enough && (is_first || waited >= FIRST) => Judgement::Found(median),
        _ => Judgement::Keep,
    }
}

fn majority(of: usize) -> usize {
    of / 2 + 1
}

/// The value in the middle. Of an even number the middle of two, or time would be lost with every round that chooses the
/// lower; where those two disagree, `choose` picks one, so that each of two clocks comes to the same.
fn median(mut values: Vec<i64>, choose: fn(i64, i64) -> i64) -> Option<i64> {
    values.sort_unstable();
    let (lower, upper) = (values.get(values.len().checked_sub(1)? / 2)?, values.get(values.len() / 2)?);
    let apart = upper.abs_diff(*lower);
    if u128::from(apart) > DISAGREEMENT.as_micros() {
        return Some(choose(*lower, *upper));
    }
    lower.checked_add_unsigned(apart / 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const HOUR_US: i64 = 3_600_000_000;

    fn samples(ahead: &[i64], trusted: bool) -> Vec<Sample> {
        let numbered = (1..).zip(ahead);
        numbered.map(|(member, ahead_us)| Sample { member, ahead_us: *ahead_us, trusted }).collect()
    }

    fn member_0(samples: &[Sample]) -> Standing<'_> {
        Standing {
            me: Some(0),
            asked: samples.len(),
            samples,
            wall_ahead_us: 7,
            own_ahead_us: None,
            waited: Duration::ZERO,
            patience: None,
        }
    }

    proptest! {
        #[test]
        fn a_minority_of_liars_moves_nobody_out_of_the_range_of_the_honest(
            honest in proptest::collection::vec(-500_000i64..500_000, 1..6), lies: Vec<i64>
        ) {
            // The node itself is honest, too: its own is the first.
            let liars = lies.into_iter().take((honest.len() - 1).min(5));
            let others: Vec<i64> = honest[1..].iter().copied().chain(liars).collect();
            let samples = samples(&others, true);
            let (least, most) = (honest.iter().min().unwrap(), honest.iter().max().unwrap());
            let own = honest[0];
            let settled = match judge(&Standing { own_ahead_us: Some(own), ..member_0(&samples) }) {
                Judgement::Slew(error) => own + error,
                Judgement::Step(ahead) => ahead,
                other => panic!("{other:?}"),
            };
            prop_assert!((least..=most).contains(&&settled), "{settled} of {honest:?}");
        }

        #[test]
        fn once_there_is_a_time_no_wall_clock_counts(
            times in proptest::collection::vec(any::<i32>(), 1..6), wall: i64, other_wall: i64, own: Option<i32>
        ) {
            let times: Vec<i64> = times.into_iter().map(i64::from).collect();
            let samples = samples(&times, true);
            let at = |wall_ahead_us| {
                judge(&Standing { wall_ahead_us, own_ahead_us: own.map(i64::from), ..member_0(&samples) })
            };
            prop_assert_eq!(at(wall), at(other_wall));
        }
    }

    #[test]
    fn a_node_alone_and_the_first_of_a_new_cluster_begin_at_once() {
        assert_eq!(judge(&member_0(&[])), Judgement::Found(7));
        let walls = samples(&[HOUR_US, 5], false);
        assert_eq!(judge(&member_0(&walls)), Judgement::Found(7));
        let second = Standing { me: Some(2), ..member_0(&walls) };
        assert_eq!(judge(&second), Judgement::Keep);
        assert_eq!(judge(&Standing { waited: FIRST, ..second }), Judgement::Found(7));
    }

    #[test]
    fn all_members_are_waited_for_before_a_majority_and_a_majority_before_patience_ends() {
        let walls = samples(&[5], false);
        let one_of_two = Standing { asked: 2, ..member_0(&walls) };
        assert_eq!(judge(&one_of_two), Judgement::Keep);
        assert_eq!(judge(&Standing { waited: ALL, ..one_of_two }), Judgement::Found(6));
        let alone = Standing { asked: 2, waited: Duration::from_secs(60), ..member_0(&[]) };
        assert_eq!(judge(&alone), Judgement::Keep);
        let patience = Some(Duration::from_secs(60));
        assert_eq!(judge(&Standing { patience, ..alone }), Judgement::Found(7));
    }

    #[test]
    fn who_knows_no_time_takes_that_of_whoever_does() {
        let mut answers = samples(&[HOUR_US, 40, 90], false);
        answers[1].trusted = true;
        assert_eq!(judge(&member_0(&answers)), Judgement::Adopt(40));
        answers[2].trusted = true;
        assert_eq!(judge(&Standing { me: None, ..member_0(&answers) }), Judgement::Adopt(65));
        let gateway = Standing { me: None, waited: Duration::from_secs(600), ..member_0(&[]) };
        assert_eq!(judge(&gateway), Judgement::Keep);
    }

    #[test]
    fn a_small_error_is_slewed_a_large_one_is_a_step_and_a_minority_says_nothing() {
        let at = |own, answers: &[i64], asked| {
            let samples = samples(answers, true);
            judge(&Standing { own_ahead_us: Some(own), asked, ..member_0(&samples) })
        };
        assert_eq!(at(0, &[300, 200], 2), Judgement::Slew(200));
        assert_eq!(at(900, &[300, 200], 2), Judgement::Slew(-600));
        assert_eq!(at(0, &[HOUR_US, HOUR_US + 1], 2), Judgement::Step(HOUR_US));
        assert_eq!(at(0, &[HOUR_US], 4), Judgement::Keep);
        assert_eq!(at(0, &[300], 1), Judgement::Slew(150));
        assert_eq!(at(300, &[0], 1), Judgement::Slew(-150));
        // Of two that disagree, the one that has stood still follows the other.
        assert_eq!(at(0, &[HOUR_US], 1), Judgement::Step(HOUR_US));
        assert_eq!(at(HOUR_US, &[0], 1), Judgement::Slew(0));
    }
}
