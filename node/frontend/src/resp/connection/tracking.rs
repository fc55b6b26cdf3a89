//! Notes what a client that keeps copies reads and writes.

use super::Connection;
use crate::{
    Command, Reply,
    resp::plan::{Commands, Plan, TranslateReply},
    tracking::{Mark, Mode, OwnWrites, Tracking},
};
use futures::FutureExt as _;
use shoal_commands::{program, transaction::Changes};
use shoal_node_base::limits;
use shoal_proto::types::{Key, UnixMillis};
use std::sync::Arc;

impl Connection<'_> {
    /// Whether other nodes have to track keys of `plan` before it starts.
    #[inline]
    pub(super) fn needs_owners(&self, plan: &Plan) -> bool {
        self.session.tracking.as_ref().is_some_and(|tracking| {
            self.frontend.remote.is_some()
                && !plan.terms.is_tracked_by_owners
                && copied(tracking, plan).any(|key| self.frontend.backend.hears_of(key).is_none())
        })
    }

    /// Asks them. A plain read then runs beside other commands. Any other plan comes back, and has to wait.
    pub(super) fn ask_owners(&mut self, mut plan: Plan, now: UnixMillis) -> Option<Plan> {
        let (Some(dispatcher), Some(remote), Some(tracking)) =
            (self.dispatcher, &self.frontend.remote, &self.session.tracking)
        else {
            return Some(plan);
        };
        self.pipeline.end_batches(dispatcher);
        let is_plain = matches!(plan.commands, Commands::One(Command::Get(_) | Command::Query(_)));
        if !(self.pipeline.is_empty() || (is_plain && self.admits(&plan))) {
            return Some(plan);
        }
        let tracked = remote.track(tracking.clone(), copied(tracking, &plan).cloned().collect()).boxed();
        plan.terms.is_tracked_by_owners = true;
        if !is_plain {
            self.pipeline.wait_until(tracked);
            return Some(plan);
        }
        self.track(&mut plan);
        self.pipeline.read_after(tracked, plan, now);
        None
    }

    /// Whether each command runs alone. The edits that tell their versions cannot be joined, which keeps the order elsewhere.
    #[inline]
    pub(super) fn runs_one_by_one(&self) -> bool {
        self.session.is_single_slot
            && self.session.tracking.as_ref().is_some_and(|it| it.own_writes().is_some())
    }

    /// Call it right before `plan` starts: of what changes from now on the client is told.
    pub(super) fn track(&self, plan: &mut Plan) {
        let (Some(tracking), backend) = (&self.session.tracking, &self.frontend.backend) else { return };
        for key in copied(tracking, plan).filter(|_| !plan.terms.is_tracked_by_owners) {
            self.frontend.tracker.reads(tracking, backend.hears_of(key), key.as_bytes());
            // Another core may have evicted the value just before it was tracked.
            if backend.hears_of(key).is_none() {
                self.frontend.tracker.reads(tracking, None, key.as_bytes());
            }
        }
        if matches!(tracking.mode, Mode::Prefixes(_)) {
            // It may have heard of a change from an owner, and would keep an older hot copy for ever.
            keys(plan).for_each(|key| backend.drop_copy(key));
        }
        if let Some(own) = tracking.own_writes() {
            note_versions(own, plan);
        } else if let (Some(remote), [Command::Set(..) | Command::Delete(_), ..]) =
            (&self.frontend.remote, plan.commands())
        {
            // The owners' report may come after the client's next look into its cache.
            let elsewhere = keys(plan).filter(|key| backend.hears_of(key).is_none());
            remote.invalidate(Some(&Vec::from_iter(elsewhere.map(Key::to_bytes))));
        }
    }
}

fn keys(plan: &Plan) -> impl Iterator<Item = &Key> {
    let plain = plan.commands().iter().filter(|_| plan.any_program().is_none()).filter_map(Command::key);
    plain.chain(plan.any_program().into_iter().flat_map(|it| &it.keys).map(|named| &named.key))
}

/// The keys of `plan` that the client may keep copies of.
fn copied<'a>(tracking: &'a Tracking, plan: &'a Plan) -> impl Iterator<Item = &'a Key> {
    let reads = plan
        .any_program()
        .map_or_else(|| plan.commands().iter().all(Command::is_read), |it| program::may_read(it));
    keys(plan).filter(move |key| reads && (plan.tracked || tracking.follows(key.as_bytes())))
}

/// Changes `plan` so that `own` learns which versions it makes.
fn note_versions(own: &OwnWrites, plan: &mut Plan) {
    (plan.terms.is_batchable, plan.terms.is_ordered) = (false, false);
    if plan.commands().iter().all(Command::is_read) {
        return keys(plan).for_each(|key| own.reads(key));
    }
    if !(1..limits::NEWS).contains(&keys(plan).count()) {
        return;
    }
    let mut changes = None;
    if let Commands::One(Command::Perform(edit, _)) = &mut plan.commands {
        let may_span_slots = edit.keys.len() > 1 && program::crosses_slots(edit);
        let asking = Changes::ask(edit).filter(|_| !may_span_slots && !program::is_read_only(edit));
        let Some((asking, asked)) = asking else { return };
        (*edit, changes) = (Arc::new(asking), Some(asked));
    }
    let (marks, translate) = (own.writes(keys(plan)), plan.terms.translate.clone());
    plan.terms.translate = TranslateReply::Capturing(Arc::new(move |mut reply, context| {
        marks.send_modify(|marks| match (&mut reply, changes) {
            (Reply::Performed(output), Some(changes)) => {
                for (name, revision, expiry) in changes.take(output) {
                    marks.insert(Mark::new(revision, expiry).of_edit(&name));
                }
            }
            (reply, _) => marks.extend(plain_mark(reply)),
        });
        translate.answer(reply, context)
    }));
}

fn plain_mark(reply: &Reply) -> Option<Mark> {
    let outcome = reply.outcome()?;
    let expiry = match reply {
        Reply::Stored(_) => Some(outcome.expires_at),
        Reply::Touched(touched) if touched.existed => Some(outcome.expires_at),
        Reply::Deleted(_) => None,
        _ => return None,
    };
    Some(Mark::new(outcome.revision.or(outcome.tag)?, expiry))
}
