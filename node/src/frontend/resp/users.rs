//! Changes the cluster's users, and closes the connections that a change affects.

use super::{RespFrontend, plan::answer::Answer, push::subscriptions::Kind, session::Session};
use crate::{
    coordinator::{CoordinatorError, RequestOptions},
    operations::{ConfigChange, ConfigEditor},
};
use shoal_commands::table;
use shoal_proto::types::Output;

impl RespFrontend {
    /// The same frontend, whose clients may change users.
    pub(crate) fn with_config_editor(self, editor: ConfigEditor) -> Self {
        Self { config_editor: Some(editor), ..self }
    }

    /// Answers `ACL SETUSER` and `ACL DELUSER`.
    pub(super) async fn change_users(&self, change: ConfigChange) -> Answer {
        let Some(editor) = &self.config_editor else { return Answer::Error(CoordinatorError::NotReady) };
        let output = match &change {
            ConfigChange::DeleteUsers { names, .. } => Output::Integer(
                self.gate.auth.user_names().iter().filter(|name| names.contains(name)).count() as i64,
            ),
            _ => Output::ok(),
        };
        editor
            .change(&change, &RequestOptions::default())
            .await
            .map_or_else(Answer::Error, |_| Answer::Output(output))
    }

    /// Closes connections that have lost their user, or wait for something that it may no longer have. The others notice a
    /// change with their next command.
    pub(crate) fn close_revoked(&self) {
        for client in self.clients.list() {
            let awaits_change = client.session.command == "ACL" && client.holding.running > 0;
            if !awaits_change && self.is_revoked(&client.session) {
                self.clients.kill(client.session.id);
            }
        }
    }

    fn is_revoked(&self, session: &Session) -> bool {
        let Some(before) = &session.identity else { return false };
        let Some(identity) = self.gate.auth.renewed(before) else { return true };
        let Some(permissions) = identity.restrictions() else { return false };
        let names = |kind| self.subscriptions.of_client(session.id, kind).into_iter();
        (session.monitors && !permissions.may_run(table::row("MONITOR"), b""))
            || (self.waiters.is_blocked(session.id) && before.restrictions() != Some(permissions))
            || names(Kind::Channel)
                .chain(names(Kind::ShardChannel))
                .any(|name| !permissions.has_channel(&name))
            || names(Kind::Pattern).any(|pattern| !permissions.has_channel_pattern(&pattern))
    }
}
