//! The function behind each route of the table of commands.

use super::{
    Context, Row, acl, atomic, client, cluster, config, connection, consistency, database, diagnosis, dump,
    error::CommandError, find, function, hello, introspection, key, keyspace, lease, object, pubsub, script,
    server, slots, string, transaction,
};
use crate::resp::{
    RespFrontend,
    plan::{Plan, answer::Answer},
    session::{Mode, Session, Waited},
    wire::request::Request,
};
use shoal_commands::table::{
    Handler, Plain, Route,
    Subscription::{Channel, Pattern, ShardChannel},
};
use shoal_node_base::auth::Identity;
use shoal_node_coordinator::operations::ConfigChange;
use shoal_proto::types::{Keyspace, MessageKind, UnixMillis};
use std::pin::Pin;

pub(in crate::resp) type LocalHandler = fn(&mut Context<'_>, &Request) -> Result<(), CommandError>;

/// Answers a request for which other nodes must be asked.
pub(in crate::resp) type AsyncHandler =
    for<'a> fn(
        &'a RespFrontend,
        Request,
        Caller,
    ) -> Pin<Box<dyn Future<Output = Result<Answer, CommandError>> + Send + 'a>>;

/// What an [`AsyncHandler`] knows of its connection.
#[derive(Debug, Clone)]
pub(in crate::resp) struct Caller {
    /// See [`Session::waited`].
    pub(in crate::resp) waited: Waited,
    pub(in crate::resp) keyspace: Keyspace,
    pub(in crate::resp) identity: Option<Identity>,
    pub(in crate::resp) is_in_transaction: bool,
}

/// The outcome of a handler.
pub(super) enum Handled {
    /// A plan on keys as the client names them.
    Plan(Plan),
    /// A plan that may span databases, and has chosen its keyspaces itself.
    Placed(Plan),
    /// The connection replies at the request's turn.
    Local(LocalHandler),
    /// The same, with the help of other nodes.
    Async(AsyncHandler),
    /// The cluster must agree on this.
    ChangeUsers(ConfigChange),
}

/// The plan of a request whose route takes a level.
#[inline]
pub(super) fn plan(
    frontend: &RespFrontend,
    row: Row,
    request: &Request,
    now: UnixMillis,
) -> Result<Plan, CommandError> {
    match row.route {
        Route::Plain(command) => plain(command, row, request, now),
        Route::Read => frontend.coordination().plan_read(row, request),
        Route::Query => atomic::query(row, request),
        _ => atomic::perform(row, request),
    }
}

/// Serves any other request.
pub(super) fn handle(
    frontend: &RespFrontend,
    session: &Session,
    row: Row,
    request: &Request,
) -> Result<Handled, CommandError> {
    match row.route {
        _ if session.mode == Mode::Standalone && row.head == "CLUSTER" => {
            Err(CommandError::NotOffered("This instance has cluster support disabled"))
        }
        Route::Node(handler) => node(handler, frontend, session, request),
        Route::Keyless => Ok(Handled::Local(atomic::keyless)),
        Route::Help => Ok(Handled::Local(introspection::help)),
        _ => Err(CommandError::unknown(request)),
    }
}

#[inline]
fn plain(command: Plain, row: Row, request: &Request, now: UnixMillis) -> Result<Plan, CommandError> {
    match command {
        Plain::ClusterScan => slots::cluster_scan(request),
        Plain::Delete => key::delete(request),
        Plain::Exists => key::exists(request),
        Plain::Expire(timing) => key::expire(request, timing, now, row.name),
        Plain::Extend => lease::extend(request),
        Plain::Fill => lease::fill(request, now),
        Plain::Get => string::get(request),
        Plain::GetEx => string::getex(request, now),
        Plain::GetMany => string::mget(request),
        Plain::Lease => lease::acquire(request),
        Plain::Persist => key::persist(request),
        Plain::Release => lease::release(request),
        Plain::Restore => dump::restore(row, request),
        Plain::Set => string::set(row, request, now),
        Plain::SetEx(timing) => {
            string::store(request, 3, timing.positive(request.argument(2), now, row.name)?)
        }
        Plain::SetMany => string::mset(request),
        Plain::SetManyEx => string::msetex(row, request, now),
    }
}

fn node(
    handler: Handler,
    frontend: &RespFrontend,
    session: &Session,
    request: &Request,
) -> Result<Handled, CommandError> {
    use Handled::{Async, ChangeUsers, Local, Placed, Plan};
    Ok(match handler {
        Handler::Accept => Local(cluster::accepted),
        Handler::Acl => Local(acl::acl),
        Handler::Auth => Local(acl::auth),
        Handler::Client => Local(client::client),
        Handler::Cluster => Local(cluster::cluster),
        Handler::Command => Local(introspection::command),
        Handler::CommandLog => Local(diagnosis::command_log),
        Handler::Config => Local(config::config),
        Handler::Copy => Placed(database::copy(frontend, session, request)?),
        Handler::CountKeysInSlot => Plan(cluster::count_keys(request)?),
        Handler::DbSize if session.is_single_slot && !slots::adds_sizes(frontend, session) => {
            Plan(atomic::perform(find(request)?, request)?)
        }
        Handler::DbSize => slots::dbsize(frontend, session).map_or(Local(server::dbsize), Plan),
        // It begins before its turn, and then waits for the end of its pause like any other command.
        Handler::Debug => diagnosis::debug(frontend, request).map(|()| Local(cluster::accepted))?,
        Handler::DeleteUsers => ChangeUsers(acl::delete_users(&frontend.gate.auth, request)?),
        Handler::Discard => Local(transaction::discard),
        Handler::Eval => Plan(script::eval(frontend, request)?),
        Handler::EvalSha => Plan(script::eval_sha(frontend, request)?),
        Handler::Exec => Local(transaction::exec),
        Handler::Explain => Plan(key::explain(request)?),
        Handler::FCall => Plan(function::call(frontend, request)?),
        Handler::FlushAll => Plan(keyspace::flush_all(request)?),
        Handler::FlushDb => Plan(keyspace::flush_database(request)?),
        Handler::Frequency => Plan(object::frequency(request)?),
        Handler::Function if request.subcommand() == "LIST" => Local(function::list),
        Handler::Function => Async(|f, r, _| Box::pin(function::function(f, r))),
        Handler::Hello => Local(hello::hello),
        Handler::HotKeys => Local(diagnosis::hot_keys),
        Handler::IdleTime => Async(|f, r, caller| Box::pin(object::idle_time(f, r, caller))),
        Handler::Info => Local(server::info),
        Handler::Keys => Plan(slots::keys(frontend, session, request)),
        Handler::KeysInSlot => Plan(cluster::list_keys(request)?),
        Handler::Latency => Local(diagnosis::latency),
        Handler::Level => Local(consistency::cl),
        Handler::MemoryStats => Local(object::memory_stats),
        Handler::MemoryUsage => Plan(object::usage(request)?),
        Handler::Monitor => Local(diagnosis::monitor),
        Handler::Move => Placed(database::move_key(frontend, session, request)?),
        Handler::Multi => Local(transaction::multi),
        Handler::Outcome => Local(consistency::outcome),
        Handler::Ping => Local(connection::ping),
        Handler::PubSub if pubsub::counts_cluster(frontend, session) => {
            Async(|f, r, caller| Box::pin(pubsub::describe_cluster(f, r, caller.identity)))
        }
        Handler::PubSub => Local(pubsub::describe_node),
        Handler::SPublish if pubsub::wants_exact_counts(frontend, session) => {
            Async(|f, r, _| Box::pin(pubsub::publish_counted(f, r, MessageKind::Sharded)))
        }
        Handler::Publish if pubsub::wants_exact_counts(frontend, session) => {
            Async(|f, r, _| Box::pin(pubsub::publish_counted(f, r, MessageKind::Plain)))
        }
        Handler::SPublish => Local(|c, r| pubsub::publish(c, r, MessageKind::Sharded)),
        Handler::Publish => Local(|c, r| pubsub::publish(c, r, MessageKind::Plain)),
        Handler::Quit => Local(connection::quit),
        Handler::RandomKey => Plan(keyspace::random_key()),
        Handler::ReadOnly => Local(cluster::readonly),
        Handler::ReadWrite => Local(cluster::readwrite),
        Handler::Reset => Local(connection::reset),
        Handler::Role => Local(server::role),
        Handler::Scan => Placed(slots::scan(frontend, session, request)?),
        Handler::Script => Async(|f, r, _| Box::pin(script::script(f, r))),
        Handler::Select => Local(database::select),
        Handler::SetUser => ChangeUsers(acl::set_user(&frontend.gate.auth, request)?),
        Handler::SlotStats => Plan(slots::stats(&*frontend.info, session.mode, request)?),
        Handler::SlowLog => Local(diagnosis::slow_log),
        Handler::Subscribe(Channel) => Local(|c, r| pubsub::subscribe(c, r, Channel)),
        Handler::Subscribe(Pattern) => Local(|c, r| pubsub::subscribe(c, r, Pattern)),
        Handler::Subscribe(ShardChannel) => Local(|c, r| pubsub::subscribe(c, r, ShardChannel)),
        Handler::SwapDb => Plan(database::swap(request)?),
        Handler::Unsubscribe(Channel) => Local(|c, r| pubsub::unsubscribe(c, r, Channel)),
        Handler::Unsubscribe(Pattern) => Local(|c, r| pubsub::unsubscribe(c, r, Pattern)),
        Handler::Unsubscribe(ShardChannel) => Local(|c, r| pubsub::unsubscribe(c, r, ShardChannel)),
        Handler::Unwatch => Local(transaction::unwatch),
        Handler::Wait => Async(|f, r, caller| Box::pin(server::wait(f, r, caller))),
        Handler::Watch => Local(transaction::watch),
    })
}
