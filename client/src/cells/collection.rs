//! Moves a hash, a list, a set, a sorted set or a stream as a whole. Nobody edits it meanwhile, but it may be deleted, replaced by a
//! string, or get another expiry.

use super::QUORUM;
use crate::{Client, ClientError, FromReply as _, Key, Reply, ToArguments, site::Deadline};
use bytes::Bytes;
use shoal_proto::types::MAX_VALUE_BYTES;

/// One version of a collection.
#[derive(PartialEq)]
struct Dump {
    encoded: Bytes,
    /// In Unix milliseconds; 0 for never.
    expires_at: u64,
}

/// Fails unless the key can move. It changes nothing.
pub(super) async fn check(
    from: &Client,
    to: &Client,
    key: &Key,
    deadline: Deadline,
) -> Result<(), ClientError> {
    match from.get(key.clone(), &deadline.limit(&QUORUM)).await {
        Err(ClientError::Invalid(_)) => drop(dump(from, key, deadline).await?),
        found => return found.map(drop),
    }
    // The empty payload is refused, but only by a node that knows the command and lets this user run it.
    run(to, ("SHOAL.RESTORE", key.as_bytes(), 0, ""), deadline).await.map(drop)
}

/// Returns false if the source has changed meanwhile, so that the key must be copied again.
pub(super) async fn copy(
    from: &Client,
    to: &Client,
    key: &Key,
    deadline: Deadline,
) -> Result<bool, ClientError> {
    let Some(copied) = dump(from, key, deadline).await? else { return Ok(false) };
    if let Reply::Error(why) =
        run(to, ("SHOAL.RESTORE", key.as_bytes(), copied.expires_at, &copied.encoded), deadline).await?
    {
        return Err(cannot_move(key, &why));
    }
    Ok(dump(from, key, deadline).await? == Some(copied))
}

/// `None` if the key holds no collection.
async fn dump(client: &Client, key: &Key, deadline: Deadline) -> Result<Option<Dump>, ClientError> {
    match run(client, ("SHOAL.DUMP", key.as_bytes()), deadline).await? {
        Reply::Nil => Ok(None),
        Reply::Error(why) => Err(cannot_move(key, &why)),
        // The reply for a collection beyond one message has a fourth part.
        reply => match <(String, Bytes, u64)>::from_reply(reply)
            .filter(|(_, encoded, _)| encoded.len() <= MAX_VALUE_BYTES)
        {
            Some((kind, encoded, expires_at)) => {
                Ok((kind != "string").then_some(Dump { encoded, expires_at }))
            }
            None => Err(cannot_move(key, "it has more than 8 MiB or 1,048,576 elements")),
        },
    }
}

async fn run(client: &Client, command: impl ToArguments, deadline: Deadline) -> Result<Reply, ClientError> {
    let mut arguments = Vec::new();
    command.append_to(&mut arguments);
    client.command(b"", arguments, &deadline.limit(&QUORUM)).await
}

fn cannot_move(key: &Key, why: &str) -> ClientError {
    ClientError::Invalid(format!("the collection {key:?} cannot move: {why}"))
}
