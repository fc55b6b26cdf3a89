//! Fetches a node's diagnosis, for `shoal status` and for the commands that an outage stops.

use crate::output;
use anyhow::{Result, anyhow, bail};
use shoal_client::{Activity, Client, ClientError, NodeStatus};
use shoal_node::{
    admin::share_without_quorum,
    diagnosis::{Diagnosis, Facts, Node},
};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A node that has just started has yet to hear of some members.
const MAJORITY_PATIENCE: Duration = Duration::from_secs(5);
const LOOK: Duration = Duration::from_millis(250);

pub(crate) async fn fetch(client: &Client) -> Result<Diagnosis> {
    match client.diagnose(false).await {
        Ok(answer) => Ok(answer.into()),
        // An older release makes none. Any other error comes again with its status.
        Err(_) => Ok(Diagnosis::of(&Box::pin(facts_in_status(client)).await?)),
    }
}

async fn facts_in_status(client: &Client) -> Result<Facts> {
    let (status, activity) = client.status_and_activity().await?;
    let node = |it: &NodeStatus| {
        let mut node = Node {
            id: it.node_id.to_string(),
            is_member: it.member,
            is_voter: it.owned_vnodes > 0,
            is_live: it.live,
            is_ready: it.ready,
            is_slow: activity.slow_members.iter().any(|slow| slow == it.node_id.as_str()),
            ..Node::default()
        };
        node.symptoms.notice = activity.notice.clone().filter(|_| it.node_id == status.node_id);
        node
    };
    let nodes = status.nodes.iter().map(node).collect();
    Ok(Facts { nodes, keys_without_quorum: keys_without_quorum(client, &activity).await? })
}

/// A node of an older release does not tell, so the share follows from its ring.
pub(crate) async fn keys_without_quorum(client: &Client, activity: &Activity) -> Result<f64> {
    if let Some(share) = activity.keys_without_quorum() {
        return Ok(share);
    }
    let ring = client.fetch_topology().await?;
    let votes = |owner: u16| ring.nodes.get(usize::from(owner)).is_some_and(|node| node.live && node.ready);
    Ok(ring.table.as_ref().map_or(0.0, |table| share_without_quorum(table, votes)))
}

/// The verdict and its causes, as lines that harm no terminal.
pub(crate) fn text(diagnosis: &Diagnosis) -> String {
    Vec::from_iter(diagnosis.lines().iter().map(|line| output::printable(line.as_bytes()))).join("\n")
}

/// The cause and its remedy, if the node is known to reach no majority.
pub(crate) async fn lost_majority(client: &Client) -> Option<String> {
    let cause = Box::pin(fetch(client)).await.ok()?.lost_majority()?.to_string();
    Some(output::printable(cause.as_bytes()).into_owned())
}

/// The outcome of a change that the members must agree on. Without a majority, any other advice would mislead.
pub(crate) async fn explained<T>(client: &Client, outcome: Result<T, ClientError>) -> Result<T> {
    match outcome {
        Ok(done) => Ok(done),
        Err(error) => Err(explain(client, error).await),
    }
}

async fn explain(client: &Client, error: ClientError) -> anyhow::Error {
    if !matches!(error, ClientError::Invalid(_) | ClientError::Unavailable { .. }) {
        return error.into();
    }
    match (lost_majority(client).await, error) {
        (Some(cause), ClientError::Invalid(_)) => anyhow!("nothing was changed: {cause}"),
        (Some(cause), error) => anyhow!("{error}; {cause}"),
        (None, error) => error.into(),
    }
}

/// For work that needs a quorum of every key. It fails without a majority, and tells of a smaller outage, which may pass.
pub(crate) async fn check_quorum(client: &Client) -> Result<()> {
    let began = Instant::now();
    while let Some(cause) = lost_majority(client).await {
        if began.elapsed() >= MAJORITY_PATIENCE {
            bail!("{cause}");
        }
        sleep(LOOK).await;
    }
    if let Some(outage) = fetch(client).await.ok().filter(Diagnosis::is_unavailable) {
        output::note(&text(&outage));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_node_says_moves_no_cursor_and_forges_no_line() {
        let mut node = Node::default();
        node.symptoms.notice = Some("\x1b[2J\nOK".into());
        let text = text(&Diagnosis::of(&Facts { nodes: vec![node], ..Facts::default() }));
        assert!(text.lines().count() == 2 && text.contains(r"\x1b[2J\nOK"), "{text}");
    }
}
