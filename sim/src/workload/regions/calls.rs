//! Makes the calls of a plan on a coordinator.

use crate::{
    regions::{Call, Look},
    timeline::{Fate, shown},
};
use shoal_node::coordinator::{Coordinator, CoordinatorError, Expiry, GetReply, RequestOptions};
use shoal_proto::types::{Consistency, Key, NamedKey, Program, Tag, Value};
use std::{sync::Arc, time::Duration};

/// What a call was told.
pub(super) struct Reply {
    /// As the timeline shows it.
    pub(super) text: String,
    pub(super) tag: Option<Tag>,
    /// The answer to a plain read.
    pub(super) found: Option<GetReply>,
}

pub(super) type Sent = Result<Reply, CoordinatorError>;

impl Reply {
    fn new(text: &str, tag: Option<Tag>) -> Self {
        Self {
            text: tag.map_or_else(|| text.to_owned(), |tag| format!("{text}, tag {tag:?}")),
            tag,
            found: None,
        }
    }
}

/// Makes a call. If it sets the key, then to `value`.
pub(super) async fn send(node: Arc<Coordinator>, call: Call, key: Key, value: Vec<u8>) -> Sent {
    let options =
        at_level(if call == Call::SetEverywhere { Consistency::EachQuorum } else { Consistency::Quorum });
    let outcome = match call {
        Call::Get => {
            let found = node.get(key, &options).await?;
            let text = found
                .value
                .as_ref()
                .map_or("miss".to_owned(), |it| format!("\"{}\"", it.as_bytes().escape_ascii()));
            let reply = Reply::new(&text, found.outcome.tag);
            return Ok(Reply { found: Some(found), ..reply });
        }
        Call::Set | Call::SetEverywhere => {
            node.set(key, Value::new(value).expect("is small"), Expiry::Never, &options).await?.outcome
        }
        Call::Delete => node.delete(key, &options).await?.outcome,
        Call::Expire(millis) => {
            node.expire(key, Expiry::After(Duration::from_millis(millis)), &options).await?.outcome
        }
        Call::Append => {
            let program = Arc::new(Program::on(key, "APPEND", ["+".into()]));
            return Ok(Reply::new(&shown(&node.perform(program, None, &options).await?), None));
        }
        Call::Look(look) => return run_program(node, look, key).await,
    };
    Ok(Reply::new("ok", outcome.tag))
}

pub(super) async fn flush(node: Arc<Coordinator>) -> Sent {
    let flushed =
        node.operations().keyspaces.flush(&Default::default(), false, &RequestOptions::default()).await?;
    Ok(Reply::new("ok", Some(flushed.tag)))
}

async fn run_program(node: Arc<Coordinator>, look: Look, key: Key) -> Sent {
    let line = match look {
        Look::Transaction => "SHOAL.EXEC 0 2 GET key 2 TTL key",
        Look::Watch => "SHOAL.WATCH key",
        Look::Query => "STRLEN key",
        Look::FailedDeletion => "DELIFEQ key never",
        Look::FailedPop => "LPOP key",
    };
    let (keys, arguments) = (vec![NamedKey { name: "key".into(), key }], line.split(' ').map(Into::into));
    let (program, options) =
        (Arc::new(Program { keys, arguments: arguments.collect() }), at_level(Consistency::Quorum));
    let output = match look {
        Look::Query => node.query(program, &options).await?.output,
        _ => node.perform(program, None, &options).await?,
    };
    Ok(Reply::new(&shown(&output), None))
}

pub(super) fn fate(error: &CoordinatorError) -> Fate {
    use CoordinatorError::{Flushed, Full, Timeout, TooLate, Unavailable, Unfinished};
    match error {
        Unavailable { maybe, .. }
        | Timeout { maybe, .. }
        | Unfinished { maybe, .. }
        | Flushed { maybe }
        | TooLate { maybe }
        | Full { maybe } => Fate::of_failure(*maybe),
        _ => Fate::Refused,
    }
}

/// What the timeline calls the key of this number.
pub(super) fn label(key: usize) -> String {
    format!("key {key}")
}

fn at_level(level: Consistency) -> RequestOptions {
    RequestOptions { consistency: Some(level), ..RequestOptions::default() }
}

/// Keys that differ in one digit would share a vnode, so a hash comes first.
pub(super) fn key_of(name: &str) -> Key {
    Key::new(format!("{:x} {name}", xxhash_rust::xxh3::xxh3_64(name.as_bytes()))).expect("is short")
}
