//! `shoal join`, `shoal leave`, `shoal remove` and `shoal replicas`.

use crate::{key_commands::Target, output, remote::Remote};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use serde::Serialize;
use shoal_client::{ChangeProgress, NodeId, Phase, Status};
use std::{fmt, process::ExitCode, time::Duration};
use tokio::time::Instant;

/// How often it is looked how far a change is.
const LOOK: Duration = Duration::from_millis(200);
/// How long the asked node may fail to answer while a change is watched. It may be busy with that change, paused or restarting.
const SILENCE: Duration = Duration::from_secs(30);
/// How long a node that has left is given to pass on what it keeps for others.
const FAREWELL: Duration = Duration::from_secs(10);

/// `shoal join`.
#[derive(Debug, Args)]
pub(crate) struct Join {
    /// The node that is to become a member; without it the one that is asked
    node_id: Option<NodeId>,
    /// The member whose place it takes, and which then leaves; dead or alive
    #[arg(long, value_name = "NODE_ID")]
    replace: Option<NodeId>,
    #[command(flatten)]
    target: Target,
}

/// `shoal leave`.
#[derive(Debug, Args)]
pub(crate) struct Leave {
    /// The member that is to leave; without it the one that is asked
    node_id: Option<NodeId>,
    /// Leave even if keys have fewer owners then, or if what others held is lost
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    target: Target,
}

/// `shoal remove`.
#[derive(Debug, Args)]
pub(crate) struct Remove {
    /// The member that is to go
    node_id: NodeId,
    /// Remove it even if keys have fewer owners then, or if what only it held is lost
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    target: Target,
}

/// `shoal replicas`.
#[derive(Debug, Args)]
pub(crate) struct Replicas {
    /// Owners of each key, at most as many as there are members
    replicas: u32,
    #[command(flatten)]
    target: Target,
}

#[derive(Serialize)]
struct Report<'a> {
    node_id: &'a str,
    member: bool,
    epoch: u64,
    members: usize,
}

impl Join {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        ensure!(
            self.node_id.is_some() || self.target.node.len() <= 1,
            "--node must name only the node that is to join; with several, name it as in `shoal join NODE_ID`"
        );
        let remote = Remote::connect_for_change(&self.target).await?;
        let before = remote.status().await?;
        let node = self.node_id.unwrap_or_else(|| before.node_id.clone());
        let begun = remote.add_member(&node, self.replace.as_ref()).await?.epoch;
        let status = finished(&remote, begun).await?;
        if !is_member(&status, &node) {
            bail!("{node} ran out of room or was gone for too long while it joined: everything is as it was");
        }
        let has_changed = status.epoch != before.epoch || before.phase != Phase::New;
        report(&self.target, &status, &node, if has_changed { "joined" } else { "was a member already" })
    }
}

impl Leave {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        ensure!(
            self.node_id.is_some() || self.target.node.len() <= 1,
            "--node must name only the node that is to leave; with several, name it as in `shoal leave NODE_ID`"
        );
        let remote = Remote::connect_for_change(&self.target).await?;
        let node = match self.node_id {
            Some(node) => node,
            None => remote.status().await?.node_id,
        };
        let status = remove(&remote, &node, self.accept_loss).await?;
        // What it keeps for others should not be lost with it; but some of them may never be back.
        let patience = Instant::now() + FAREWELL;
        while hints_of(&remote, &node).await? > 0 && Instant::now() < patience {
            tokio::time::sleep(LOOK).await;
        }
        report(&self.target, &status, &node, "left and can be stopped")
    }
}

impl Remove {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        let remote = Remote::connect_for_change(&self.target).await?;
        let status = remove(&remote, &self.node_id, self.accept_loss).await?;
        report(&self.target, &status, &self.node_id, "removed")
    }
}

impl Replicas {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        let remote = Remote::connect_for_change(&self.target).await?;
        let mut replicas = remote.status().await?.replicas;
        while replicas != self.replicas {
            let begun = remote.set_replicas(self.replicas).await?.epoch;
            let now = finished(&remote, begun).await?.replicas;
            if now == replicas {
                bail!(
                    "an owner ran out of room or was gone for too long while it took over: keys have {now} owners as before"
                );
            }
            replicas = now;
        }
        if self.target.json {
            output::json(&serde_json::json!({ "replicas": replicas }))?;
        } else {
            output::line(format!("keys have {replicas} owners"))?;
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// How many hints `node` keeps; 0 if it does not answer.
async fn hints_of(remote: &Remote, node: &NodeId) -> anyhow::Result<u64> {
    let status = remote.status().await?;
    if status.node_id == *node {
        return Ok(status.local.hints);
    }
    Ok(status
        .nodes
        .iter()
        .find(|known| known.node_id == *node)
        .and_then(|known| known.report.as_ref())
        .map_or(0, |report| report.stats.hints))
}

async fn remove(remote: &Remote, node: &NodeId, accept_loss: bool) -> anyhow::Result<Status> {
    let begun = remote.remove_member(node, accept_loss).await?.epoch;
    let status = finished(remote, begun).await?;
    if is_member(&status, node) {
        bail!(
            "a node that was to take over from {node} ran out of room or was gone for too long: {node} is still a member"
        );
    }
    Ok(status)
}

/// Waits until the change that began in this epoch has come to its end. It does so without being watched, too.
pub(crate) async fn finished(remote: &Remote, begun: u64) -> anyhow::Result<Status> {
    let style = ProgressStyle::with_template("{bar:40} {msg}")?;
    let bar = ProgressBar::new(0).with_style(style).with_finish(ProgressFinish::AndClear);
    loop {
        let status = look(SILENCE, || remote.status()).await?;
        if status.epoch >= begun && status.phase == Phase::New {
            return Ok(status);
        }
        if !bar.is_hidden()
            && let Ok(Some(progress)) = remote.client().change_progress().await
        {
            bar.set_length(progress.vnodes.into());
            bar.set_position(progress.vnodes_done.into());
            bar.set_message(Progress::from(progress).to_string());
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// The status, from a node that may be away for `patience`.
async fn look<T, F: Future<Output = anyhow::Result<T>>>(
    patience: Duration,
    ask: impl Fn() -> F,
) -> anyhow::Result<T> {
    let began = Instant::now();
    loop {
        match ask().await {
            Err(_) if began.elapsed() < patience => tokio::time::sleep(LOOK).await,
            status => {
                return status.context("the change goes on, but the node no longer tells how far it is");
            }
        }
    }
}

/// How far a change has come.
#[derive(Serialize)]
pub(crate) struct Progress {
    vnodes: u32,
    vnodes_done: u32,
    left_ms: Option<u64>,
}

impl From<ChangeProgress> for Progress {
    fn from(ChangeProgress { vnodes, vnodes_done, left_ms }: ChangeProgress) -> Self {
        Self { vnodes, vnodes_done, left_ms }
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} vnodes taken over", self.vnodes_done, self.vnodes)?;
        let left = self.left_ms.filter(|ms| *ms > 0).map(|ms| Duration::from_secs(ms.div_ceil(1_000)));
        left.map_or(Ok(()), |left| write!(f, ", about {} left", output::time(left)))
    }
}

pub(crate) fn is_member(status: &Status, node: &NodeId) -> bool {
    status.nodes.iter().any(|known| known.node_id == *node && known.member)
}

fn report(target: &Target, status: &Status, node: &NodeId, done: &str) -> anyhow::Result<ExitCode> {
    let members = status.nodes.iter().filter(|node| node.member).count();
    let (epoch, member) = (status.epoch, is_member(status, node));
    if target.json {
        output::json(&Report { node_id: node.as_str(), member, epoch, members })?;
    } else {
        output::line(format!("{node} {done}: epoch {epoch}, {members} members"))?;
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::anyhow;
    use std::{cell::Cell, future::ready};

    #[tokio::test]
    async fn a_change_is_watched_through_an_absence_of_the_node_but_not_for_ever() {
        for (patience, is_watched) in [(Duration::MAX, true), (Duration::ZERO, false)] {
            let has_asked = Cell::new(false);
            let status = || ready(if has_asked.replace(true) { Ok(()) } else { Err(anyhow!("no answer")) });
            assert_eq!(look(patience, status).await.is_ok(), is_watched);
        }
    }
}
