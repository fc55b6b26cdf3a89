//! `shoal plan`.

use crate::{diagnosis, key_commands::Target, members, output, remote::Remote, status::about};
use anyhow::bail;
use clap::Args;
use serde::Serialize;
use shoal_client::{NodeId, PlanRequest, PlanResponse};
use std::process::ExitCode;

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// Nodes that are to become members
    #[arg(long, value_name = "NODE_ID", value_delimiter = ',')]
    join: Vec<NodeId>,
    /// Members that are to go, dead or alive
    #[arg(long, value_name = "NODE_ID", value_delimiter = ',')]
    leave: Vec<NodeId>,
    /// Owners of each key
    #[arg(long)]
    replicas: Option<u32>,
    /// Allow fewer owners, and the loss of what only those who leave hold
    #[arg(long)]
    accept_loss: bool,
    /// Make the change, and wait for its end
    #[arg(long)]
    apply: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Serialize)]
struct Report {
    members: Vec<Member>,
    replicas: u32,
    changes: bool,
    copied_bytes: u64,
    cuts_off: bool,
    obstacle: Option<String>,
}

#[derive(Serialize)]
struct Member {
    node_id: String,
    zone: String,
    vnodes: u32,
    target_vnodes: u32,
    copied_bytes: u64,
}

impl Plan {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        let remote = Remote::connect_for_change(&self.target).await?;
        let names = |nodes: &[NodeId]| nodes.iter().map(NodeId::to_string).collect();
        let request = PlanRequest {
            join: names(&self.join),
            leave: names(&self.leave),
            replicas: self.replicas,
            accept_loss: self.accept_loss,
            deadline_ms: 0,
        };
        let client = remote.client();
        let mut report = Report::from(client.plan(request.clone()).await?);
        if report.obstacle.is_some() || !report.changes {
            report.obstacle = diagnosis::lost_majority(client).await.or(report.obstacle);
        }
        if self.target.json {
            output::json(&report)?
        } else {
            report.print()?
        }
        if report.obstacle.is_some() {
            return Ok(ExitCode::FAILURE);
        }
        if self.apply && report.changes {
            let begun = diagnosis::explained(client, client.apply_plan(request).await).await?;
            let status = members::finished(&remote, begun.epoch).await?;
            let is_member = |node| members::is_member(&status, node);
            if !self.join.iter().all(is_member)
                || self.leave.iter().any(is_member)
                || status.replicas != report.replicas
            {
                bail!(
                    "a new owner ran out of room or was gone for too long: run the plan again to see what is left"
                );
            }
            if !self.target.json {
                output::line(format!("done: epoch {}", status.epoch))?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl From<PlanResponse> for Report {
    fn from(PlanResponse { members, replicas, changes, cuts_off, obstacle }: PlanResponse) -> Self {
        let members = Vec::from_iter(members.into_iter().map(|it| Member {
            node_id: it.node_id,
            zone: it.zone,
            vnodes: it.vnodes,
            target_vnodes: it.target_vnodes,
            copied_bytes: it.copied_bytes,
        }));
        let copied_bytes = members.iter().map(|member| member.copied_bytes).sum();
        Self { members, replicas, changes, copied_bytes, cuts_off, obstacle }
    }
}

impl Report {
    fn print(&self) -> anyhow::Result<()> {
        if self.changes {
            let row = |it: &Member| {
                let [now, target] = [it.vnodes, it.target_vnodes].map(|vnodes| vnodes.to_string());
                vec![it.node_id.clone(), it.zone.clone(), now, target, about(it.copied_bytes)]
            };
            output::table(
                &["node", "zone", "vnodes", "target", "copies"],
                &Vec::from_iter(self.members.iter().map(row)),
            )?;
            output::line(format!(
                "about {} move; keys have {} owners afterwards",
                about(self.copied_bytes),
                self.replicas
            ))?;
        }
        if self.cuts_off {
            output::line("those who leave are cut off: writes that only they hold are lost")?;
        }
        match &self.obstacle {
            Some(obstacle) => output::line(format!("obstacle: {obstacle}")),
            None if self.changes => Ok(()),
            None => output::line("nothing to do"),
        }
    }
}
