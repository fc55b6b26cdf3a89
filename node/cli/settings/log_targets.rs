//! Keeps the log filters of earlier releases working. Their targets name the modules of one crate, which now has several parts.

/// The modules that log, by their earlier paths and by today's. One that lies in another comes before it.
const MOVED: &[(&str, &str)] = &[
    ("shoal::cli::", "shoal::"),
    ("shoal_node::anti_entropy", "shoal_node_replica::anti_entropy"),
    ("shoal_node::coordinator::quorum::hints::log", "shoal_node_coordinator::hinted_handoff::logging"),
    ("shoal_node::coordinator::quorum::hints", "shoal_node_coordinator::hinted_handoff"),
    ("shoal_node::coordinator", "shoal_node_coordinator"),
    ("shoal_node::cores", "shoal_node_base::cores"),
    ("shoal_node::failover", "shoal_node_coordinator::failover"),
    ("shoal_node::frontend", "shoal_node_frontend"),
    ("shoal_node::operations", "shoal_node_coordinator::operations"),
    ("shoal_node::rebuild::stalled", "shoal_node_replica::full_cache::spared::stalled"),
    ("shoal_node::rebuild", "shoal_node_replica::rebuild"),
    ("shoal_node::region", "shoal_node_replica::region"),
    ("shoal_node::replica::ledger", "shoal_node_replica::ring::ledger"),
    ("shoal_node::replica::local", "shoal_node_replica::local"),
    ("shoal_node::replica::paxos", "shoal_node_replica::paxos"),
    ("shoal_node::replica::repair", "shoal_node_replica::copying"),
    // One by one, because the ledger has moved in beside them.
    ("shoal_node::ring::absence", "shoal_node_replica::ring::absence"),
    ("shoal_node::ring::agent", "shoal_node_replica::ring::agent"),
    ("shoal_node::ring::editor", "shoal_node_replica::ring::editor"),
    ("shoal_node::ring::handover", "shoal_node_replica::ring::handover"),
    ("shoal_node::ring::healer", "shoal_node_replica::ring::healer"),
    ("shoal_node::ring::lease", "shoal_node_replica::ring::lease"),
    ("shoal_node::runtime_config", "shoal_node_base::runtime_config"),
    ("shoal_node::second_copies::handover", "shoal_node_replica::full_cache::second_copies::owner_changes"),
    ("shoal_node::snapshot", "shoal_node_replica::snapshot"),
    ("shoal_node::tasks", "shoal_node_base::tasks"),
    ("shoal_node::timekeeper", "shoal_node_replica::timekeeper"),
];

/// `filter` with a further directive for each moved module that it names.
pub(super) fn with_moved(filter: &str) -> String {
    let split = |directive: &'_ str| directive.find(['[', '=']).unwrap_or(directive.len());
    let mut directives = Vec::from_iter(filter.split(',').map(|it| it.split_at(split(it))));
    // The names of the parts begin with that of the crate, so such a target covers them already.
    directives.retain(|(target, _)| !"shoal_node".starts_with(target));
    // Of two directives for one target the later counts, and that must be the more specific one.
    directives.sort_by_key(|(target, _)| target.len());
    let mut all = vec![filter.to_owned()];
    for (target, level) in directives {
        let covered = MOVED.iter().filter(|(earlier, _)| earlier.starts_with(target));
        all.extend(covered.map(|(_, today)| format!("{today}{level}")));
        let inside = |(earlier, today): &(&str, &str)| {
            Some(format!("{today}{}{level}", target.strip_prefix(earlier)?))
        };
        all.extend(MOVED.iter().find_map(inside));
    }
    all.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    #[test]
    fn a_filter_of_an_earlier_release_selects_the_same_lines() {
        let lines = [
            ("shoal::cli::run", "shoal::run"),
            ("shoal_node::assembly::running", "shoal_node::assembly::running"),
            ("shoal_node::coordinator::atomic::driver", "shoal_node_coordinator::atomic::driver"),
            (
                "shoal_node::coordinator::quorum::hints::log",
                "shoal_node_coordinator::hinted_handoff::logging",
            ),
            ("shoal_node::frontend::resp::connection", "shoal_node_frontend::resp::connection"),
            ("shoal_node::replica::ledger", "shoal_node_replica::ring::ledger"),
            ("shoal_node::replica::local", "shoal_node_replica::local"),
            ("shoal_node::ring::agent", "shoal_node_replica::ring::agent"),
            ("shoal_store::flash", "shoal_store::flash"),
        ];
        for filter in [
            "warn,shoal_node=debug",
            "warn,shoal::cli=debug",
            "warn,shoal_node::ring=debug",
            "debug,shoal_node::ring=off",
            "warn,shoal_node::frontend::resp=debug",
            "warn,shoal_node::coordinator::quorum=debug",
            "warn,shoal_node::replica::ledger=off,shoal_node::replica=debug",
            "debug,shoal_node::coordinator=off,shoal_node::coordinator::quorum::hints=debug",
            "shoal_node::ring::agent=off,shoal_node=debug",
        ] {
            let selects =
                |filter: &str, target| filter.parse::<Targets>().unwrap().would_enable(target, &Level::DEBUG);
            for (earlier, today) in lines {
                assert_eq!(
                    selects(&with_moved(filter), today),
                    selects(filter, earlier),
                    "{filter}: {earlier}"
                );
            }
        }
    }
}
