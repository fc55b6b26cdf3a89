//! The cache over REST.
//!
//! A request that has begun runs to its end even if its client hangs up, so that owners it could not reach get hints.
//!
//! Only a value with an expiry that was read at ONE has a `max-age`. Other values are `no-cache`, all else is `no-store`, and
//! shared caches may keep nothing (`private`). A write of many keys makes a client's cache forget none.

mod accept;
mod answer;
mod atomic;
mod body;
mod collections;
mod condition;
mod content;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod leases;
mod list;
mod many;
mod request;
pub(super) mod routes;
mod session;
mod whole;

use super::{
    guard::{Checked, Visitor},
    problem::{INAPPLICABLE, Problem},
    route::{Route, Served},
};
use crate::{Backend as _, Command, Dispatcher, Reply, error_map::Kind, revocation::unless_revoked};
use accept::Format;
use axum::{
    body::Body,
    extract::{Request, State},
    handler::Handler,
    http::{HeaderMap, HeaderValue, Uri, header},
    response::Response,
};
use request::{Query, no_conditions};
use session::Visit;
use shoal_commands::{
    Typed,
    compare::{self, Expected},
};
use shoal_node_base::{auth::Scope, limits};
use shoal_node_coordinator::{Buffers, CoordinatorError, QueryReply, RequestOptions};
use shoal_proto::types::Key;

pub(super) fn routes(dispatcher: Dispatcher) -> Vec<Served> {
    let cache = Cache { buffers: dispatcher.buffers().clone(), dispatcher, checked: None };
    let plain = [
        cache.serve(&routes::READ, read),
        cache.serve(&routes::CREATE, create),
        cache.serve(&routes::REPLACE, replace),
        cache.serve(&routes::TOUCH, touch),
        cache.serve(&routes::DELETE, delete),
        cache.serve(&routes::READ_MANY, read_many),
        cache.serve(&routes::STORE_MANY, store_many),
        cache.serve(&routes::DELETE_MANY, delete_many),
    ];
    plain
        .into_iter()
        .chain(atomic::routes(&cache))
        .chain(leases::routes(&cache))
        .chain(collections::routes(&cache))
        .collect()
}

#[derive(Clone)]
struct Cache {
    dispatcher: Dispatcher,
    buffers: Buffers,
    /// The caller of one request.
    checked: Option<Checked>,
}

impl Cache {
    /// Serves a route by a handler that gets the cache with its caller.
    fn serve<H: Handler<T, Self>, T: 'static>(&self, route: &'static Route, handler: H) -> Served {
        let cache = self.clone();
        route.by_checking(handler, move |Visitor { address, user, agent, checked }| Self {
            dispatcher: cache.dispatcher.for_caller(address.0, user, agent),
            buffers: cache.buffers.clone(),
            checked,
        })
    }

    fn admit<'a>(&self, commands: impl IntoIterator<Item = &'a Command> + Clone) -> Result<(), Problem> {
        let Some(Checked(gate, identity)) = &self.checked else { return Ok(()) };
        if gate.auth.is_current(identity) {
            return Ok(gate.admit(identity, commands)?);
        }
        // The credentials have changed while the body was on its way.
        let (mut identity, scope) =
            (identity.clone(), commands.clone().into_iter().map(Command::scope).max());
        gate.allow_some_keys(&mut identity, scope.unwrap_or(Scope::Read))
            .map_err(|it| Problem::refused(&it))?;
        Ok(gate.admit(&identity, commands)?)
    }

    /// `options` with the caller's default level.
    fn options_of(&self, command: &Command, options: RequestOptions) -> RequestOptions {
        self.dispatcher.options_of(self.checked.as_ref().map(|Checked(_, user)| user), [command], options)
    }

    async fn run(
        &self,
        command: Command,
        options: RequestOptions,
        session: &mut Visit,
    ) -> Result<Reply, Problem> {
        self.admit([&command])?;
        let (key, options) = (command.key().cloned(), self.options_of(&command, options));
        let options = key.as_ref().map_or(options, |key| session.hold(key, options));
        let problem = if command.is_read() {
            |error: &CoordinatorError| Problem::from(error)
        } else {
            Problem::of_write
        };
        let answer = match self.dispatcher.try_execute_one(command, &options) {
            Ok(answer) => answer,
            Err(command) => {
                let revocation =
                    self.checked.as_ref().and_then(|Checked(gate, user)| gate.revocation_of(user, &command));
                let running = self.dispatcher.spawn("http", async move |it| {
                    unless_revoked(revocation, it.execute(command, &options)).await
                });
                running.await.map_err(|_| aborted())??
            }
        };
        self.dispatcher.release_replies();
        key.iter().for_each(|key| session.note(key, &answer));
        answer.map_err(|error| problem(&error).adding(&self.dispatcher.missing(&error, key.as_ref())))
    }

    /// Runs an atomic operation or a query. Sessions do not cover those.
    async fn perform<T>(&self, typed: Typed<T>, options: RequestOptions) -> Result<T, Problem> {
        match self
            .run(Command::of_program(typed.program.clone(), None), options, &mut Visit::default())
            .await?
        {
            Reply::Performed(output) | Reply::Queried(QueryReply { output, .. }) => {
                let kind = if shoal_commands::is_out_of_memory(&output) {
                    Kind::OUT_OF_MEMORY
                } else {
                    INAPPLICABLE
                };
                typed.read(&output).map_err(|why| Problem::new(kind, why))
            }
            _ => Err(mismatch()),
        }
    }

    /// Runs commands on keys that are not the same.
    async fn run_all(
        &self,
        commands: Vec<many::Keyed>,
        options: RequestOptions,
        session: &mut Visit,
    ) -> Result<Vec<(Key, Result<Reply, CoordinatorError>)>, Problem> {
        self.admit(commands.iter().map(|(_, command)| command))?;
        let commands = commands
            .into_iter()
            .map(|(key, command)| {
                let options = session.hold(&key, self.options_of(&command, options));
                (key, command, options)
            })
            .collect();
        let running = self.dispatcher.spawn("http", async move |it| many::run(&it, commands).await);
        let answers = running.await.map_err(|_| aborted())?;
        self.dispatcher.release_replies();
        answers.iter().for_each(|(key, answer)| session.note(key, answer));
        Ok(answers)
    }

    /// Stores what the request carries, and answers with what `answer` makes of that.
    async fn store(
        &self,
        request: Request,
        answer: impl FnOnce(HeaderMap) -> Result<Response, Problem>,
    ) -> Result<Response, Problem> {
        let (head, body) = request.into_parts();
        let mut session = Visit::begin(&head.headers)?;
        let expected = condition::expected(&head.headers)?;
        let query = Query::parse(&head, &["ttlSeconds"])?;
        let (options, key) = (query.options(&head.headers)?, request::key(&head.uri)?);
        let stored =
            body::stored(&head.headers, body, query.ttl_seconds(&head.headers)?, &self.buffers).await?;
        let expiry = request::expiry(stored.ttl_seconds)?;
        let headers = if let Some(expected) = expected {
            let set = compare::set(key, &expected, stored.value, 1_000 * stored.ttl_seconds.unwrap_or(0));
            answer::swapped(self.perform(set, options).await?)
        } else {
            match self.run(Command::Set(key, stored.value, expiry), options, &mut session).await? {
                Reply::Stored(reply) => Ok(answer::outcome(&reply.outcome)),
                _ => Err(mismatch()),
            }
        };
        session.tell(headers.and_then(answer)).map(|answer| located(&head.uri, answer))
    }
}

async fn read(State(cache): State<Cache>, request: Request) -> Result<Response, Problem> {
    let (head, _) = request.into_parts();
    let options = Query::parse(&head, &[])?.options(&head.headers)?;
    let format = accept::negotiate(&head.headers, &[Format::Json, Format::Bytes])?;
    let command = Command::Get(request::key(&head.uri)?);
    let mut session = Visit::begin(&head.headers)?;
    match cache.run(command, options, &mut session).await? {
        Reply::Value(reply) => {
            session
                .tell(answer::value(reply, format, &head.headers, &cache.buffers, || cache.dispatcher.now()))
        }
        _ => Err(mismatch()),
    }
}

async fn create(State(cache): State<Cache>, request: Request) -> Result<Response, Problem> {
    cache.store(request, answer::stored).await
}

/// Answers without a body, which is what HTTP has for a `PUT` that does not know whether it created or replaced.
async fn replace(State(cache): State<Cache>, request: Request) -> Result<Response, Problem> {
    cache.store(request, |headers| Ok(answer::replaced(headers))).await
}

async fn touch(State(cache): State<Cache>, request: Request) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    no_conditions(&head.headers)?;
    let options = Query::parse(&head, &[])?.options(&head.headers)?;
    let key = request::key(&head.uri)?;
    let ttl_seconds = body::touched(&head.headers, body, &cache.buffers).await?;
    let expiry = request::expiry(ttl_seconds)?;
    let mut session = Visit::begin(&head.headers)?;
    match cache.run(Command::Expire(key, expiry), options, &mut session).await? {
        Reply::Touched(reply) => {
            session.tell(answer::touched(&reply)).map(|answer| located(&head.uri, answer))
        }
        _ => Err(mismatch()),
    }
}

async fn delete(State(cache): State<Cache>, request: Request) -> Result<Response, Problem> {
    let (head, _) = request.into_parts();
    let expected = condition::expected(&head.headers)?;
    let options = Query::parse(&head, &[])?.options(&head.headers)?;
    let mut session = Visit::begin(&head.headers)?;
    let key = request::key(&head.uri)?;
    let answer = if let Some(expected) = expected {
        let headers = answer::swapped(cache.perform(compare::delete(key, &expected), options).await?);
        headers.and_then(|headers| answer::deleted(headers, expected != Expected::Absent))
    } else {
        match cache.run(Command::Delete(key), options, &mut session).await? {
            Reply::Deleted(reply) => answer::deleted(answer::outcome(&reply.outcome), reply.existed),
            _ => Err(mismatch()),
        }
    };
    session.tell(answer).map(|answer| located(&head.uri, answer))
}

async fn read_many(State(cache): State<Cache>, request: Request) -> Result<Response, Problem> {
    let (head, _) = request.into_parts();
    let query = Query::parse(&head, &["keys"])?;
    let options = query.options(&head.headers)?;
    accept::negotiate(&head.headers, &[Format::Json])?;
    let keys = many::keys(query.keys()?)?;
    let reads = keys.into_iter().map(|key| (key.clone(), Command::Get(key))).collect();
    let mut session = Visit::begin(&head.headers)?;
    let answers = cache.run_all(reads, options, &mut session).await?;
    session.tell(many::found(answers, &cache.buffers, &cache.dispatcher))
}

async fn store_many(State(cache): State<Cache>, request: Request) -> Result<Response, Problem> {
    let (options, headers, body) = write_of_many(request)?;
    let limit = limits::HTTP_JSON_BYTES;
    let (document, room) = body::json_alone(&headers, body, limit, &cache.buffers).await?;
    let commands = many::stores(document)?;
    let mut session = Visit::begin(&headers)?;
    let answers = cache.run_all(commands, options, &mut session).await?;
    drop(room);
    session.tell(many::written(answers, &cache.buffers, &cache.dispatcher))
}

async fn delete_many(State(cache): State<Cache>, request: Request) -> Result<Response, Problem> {
    let (options, headers, body) = write_of_many(request)?;
    let limit = limits::HTTP_KEYS_JSON_BYTES;
    let (document, room) = body::json_alone(&headers, body, limit, &cache.buffers).await?;
    let mut session = Visit::begin(&headers)?;
    let answers = cache.run_all(many::deletes(document)?, options, &mut session).await?;
    drop(room);
    session.tell(many::written(answers, &cache.buffers, &cache.dispatcher))
}

/// What a write of many keys says outside of its body, and the body.
fn write_of_many(request: Request) -> Result<(RequestOptions, HeaderMap, Body), Problem> {
    let (head, body) = request.into_parts();
    no_conditions(&head.headers)?;
    let options = Query::parse(&head, &[])?.options(&head.headers)?;
    Ok((options, head.headers, body))
}

/// Names the key that was written without the parameters of the write. A cache on the way then forgets what it keeps of it
/// (RFC 9111, section 4.4): by itself it would only forget what it keeps under the address of the write.
///
/// A key that is very long is not named: many clients take no such header.
fn located(written: &Uri, mut answer: Response) -> Response {
    let path = Some(written.path().as_bytes()).filter(|path| path.len() <= limits::HTTP_LOCATION_BYTES);
    let path = path.and_then(|path| HeaderValue::from_bytes(path).ok());
    answer.headers_mut().extend(path.map(|path| (header::LOCATION, path)));
    answer
}

fn aborted() -> Problem {
    Problem::internal("the request was aborted")
}

fn mismatch() -> Problem {
    Problem::internal("the coordinator answered another kind of request")
}
