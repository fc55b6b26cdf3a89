//! Brings the source's libraries of functions to the cluster.

use super::{
    cluster::{Cluster, Request},
    connection::Reply,
    report::Progress,
};
use anyhow::Result;
use bytes::Bytes;
use shoal_commands::{is, rdb};

/// A change of the libraries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LibraryChange {
    /// The source of one that is new or replaced.
    Load(Bytes),
    Delete(Bytes),
    Flush,
}

impl LibraryChange {
    /// What `FUNCTION` has done with these arguments, if Shoal can do the same.
    pub(super) fn of(arguments: &[Bytes]) -> Option<Vec<Self>> {
        match (&arguments.first()?.to_ascii_uppercase()[..], arguments) {
            (b"LOAD", [_, .., source]) => Some(vec![Self::Load(source.clone())]),
            (b"DELETE", [_, name]) => Some(vec![Self::Delete(name.clone())]),
            (b"FLUSH", _) => Some(vec![Self::Flush]),
            (b"RESTORE", [_, payload, policy @ ..]) => {
                let flush = policy.iter().any(|word| is(word, "FLUSH")).then_some(Self::Flush);
                let sources = rdb::libraries_of_payload(payload).ok()?;
                Some(flush.into_iter().chain(sources.into_iter().map(|it| Self::Load(it.into()))).collect())
            }
            _ => None,
        }
    }

    /// Reports a change that the cluster refuses as skipped, and returns the refusal.
    pub(super) async fn apply(&self, cluster: &mut Cluster, progress: &Progress) -> Result<Option<String>> {
        let request = match self {
            Self::Load(source) => Request::idempotent(&[b"FUNCTION", b"LOAD", b"REPLACE", source]),
            Self::Delete(name) => Request::idempotent(&[b"FUNCTION", b"DELETE", name]),
            Self::Flush => Request::idempotent(&[b"FUNCTION", b"FLUSH"]),
        };
        let mut refusal = None;
        let mut note = |_, reply| {
            // Each shard of a Redis Cluster deletes the library.
            if let Reply::Error(why) = reply
                && why != "ERR Library not found"
            {
                progress.report().skip(&format!("libraries of functions ({why})"), None);
                refusal = Some(why);
            }
            Ok(())
        };
        cluster.run(0, &[&request], &mut note).await?;
        Ok(refusal)
    }
}
