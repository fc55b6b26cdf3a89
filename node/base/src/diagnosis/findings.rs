//! What is wrong with each node, and what mends it.

use super::{
    Details, Facts, Node,
    kinds::{Degrades, Kind},
    troubles, vitals,
};
use std::time::Duration;

/// A node's failures count from one request in so many.
const NOTABLE_FAILURES: u64 = 100;
/// They are a warning from one in so many.
const RARE_FAILURES: u64 = 1_000;
/// Fewer events may be chance, or an operator's typing errors.
pub(super) const FEWEST: u64 = 5;
/// How the notice begins of a member that is not ready, although it has nothing left to copy.
pub const AWAITS_CALL: &str = "has its keys, and waits for a connection from";

pub(super) struct Finding<'a> {
    pub(super) kind: Kind,
    pub(super) node: &'a Node,
    /// With the node as the subject.
    pub(super) problem: String,
    pub(super) remedy: Option<String>,
}

impl<'a> Finding<'a> {
    pub(super) fn new(kind: Kind, node: &'a Node, problem: String, remedy: &str) -> Self {
        Self { kind, node, problem, remedy: Some(remedy.into()) }
    }

    pub(super) fn degrades(&self) -> bool {
        match self.kind.degrades() {
            Degrades::Always => true,
            Degrades::OnMembers => self.node.is_member,
            Degrades::Never => false,
        }
    }

    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.kind == other.kind && (!self.kind.has_subjects() || self.problem == other.problem)
    }
}

/// The gravest first. A member can be replaced only while the cluster `is_available`.
pub(super) fn all<'a>(facts: &'a Facts, details: &Details, is_available: bool) -> Vec<Finding<'a>> {
    let mut findings =
        Vec::from_iter(facts.members().filter_map(|node| from_outside(node, details, is_available)));
    let is_alone = !facts.has_ring() && facts.nodes.iter().filter(|node| node.is_live).count() == 1;
    for node in &facts.nodes {
        findings.extend(from_symptoms(node, is_alone));
    }
    findings.extend(vitals::findings(facts, details));
    findings.extend(troubles::findings(facts, details));
    findings.extend(super::dotnet::findings(facts, details));
    findings.sort_by_key(|finding| finding.kind);
    findings
}

/// What the other nodes see of a member.
fn from_outside<'a>(node: &'a Node, details: &Details, is_available: bool) -> Option<Finding<'a>> {
    let or_replace = |first: &str| match is_available {
        true => format!("{first}, or start a new node with `shoal serve --replace {}`", node.id),
        false => first.to_owned(),
    };
    let down = match node.down_for {
        Some(time) => format!("has been down for {}", whole_seconds(time)),
        None => "is down".into(),
    };
    let error = node.dial_error.as_deref().unwrap_or_default();
    let why = if error.is_empty() { String::new() } else { format!(" ({error})") };
    let (kind, problem, remedy) = match (&node.undialled_by, node.is_live) {
        (_, false) if error.contains("cluster's secret") => (
            Kind::WrongSecret,
            "runs with another secret than this node".into(),
            "Give all nodes the same secret_file or SHOAL_SECRET, and restart the one that differs".into(),
        ),
        (Some(by), _) => (
            Kind::Undialled,
            format!("runs, but {by} cannot dial its gRPC port{why}"),
            "Correct the firewall or the network, its certificate or its advertise_grpc, which `shoal check-config` shows"
                .into(),
        ),
        (_, false) if error.contains("Connection refused") => {
            (Kind::Dead, format!("{down}: nothing listens on its gRPC port"), or_replace("Start it again"))
        }
        (_, false) => (
            Kind::Silent,
            format!("{down}: it does not answer{why}, so it may be frozen, stopped or cut off"),
            or_replace("Check its network, and resume or restart it"),
        ),
        _ if details.unheard.contains(&node.id) => (
            Kind::NoGossip,
            "answers requests, but its gossip does not arrive".into(),
            "Open the gossip port for UDP both ways, and check advertise_gossip".into(),
        ),
        _ if node.is_slow => (
            Kind::Slow,
            "is slow, and avoided by requests".into(),
            or_replace("Check its processor, swap and network"),
        ),
        _ if node.symptoms.notice.as_ref().is_some_and(|it| it.starts_with(AWAITS_CALL)) => return None,
        _ if !node.is_ready => (
            Kind::Rebuilding,
            "is copying its keys from other owners".into(),
            "Stop no other member until `shoal health ready` passes there".into(),
        ),
        _ => return None,
    };
    Some(Finding { kind, node, problem, remedy: Some(remedy) })
}

/// What a node says of itself. One that `is_alone` has found neither a cluster nor another node.
fn from_symptoms(node: &Node, is_alone: bool) -> Vec<Finding<'_>> {
    let (symptoms, mut findings) = (&node.symptoms, Vec::new());
    let mut find = |kind, problem, remedy: Option<&str>| {
        findings.push(Finding { kind, node, problem, remedy: remedy.map(str::to_owned) });
    };
    if let Some(why) = &symptoms.unsaved {
        let remedy = "Free space on the disk of its state_dir, or repair it; the node tries again by itself";
        find(Kind::DiskFailing, format!("cannot vote on changes: {why}"), Some(remedy));
    }
    if symptoms.refused_writes > 0 {
        let remedy =
            "Delete keys, run `shoal config set max_memory SIZE`, or add a node with `shoal serve --join`";
        find(
            Kind::MemoryFull,
            "refuses writes: its memory is full, and it may evict nothing".into(),
            Some(remedy),
        );
    }
    if let Some(notice) = &symptoms.notice {
        let remedy = "Start the seed nodes. If they run, check that seed names their gossip port, usually 7382, and open \
                      that for UDP. Give this node their secret_file and cluster name";
        find(Kind::Notice, notice.clone(), is_alone.then_some(remedy));
    }
    if symptoms.other_secret > 0 {
        let remedy = "The log names the sender; give both the same secret_file or SHOAL_SECRET";
        find(Kind::RefusedSecret, "refuses the gossip of a node with another secret".into(), Some(remedy));
    }
    if symptoms.other_cluster > 0 {
        let remedy =
            "The log names the sender; compare the settings cluster and seed with `shoal check-config`";
        find(Kind::RefusedCluster, "refuses the gossip of a node of another cluster".into(), Some(remedy));
    }
    let (failed, all) = (symptoms.failed_requests, symptoms.requests.max(symptoms.failed_requests));
    let is_rare = !is_notable(failed, all);
    if !is_rare || failed >= FEWEST.max(all / RARE_FAILURES) {
        let kind = if is_rare { Kind::RareFailures } else { Kind::FailedRequests };
        let remedy = "`shoal top` shows them and their errors";
        find(kind, format!("has failed {failed} of its last {all} requests"), Some(remedy));
    }
    findings
}

pub(super) fn is_notable(failed: u64, all: u64) -> bool {
    failed > 0 && failed >= all.div_ceil(NOTABLE_FAILURES)
}

pub(super) fn whole_seconds(time: Duration) -> humantime::FormattedDuration {
    humantime::format_duration(Duration::from_secs(time.as_secs()))
}
