//! Runs a command that has come without a connection. It gets a session of its own, so it is checked and planned as any other.

use super::{
    RespFrontend,
    blocking::{Blocking, waiters::Unblocked},
    command::{self, Caller, CommandError, Context, Prepared},
    plan::{Commands, answer::Answer},
    session::Session,
    transaction::Transaction,
    wire::{
        output::Output,
        request::Request,
        writer::{Protocol, Writer},
    },
};
use crate::{
    Command, Denial, Dispatcher, Refusal,
    admission::check_select,
    revocation::{Revocation, unless_revoked},
};
use bytes::Bytes;
use shoal_commands::table::{
    self, Handler, Route,
    flags::{BLOCKING, CROSSES_SLOTS, FOR_SUBSCRIBERS, SCRIPTING, TRANSACTION},
};
use shoal_node_base::{
    auth::{Identity, Scope},
    cores::permits::Permit,
};
use shoal_node_coordinator::{CoordinatorError, RequestOptions};
use shoal_proto::types::{Database, Keyspace, OperationNumber};
use std::pin::pin;
use tokio_util::sync::CancellationToken;

/// The numbers of connections stay below this.
const FIRST_ID: u64 = 1 << 62;
const NEEDS_CONNECTION: &str = "needs a Redis client: gRPC runs commands on keys, scripts and PUBLISH";

/// A command, with all that a connection would know.
pub(crate) struct Detached {
    /// Tells it from all others on this node.
    pub(crate) serial: u64,
    pub(crate) peer: String,
    pub(crate) identity: Identity,
    pub(crate) keyspace: Keyspace,
    pub(crate) arguments: Vec<Bytes>,
    pub(crate) options: RequestOptions,
    pub(crate) number: Option<OperationNumber>,
    pub(crate) permit: Permit,
    /// Cancelled when the caller has left.
    pub(crate) left: CancellationToken,
    /// Cancelled when the node stops.
    pub(crate) closing: CancellationToken,
}

/// Why a command has no reply of its own.
pub(crate) enum Failure {
    /// It was not tried. The text is that of RESP.
    Refused(String),
    Denied(Denial),
    Failed(CoordinatorError),
}

impl From<CommandError> for Failure {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::Denied(denial) => Self::Denied(denial),
            CommandError::Forbidden { user, .. } => Self::Denied(Refusal::Forbidden { name: user }.into()),
            error => Self::Refused(error.text()),
        }
    }
}

/// Whether the command runs without a connection.
pub(crate) fn takes(row: &table::Command) -> bool {
    (!row.keys.is_none() || row.has(SCRIPTING) || row.route == Route::Node(Handler::Publish))
        && !row.has(TRANSACTION | FOR_SUBSCRIBERS)
}

/// Whether it never waits, and only reads or is always one atomic operation.
pub(crate) fn is_repeatable(row: &table::Command) -> bool {
    let is_atomic =
        matches!(row.route, Route::Atomic | Route::Node(Handler::Eval | Handler::EvalSha | Handler::FCall));
    !row.has(BLOCKING) && (!row.may_write() || (is_atomic && !row.has(CROSSES_SLOTS)))
}

impl Detached {
    /// Returns the reply in RESP3. `dispatcher` counts the request.
    pub(crate) async fn run(
        self,
        frontend: &RespFrontend,
        dispatcher: &Dispatcher,
    ) -> Result<Bytes, Failure> {
        let request = Request::of_arguments(&self.arguments);
        match request.command().filter(|row| row.is_offered()) {
            Some(row) if !takes(row) => {
                return Err(CommandError::Refused { name: row.name, reason: NEEDS_CONNECTION }.into());
            }
            Some(row) if row.route == Route::Node(Handler::EvalSha) => {
                frontend.fetch_scripts(vec![request.shared(1)]).await
            }
            _ => {}
        }
        let (session, mut output) = (&mut self.session(frontend), Output::default());
        let mut prepared = command::prepare(frontend, session, request, frontend.backend.now());
        command::charge(frontend, session, &mut prepared);
        let answer = match prepared {
            Prepared::Plan(mut plan) => {
                (plan.terms.protocol, plan.terms.options.timeout) = (session.protocol, self.options.timeout);
                if let Commands::One(Command::Perform(_, number)) = &mut plan.commands {
                    *number = self.number;
                }
                let revocation =
                    plan.commands().iter().any(Command::waits_for_load).then(|| self.revocation(frontend));
                unless_revoked(revocation, plan.run_alone(dispatcher)).await.map_err(Failure::Denied)?
            }
            Prepared::Blocking(blocking) => self.block(frontend, session.id, *blocking).await?,
            Prepared::Async(handler, request) => {
                let (keyspace, identity) = (self.keyspace, session.identity.clone());
                let caller =
                    Caller { keyspace, identity, is_in_transaction: false, waited: session.waited() };
                handler(frontend, request, caller).await?
            }
            Prepared::Local(handler, request) => {
                let (writer, transaction) =
                    (Writer::new(&mut output, Protocol::Resp3), &mut Transaction::default());
                handler(&mut Context { frontend, session, transaction, writer }, &request)?;
                Answer::Nothing
            }
            Prepared::Refused(error) => return Err(error.into()),
            Prepared::ChangeUsers(_) | Prepared::Lacking(_) | Prepared::Fetched(_) => {
                return Err(CommandError::Refused { name: session.command, reason: NEEDS_CONNECTION }.into());
            }
        };
        if let Answer::Error(error) = answer {
            return Err(Failure::Failed(error));
        }
        answer.write(&mut Writer::new(&mut output, Protocol::Resp3));
        Ok(output.into_bytes())
    }

    fn session(&self, RespFrontend { backend, .. }: &RespFrontend) -> Session {
        let (id, identity) = (FIRST_ID + self.serial, Some(self.identity.clone()));
        let mut session = Session::new(id, self.peer.as_str().into(), "".into(), backend.now(), identity);
        (session.protocol, session.consistency) = (Protocol::Resp3, self.options.consistency);
        let databases = backend.databases();
        let database = Database::all().find(|it| databases.keyspace(*it) == self.keyspace);
        session.select(database.unwrap_or_default(), databases, &**backend);
        session
    }

    /// The wait ends before the caller's, so that no element is taken for nobody.
    async fn block(
        &self,
        frontend: &RespFrontend,
        id: u64,
        mut blocking: Blocking,
    ) -> Result<Answer, Failure> {
        blocking.timeout = blocking.timeout.into_iter().chain(self.options.timeout).min();
        blocking.permit = self.permit.clone();
        let mut answer = pin!(blocking.begin(frontend, id));
        let (why, denial) = tokio::select! {
            biased;
            () = self.left.cancelled() => (Unblocked::Left, None),
            () = self.closing.cancelled() => (Unblocked::Timeout, None),
            () = self.permit.revoked() => (Unblocked::Timeout, None),
            denial = self.revocation(frontend) => (Unblocked::Closed, Some(denial)),
            answer = &mut answer => return Ok(answer),
        };
        frontend.waiters.unblock(id, why);
        // An attempt that was under way may have taken an element, which must not be lost.
        match (answer.await, denial) {
            (Answer::Nothing, Some(denial)) => Err(Failure::Denied(denial)),
            (answer, _) => Ok(answer),
        }
    }

    fn revocation(&self, frontend: &RespFrontend) -> Revocation {
        let (row, arguments, keyspace) =
            (table::find(&self.arguments), self.arguments.clone(), self.keyspace);
        let scope =
            if row.is_some_and(table::Command::needs_write_scope) { Scope::Write } else { Scope::Read };
        frontend.gate.revocation(self.identity.clone(), scope, move |permissions| {
            check_select(permissions, keyspace)?;
            row.map_or(Ok(()), |row| permissions.check_request(row, &arguments))
        })
    }
}
