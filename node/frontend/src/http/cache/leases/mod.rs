//! Leases: one caller loads a missing value. They share their keys with `/cache`.

pub(super) mod routes;

use super::{
    super::{
        problem::{LEASE_LOST, PRECONDITION_FAILED, Problem},
        route::Served,
    },
    Cache,
    accept::{self, Format},
    answer, body, mismatch,
    request::{self, Query, TTL_SECONDS, no_conditions},
    session::Visit,
    whole::MOST_EXACT,
};
use crate::{Backend as _, Command, Reply};
use axum::{
    body::Body,
    extract::State,
    http::{HeaderName, HeaderValue, StatusCode, header, request::Parts},
    response::Response,
};
use routes::{EARLY, FOR, TOKEN, WAIT};
use shoal_node_base::limits;
use shoal_node_coordinator::{LeaseCommand, LeaseReply, LeaseTerms};
use shoal_proto::types::LeaseToken;

pub(super) fn routes(cache: &Cache) -> [Served; 4] {
    [
        cache.serve(&routes::ACQUIRE, acquire),
        cache.serve(&routes::FILL, fill),
        cache.serve(&routes::EXTEND, extend),
        cache.serve(&routes::RELEASE, release),
    ]
}

async fn acquire(State(cache): State<Cache>, head: Parts) -> Result<Response, Problem> {
    let query = Query::parse(&head, &[FOR.name, EARLY.name, WAIT.name])?;
    let format = accept::negotiate(&head.headers, &[Format::Json, Format::Bytes])?;
    let (early_ms, wait_ms) = (query.whole(EARLY.name)?.unwrap_or(0), query.whole(WAIT.name)?.unwrap_or(0));
    let terms = LeaseTerms::new(for_ms(&query)?, early_ms, wait_ms);
    let reply = run(&cache, &head, &query, LeaseCommand::Acquire(terms)).await?;
    let LeaseReply::Read { found, state, .. } = reply else { return Err(mismatch()) };
    answer::only_string(found.value.as_ref())?;
    let mut response = match found.value {
        Some(_) => answer::value(found, format, &head.headers, &cache.buffers, || cache.dispatcher.now())?,
        None => answer::replaced(answer::outcome(&found.outcome)),
    };
    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert("shoal-lease", HeaderValue::from_static(state.name()));
    headers.extend(state.token().map(|token| (HeaderName::from_static("shoal-lease-token"), token.into())));
    Ok(response)
}

async fn fill(State(cache): State<Cache>, head: Parts, body: Body) -> Result<Response, Problem> {
    let query = Query::parse(&head, &[TOKEN.name, TTL_SECONDS])?;
    let token = token(&query)?;
    let stored = body::stored(&head.headers, body, query.ttl_seconds(&head.headers)?, &cache.buffers).await?;
    let command = LeaseCommand::Fill(token, Some(stored.value), request::expiry(stored.ttl_seconds)?);
    let LeaseReply::Filled(outcome) = run(&cache, &head, &query, command).await? else {
        return Err(mismatch());
    };
    match outcome.superseded_by {
        None => Ok(answer::replaced(answer::outcome(&outcome))),
        Some(_) => Err(Problem::new(PRECONDITION_FAILED, "the key has changed since its lease began")),
    }
}

async fn extend(State(cache): State<Cache>, head: Parts) -> Result<StatusCode, Problem> {
    let query = Query::without_level(&head, &[TOKEN.name, FOR.name])?;
    run(&cache, &head, &query, LeaseCommand::Extend(token(&query)?, for_ms(&query)?)).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn release(State(cache): State<Cache>, head: Parts) -> Result<StatusCode, Problem> {
    let query = Query::without_level(&head, &[TOKEN.name])?;
    run(&cache, &head, &query, LeaseCommand::Release(token(&query)?)).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn run(
    cache: &Cache,
    head: &Parts,
    query: &Query<'_>,
    command: LeaseCommand,
) -> Result<LeaseReply, Problem> {
    no_conditions(&head.headers)?;
    let command = Command::Lease(request::key(&head.uri)?, Box::new(command));
    match cache.run(command, query.options(&head.headers)?, &mut Visit::default()).await? {
        Reply::Leased(reply) if *reply == LeaseReply::Lost => Err(Problem::new(LEASE_LOST, LeaseReply::LOST)),
        Reply::Leased(reply) => Ok(*reply),
        _ => Err(mismatch()),
    }
}

fn token(query: &Query<'_>) -> Result<LeaseToken, Problem> {
    query.positive(TOKEN.name, MOST_EXACT).map(LeaseToken)
}

fn for_ms(query: &Query<'_>) -> Result<u64, Problem> {
    Ok(query.whole(FOR.name)?.unwrap_or(limits::DEFAULT_LEASE_MS))
}
