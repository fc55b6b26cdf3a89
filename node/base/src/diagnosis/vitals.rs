//! What the [`Vitals`] of the nodes show: refused clients, lost data, crash loops, proxies, and settings that disagree.

use super::{
    Details, Facts, Node,
    findings::{FEWEST, Finding, is_notable, whole_seconds},
    kinds::Kind,
    names,
};
use shoal_peer::message::{RefusedCommands, Vitals};
use std::time::Duration;

pub(super) const CHECK_PASSWORDS: &str =
    "`ACL LOG` there names the clients; give all nodes the same password_file and tokens_file";
/// So many restarts within minutes are no upgrade.
const CRASH_LOOP: u64 = 3;
/// A loss degrades the verdict for so long. Nothing mends it, and it stays listed.
const FRESH_LOSS: Duration = Duration::from_secs(30);

pub(super) fn findings<'a>(facts: &'a Facts, details: &Details) -> Vec<Finding<'a>> {
    let told =
        Vec::from_iter(facts.nodes.iter().filter_map(|node| Some((node, details.vitals.get(&node.id)?))));
    let mut findings = Vec::from_iter(facts.nodes.iter().filter_map(|node| crash_loop(node, details)));
    for (node, vitals) in &told {
        findings.extend(refusals(node, vitals).chain(loss(node, vitals)).chain(proxy(node, vitals)));
        findings.extend(vitals.refused_commands.iter().map(|it| refused_commands(node, it)));
    }
    // A gateway may have other default levels on purpose.
    findings.extend(other_settings(&Vec::from_iter(told.into_iter().filter(|(node, _)| node.is_member))));
    findings
}

fn refusals<'a>(node: &'a Node, vitals: &Vitals) -> impl Iterator<Item = Finding<'a>> + use<'a> {
    let (connections, requests) = (vitals.connections, node.symptoms.requests + refused_requests(vitals));
    let rows = [
        (
            Kind::RefusedConnections,
            (vitals.refused_connections, connections),
            "connections, because too many are open",
            "`CLIENT LIST` shows who holds them, and `shoal config set max_clients N` allows more",
        ),
        (
            Kind::EvictedConnections,
            (vitals.evicted_connections, connections),
            "clients, because they held too much memory",
            "Have them read their replies, or raise client_memory and output_limit",
        ),
        (
            Kind::FailedHandshakes,
            (vitals.failed_handshakes, connections),
            "connections in the TLS handshake",
            "Its log names the clients and the reasons",
        ),
        (
            Kind::FailedLogins,
            (vitals.failed_logins, connections),
            "logins with a wrong password",
            CHECK_PASSWORDS,
        ),
        (
            Kind::ForbiddenRequests,
            (vitals.forbidden_requests, requests),
            "requests that lacked a password or a permission",
            "Check the credentials of the clients, and `ACL LOG` there",
        ),
        (
            Kind::OverQuota,
            (vitals.over_quota, requests),
            "requests that exceeded a quota",
            "`shoal quota list` shows the usage, and `shoal quota set` raises a limit",
        ),
    ];
    let notable =
        rows.into_iter().filter(|(_, (count, all), ..)| *count >= FEWEST && is_notable(*count, *all));
    notable.map(move |(kind, (count, _), what, remedy)| {
        Finding::new(kind, node, format!("has just turned away {count} {what}"), remedy)
    })
}

/// Some libraries provoke one to learn what they talk to, so it degrades nothing.
fn refused_commands<'a>(node: &'a Node, refused: &RefusedCommands) -> Finding<'a> {
    let RefusedCommands { count, reason, remedy, last, ago } = refused;
    let problem = format!("refused {last} {} ago, for {reason}; {count} so far", whole_seconds(*ago));
    Finding::new(Kind::RefusedCommands, node, problem, remedy)
}

/// The requests that were refused before a coordinator counted them.
fn refused_requests(vitals: &Vitals) -> u64 {
    vitals.forbidden_requests.saturating_add(vitals.over_quota)
}

fn loss<'a>(node: &'a Node, vitals: &Vitals) -> Option<Finding<'a>> {
    let (vnodes, ago) = vitals.loss?;
    let kind = if ago < FRESH_LOSS { Kind::LostData } else { Kind::EarlierLoss };
    let problem = format!(
        "found {} ago that too few owners remember {vnodes} vnodes, so keys may be lost",
        whole_seconds(ago)
    );
    let remedy = "If they are, `shoal restore` loads a backup over newer values. snapshot_dir keeps the keys when all nodes stop in order";
    Some(Finding::new(kind, node, problem, remedy))
}

fn proxy<'a>(node: &'a Node, vitals: &Vitals) -> Option<Finding<'a>> {
    let members = names(&Vec::from_iter(vitals.proxied.iter().map(ToString::to_string)));
    let problem =
        format!("reaches {members} only over gRPC, so reads are slower, and edits at ONE wait for a quorum");
    let remedy = "Have the proxy or service mesh between the nodes forward the gRPC port as plain TCP";
    (!members.is_empty()).then(|| Finding::new(Kind::Proxied, node, problem, remedy))
}

/// The node itself remembers nothing, so the one counts that has seen the most.
fn crash_loop<'a>(node: &'a Node, details: &Details) -> Option<Finding<'a>> {
    let seen = details.vitals.values().flat_map(|it| &it.restarts).filter(|(id, _)| id.as_str() == node.id);
    let count = seen.map(|(_, count)| *count).max().filter(|count| *count >= CRASH_LOOP)?;
    let remedy = "Read its log, and check its memory limit and its liveness probe";
    Some(Finding::new(Kind::CrashLoop, node, format!("has restarted {count} times within minutes"), remedy))
}

/// The name among the settings of [`Vitals`] for a fingerprint of the password and the tokens.
pub const CREDENTIALS: &str = "credentials";

/// Compares each member with one whose settings are the most common.
fn other_settings<'a>(members: &[(&'a Node, &Vitals)]) -> Vec<Finding<'a>> {
    let alike = |vitals: &Vitals| members.iter().filter(|(_, it)| it.settings == vitals.settings).count();
    let Some((model, usual)) = members.iter().max_by_key(|(_, vitals)| alike(vitals)) else {
        return Vec::new();
    };
    let difference = |(name, value): &(String, String)| {
        let (_, usual) = usual.settings.iter().find(|(other, usual)| other == name && usual != value)?;
        Some(match name.as_str() {
            CREDENTIALS => "another password or other tokens".into(),
            _ => format!("{name} = {value} instead of {usual}"),
        })
    };
    let finding = |(node, vitals): &(&'a Node, &Vitals)| {
        let differences = Vec::from_iter(vitals.settings.iter().filter_map(difference));
        let problem = format!("has other settings than {}: {}", model.id, differences.join(", "));
        let remedy = "Give all members the same; `shoal check-config` shows where each comes from";
        (!differences.is_empty()).then(|| Finding::new(Kind::OtherSettings, node, problem, remedy))
    };
    members.iter().filter_map(finding).collect()
}
