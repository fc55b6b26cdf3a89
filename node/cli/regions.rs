//! The other regions, as `shoal status` shows them.

use crate::output;
use serde::Serialize;
use shoal_client::RegionStatus;
use std::time::Duration;

#[derive(Serialize)]
pub(crate) struct Region {
    name: String,
    up: bool,
    problem: Option<String>,
    lag_ms: Option<u64>,
    behind_ms: Option<u64>,
    backlog_bytes: u64,
    gaps: u64,
}

impl From<RegionStatus> for Region {
    fn from(RegionStatus { name, problem, lag, behind, backlog_bytes, gaps }: RegionStatus) -> Self {
        let [lag_ms, behind_ms] = [lag, behind].map(|time| Some(time?.as_millis() as u64));
        Self { name, up: problem.is_none(), problem, lag_ms, behind_ms, backlog_bytes, gaps }
    }
}

pub(crate) fn print(regions: &[Region]) -> anyhow::Result<()> {
    if regions.is_empty() {
        return Ok(());
    }
    let time =
        |millis: Option<u64>| millis.map_or_else(|| "-".into(), |it| output::time(Duration::from_millis(it)));
    let row = |region: &Region| {
        vec![
            region.name.clone(),
            time(region.lag_ms),
            time(region.behind_ms),
            indicatif::BinaryBytes(region.backlog_bytes).to_string(),
            region.gaps.to_string(),
            region
                .problem
                .as_ref()
                .map_or_else(|| "up".into(), |why| format!("down: {}", output::printable(why.as_bytes()))),
        ]
    };
    output::table(
        &["region", "lag", "behind", "backlog", "gaps", "link"],
        &regions.iter().map(row).collect::<Vec<_>>(),
    )
}
