//! The service `Collections`.

use super::{
    GrpcFrontend,
    atomic::Call,
    translate::{self, Fault},
};
use crate::{Backend as _, STREAM_NEEDS_RESP, error_map};
use bytes::Bytes;
use prost::Message as _;
use shoal_commands::collections::{self as programs, ScoreRange, Scored};
use shoal_node_base::{auth::Scope, limits};
use shoal_node_coordinator::{CoordinatorError, GetReply};
use shoal_proto::{
    convert::DecodeError,
    types::{Element, Key, UnixMillis, Value, ValueType},
    wire::collections::v1::{
        self as wire, collections_server::Collections, edit_request::Edit, length, read_request::Query,
        reply::Answer,
    },
};
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Collections for GrpcFrontend {
    async fn read(&self, request: Request<wire::ReadRequest>) -> Result<Response<wire::Reply>, Status> {
        let service = self.serving(&request, Scope::Read)?;
        let sent = request.get_ref();
        let call =
            Call::new(&service, &request, translate::options(sent.consistency, sent.deadline_ms, 0)?, None)?;
        let wire::ReadRequest { key, query, .. } = request.into_inner();
        let query = query.ok_or_else(|| Fault::from(DecodeError::Missing("query")))?;
        let reply = self.query(&call, translate::key(key)?, query).await?;
        if reply.encoded_len() > limits::MAX_MESSAGE_BYTES {
            let why = "the answer is larger than a message; ask for a part of the collection";
            return Err(error_map::status(&CoordinatorError::TooLarge(why)));
        }
        Ok(Response::new(reply))
    }

    async fn edit(&self, request: Request<wire::EditRequest>) -> Result<Response<wire::Reply>, Status> {
        let service = self.serving(&request, Scope::Write)?;
        let sent = request.get_ref();
        let mut call =
            Call::new(&service, &request, translate::options(0, sent.deadline_ms, 0)?, sent.number.as_ref())?;
        let wire::EditRequest { key, edit, ttl_ms, .. } = request.into_inner();
        call.key_ttl_ms = ttl_ms;
        let edit = edit.ok_or_else(|| Fault::from(DecodeError::Missing("edit")))?;
        Ok(Response::new(self.reply(apply(&call, translate::key(key)?, edit).await?)))
    }
}

impl GrpcFrontend {
    async fn query(&self, call: &Call<'_>, key: Key, query: Query) -> Result<wire::Reply, Status> {
        let answer = match query {
            Query::Whole(_) => {
                let GetReply { value, outcome } = call.get(key, None).await?;
                if value.as_ref().is_some_and(|value| value.value_type() == ValueType::Stream) {
                    return Err(Fault { field: "key", why: STREAM_NEEDS_RESP.into() }.into());
                }
                let answer = value.map(|value| whole(&value, self.dispatcher.now()));
                return Ok(wire::Reply { outcome: Some(outcome.into()), ..self.reply(answer) });
            }
            Query::Length(length) => {
                Some(Answer::Number(call.run(programs::length(key, value_type(length)?)).await?))
            }
            Query::HashGet(fields) => {
                let values = call.run(programs::hash_get(key, elements(fields)?)).await?;
                let values = values.into_iter().map(|value| wire::values::Value { value }).collect();
                Some(Answer::Values(wire::Values { values }))
            }
            Query::HashTtl(field) => call.run(programs::hash_ttl(key, field.name)).await?.map(Answer::Number),
            Query::SetContains(members) => {
                let flags = call.run(programs::set_contains(key, elements(members)?)).await?;
                Some(Answer::Flags(wire::Flags { flags }))
            }
            Query::SortedSetRank(wire::Rank { name, descending }) => {
                let ranked = call.run(programs::sorted_set_rank(key, name, descending)).await?;
                ranked.map(|(rank, score)| Answer::Ranked(wire::Ranked { rank, score }))
            }
            Query::SortedSetRange(wire::ScoreRange { min, max, descending, offset, limit }) => {
                let range = ScoreRange { min, max, descending, offset, limit };
                Some(sorted_set(call.run(programs::sorted_set_range(key, range)).await?))
            }
            Query::ListRange(wire::IndexRange { start, stop }) => {
                Some(list(call.run(programs::list_range(key, start, stop)).await?))
            }
        };
        Ok(self.reply(answer))
    }

    fn reply(&self, answer: Option<Answer>) -> wire::Reply {
        wire::Reply { clock_ms: self.dispatcher.told_time().0, outcome: None, answer }
    }
}

async fn apply(call: &Call<'_>, key: Key, edit: Edit) -> Result<Option<Answer>, Status> {
    let counting = match edit {
        Edit::HashRemove(fields) => programs::hash_remove(key, elements(fields)?),
        Edit::HashIncrement(field) => programs::hash_increment(key, field.name, field.amount),
        Edit::SetAdd(members) => programs::set_add(key, elements(members)?),
        Edit::SetRemove(members) => programs::set_remove(key, elements(members)?),
        Edit::SortedSetAdd(wire::Members { members }) => {
            let members = listed("members", members)?.into_iter().map(|it| (it.name, it.score));
            programs::sorted_set_add(key, members.collect())
        }
        Edit::SortedSetRemove(members) => programs::sorted_set_remove(key, elements(members)?),
        Edit::ListPush(push) => programs::list_push(key, listed("items", push.items)?, push.front),
        Edit::HashSet(wire::SetFields { fields, ttl_ms }) => {
            let fields = listed("fields", fields)?.into_iter().map(|it| (it.name, it.value)).collect();
            return call.run(programs::hash_set(key, fields, ttl_ms)).await.map(|()| None);
        }
        Edit::SortedSetIncrement(wire::Member { name, score }) => {
            return call
                .run(programs::sorted_set_increment(key, name, score))
                .await
                .map(Answer::Score)
                .map(Some);
        }
        Edit::ListPop(wire::Pop { count, front }) => {
            return call.run(programs::list_pop(key, count.into(), front)).await.map(list).map(Some);
        }
        Edit::ListTrim(wire::IndexRange { start, stop }) => {
            return call.run(programs::list_trim(key, start, stop)).await.map(|()| None);
        }
    };
    call.run(counting).await.map(Answer::Number).map(Some)
}

fn value_type(length: wire::Length) -> Result<ValueType, Fault> {
    match length.r#type() {
        length::Type::Unspecified => Err(DecodeError::Missing("type").into()),
        length::Type::Hash => Ok(ValueType::Hash),
        length::Type::Set => Ok(ValueType::Set),
        length::Type::SortedSet => Ok(ValueType::SortedSet),
        length::Type::List => Ok(ValueType::List),
    }
}

fn elements(sent: wire::Elements) -> Result<Vec<Bytes>, Fault> {
    listed("elements", sent.elements)
}

fn listed<T>(field: &'static str, sent: Vec<T>) -> Result<Vec<T>, Fault> {
    match sent.len() {
        1..=limits::BATCH_KEYS => Ok(sent),
        len => Err(Fault {
            field,
            why: format!("a request lists 1 to {} {field}, not {len}", limits::BATCH_KEYS),
        }),
    }
}

fn whole(value: &Value, now: UnixMillis) -> Answer {
    let Some(collection) = value.collection() else { return Answer::StringValue(value.to_bytes()) };
    let (live, name) = (collection.live(now), |it: Element<'_>| Bytes::copy_from_slice(it.name));
    match collection.value_type() {
        ValueType::Hash => {
            let fields =
                live.map(|it| wire::Field { name: name(it), value: Bytes::copy_from_slice(it.value) });
            Answer::Hash(wire::Fields { fields: fields.collect() })
        }
        ValueType::Set => Answer::Set(wire::Elements { elements: live.map(name).collect() }),
        ValueType::SortedSet => sorted_set(live.map(|it| (name(it), it.score.unwrap_or_default()))),
        _ => list(live.map(name).collect()),
    }
}

fn sorted_set(members: impl IntoIterator<Item = Scored>) -> Answer {
    let members = members.into_iter().map(|(name, score)| wire::Member { name, score }).collect();
    Answer::SortedSet(wire::Members { members })
}

fn list(elements: Vec<Bytes>) -> Answer {
    Answer::List(wire::Elements { elements })
}
