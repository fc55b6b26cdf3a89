//! Many keys in one request.

mod read;
mod write;

pub(super) use read::{Found, found, keys};
pub(super) use write::{Results, deletes, stores, written};

use crate::{Backend as _, Command, Dispatcher, Reply, Translated, execute_all};
use shoal_node_base::limits;
use shoal_node_coordinator::{CoordinatorError, Outcome, RequestOptions};
use shoal_proto::types::Key;

/// A command and the key it is about.
pub(super) type Keyed = (Key, Command);
type Answers = Vec<(Key, Result<Reply, CoordinatorError>)>;

/// Runs commands on keys that are not the same.
pub(super) async fn run(dispatcher: &Dispatcher, commands: Vec<(Key, Command, RequestOptions)>) -> Answers {
    let (keys, commands): (Vec<Key>, Vec<Translated>) =
        commands.into_iter().map(|(key, command, options)| (key, Ok((command, options)))).unzip();
    let answers = execute_all(dispatcher, commands, limits::BATCH_VALUE_BYTES, &mut dispatcher.tally()).await;
    keys.into_iter().zip(answers).collect()
}

/// What many answers were worth together, if there were any.
#[derive(Default)]
struct Least(Option<Outcome>);

impl Least {
    fn add(&mut self, outcome: Outcome) {
        self.0 = Some(self.0.map_or(outcome, |least| of_both(least, outcome)));
    }
}

/// What two answers were worth together: the least of each.
fn of_both(a: Outcome, b: Outcome) -> Outcome {
    Outcome {
        tag: None,
        revision: None,
        expires_at: None,
        ttl: None,
        reached: a.reached.min(b.reached),
        asked: a.asked.min(b.asked),
        answered: a.answered.min(b.answered),
        superseded_by: a.superseded_by.or(b.superseded_by),
        repaired: a.repaired || b.repaired,
        hinted: a.hinted || b.hinted,
        degraded: a.degraded || b.degraded,
        unknown: a.unknown || b.unknown,
        session_unknown: a.session_unknown || b.session_unknown,
    }
}
