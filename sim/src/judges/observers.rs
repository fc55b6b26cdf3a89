//! Reads, edits and listings agree on whether a key exists, even if only one owner still holds its value.
//!
//! - **Sole copies count:** without a fault, an edit or a listing finds the value that an owner holds.
//! - **Missing keys stay gone:** once a command has removed a key or taken it for missing, no read finds the old value. An owner
//!   that has just returned may still serve it.
//!
//! Both concern values that have reached all owners, because listings and changes of expiry read at ONE.

use super::{
    Run,
    elements::{Answer, Call, Command, leaves_evicted_key},
};
use crate::{invariants::Violation, plan::Episode, timeline::Entry};

pub(super) fn check(run: &Run) -> Vec<Violation> {
    let (plan, is_flushed) = (run.plan, run.flushes());
    let may_have_many_owners = plan.options.replicas > 3 || plan.episodes.contains(&Episode::ChangeOfCopies);
    // The exceptions that the manual makes for a miss.
    let removes_nothing = |it: &Command| {
        let is_given_up = it.asks_former_owners && !it.is_calm && !it.is_single_slot;
        let may_lack_two = it.call == Call::List && may_have_many_owners && !it.is_calm;
        is_given_up || may_lack_two || !plan.shape.regions.is_empty()
    };
    let check_key = |calls: Vec<(&Entry, &Command, bool)>| {
        let (mut was_everywhere, mut gone_since) = (false, None::<&Entry>);
        for (entry, command, is_lost) in calls {
            if is_lost {
                (was_everywhere, gone_since) = (false, None);
            }
            let Command { call, answer, is_calm, .. } = command;
            let has_missed = match (call, answer) {
                (_, Answer::Refused) | (Call::Read | Call::List, Answer::InDoubt) => continue,
                // It may change the key at any later time.
                (_, Answer::InDoubt) => return None,
                (Call::Read, Answer::Done(elements)) => elements.is_empty(),
                (Call::Increment, Answer::Done(count)) => count == &[1],
                (Call::Remove(_) | Call::Delete, _) => false,
                _ => *answer == Answer::Missing,
            };
            if has_missed
                && *call != Call::Read
                && was_everywhere
                && command.was_held
                && *is_calm
                && !is_flushed(entry.from, entry.to)
            {
                return Some(run.blame("sole copies count", "an owner holds the key", entry, None));
            }
            match call {
                Call::Read if has_missed => {}
                Call::List | Call::Touch if has_missed => {
                    gone_since = gone_since.or((was_everywhere && !removes_nothing(command)).then_some(entry))
                }
                Call::Read | Call::List | Call::Touch => {
                    if let Some(since) = gone_since.take().filter(|_| *is_calm) {
                        let what = format!("the key is back\n  {}", since.text);
                        return Some(run.blame("missing keys stay gone", &what, entry, None));
                    }
                    was_everywhere &= *call != Call::Touch || command.is_everywhere;
                }
                Call::Delete if leaves_evicted_key(run, entry, command) => {}
                Call::Delete => {
                    gone_since = gone_since.or(std::mem::take(&mut was_everywhere).then_some(entry))
                }
                _ => (was_everywhere, gone_since) = (command.is_everywhere, None),
            }
        }
        None
    };
    run.commands().filter_map(check_key).collect()
}
