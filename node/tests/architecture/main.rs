//! Who may know whom, and a few shapes of code, read off the sources of the whole workspace.
//!
//! The tables are the drawing that `docs/ARCHITECTURE.md` explains. They are exact: what they do not list fails, and so
//! does what they list and no source needs any more. Tests may name what they like.

mod circles;
mod features;
mod paths;
mod shapes;
mod source;

use source::Source;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

type Edges = [(&'static str, &'static [&'static str])];

/// Which crates of the workspace each crate names. `shoal` is the command, in the same package as the node.
const CRATES: &Edges = &[
    ("shoal_proto", &[]),
    ("shoal_membership", &["shoal_proto"]),
    ("shoal_client", &["shoal_membership", "shoal_proto"]),
    ("shoal_commands", &["shoal_proto"]),
    ("shoal_heap", &[]),
    ("shoal_pages", &[]),
    ("shoal_peer", &["shoal_membership", "shoal_proto"]),
    ("shoal_socket", &[]),
    ("shoal_store", &["shoal_membership", "shoal_pages", "shoal_proto"]),
    (
        "shoal_node",
        &["shoal_commands", "shoal_membership", "shoal_peer", "shoal_proto", "shoal_socket", "shoal_store"],
    ),
    (
        "shoal",
        &[
            "shoal_client",
            "shoal_commands",
            "shoal_heap",
            "shoal_membership",
            "shoal_node",
            "shoal_pages",
            "shoal_proto",
        ],
    ),
    ("shoal_benches", &["shoal_node", "shoal_proto"]),
    ("shoal_models", &["shoal_proto"]),
    ("shoal_sim", &["shoal_client", "shoal_membership", "shoal_models", "shoal_node", "shoal_proto"]),
];

/// Which modules of its crate each module of the node names. `assembly`, which knows them all, is not listed.
const NODE: &Edges = &[
    ("shoal_node::admin", &["diagnosis"]),
    ("shoal_node::auth", &["limits", "quota"]),
    ("shoal_node::config", &["auth", "limits", "store", "tls"]),
    (
        "shoal_node::coordinator",
        &[
            "cores",
            "hot_keys",
            "limits",
            "runtime_config",
            "metrics",
            "mutant",
            "operations",
            "pubsub",
            "quota",
            "region",
            "replica",
            "request",
            "ring",
        ],
    ),
    ("shoal_node::cores", &["limits", "mutant"]),
    ("shoal_node::diagnosis", &[]),
    ("shoal_node::doubts", &["limits", "replica"]),
    ("shoal_node::failover", &["config", "cores", "limits", "mutant", "replica"]),
    (
        "shoal_node::frontend",
        &[
            "admin",
            "auth",
            "coordinator",
            "cores",
            "diagnosis",
            "failover",
            "limits",
            "lobby",
            "runtime_config",
            "metrics",
            "mutant",
            "operations",
            "pubsub",
            "quota",
            "request_log",
            "tasks",
            "tls",
        ],
    ),
    ("shoal_node::hot_keys", &[]),
    (
        "shoal_node::info",
        &[
            "admin",
            "auth",
            "coordinator",
            "diagnosis",
            "failover",
            "frontend",
            "limits",
            "metrics",
            "mutant",
            "region",
            "replica",
            "request_log",
            "runtime_config",
            "store",
            "timekeeper",
            "tls",
            "workers",
        ],
    ),
    ("shoal_node::limits", &[]),
    (
        "shoal_node::listen",
        &[
            "admin", "config", "cores", "frontend", "limits", "lobby", "metrics", "region", "replica",
            "tasks", "tls",
        ],
    ),
    ("shoal_node::lobby", &[]),
    ("shoal_node::runtime_config", &["config", "limits", "store"]),
    ("shoal_node::leadership", &["limits", "mutant", "rebuild", "replica"]),
    ("shoal_node::metrics", &["hot_keys", "limits", "request_log"]),
    ("shoal_node::mutant", &[]),
    ("shoal_node::operations", &["auth", "limits", "mutant", "replica", "request", "ring", "runtime_config"]),
    ("shoal_node::program", &[]),
    ("shoal_node::rdb", &[]),
    ("shoal_node::pubsub", &["limits", "metrics", "mutant", "replica", "runtime_config"]),
    ("shoal_node::quota", &["limits", "metrics"]),
    ("shoal_node::rebuild", &["config", "limits", "metrics", "mutant", "replica", "ring"]),
    (
        "shoal_node::region",
        &["anti_entropy", "config", "limits", "metrics", "mutant", "replica", "ring", "timekeeper", "tls"],
    ),
    ("shoal_node::replica", &["cores", "limits", "mutant", "runtime_config", "store", "tls"]),
    ("shoal_node::request", &[]),
    ("shoal_node::request_log", &["limits"]),
    ("shoal_node::ring", &["config", "limits", "mutant", "replica"]),
    ("shoal_node::anti_entropy", &["limits", "runtime_config", "metrics", "mutant", "replica"]),
    ("shoal_node::second_copies", &["limits", "metrics", "mutant", "region", "replica", "store"]),
    ("shoal_node::snapshot", &["limits", "mutant", "replica", "store"]),
    ("shoal_node::store", &[]),
    ("shoal_node::tasks", &["cores", "limits"]),
    ("shoal_node::timekeeper", &["limits", "metrics", "replica"]),
    ("shoal_node::tls", &["metrics"]),
    ("shoal_node::workers", &["cores"]),
];

/// What no decision names: tasks, sockets, clocks, locks, generators nobody seeded.
const IMPURE: &[&str] = &[
    "futures",
    "madsim",
    "parking_lot",
    "rand::random",
    "rand::rng",
    "rand::rngs::SysRng",
    "rand::rngs::ThreadRng",
    "std::env",
    "std::fs",
    "std::net::TcpListener",
    "std::net::TcpStream",
    "std::net::UdpSocket",
    "std::process",
    "std::sync::Condvar",
    "std::sync::Mutex",
    "std::sync::RwLock",
    "std::sync::atomic",
    "std::sync::mpsc",
    "std::thread",
    "std::time::Instant",
    "std::time::SystemTime",
    "tokio",
    "tokio_stream",
    "tokio_util",
    "tonic",
];

/// Things with few keepers, and who those are.
const KEPT: &Edges = &[
    ("axum", &["shoal::cli::dev::control", "shoal_node::frontend::http"]),
    ("chacha20", &["shoal_membership::gossip::cipher"]),
    ("chitchat", &["shoal_membership::gossip::chitchat"]),
    ("clap", &["shoal", "shoal_benches", "shoal_sim::run_commands"]),
    ("crossterm", &["shoal::cli::top::screen"]),
    ("hyper", &["shoal_node::frontend::http::server"]),
    ("hyper_rustls", &["shoal::cli::http_client"]),
    ("io_uring", &["shoal_socket::ring"]),
    ("madsim", &["shoal_membership::hooks::copies", "shoal_sim"]),
    ("mlua", &["shoal_commands::script"]),
    ("plotters", &["shoal::cli::bench::plot"]),
    ("procfs", &["shoal_benches"]),
    ("prometheus_client", &["shoal_node::metrics"]),
    ("rand::rngs::SysRng", &["shoal::cli", "shoal_client::seed"]),
    ("schemars", &["shoal_node::frontend::http"]),
    (
        "shoal_proto::wire",
        &[
            "shoal_client",
            "shoal_membership::env::state_file",
            "shoal_membership::ring",
            "shoal_node::diagnosis::wire",
            "shoal_node::frontend::error_map::grpc",
            "shoal_node::frontend::grpc",
            "shoal_node::frontend::standard",
            "shoal_node::listen",
            "shoal_node::region",
            "shoal_node::replica::server",
            "shoal_node::snapshot",
            "shoal_peer",
            "shoal_proto::codec",
            "shoal_proto::convert",
            "shoal_proto::results",
        ],
    ),
    ("shoal_store", &["shoal_node::limits", "shoal_node::store", "shoal_store"]),
    (
        "std::env",
        &[
            "shoal::cli",
            "shoal_benches",
            "shoal_membership::hooks::mutant",
            "shoal_node::metrics::process",
            "shoal_sim",
        ],
    ),
    (
        "std::fs",
        &[
            "shoal::cli",
            "shoal_benches::usage",
            "shoal_client::cache::url",
            "shoal_membership::env::snapshot_file",
            "shoal_membership::env::state_file",
            "shoal_sim::ending",
            "shoal_sim::steps::exchange",
            "shoal_node::metrics::process",
            "shoal_pages::page_cache",
            "shoal_store::flash::file",
            "shoal_store::flash::readers",
        ],
    ),
    ("std::process", &["shoal", "shoal_sim"]),
    (
        "std::thread",
        &[
            "shoal::cli",
            "shoal_node::snapshot::threads",
            "shoal_peer::handover",
            "shoal_sim::application::processes",
            "shoal_sim::runner",
            "shoal_socket::cores",
            "shoal_store::flash::readers",
        ],
    ),
    ("std::time::Instant", &["shoal_membership::env::clock"]),
    ("std::time::SystemTime", &["shoal_membership::env::clock", "shoal_sim::journal"]),
    ("subtle", &["shoal_commands::acl", "shoal_node::auth::credentials"]),
    ("tokio_rustls", &["shoal_client::tls", "shoal_node::tls"]),
    ("tokio_real", &["shoal_membership::gossip::runtime"]),
    (
        "tonic",
        &[
            "shoal_client",
            "shoal_node::frontend::error_map::grpc",
            "shoal_node::frontend::grpc",
            "shoal_node::frontend::places",
            "shoal_node::frontend::standard",
            "shoal_node::listen",
            "shoal_node::region",
            "shoal_node::replica::peers::connect",
            "shoal_node::replica::server",
            "shoal_peer",
            "shoal_proto",
        ],
    ),
    ("tonic_real", &["shoal_client::tls", "shoal_node::tls"]),
    ("x509_cert", &["shoal_node::tls"]),
];

/// What nobody names. The first two iterate in an order that differs from run to run.
const NOBODY: &[&str] = &[
    "std::collections::HashMap",
    "std::collections::HashSet",
    "tokio::task::JoinSet",
    "tokio::task::LocalSet",
];

#[test]
fn sources_name_only_what_the_tables_let_them() {
    let sources = source::all();
    assert!(sources.len() > 100, "only {} sources were found", sources.len());
    let faults: Vec<String> = [
        edges(&sources, CRATES, crate_edge),
        edges(&sources, NODE, module_edge),
        unlisted(&sources),
        impurities(&sources),
        kept(&sources),
        named_by_nobody(&sources),
    ]
    .concat();
    assert!(faults.is_empty(), "\n{}\n", faults.join("\n"));
}

#[test]
fn sources_have_the_shapes_that_keep_runs_repeatable() {
    let faults: Vec<String> =
        source::files().iter().flat_map(|(file, text)| shapes::faults(file, text)).collect();
    assert!(faults.is_empty(), "\n{}\n", faults.join("\n"));
}

/// Otherwise a run that catches one hook would pass the others unseen.
#[test]
fn every_deliberate_bug_has_one_hook() {
    let files = source::files();
    let hooks = files.iter().flat_map(|(_, text)| text.split("active(\"").skip(1));
    let mut names = Vec::from_iter(hooks.filter_map(|rest| Some(rest.split_once('"')?.0)));
    assert!(names.len() > 100, "only {} hooks were found", names.len());
    names.sort_unstable();
    let repeated = Vec::from_iter(names.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0]));
    assert_eq!(repeated, [""; 0]);
}

/// What a visitor sees first. Tools have their settings in hidden files, and what they leave is ignored.
const TOP: &[&str] = &[
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "README.md",
    "benches",
    "client",
    "docs",
    "membership",
    "node",
    "proto",
    "sim",
];

#[test]
fn nothing_else_lies_in_the_top_folder() {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let ignored = fs::read_to_string(top.join(".gitignore")).unwrap();
    let names = fs::read_dir(&top).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let seen = names
        .filter(|name| !name.starts_with('.') && !ignored.lines().any(|line| line == format!("/{name}")));
    let seen: BTreeSet<String> = seen.collect();
    assert_eq!(seen.iter().map(String::as_str).collect::<Vec<_>>(), TOP);
}

fn crate_edge(path: &str) -> Option<&str> {
    let (name, _) = path.split_once("::").unwrap_or((path, ""));
    name.starts_with("shoal").then_some(name)
}

fn module_edge(path: &str) -> Option<&str> {
    let (_, inner) = path.split_once("shoal_node::")?;
    let (name, _) = inner.split_once("::").unwrap_or((inner, ""));
    name.starts_with(char::is_lowercase).then_some(name)
}

/// Compares the edges that sources draw from the modules in `table` with the edges it lists.
fn edges(sources: &[Source], table: &Edges, edge: fn(&str) -> Option<&str>) -> Vec<String> {
    let mut faults = Vec::new();
    for (from, listed) in table {
        let mut drawn: BTreeMap<&str, &Source> = BTreeMap::new();
        for source in sources.iter().filter(|source| within(&source.module, from)) {
            let targets = source.paths.iter().filter_map(|path| edge(path));
            let foreign = targets.filter(|to| to != from && !from.ends_with(&format!("::{to}")));
            drawn.extend(foreign.map(|to| (to, source)));
        }
        for (to, source) in &drawn {
            if !listed.contains(to) {
                faults.push(format!("{}: {from} must not know {to}", source.file));
            }
        }
        let stale = listed.iter().filter(|to| !drawn.contains_key(**to));
        faults.extend(stale.map(|to| format!("the table lets {from} know {to}, which it does not need")));
    }
    faults
}

/// Modules that the tables have forgotten.
fn unlisted(sources: &[Source]) -> Vec<String> {
    let knows_all = |module: &str| module == "shoal_node" || within(module, "shoal_node::assembly");
    let inside = |module: &str, table: &Edges| table.iter().any(|(from, _)| within(module, from));
    let listed = |module: &str| {
        inside(module, CRATES) && (!within(module, "shoal_node") || knows_all(module) || inside(module, NODE))
    };
    let forgotten = sources.iter().filter(|source| !listed(&source.module));
    forgotten.map(|source| format!("{}: no table lists {}", source.file, source.module)).collect()
}

/// Checks the modules whose first line says `Pure:`, and all below them. They are decisions: time, randomness and the
/// view of the cluster are their arguments.
fn impurities(sources: &[Source]) -> Vec<String> {
    let marked = sources.iter().filter(|source| source.is_marked_pure).map(|source| source.module.as_str());
    let pure: Vec<&str> = marked.collect();
    let mut faults = Vec::new();
    for source in sources.iter().filter(|source| pure.iter().any(|pure| within(&source.module, pure))) {
        let names = IMPURE.iter().filter(|impure| source.names(impure));
        faults.extend(names.map(|impure| format!("{}: a decision must not know {impure}", source.file)));
    }
    faults
}

fn kept(sources: &[Source]) -> Vec<String> {
    let mut faults = Vec::new();
    for (what, keepers) in KEPT {
        let mut idle: BTreeSet<&str> = keepers.iter().copied().collect();
        for source in sources.iter().filter(|source| source.names(what)) {
            match keepers.iter().find(|keeper| within(&source.module, keeper)) {
                Some(keeper) => drop(idle.remove(keeper)),
                None => faults.push(format!("{}: only {} may know {what}", source.file, keepers.join(", "))),
            }
        }
        faults.extend(
            idle.iter().map(|keeper| format!("the table lets {keeper} know {what}, which it does not need")),
        );
    }
    faults
}

fn named_by_nobody(sources: &[Source]) -> Vec<String> {
    let named = |source: &Source, what: &str| {
        source.names(what).then(|| format!("{}: nobody may know {what}", source.file))
    };
    sources.iter().flat_map(|source| NOBODY.iter().filter_map(move |what| named(source, what))).collect()
}

/// Whether `module` is `outer` or lies below it.
fn within(module: &str, outer: &str) -> bool {
    module.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

mod planted {
    //! The checker itself must find what is planted.

    use super::*;

    fn planted(file: &str, text: &str) -> Vec<Source> {
        vec![Source::read(file, text, &BTreeSet::new()).unwrap()]
    }

    #[track_caller]
    fn check(faults: &[String], expected: &str) {
        assert!(faults.iter().any(|fault| fault == expected), "{expected:?} is not among {faults:#?}");
    }

    #[test]
    fn a_crate_that_climbs_the_ladder_is_found() {
        let sources = planted("proto/src/types/key.rs", "fn f() { shoal_node::store::Store::new() }");
        check(
            &edges(&sources, CRATES, crate_edge),
            "proto/src/types/key.rs: shoal_proto must not know shoal_node",
        );
    }

    #[test]
    fn a_module_that_reaches_around_its_neighbour_is_found() {
        for text in [
            "use crate::store::Store;",
            "use crate::{limits, store::{Store, StoreConfig}};",
            "use super::super::store as memory;",
            "fn f() { crate::store::Store::new() }",
            "mod inner { use super::super::super::store::Store; }",
            "use crate::store;",
        ] {
            let sources = planted("node/src/frontend/grpc/mod.rs", text);
            check(
                &edges(&sources, NODE, module_edge),
                "node/src/frontend/grpc/mod.rs: shoal_node::frontend must not know store",
            );
        }
    }

    #[test]
    fn a_module_that_no_table_lists_is_found() {
        let sources = planted("node/src/cleverness.rs", "");
        check(&unlisted(&sources), "node/src/cleverness.rs: no table lists shoal_node::cleverness");
        assert!(unlisted(&planted("node/src/replica/cleverness.rs", "")).is_empty());
    }

    #[test]
    fn an_inner_crate_that_no_table_lists_is_found() {
        let sources = planted("node/flash/src/lib.rs", "");
        check(&unlisted(&sources), "node/flash/src/lib.rs: no table lists shoal_flash");
    }

    #[test]
    fn a_decision_that_reads_a_clock_takes_a_lock_or_awaits_is_found() {
        for (text, what) in [
            ("use tokio::time::Instant;", "tokio"),
            ("fn f() { std::time::Instant::now() }", "std::time::Instant"),
            ("use std::time::*;", "std::time::Instant"),
            ("use std::{sync::{Arc, Mutex}, fmt};", "std::sync::Mutex"),
            ("use std::sync;", "std::sync::Mutex"),
            ("fn f() -> u8 { rand::random() }", "rand::random"),
        ] {
            let sources = planted("node/src/coordinator/plan.rs", &format!("//! Pure: plans.\n{text}"));
            let expected = format!("node/src/coordinator/plan.rs: a decision must not know {what}");
            check(&impurities(&sources), &expected);
        }
    }

    #[test]
    fn the_mark_of_a_pure_module_holds_for_those_below_it() {
        let mut sources = planted("node/store/src/policy/lru.rs", "use std::time::Instant;");
        assert_eq!(impurities(&sources), Vec::<String>::new());
        sources.extend(planted("node/store/src/policy/mod.rs", "//! Pure: chooses victims."));
        check(
            &impurities(&sources),
            "node/store/src/policy/lru.rs: a decision must not know std::time::Instant",
        );
    }

    #[test]
    fn a_second_keeper_and_a_forbidden_collection_are_found() {
        let sources = planted(
            "membership/src/gossip/driver.rs",
            "use chitchat::ChitchatId; use std::collections::HashMap;",
        );
        let expected =
            "membership/src/gossip/driver.rs: only shoal_membership::gossip::chitchat may know chitchat";
        check(&kept(&sources), expected);
        let expected = "membership/src/gossip/driver.rs: nobody may know std::collections::HashMap";
        check(&named_by_nobody(&sources), expected);
    }

    #[test]
    fn comments_literals_tests_and_harmless_names_are_not_found() {
        let text = r##"
            //! crate::store, tokio::time
            /* use crate::store::Store; */
            use std::{sync::Arc, time::Duration};
            const TEXT: &str = "use tokio::spawn; \" crate::store::x";
            const RAW: &str = r#"tokio::"spawn" "#;
            fn lifetimes<'a>(quote: &'a char) -> bool { *quote == '"' || *quote == '\'' }
            #[cfg(test)]
            mod tests { use tokio::time::Instant; fn f() { crate::store::Store::new(); } }
        "##;
        let sources = planted("node/src/coordinator/plan.rs", text);
        let impure = IMPURE.iter().filter(|impure| sources[0].names(impure)).count();
        let stored = sources[0].names("shoal_node::store");
        assert_eq!(
            (impure, stored, sources[0].names("std::sync::Arc")),
            (0, false, true),
            "{:?}",
            sources[0].paths
        );
    }
}
