//! Follows changes of credentials. A connection ends if it has lost its user, or waits for something that the user may no longer have.

use super::Connection;
use crate::{
    Command,
    resp::{command::Prepared, plan::Plan, push::subscriptions::Kind},
    tracking::Inbox as _,
};
use shoal_commands::table;
use shoal_node_base::{
    auth::{Identity, Permissions},
    metrics::Ending,
};

/// What is under way in a pipeline, as far as a change of credentials has to know.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum UnderWay {
    /// Nothing that outlasts the request timeout.
    #[default]
    Requests,
    /// A blocking command, or a wait for another client's load.
    Wait,
    /// The client's own change of users. It gets the answer, even if it has locked itself out.
    ChangeOfUsers,
}

impl Connection<'_> {
    /// Brings the client's identity up to date. Every turn begins with it, and every change of credentials causes a turn.
    #[inline]
    pub(super) fn follow_credentials(&mut self) {
        if self.session.identity.as_ref().is_none_or(|it| !self.frontend.gate.auth.is_current(it)) {
            self.renew_identity();
        }
        if self.under_way != UnderWay::Requests && self.pipeline.is_empty() {
            self.under_way = UnderWay::Requests;
        }
    }

    #[cold]
    fn renew_identity(&mut self) {
        let before = self.session.identity.take();
        self.session.identity = self.frontend.gate.renewed(before.clone());
        let Some(before) = before else { return };
        match &self.session.identity {
            Some(now) if !now.may_have_less_than(&before) => {}
            Some(now) if !self.waits_for_long() && self.may_listen(now) => {
                // It will hear no more of some keys, so it must not keep their values.
                let keys = |identity: &Identity| identity.restrictions().map(Permissions::key_rules);
                if let Some(news) = &self.session.news
                    && self.session.tracking.is_some()
                    && keys(now) != keys(&before)
                {
                    news.all_changed();
                }
            }
            _ if self.under_way != UnderWay::ChangeOfUsers => {
                self.drop_unstarted();
                self.present.end(Ending::Killed);
            }
            _ if self.session.news.is_some() => {
                self.session.closing = true;
                self.stopping.get_or_insert(Ending::Killed);
            }
            _ => {}
        }
    }

    /// Whether a command that was permitted earlier may still run or be answered much later.
    fn waits_for_long(&self) -> bool {
        self.under_way == UnderWay::Wait
            || self.waiting.as_ref().is_some_and(|waiting| match waiting {
                Prepared::Blocking(_) => true,
                Prepared::Plan(plan) => self.paused || waits_for_load(plan),
                _ => self.paused,
            })
    }

    /// Whether `identity` could ask for all that the client is told without asking.
    fn may_listen(&self, identity: &Identity) -> bool {
        let subscribes = |kind, command, has: fn(&Permissions, &[u8]) -> bool| {
            self.frontend.subscriptions.of_client(self.session.id, kind).iter().all(|name| {
                identity.may_run(table::row(command))
                    && identity.restrictions().is_none_or(|it| has(it, name))
            })
        };
        (!self.session.monitors || identity.may_run(table::row("MONITOR")))
            && (self.session.tracking.is_none() || identity.may_run(table::row("CLIENT").select(b"TRACKING")))
            && subscribes(Kind::Channel, "SUBSCRIBE", Permissions::has_channel)
            && subscribes(Kind::ShardChannel, "SSUBSCRIBE", Permissions::has_channel)
            && subscribes(Kind::Pattern, "PSUBSCRIBE", Permissions::has_channel_pattern)
    }
}

#[inline]
pub(super) fn waits_for_load(plan: &Plan) -> bool {
    plan.commands().first().is_some_and(Command::waits_for_load)
}
