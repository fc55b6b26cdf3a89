//! What a client hears without asking: messages, notices, and changes of the keys that it tracks.

use super::Connection;
use crate::resp::{
    command::{Prepared, is_strict},
    transaction::Phase,
    wire::writer::{Protocol, Writer},
};
use shoal_node_base::{limits, metrics::Ending};

impl Connection<'_> {
    /// Tells the client what it has not asked for, once all it has asked for is answered: what it was told to forget it must
    /// have got before.
    pub(super) fn tell_news(&mut self) {
        self.mail = (0, 0);
        if self.notice.is_some() && self.is_between_replies() {
            let notice = self.notice.take().filter(|_| self.session.notifications.is_some());
            Writer::new(&mut self.outbox.output, Protocol::Resp3).encoded(&notice.unwrap_or_default());
        }
        let session = &self.session;
        let Some(news) = &session.news else { return };
        // After a change of credentials, the next turn judges the client first.
        let identity = session.identity.as_ref().filter(|it| self.frontend.gate.auth.is_current(it));
        if let Some(identity) = identity.filter(|_| self.is_between_replies()) {
            let before = self.outbox.output.value_bytes();
            let mut writer = Writer::new(&mut self.outbox.output, session.protocol);
            news.write(&mut writer, |key| identity.may_read(key));
            if session.protocol == Protocol::Resp3 || session.only_listens() {
                let mut messages = news.take_messages(limits::RESP_CHUNK_BYTES).visible_to(Some(identity));
                if let Some(bus) = self.frontend.bus.as_ref().filter(|_| is_strict(self.frontend, session)) {
                    messages.retain(|message| !bus.is_event_of_other_node(message));
                }
                messages.write(&mut writer);
            } else {
                news.take_messages(usize::MAX);
            }
            self.outbox.payloads += self.outbox.output.value_bytes() - before;
        }
        match news.message_bytes() {
            Some(bytes) => self.mail = bytes,
            None => self.present.end(Ending::OutputLimit),
        }
    }

    /// Whether all that the client has asked for is answered, or blocks, and there is room for a push.
    pub(super) fn is_between_replies(&self) -> bool {
        (self.pipeline.is_empty() || self.frontend.waiters.is_blocked(self.session.id))
            && !self.outbox.has_kept()
            && !matches!(&self.waiting, Some(Prepared::Plan(plan)) if plan.terms.is_tracked_by_owners)
            && !matches!(self.session.transaction, Phase::Asking | Phase::Running)
            && self.outbox.output.len() < limits::RESP_CHUNK_BYTES
    }
}
