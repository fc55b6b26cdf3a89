//! Counters, locks and rate limits. They share their keys with `/cache`.

mod documents;
pub(super) mod routes;

use super::{
    super::{
        problem::{LOCK_LOST, LOCKED, Problem},
        route::Served,
    },
    Cache, body,
    request::{self, Query, no_conditions},
    whole::{MOST_EXACT, Whole},
};
use axum::{
    Json,
    body::Body,
    extract::State,
    http::{StatusCode, header, request::Parts},
    response::{IntoResponse as _, Response},
};
use documents::{Allowance, Count, Increment, Lease, Limit, Lock};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use shoal_commands::{
    increment, lock,
    rate_limit::{self, Admission, Demand},
};
use shoal_node_base::limits;
use shoal_node_coordinator::RequestOptions;
use shoal_proto::types::Key;

pub(super) fn routes(cache: &Cache) -> [Served; 5] {
    [
        cache.serve(&routes::INCREMENT, count),
        cache.serve(&routes::LOCK, acquire),
        cache.serve(&routes::RENEW, renew),
        cache.serve(&routes::UNLOCK, release),
        cache.serve(&routes::LIMIT, limit),
    ]
}

async fn count(State(cache): State<Cache>, head: Parts, body: Body) -> Result<Json<Count>, Problem> {
    let (key, options, _) = target(&head, &[])?;
    let Increment { amount, ttl_seconds } = document(&cache, &head, body).await?;
    let (amount, ttl_ms) =
        (amount.map_or(1, |amount| amount.0), 1_000 * ttl_seconds.map_or(0, Whole::unsigned));
    Ok(Json(Count { value: cache.perform(increment::by(key, amount, ttl_ms), options).await? }))
}

async fn acquire(State(cache): State<Cache>, head: Parts, body: Body) -> Result<Json<Lock>, Problem> {
    let (key, options, _) = target(&head, &[])?;
    let Lease { ttl_ms } = document(&cache, &head, body).await?;
    let token = cache.perform(lock::acquire(key, ttl_ms.unsigned()), options).await?;
    token.map(|token| Json(Lock { token })).ok_or_else(|| Problem::new(LOCKED, "the lock has a holder"))
}

async fn renew(State(cache): State<Cache>, head: Parts, body: Body) -> Result<StatusCode, Problem> {
    let (key, options, token) = holder(&head)?;
    let Lease { ttl_ms } = document(&cache, &head, body).await?;
    if_held(cache.perform(lock::renew(key, token, ttl_ms.unsigned()), options).await?)
}

async fn release(State(cache): State<Cache>, head: Parts) -> Result<StatusCode, Problem> {
    let (key, options, token) = holder(&head)?;
    if_held(cache.perform(lock::release(key, token), options).await?)
}

async fn limit(State(cache): State<Cache>, head: Parts, body: Body) -> Result<Response, Problem> {
    let (key, options, _) = target(&head, &[])?;
    let Limit { rate, burst, period_ms, cost } = document(&cache, &head, body).await?;
    let (period_ms, cost) = (period_ms.map(Whole::unsigned), cost.map(Whole::unsigned));
    let demand = Demand { rate: rate.unsigned(), burst: burst.unsigned(), period_ms, cost };
    let Admission { is_allowed: allowed, remaining, retry_after_ms, reset_after_ms } =
        cache.perform(rate_limit::take(key, demand), options).await?;
    let answer = Json(Allowance { allowed, remaining, retry_after_ms, reset_after_ms });
    let wait = [(header::RETRY_AFTER, retry_after_ms.div_ceil(1_000))];
    Ok(if allowed {
        answer.into_response()
    } else {
        (StatusCode::TOO_MANY_REQUESTS, wait, answer).into_response()
    })
}

fn if_held(was_held: bool) -> Result<StatusCode, Problem> {
    was_held
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(|| Problem::new(LOCK_LOST, "this token does not hold the lock"))
}

/// What a request says outside of its body.
fn target<'a>(head: &'a Parts, takes: &[&str]) -> Result<(Key, RequestOptions, Query<'a>), Problem> {
    no_conditions(&head.headers)?;
    let query = Query::without_level(head, takes)?;
    Ok((request::key(&head.uri)?, query.options(&head.headers)?, query))
}

/// The same with the token of a lock.
fn holder(head: &Parts) -> Result<(Key, RequestOptions, u64), Problem> {
    let (key, options, query) = target(head, &[routes::TOKEN.name])?;
    Ok((key, options, query.positive(routes::TOKEN.name, MOST_EXACT)?))
}

async fn document<T: DeserializeOwned>(cache: &Cache, head: &Parts, body: Body) -> Result<T, Problem> {
    let read = body::json_alone(&head.headers, body, limits::HTTP_SMALL_JSON_BYTES, &cache.buffers);
    // serde would also fill a struct from an array, by position.
    let (object, _): (Map<String, Value>, _) = read.await?;
    serde_path_to_error::deserialize(object).map_err(|error| Problem::invalid(error.to_string()))
}
