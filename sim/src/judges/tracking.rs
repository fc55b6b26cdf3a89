//! A client that tracks its reads hears of the deletion of each value that it has read.

use super::Run;
use crate::{history::NEVER, invariants::Violation};

/// Its entry names the key, which is written once and deleted once. The numbers are those of connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    Cached(u64),
    Deleted,
    /// Without a key, the client has dropped its whole cache.
    Invalidated(u64),
}

pub(super) fn check(run: &Run) -> Vec<Violation> {
    let events = Vec::from_iter(events!(run, super::Event::Tracking(event) => *event));
    let stale = events.iter().enumerate().find_map(|(place, (read, event))| {
        let Event::Cached(connection) = *event else { return None };
        let (deletion, _) =
            events[place..].iter().find(|(it, event)| *event == Event::Deleted && it.key == read.key)?;
        let is_told = events.iter().any(|(it, event)| {
            *event == Event::Invalidated(connection)
                && it.to >= read.from
                && (it.key.is_none() || it.key == read.key)
        });
        (!is_told && !run.is_forfeited(read.key.as_deref(), read.from, NEVER)).then(|| {
            run.blame("invalidations", &format!("the client keeps its copy\n  {}", read.text), deletion, None)
        })
    });
    Vec::from_iter(stale)
}
