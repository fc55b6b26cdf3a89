//! What a healthy cluster promises: calls succeed, a connection sees its own edits, and wake-ups and messages arrive at once. A
//! popular key has outlived the death of a node.

use super::{
    Event::*,
    Run,
    elements::Answer,
    queues::Event::{Announced, Heard, Rung, Woken},
};
use crate::{invariants::Violation, timeline::Fate};
use shoal_proto::types::Output::{Array, Bulk, Integer};
use std::time::Duration;

/// A wake-up or a message takes less. The check for lost wake-ups comes once a second.
pub(crate) const PROMPT: Duration = Duration::from_millis(200);

pub(super) fn check(run: &Run) -> Vec<Violation> {
    let audit = events!(run, Audit => ()).map(|(entry, ())| entry.from).next();
    let broken = run.history.iter().enumerate().filter_map(|(place, (entry, event))| {
        let (is_kept, promise, what) = match (event, &run.history[place.saturating_sub(1)].1) {
            (Register(_) | Atomic(_) | Transfer(..) | Queue(_), _) if entry.fate != Fate::Done => {
                (entry.from < audit?, "service", "a call fails with all nodes back")
            }
            (OwnEdit(Some(Array(values))), OwnEdit(Some(Integer(count)))) => {
                let is_seen = values.last() == Some(&Bulk(count.to_string().into()));
                (is_seen, "own edits", "a read misses the increment before it")
            }
            (Popular(answer, true), _) => {
                (matches!(answer, Answer::Done(it) if !it.is_empty()), "popular keys stay", "a read misses")
            }
            (Queue(Rung), _) => {
                let (woken, ()) = events!(run, Queue(Woken) => ()).find(|(it, ())| entry.from <= it.to)?;
                (woken.to < entry.to.plus(PROMPT), "wake-ups", "a blocked client was woken late")
            }
            (Queue(Announced(nodes)), _) => {
                let heard = events!(run, Queue(Heard(..)) => ()).filter(|(it, ())| it.values == entry.values);
                let in_time = heard.filter(|(it, ())| it.to < entry.to.plus(PROMPT)).count();
                (in_time >= *nodes, "messages arrive", "a subscriber has missed a message")
            }
            _ => return None,
        };
        (!is_kept).then(|| run.blame(promise, what, entry, None))
    });
    broken.collect()
}
