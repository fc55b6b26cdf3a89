//! Makes a key in one cell what it is in another, while others write and copy it too.
//!
//! A copy gets a tag from before its read, above that of its source, so copies of later writes usually beat it. Two rules
//! cover slow writers and wrong clocks:
//!
//! 1. A copier reads the source again. If that has changed under a tag that the copy could beat, it copies again.
//! 2. A superseded copy is repeated once with a larger tag. Whoever supersedes that one sees the source by rule 1.

use super::{QUORUM, collection};
use crate::{CallOptions, Client, ClientError, Found, Key, Outcome, Tag, site::Deadline};
use shoal_membership::cluster_time::DISAGREEMENT;
use std::time::Duration;

/// What the source held.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Copied {
    Value,
    Nothing,
}

pub(super) async fn copy(
    from: &Client,
    to: &Client,
    key: &Key,
    deadline: Deadline,
) -> Result<Copied, ClientError> {
    let options = || deadline.limit(&QUORUM);
    let (mut floor, mut was_superseded) = (None, false);
    loop {
        let before = tag_above(from, floor)?;
        let found = match from.get(key.clone(), &options()).await {
            Err(ClientError::Invalid(_)) => {
                if collection::copy(from, to, key, deadline).await? {
                    return Ok(Copied::Value);
                }
                // The target has given the collection a tag of its own, which the next copy must beat.
                was_superseded = false;
                continue;
            }
            found => found?,
        };
        let tag =
            Some(if found.outcome.tag < Some(before) { before } else { tag_above(from, found.outcome.tag)? });
        let written = write(to, key, &found, &CallOptions { tag, ..options() }).await?;
        let again = from.get(key.clone(), &options()).await?.outcome;
        let has_changed = (again.tag, again.expires_at) != (found.outcome.tag, found.outcome.expires_at);
        let must_repeat = written.superseded_by.is_some() && !std::mem::replace(&mut was_superseded, true);
        if must_repeat || has_changed && again.tag <= tag {
            floor = tag.max(written.superseded_by);
        } else {
            return Ok(if found.value.is_some() { Copied::Value } else { Copied::Nothing });
        }
    }
}

async fn write(to: &Client, key: &Key, found: &Found, options: &CallOptions) -> Result<Outcome, ClientError> {
    let ttl = found.outcome.ttl;
    match found.value.clone().filter(|_| ttl != Some(Duration::ZERO)) {
        Some(value) => Ok(to.set(key.clone(), value, ttl, options).await?.outcome),
        None => Ok(to.delete(key.clone(), options).await?.outcome),
    }
}

fn tag_above(client: &Client, floor: Option<Tag>) -> Result<Tag, ClientError> {
    let tag = client.shared.heard.past_tag(DISAGREEMENT, floor);
    tag.ok_or_else(|| ClientError::NotReady("no node has told the cluster's time".into()))
}
