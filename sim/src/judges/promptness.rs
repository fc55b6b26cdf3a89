//! A minority of slow or silent owners costs the clients of the other nodes little, under the default settings.
//!
//! - **No timeouts:** a call that needs at most a quorum does not run out of time.
//! - **No key holds up another:** once the slow owner is known, an edit of a key that the others hold does not wait for it.

use super::{Event, Run, elements::Call, service::PROMPT};
use crate::{
    fault::FaultKind::{Isolate, Pause, SlowOwner},
    invariants::Violation,
    plan::{Episode, Trait},
    timeline::{Entry, Fate},
};
use shoal_proto::types::Consistency;
use std::collections::BTreeSet;

/// How nodes, the Rust client and the simulated Redis client say that the time is up.
const TIMEOUTS: [&str; 3] = ["answered within", "no answer within", "timed out"];

pub(super) fn check(run: &Run) -> Vec<Violation> {
    let (plan, outages) = (run.plan, run.outages());
    // These make prompt nodes slow, too.
    let is_promised = plan.has_trait(Trait::Defaults)
        && plan.options.weather.loss_percent == 0
        && ![Trait::ThinLinks, Trait::Flash, Trait::Regions].into_iter().any(|it| plan.has_trait(it));
    // An owner that has no room is not part of a quorum. The crowd's keys fit.
    let may_be_full = plan.options.evicts() && plan.spares(false) && plan.episodes != [Episode::Laggard];
    let has_prompt_quorum = |call: &Entry, via: usize| {
        let faults = Vec::from_iter(outages.iter().filter(|it| it.overlaps(call.from, call.to)));
        let out = BTreeSet::from_iter(faults.iter().flat_map(|it| &it.nodes));
        // The others have faults that are no incidents, or change the owners.
        let is_plain =
            |it| matches!(it, Episode::Laggard | Episode::Absence | Episode::Outage | Episode::SoleCopies);
        let mut episodes = events!(run, Event::Episode(it) => *it);
        faults.iter().all(|it| matches!(it.kind, SlowOwner | Pause | Isolate))
            && !out.contains(&via)
            && 2 * out.len() < plan.options.replicas
            && episodes.all(|(entry, it)| is_plain(it) || entry.to < call.from || call.to < entry.from)
    };
    let timeouts = run.history.iter().filter(|(call, _)| {
        is_promised
            && !may_be_full
            && call.fate != Fate::Done
            && TIMEOUTS.iter().any(|it| call.text.contains(it))
    });
    let timeout = timeouts
        .filter_map(|(call, event)| Some((call, coordinator(event, plan.options.replicas)?)))
        .find(|(call, via)| has_prompt_quorum(call, *via))
        .map(|(call, _)| run.blame("no timeouts", "a quorum of the owners is prompt", call, None));
    let held_up = events!(run, Event::Crowd { is_bystander: true, .. } => ())
        .find(|(call, ())| call.from.plus(PROMPT) < call.to)
        .map(|(call, ())| run.blame("no key holds up another", "prompt owners hold this key", call, None));
    timeout.into_iter().chain(held_up).collect()
}

/// The node of a call that needs at most a quorum of so many `owners`, unless its client has chosen one.
fn coordinator(event: &Event, owners: usize) -> Option<usize> {
    match event {
        // A listing waits for every owner that may be alone with a key.
        Event::Session(command) => (command.call != Call::List).then_some(command.via),
        Event::Crowd { via, .. } => Some(*via),
        // A flush is a change of the ring record.
        _ if event.flush().is_some() => None,
        _ => {
            event
                .outline()
                .filter(|it| it.level.required(owners) <= Consistency::Quorum.required(owners))?
                .via
        }
    }
}
