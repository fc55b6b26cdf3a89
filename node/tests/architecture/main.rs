//! Who may know which library, and a few shapes of code, read off the sources of the whole workspace. Which of our own crates
//! may know each other stands in their manifests, so Cargo checks that.
//!
//! The tables are exact: what they do not list fails, and so does what they list and no source needs any more. Tests may name
//! what they like.

mod features;
mod paths;
mod shapes;
mod source;

use source::Source;
use std::{collections::BTreeSet, fs, path::Path};

type Edges = [(&'static str, &'static [&'static str])];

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
    ("axum", &["shoal::dev::control", "shoal_node_frontend::http"]),
    ("chacha20", &["shoal_membership::gossip::cipher"]),
    ("chitchat", &["shoal_membership::gossip::chitchat"]),
    ("clap", &["shoal", "shoal_benches", "shoal_sim::run_commands"]),
    ("crossterm", &["shoal::top::screen"]),
    ("hyper", &["shoal_node_frontend::http::server"]),
    ("hyper_rustls", &["shoal::http_client"]),
    ("io_uring", &["shoal_socket::ring"]),
    ("madsim", &["shoal_membership::hooks::copies", "shoal_sim"]),
    ("mlua", &["shoal_commands::script"]),
    ("plotters", &["shoal::bench::plot"]),
    ("procfs", &["shoal_benches"]),
    ("prometheus_client", &["shoal_node_base::metrics"]),
    ("rand::rngs::SysRng", &["shoal", "shoal_client::seed"]),
    ("schemars", &["shoal_node_frontend::http"]),
    (
        "shoal_proto::wire",
        &[
            "shoal_client",
            "shoal_membership::env::state_file",
            "shoal_membership::ring",
            "shoal_node_base::admin::wire",
            "shoal_node_base::diagnosis::wire",
            "shoal_node_coordinator::wire",
            "shoal_node_frontend::error_map::grpc",
            "shoal_node_frontend::grpc",
            "shoal_node_frontend::standard",
            "shoal_node::listen",
            "shoal_node_replica::region",
            "shoal_node_replica::peers::server",
            "shoal_node_replica::snapshot",
            "shoal_peer",
            "shoal_proto::codec",
            "shoal_proto::convert",
            "shoal_proto::results",
        ],
    ),
    (
        "std::env",
        &[
            "shoal",
            "shoal_benches",
            "shoal_membership::hooks::mutant",
            "shoal_node_base::metrics::process",
            "shoal_sim",
        ],
    ),
    (
        "std::fs",
        &[
            "shoal",
            "shoal_benches::usage",
            "shoal_client::cache::url",
            "shoal_membership::env::snapshot_file",
            "shoal_membership::env::state_file",
            "shoal_sim::ending",
            "shoal_sim::steps::exchange",
            "shoal_node_base::metrics::process",
            "shoal_pages::page_cache",
            "shoal_store::flash::file",
            "shoal_store::flash::readers",
        ],
    ),
    ("std::process", &["shoal", "shoal_sim"]),
    (
        "std::thread",
        &[
            "shoal",
            "shoal_node_replica::snapshot::threads",
            "shoal_peer::handover",
            "shoal_sim::application::processes",
            "shoal_sim::runner",
            "shoal_socket::cores",
            "shoal_store::flash::readers",
        ],
    ),
    ("std::time::Instant", &["shoal_membership::env::clock"]),
    ("std::time::SystemTime", &["shoal_membership::env::clock", "shoal_sim::journal"]),
    ("subtle", &["shoal_commands::acl", "shoal_node_base::auth::credentials"]),
    ("tokio_rustls", &["shoal_client::tls", "shoal_node_base::tls"]),
    ("tokio_real", &["shoal_membership::gossip::runtime"]),
    (
        "tonic",
        &[
            "shoal_client",
            "shoal_node_frontend::error_map::grpc",
            "shoal_node_frontend::grpc",
            "shoal_node_frontend::places",
            "shoal_node_frontend::standard",
            "shoal_node::listen",
            "shoal_node_replica::region",
            "shoal_node_replica::peers::connect",
            "shoal_node_replica::peers::server",
            "shoal_peer",
            "shoal_proto",
        ],
    ),
    ("tonic_real", &["shoal_client::tls", "shoal_node_base::tls"]),
    ("x509_cert", &["shoal_node_base::tls"]),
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
    let faults: Vec<String> = [impurities(&sources), kept(&sources), named_by_nobody(&sources)].concat();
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
    fn a_module_is_found_however_it_is_named() {
        for text in [
            "use crate::store::Store;",
            "use crate::{limits, store::{Store, StoreConfig}};",
            "use super::super::store as memory;",
            "fn f() { crate::store::Store::new() }",
            "mod inner { use super::super::super::store::Store; }",
            "use crate::store;",
        ] {
            assert!(
                planted("node/frontend/src/resp/wire/mod.rs", text)[0].names("shoal_node_frontend::store"),
                "{text}"
            );
        }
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
            let sources = planted("node/coordinator/src/plan.rs", &format!("//! Pure: plans.\n{text}"));
            let expected = format!("node/coordinator/src/plan.rs: a decision must not know {what}");
            check(&impurities(&sources), &expected);
        }
    }

    #[test]
    fn the_mark_of_a_pure_module_holds_for_those_below_it() {
        let mut sources = planted("node/store/src/eviction/policy/lru.rs", "use std::time::Instant;");
        assert_eq!(impurities(&sources), Vec::<String>::new());
        sources.extend(planted("node/store/src/eviction/policy/mod.rs", "//! Pure: chooses victims."));
        check(
            &impurities(&sources),
            "node/store/src/eviction/policy/lru.rs: a decision must not know std::time::Instant",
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
        let sources = planted("node/coordinator/src/plan.rs", text);
        let impure = IMPURE.iter().filter(|impure| sources[0].names(impure)).count();
        let stored = sources[0].names("shoal_node_coordinator::store");
        assert_eq!(
            (impure, stored, sources[0].names("std::sync::Arc")),
            (0, false, true),
            "{:?}",
            sources[0].paths
        );
    }
}
