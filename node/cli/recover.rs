//! `shoal recover`.

use crate::{key_commands::Target, output, remote::Remote};
use clap::Args;
use serde::Serialize;
use std::{process::ExitCode, time::Duration};

/// The node waits for silent members, and for the disks of the others.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
pub(crate) struct Recover {
    /// The code that the command has shown; without it nothing changes
    #[arg(long, value_name = "CODE")]
    confirm: Option<String>,
    #[command(flatten)]
    target: Target,
}

#[derive(Serialize)]
struct Report {
    recovered: bool,
    confirmation: String,
    cluster_id: String,
    replicas: u32,
    survivors: Vec<String>,
    lost_members: Vec<String>,
    /// The share of the keys, from 0 to 1, that no survivor holds.
    keys_lost_ratio: f64,
    /// The share of those that may lack writes at QUORUM.
    keys_incomplete_ratio: f64,
    /// The single-slot databases that no survivor holds.
    lost_databases: Vec<u32>,
}

impl Recover {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        let recovered = self.confirm.is_some();
        let plan =
            Remote::connect_within(&self.target, TIMEOUT).await?.client().recover(self.confirm).await?;
        let report = Report {
            recovered,
            confirmation: plan.confirmation,
            cluster_id: format!("{:016x}", plan.cluster_id),
            replicas: plan.replicas,
            survivors: plan.survivors,
            lost_members: plan.lost_members,
            keys_lost_ratio: plan.lost_ratio,
            keys_incomplete_ratio: plan.incomplete_ratio,
            lost_databases: plan.lost_databases,
        };
        if self.target.json {
            output::json(&report)?
        } else {
            output::line(report.lines().join("\n"))?
        }
        Ok(u8::from(!recovered).into())
    }
}

impl Report {
    fn lines(&self) -> Vec<String> {
        // No loss is rounded to none.
        let percent = |ratio: f64| (1_000.0 * ratio).ceil() / 10.0;
        let mut lines = vec![
            format!("survivors: {}", self.survivors.join(", ")),
            format!("lost members: {}", self.lost_members.join(", ")),
            format!("{} % of the keys are lost", percent(self.keys_lost_ratio)),
            format!("{} % may lack their last writes and deletions", percent(self.keys_incomplete_ratio)),
        ];
        lines.extend(self.lost_databases.iter().map(|database| format!("database {database} is lost")));
        lines.push(format!("copies of each key, until more nodes join: {}", self.replicas));
        lines.push(match self.recovered {
            true => format!("recovered as cluster {}", self.cluster_id),
            false => format!(
                "Nothing has changed yet. A lost member that returns will drop its keys, even if it was only cut off.\n\
                 To accept that, repeat this command with --confirm {}",
                self.confirmation
            ),
        });
        lines
    }
}
