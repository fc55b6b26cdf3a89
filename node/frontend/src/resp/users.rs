//! Changes the cluster's users.

use super::{RespFrontend, plan::answer::Answer};
use shoal_node_coordinator::{
    CoordinatorError, RequestOptions,
    operations::{ConfigChange, ConfigEditor},
};
use shoal_proto::types::Output;

impl RespFrontend {
    /// The same frontend, whose clients may change users.
    #[doc(hidden)]
    pub fn with_config_editor(self, editor: ConfigEditor) -> Self {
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
}
