//! Pure: finds StackExchange.Redis where it has, or will have, connections to several masters, among which it takes turns.
//!
//! The library does not name itself to a sentinel. So each of its connections to the standalone port of a member with Sentinel counts.

use super::{Details, Facts, Node, findings::Finding, kinds::Kind, names};
use shoal_peer::message::Troubles;

/// Gateways are left out: all their clients may have the same loopback address.
pub(super) fn findings<'a>(facts: &'a Facts, details: &Details) -> Vec<Finding<'a>> {
    let told =
        Vec::from_iter(facts.members().filter_map(|node| Some((node, details.troubles.get(&node.id)?))));
    let is_at_several =
        |host: &String| told.iter().filter(|(_, it)| it.dotnet_hosts.contains(host)).count() > 1;
    let finding = |(node, Troubles { dotnet_hosts, has_sentinel, .. }): &(&'a Node, &Troubles)| {
        let hosts =
            Vec::from_iter(dotnet_hosts.iter().filter(|host| *has_sentinel || is_at_several(host)).cloned());
        let problem = format!(
            "serves StackExchange.Redis of {}, which reorders commands and loses TTLs if it uses Sentinel or several addresses",
            names(&hosts)
        );
        let remedy = "Give it only the standalone port of a gateway";
        (!hosts.is_empty()).then(|| Finding::new(Kind::UnsafeClient, node, problem, remedy))
    };
    told.iter().filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nodes that warn, among two members and two gateways. Each is given as its client's host, and whether it has Sentinel.
    fn warning(nodes: [(&str, bool); 4]) -> Vec<String> {
        let ids = ["m0", "m1", "g0", "g1"].map(String::from);
        let node = |id: &String| Node { id: id.clone(), is_member: id.starts_with('m'), ..Node::default() };
        let facts = Facts { nodes: ids.iter().map(node).collect(), ..Facts::default() };
        let told = nodes.map(|(host, has_sentinel)| {
            let dotnet_hosts = Vec::from_iter(host.split_whitespace().map(String::from));
            Troubles { dotnet_hosts, has_sentinel, ..Troubles::default() }
        });
        let details = Details { troubles: ids.into_iter().zip(told).collect(), ..Details::default() };
        findings(&facts, &details).iter().map(|it| it.node.id.clone()).collect()
    }

    #[test]
    fn sentinel_and_several_members_are_unsafe_but_one_address_and_gateways_are_not() {
        assert_eq!(warning([("a", true), ("", true), ("", true), ("", true)]), ["m0"]);
        assert_eq!(warning([("a", false), ("a", false), ("", false), ("", false)]), ["m0", "m1"]);
        assert!(warning([("a", false), ("b", false), ("a", true), ("a", true)]).is_empty());
    }
}
