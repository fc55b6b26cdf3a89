//! Finds circles among the modules of the node. The compiler finds those among crates.

use crate::{
    module_edge,
    source::{self, Source},
};
use std::collections::{BTreeMap, BTreeSet};

/// The modules that each module names.
type Graph<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// One circle, as in `a -> b -> a`, if there is any.
fn circle(sources: &[Source]) -> Option<String> {
    let mut graph = Graph::new();
    for source in sources {
        let Some(from) = module_edge(&source.module) else { continue };
        let named = source.paths.iter().filter_map(|path| module_edge(path));
        graph.entry(from).or_default().extend(named.filter(|to| *to != from));
    }
    let mut visited = BTreeSet::new();
    graph.keys().find_map(|module| visit(&graph, module, &mut Vec::new(), &mut visited))
}

/// Searches depth first from `module`, to which `path` has led.
fn visit<'a>(
    graph: &Graph<'a>,
    module: &'a str,
    path: &mut Vec<&'a str>,
    visited: &mut BTreeSet<&'a str>,
) -> Option<String> {
    if let Some(start) = path.iter().position(|earlier| *earlier == module) {
        return Some(format!("{} -> {module}", path[start..].join(" -> ")));
    }
    if !visited.insert(module) {
        return None;
    }
    path.push(module);
    let found = graph.get(module).into_iter().flatten().find_map(|next| visit(graph, next, path, visited));
    path.pop();
    found
}

#[test]
fn the_modules_of_the_node_form_no_circle() {
    assert_eq!(circle(&source::all()), None);
}

#[test]
fn a_planted_circle_is_found_and_a_diamond_is_not() {
    let with_limits = |text| {
        let files = [
            ("node/src/auth/mod.rs", "use crate::{metrics, quota::Quotas};"),
            ("node/src/quota/rate.rs", "use crate::limits; use super::Quotas;"),
            ("node/src/metrics/mod.rs", "use crate::limits;"),
            ("node/src/limits.rs", text),
        ];
        circle(&files.map(|(file, text)| Source::read(file, text, &BTreeSet::new()).unwrap()))
    };
    assert_eq!(with_limits(""), None);
    assert_eq!(with_limits("use crate::quota::Quotas;").unwrap(), "limits -> quota -> limits");
    assert_eq!(with_limits("fn f() { crate::auth::g() }").unwrap(), "auth -> metrics -> limits -> auth");
}
