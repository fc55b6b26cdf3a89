//! Prepares the commands of a transaction before any has run, each as the earlier ones will have left the connection.
//!
//! A command that uses no key runs after the atomic operation, wherever it stands. The commands behind it must not notice that. So
//! the preview anticipates its effect, or else keeps them out of the operation.

use crate::resp::{
    RespFrontend,
    command::{
        CommandError, Greeting, Prepared, behind_level, consistency, database, prepare, script, script_digest,
    },
    session::Session,
    wire::request::Request,
};
use bytes::Bytes;
use shoal_commands::{
    digest, is,
    table::{Handler, Route, flags::READ_ONLY},
};
use shoal_node_base::auth::DEFAULT_USER;
use shoal_proto::types::{Consistency, Database, Keyspace, UnixMillis};
use std::collections::BTreeMap;

/// The connection in the middle of its transaction. Dropping it restores the session.
pub(super) struct Preview<'a> {
    frontend: &'a RespFrontend,
    session: &'a mut Session,
    now: UnixMillis,
    /// The fields of the session that it changes.
    saved: (Database, Keyspace, bool, Option<Consistency>, bool),
    /// The sources of `SCRIPT LOAD`, by digest.
    loaded: BTreeMap<Vec<u8>, Bytes>,
    /// An earlier command calls an unknown script, which must still be unknown at its turn.
    lacks_script: bool,
    held_back: HeldBack,
}

/// The commands on keys that have to wait for an earlier command outside the atomic operation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum HeldBack {
    None,
    Scripts,
    All,
}

/// Whether the command is about the connection, the node or the cluster, and neither reads nor changes a key.
pub(super) fn is_keyless(request: &Request, prepared: &Prepared) -> bool {
    matches!(prepared, Prepared::Local(..) | Prepared::Async(..) | Prepared::ChangeUsers(_))
        && !request.has(READ_ONLY)
}

impl<'a> Preview<'a> {
    pub(super) fn new(frontend: &'a RespFrontend, session: &'a mut Session) -> Self {
        let Session { database, keyspace, is_single_slot, consistency, with_outcome, .. } = *session;
        let saved = (database, keyspace, is_single_slot, consistency, with_outcome);
        let now = frontend.backend.now();
        Self {
            frontend,
            session,
            now,
            saved,
            loaded: BTreeMap::new(),
            lacks_script: false,
            held_back: HeldBack::None,
        }
    }

    pub(super) fn keyspace(&self) -> Keyspace {
        self.session.keyspace
    }

    /// Prepares the next command.
    pub(super) fn prepare(&mut self, request: &Request) -> Prepared {
        if !self.loaded.is_empty()
            && let Some(source) =
                script_digest(request).and_then(|it| self.loaded.get(&it.to_ascii_lowercase()))
        {
            self.frontend.scripts.evaluated.insert(source);
        }
        let prepared = prepare(self.frontend, self.session, request.clone(), self.now);
        if is_keyless(request, &prepared) {
            self.held_back = self.held_back.max(self.anticipate(request));
        } else if matches!(prepared, Prepared::Refused(CommandError::NoScript)) {
            self.lacks_script = true;
        }
        prepared
    }

    /// Whether a command cannot run ahead of the earlier ones that the atomic operation leaves out.
    pub(super) fn holds_back(&self, request: &Request) -> bool {
        use Handler::{Eval, EvalSha, FCall};
        match self.held_back {
            HeldBack::None => false,
            HeldBack::Scripts => behind_level(request)
                .0
                .is_some_and(|row| matches!(row.route, Route::Node(Eval | EvalSha | FCall))),
            HeldBack::All => true,
        }
    }

    /// Applies the effect of a keyless command on later ones. Returns those for which it cannot.
    fn anticipate(&mut self, request: &Request) -> HeldBack {
        let Some(Route::Node(handler)) = request.command().map(|row| row.route) else {
            return HeldBack::None;
        };
        let is_other_user =
            |name: &[u8]| self.session.identity.as_ref().is_none_or(|it| it.name().as_bytes() != name);
        match (handler, request.subcommand()) {
            // A command with a wrong argument changes nothing, and tells so at its turn.
            (Handler::Select, _) => _ = database::switch(self.frontend, self.session, request),
            (Handler::Level, _) => match consistency::level(request) {
                Ok(level) if level == self.session.consistency => {}
                // An atomic operation waits for no other region.
                Ok(Some(Consistency::EachQuorum)) => return HeldBack::All,
                Ok(level) => self.session.consistency = level,
                Err(_) => {}
            },
            (Handler::Outcome, _) if request.len() == 2 => match request.argument(1) {
                switch if is(switch, "ON") => self.session.with_outcome = true,
                switch if is(switch, "OFF") => self.session.with_outcome = false,
                _ => {}
            },
            (Handler::Script, "LOAD") if !self.lacks_script => {
                self.loaded.extend(script::source(request, 2).map(|it| (digest(&it).into(), it)));
            }
            (Handler::Script | Handler::Function, "LOAD" | "DELETE" | "FLUSH") => {
                self.loaded.clear();
                return HeldBack::Scripts;
            }
            (Handler::Auth, _)
                if is_other_user(if request.len() > 2 {
                    request.argument(1)
                } else {
                    DEFAULT_USER.as_bytes()
                }) =>
            {
                return HeldBack::All;
            }
            (Handler::Hello, _)
                if Greeting::read(request)
                    .is_ok_and(|it| it.proof.is_some_and(|(name, _)| is_other_user(name))) =>
            {
                return HeldBack::All;
            }
            (Handler::SetUser | Handler::DeleteUsers, _)
            | (Handler::Config, "SET")
            | (Handler::Client, "TRACKING" | "CACHING") => return HeldBack::All,
            _ => {}
        }
        HeldBack::None
    }
}

impl Drop for Preview<'_> {
    fn drop(&mut self) {
        let it = &mut *self.session;
        (it.database, it.keyspace, it.is_single_slot, it.consistency, it.with_outcome) = self.saved;
    }
}
