//! Tries what the import will ask of both sides, before a snapshot costs the source a fork.

use super::{guard, lookup::Lookup};
use crate::migration::{
    Name,
    cluster::{Cluster, Request},
    connection::{Interrupted, Reply},
    report::Progress,
    source::{Shard, Source},
};
use anyhow::{Context as _, Result, bail};

const RULES: &str =
    "~* +@read +@connection +@transaction +select +psync +replconf +role +info +time +cluster|slots";
const COUNTED: &str = "counts the import towards min-replicas-to-write, although it can never take over";

/// Tries the commands that following `shard` needs. Redis checks `PSYNC` before it forks.
pub(in crate::migration) async fn check_source(
    source: &Source,
    shard: &Shard,
    progress: &Progress,
) -> Result<()> {
    let tried = async {
        let mut lookup = Lookup::new(source.connect(&shard.address).await?).await?;
        let mut keys = (0..1_000_000).map(|number| format!("shoal-import-check:{number}"));
        let key = keys.find(|key| shard.holds(key.as_bytes())).context("it has no valid slot")?;
        lookup.connection.ask(&format!("COMMAND GETKEYS GET {key}")).await?.checked()?;
        lookup.request(&[Name { database: source.database.unwrap_or(0), key: key.into() }]).await?;
        lookup.receive().await?;
        if guard::counts_replicas(&mut lookup.connection).await? {
            progress.say(&format!("{} {COUNTED}", shard.address));
        }
        anyhow::Ok(())
    };
    match tried.await {
        Err(error) if !error.is::<Interrupted>() => {
            Err(error.context(format!("source {} refuses a command; its user needs {RULES}", shard.address)))
        }
        _ => Ok(()),
    }
}

/// Sends a `SET` that changes nothing: a node checks the right before it finds the wrong option.
pub(in crate::migration) async fn check_cluster(cluster: &mut Cluster) -> Result<()> {
    let mut on_reply = |_, reply| match reply {
        Reply::Error(why) if why.starts_with("NOPERM") => bail!("the cluster refuses writes: {why}"),
        _ => Ok(()),
    };
    cluster.run(0, &[&Request::idempotent(&[b"SET", b"key", b"value", b"CHECK"])], &mut on_reply).await
}
