//! Pure: the verdict on a cluster, its causes, and what mends each. `shoal status`, the page and refused commands show it,
//! and the alerts ask for its counts.
//!
//! It is public only for the `shoal` command, and no part of the supported API.

mod copies;
mod dotnet;
mod findings;
mod kinds;
#[cfg(test)]
mod tests;
pub mod traffic;
mod troubles;
mod vitals;
mod weak_spot;
pub mod wire;

pub use copies::FewCopies;
pub use findings::AWAITS_CALL;
#[doc(hidden)]
pub use troubles::EXPIRES_SOON;
pub use troubles::{Counts, Readings, SLOW_READ};
pub use vitals::CREDENTIALS;
pub use weak_spot::WeakSpot;

use findings::Finding;
use kinds::{Degrades, Kind};
use serde::Serialize;
use shoal_peer::message::{Symptoms, Troubles, Vitals};
use std::{collections::BTreeMap, fmt, time::Duration};

/// The most causes that are told, and the most nodes that one sentence names.
const CAUSES: usize = 12;
const NAMES: usize = 5;

const RECOVER: &str = "Start the others, or repair the network. If they are lost for good, run \
                       `shoal backup FILE --consistency ONE`, and then `shoal recover`";

/// What the answering node knows.
#[derive(Debug, Default)]
pub struct Facts {
    /// Members and gateways. None is a member before there is a ring record.
    pub nodes: Vec<Node>,
    /// The share of the keys, from 0 to 1.
    pub keys_without_quorum: f64,
}

/// What it knows of one node.
#[derive(Debug, Default)]
pub struct Node {
    /// Its name.
    pub id: String,
    /// It is in the ring record.
    pub is_member: bool,
    /// It owns vnodes, and so counts for the majority.
    pub is_voter: bool,
    /// The answering node reaches it.
    pub is_live: bool,
    /// All its vnodes are rebuilt.
    pub is_ready: bool,
    /// Requests avoid it.
    pub is_slow: bool,
    /// For how long the answering node has missed it.
    pub down_for: Option<Duration>,
    /// Why the answering node's last call to it has failed.
    pub dial_error: Option<String>,
    /// A member that hears its gossip, and cannot dial it.
    pub undialled_by: Option<String>,
    /// Empty if it does not tell.
    pub symptoms: Symptoms,
}

/// What only a node can add to the [`Facts`], which the command also derives from the status of an older release.
#[derive(Debug, Default)]
pub struct Details {
    /// Of each node that tells.
    pub vitals: BTreeMap<String, Vitals>,
    pub troubles: BTreeMap<String, Troubles>,
    /// The members that answer, and whose gossip does not arrive.
    pub unheard: Vec<String>,
    pub few_copies: Option<FewCopies>,
    pub weak_spot: Option<WeakSpot>,
}

/// How a cluster is, and why. Verdicts and kinds are text, so that a command can show those of a later release.
#[derive(Debug, Clone, Serialize)]
pub struct Diagnosis {
    /// `OK`, `DEGRADED`, `UNAVAILABLE` or `WAITING`.
    pub verdict: String,
    /// What that means for requests.
    pub summary: String,
    /// The gravest first.
    pub causes: Vec<Cause>,
    /// The share of the recent requests that have failed through no fault of their clients, from 0 to 1.
    pub failed_requests_ratio: f64,
}

/// One thing that is wrong.
#[derive(Debug, Clone, Serialize)]
pub struct Cause {
    /// A word for programs, such as `dead`.
    pub kind: String,
    /// The nodes that it concerns.
    pub nodes: Vec<String>,
    /// What is wrong.
    pub problem: String,
    /// What mends it; `None` if the problem says so itself.
    pub remedy: Option<String>,
}

impl Facts {
    fn members(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_member)
    }

    fn has_ring(&self) -> bool {
        self.members().next().is_some()
    }

    fn lost_majority(&self) -> Option<Cause> {
        let voters = || self.members().filter(|node| node.is_voter);
        let nodes = Vec::from_iter(voters().filter(|node| !node.is_live).map(|node| node.id.clone()));
        let (all, reached) = (voters().count(), voters().count() - nodes.len());
        (all > 0 && 2 * reached <= all).then(|| Cause {
            kind: Kind::LostMajority.name().into(),
            problem: format!("this node reaches {reached} of {all} members, which is no majority"),
            remedy: Some(RECOVER.into()),
            nodes,
        })
    }

    fn failed_requests_ratio(&self) -> f64 {
        let all: f64 = self.nodes.iter().map(|node| node.symptoms.requests as f64).sum();
        let failed: f64 = self.nodes.iter().map(|node| node.symptoms.failed_requests as f64).sum();
        // A failure is counted before its request is.
        failed / all.max(failed).max(1.0)
    }
}

impl Diagnosis {
    /// Judges a cluster.
    #[must_use]
    pub fn of(facts: &Facts) -> Self {
        Self::with_details(facts, &Details::default())
    }

    #[doc(hidden)]
    pub fn with_details(facts: &Facts, details: &Details) -> Self {
        let mut diagnosis = Self::with_all_causes(facts, details);
        diagnosis.causes.truncate(CAUSES);
        diagnosis
    }

    /// Each kind of trouble, whether it can degrade the verdict, and how many nodes it concerns.
    #[doc(hidden)]
    pub fn counts(facts: &Facts, details: &Details) -> Vec<(&'static str, bool, usize)> {
        let causes = Self::with_all_causes(facts, details).causes;
        let count = |name| causes.iter().filter(|it| it.kind == name).map(|it| it.nodes.len().max(1)).sum();
        Kind::ALL
            .iter()
            .map(|kind| (kind.name(), kind.degrades() != Degrades::Never, count(kind.name())))
            .collect()
    }

    fn with_all_causes(facts: &Facts, details: &Details) -> Self {
        let lost_majority = facts.lost_majority();
        let is_available = lost_majority.is_none() && facts.keys_without_quorum == 0.0;
        let findings = findings::all(facts, details, is_available);
        let verdict = if !facts.has_ring() {
            "WAITING"
        } else if !is_available {
            "UNAVAILABLE"
        } else if findings.iter().any(Finding::degrades) || details.few_copies.iter().any(FewCopies::degrades)
        {
            "DEGRADED"
        } else {
            "OK"
        };
        let causes = findings
            .chunk_by(Finding::is_like)
            .map(merged)
            .chain(details.few_copies.iter().map(FewCopies::cause))
            .chain(details.weak_spot.iter().map(WeakSpot::cause));
        Self {
            verdict: verdict.into(),
            summary: summary(facts),
            causes: lost_majority.into_iter().chain(causes).collect(),
            failed_requests_ratio: facts.failed_requests_ratio(),
        }
    }

    /// Whether keys lack a quorum, or the members a majority.
    #[must_use]
    pub fn is_unavailable(&self) -> bool {
        self.verdict == "UNAVAILABLE"
    }

    /// The cause that keeps the members from agreeing on any change.
    #[must_use]
    pub fn lost_majority(&self) -> Option<&Cause> {
        self.causes.iter().find(|cause| cause.kind == Kind::LostMajority.name())
    }

    /// The verdict, and then a line for each cause. They may hold any text that a node has sent.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let causes = self.causes.iter().map(|cause| format!("  {cause}"));
        [format!("{}: {}", self.verdict, self.summary)].into_iter().chain(causes).collect()
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.remedy {
            Some(remedy) => write!(f, "{}. {remedy}.", self.problem),
            None => write!(f, "{}.", self.problem),
        }
    }
}

fn summary(facts: &Facts) -> String {
    if !facts.has_ring() {
        return "this node is in no cluster yet".into();
    }
    let quorum = match facts.keys_without_quorum {
        0.0 => "all keys have a quorum".into(),
        share => format!("{:.1} % of the keys have no quorum", 100.0 * share.max(0.001)),
    };
    let down = Vec::from_iter(facts.members().filter(|node| !node.is_live).map(|node| node.id.clone()));
    if down.is_empty() {
        return quorum;
    }
    let are = if down.len() == 1 { "is" } else { "are" };
    format!("{quorum}; {} of {} members {are} down: {}", down.len(), facts.members().count(), names(&down))
}

/// One cause for like findings, so that a lost zone does not push all others off the screen.
fn merged(like: &[Finding<'_>]) -> Cause {
    let mut nodes = Vec::new();
    for Finding { node, .. } in like {
        nodes.extend((!nodes.contains(&node.id)).then(|| node.id.clone()));
    }
    let Finding { kind, node, problem, remedy } = &like[0];
    let problem = match &nodes[1..] {
        [] => format!("{} {problem}", node.id),
        others => format!("{} {problem}; likewise {}", node.id, names(others)),
    };
    Cause { kind: kind.name().into(), nodes, problem, remedy: remedy.clone() }
}

/// Names the first few nodes, and counts the others.
#[must_use]
pub fn names(nodes: &[String]) -> String {
    match nodes.split_at_checked(NAMES) {
        Some((first, more @ [_, ..])) => format!("{} and {} more", first.join(", "), more.len()),
        _ => nodes.join(", "),
    }
}
