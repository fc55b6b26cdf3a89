//! Reads and edits of parts of collections. They share their keys with `/cache`, which reads and deletes whole ones.

mod documents;
pub(super) mod routes;

use super::{
    super::{problem::Problem, route::Served},
    Cache,
    accept::JSON,
    answer::json,
    body,
    content::{Member, Text},
    list::List,
    request::{self, Query, TTL_SECONDS, no_conditions},
    whole::Whole,
};
use axum::{
    body::Body,
    extract::State,
    http::{header, request::Parts},
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use documents::{
    Contains, Edited, HashEdit, Items, Length, ListEdit, Members, Rank, SetEdit, SortedSetEdit, Values,
};
use serde::{Serialize, de::DeserializeOwned};
use shoal_commands::{
    Typed,
    collections::{self as programs, ScoreRange},
};
use shoal_node_base::limits;
use shoal_node_coordinator::{RequestOptions, Room};
use shoal_proto::types::Key;

type Answered = Result<Response, Problem>;

pub(super) fn routes(cache: &Cache) -> [Served; 10] {
    [
        cache.serve(&routes::READ_HASH, read_hash),
        cache.serve(&routes::READ_SET, read_set),
        cache.serve(&routes::READ_SORTED_SET, read_sorted_set),
        cache.serve(&routes::READ_RANK, read_rank),
        cache.serve(&routes::READ_LIST, read_list),
        cache.serve(&routes::READ_LENGTH, read_length),
        cache.serve(&routes::EDIT_HASH, edit_hash),
        cache.serve(&routes::EDIT_SET, edit_set),
        cache.serve(&routes::EDIT_SORTED_SET, edit_sorted_set),
        cache.serve(&routes::EDIT_LIST, edit_list),
    ]
}

async fn read_hash(State(cache): State<Cache>, head: Parts) -> Answered {
    let (call, key, query) = Call::read(cache, &head, &["fields"])?;
    let values = call.run(programs::hash_get(key, query.list("fields")?)).await?;
    // A request may name one large field many times.
    if values.iter().flatten().map(Bytes::len).sum::<usize>() > limits::BATCH_VALUE_BYTES {
        return Err(Problem::too_large("the values asked for at once are too large; ask for fewer"));
    }
    call.answer(&Values { values: values.into_iter().map(|value| value.map(Text::of)).collect() })
}

async fn read_set(State(cache): State<Cache>, head: Parts) -> Answered {
    let (call, key, query) = Call::read(cache, &head, &["members"])?;
    call.answer(&Contains { contains: call.run(programs::set_contains(key, query.list("members")?)).await? })
}

async fn read_sorted_set(State(cache): State<Cache>, head: Parts) -> Answered {
    let (call, key, query) = Call::read(cache, &head, &["min", "max", "order", "offset", "limit"])?;
    let range = ScoreRange {
        min: query.finite("min")?,
        max: query.finite("max")?,
        descending: is_descending(&query)?,
        offset: query.whole("offset")?.unwrap_or(0),
        limit: query.whole("limit")?,
    };
    let members = call.run(programs::sorted_set_range(key, range)).await?;
    call.answer(&Members { members: members.iter().map(|(name, score)| Member::of(name, *score)).collect() })
}

async fn read_rank(State(cache): State<Cache>, head: Parts) -> Answered {
    let (call, key, query) = Call::read(cache, &head, &["member", "order"])?;
    let program = programs::sorted_set_rank(key, query.bytes("member")?, is_descending(&query)?);
    let (rank, score) = call.run(program).await?.unzip();
    call.answer(&Rank { rank, score: score.map(Into::into) })
}

async fn read_list(State(cache): State<Cache>, head: Parts) -> Answered {
    let (call, key, query) = Call::read(cache, &head, &["start", "stop"])?;
    let (start, stop) = (query.whole("start")?.unwrap_or(0), query.whole("stop")?.unwrap_or(-1));
    call.answer(&Items { items: texts(call.run(programs::list_range(key, start, stop)).await?) })
}

async fn read_length(State(cache): State<Cache>, head: Parts) -> Answered {
    let (call, key, query) = Call::read(cache, &head, &["type"])?;
    let name = query.bytes("type")?;
    let value_type = routes::TYPES.into_iter().find(|it| name == it.name());
    let value_type = value_type.ok_or_else(|| Problem::invalid("type: expected hash, set, zset or list"))?;
    call.answer(&Length { length: call.run(programs::length(key, value_type)).await? })
}

async fn edit_hash(State(cache): State<Cache>, head: Parts, body: Body) -> Answered {
    let (call, key, edit) = Call::edit(cache, &head, body).await?;
    call.answer(&match edit {
        HashEdit::Set { fields, ttl_seconds } => {
            let ttl_ms = 1_000 * ttl_seconds.map_or(0, Whole::unsigned);
            call.run(programs::hash_set(key, fields.all("fields")?, ttl_ms)).await?;
            Edited::Stored(true)
        }
        HashEdit::Remove(fields) => {
            Edited::Removed(call.run(programs::hash_remove(key, names(fields)?)).await?)
        }
        HashEdit::Increment { field, amount } => {
            Edited::Value(call.run(programs::hash_increment(key, field.into(), amount.0)).await?)
        }
    })
}

async fn edit_set(State(cache): State<Cache>, head: Parts, body: Body) -> Answered {
    let (call, key, edit) = Call::edit(cache, &head, body).await?;
    call.answer(&match edit {
        SetEdit::Add(members) => Edited::Added(call.run(programs::set_add(key, names(members)?)).await?),
        SetEdit::Remove(members) => {
            Edited::Removed(call.run(programs::set_remove(key, names(members)?)).await?)
        }
    })
}

async fn edit_sorted_set(State(cache): State<Cache>, head: Parts, body: Body) -> Answered {
    let (call, key, edit) = Call::edit(cache, &head, body).await?;
    call.answer(&match edit {
        SortedSetEdit::Add(members) => {
            Edited::Added(call.run(programs::sorted_set_add(key, members.all("add")?)).await?)
        }
        SortedSetEdit::Remove(members) => {
            Edited::Removed(call.run(programs::sorted_set_remove(key, names(members)?)).await?)
        }
        SortedSetEdit::Increment { member, amount } => {
            Edited::Score(call.run(programs::sorted_set_increment(key, member.into(), amount)).await?.into())
        }
    })
}

async fn edit_list(State(cache): State<Cache>, head: Parts, body: Body) -> Answered {
    let (call, key, edit) = Call::edit(cache, &head, body).await?;
    let front = matches!(edit, ListEdit::PushFront(_) | ListEdit::PopFront(_));
    call.answer(&match edit {
        ListEdit::PushFront(items) | ListEdit::PushBack(items) => {
            Edited::Length(call.run(programs::list_push(key, names(items)?, front)).await?)
        }
        ListEdit::PopFront(count) | ListEdit::PopBack(count) => {
            Edited::Items(texts(call.run(programs::list_pop(key, count.unsigned(), front)).await?))
        }
        ListEdit::Trim { start, stop } => {
            call.run(programs::list_trim(key, start.0, stop.0)).await?;
            Edited::Trimmed(true)
        }
    })
}

/// What all requests have in common.
struct Call {
    cache: Cache,
    options: RequestOptions,
    key_ttl_ms: u64,
    /// The memory of an edit's body.
    body: Option<Room>,
}

impl Call {
    fn read<'a>(cache: Cache, head: &'a Parts, takes: &[&str]) -> Result<(Self, Key, Query<'a>), Problem> {
        let query = Query::parse(head, takes)?;
        let call = Self { cache, options: query.options(&head.headers)?, key_ttl_ms: 0, body: None };
        Ok((call, request::key(&head.uri)?, query))
    }

    async fn edit<T: DeserializeOwned>(
        cache: Cache,
        head: &Parts,
        body: Body,
    ) -> Result<(Self, Key, T), Problem> {
        no_conditions(&head.headers)?;
        let (query, key) = (Query::without_level(head, &[TTL_SECONDS])?, request::key(&head.uri)?);
        let (options, ttl_seconds) = (query.options(&head.headers)?, query.ttl_seconds(&head.headers)?);
        let key_ttl_ms = request::expiry(ttl_seconds).map(|_| 1_000 * ttl_seconds.unwrap_or(0))?;
        let (edit, room) =
            body::json_alone(&head.headers, body, limits::HTTP_JSON_BYTES, &cache.buffers).await?;
        Ok((Self { cache, options, key_ttl_ms, body: Some(room) }, key, edit))
    }

    async fn run<T>(&self, typed: Typed<T>) -> Result<T, Problem> {
        self.cache.perform(typed.expiring(self.key_ttl_ms), self.options).await
    }

    fn answer(&self, document: &impl Serialize) -> Answered {
        let held = self.cache.buffers.hold(json(document)?).map_err(|error| match self.body {
            // "Overloaded" would invite the client to repeat the edit.
            Some(_) => {
                Problem::internal("the edit has taken effect, and the node has no room for its answer")
            }
            None => error.into(),
        })?;
        Ok(([(header::CONTENT_TYPE, JSON), (header::CACHE_CONTROL, "no-store")], held).into_response())
    }
}

fn is_descending(query: &Query<'_>) -> Result<bool, Problem> {
    let read = |text: &str| ["asc", "desc"].contains(&text).then(|| text == "desc");
    Ok(query.optional("order", "asc or desc", read)?.unwrap_or(false))
}

fn names(list: List<String>) -> Result<Vec<Bytes>, Problem> {
    Ok(list.all("body")?.into_iter().map(Bytes::from).collect())
}

fn texts(items: Vec<Bytes>) -> Vec<Text> {
    items.into_iter().map(Text::of).collect()
}
