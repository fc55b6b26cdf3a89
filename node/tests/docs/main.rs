//! The README and everything below `docs` say nothing that is not so: every block is accounted for, and what a reader
//! is told to type is typed, from top to bottom, as after a release build. Every block needs a kind:
//!
//! | Kind | Check |
//! |---|---|
//! | `sh` | each command succeeds |
//! | `console` | each command after a `$` prints what is shown below it. It may fail only where a line `error: ...` is shown |
//! | `python`, `js` | it succeeds, with the libraries of `node/tests/clients/install.sh` |
//! | `toml` | `shoal check-config` accepts it; later commands find it as `shoal.toml` |
//! | `json` | it parses |
//! | `rust` | the page is part of a crate's documentation, whose tests run it |
//! | `java`, `go`, `properties` | none here: the tests of those libraries check them |
//! | `text`, `ini`, `yaml`, `dockerfile` | none |
//!
//! - `<!-- varies: 59, 1890405 -->` before a block lets other words stand for these. `...` stands for any text, alone on a
//!   line for any lines.
//! - After `<!-- eventually -->`, each command is repeated until it does what is shown. So it must be safe to repeat.
//! - `shoal dev` and `shoal serve` without `&` keep running until a later block starts nodes or the page ends. Then they must
//!   stop well.
//! - After `<!-- machines: 10.0.0.1, 10.0.0.2 -->`, such a command runs once for each address, which is in `$ME`.
//! - `cargo` may run and build the command. Tests and simulations are left to other tests (`DONE_ELSEWHERE`).
//!
//! Each term that a page sets in italics must stand in bold in `docs/reference/GLOSSARY.md`.
//!
//! Variables, files and jobs last until the page ends. Each page has a network namespace, so the default ports are free.
//!
//! `SHOAL_SNIPPETS_OF=docs/operate/OPERATIONS.md cargo test -p shoal-node --test docs -- --ignored documents` follows one page.
#![cfg(not(madsim))]

mod commands;
mod expected;
mod follow;
mod glossary;
mod markdown;
mod rules;
mod sandbox;
mod terminal;

use follow::{Fault, Follower};
use futures::{StreamExt as _, future, stream};
use markdown::Document;
use rules::Rule;
use sandbox::{DONE_ELSEWHERE, Network, Sandbox};
use std::{
    collections::BTreeMap,
    env,
    path::{Path, PathBuf},
};
use terminal::{PATIENCE, Terminal};
use tokio::time::Instant;

/// The only document to follow.
const ONE: &str = "SHOAL_SNIPPETS_OF";
/// Documents that are followed side by side: they mostly wait.
const AT_ONCE: usize = 3;

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().canonicalize().unwrap()
}

#[test]
fn links_lead_somewhere() {
    let workspace = workspace();
    let documents = Document::all(&workspace);
    assert!(documents.iter().any(|document| !document.links.is_empty()));
    let broken = rules::broken_links(&documents, &workspace);
    assert!(broken.is_empty(), "\n{}\n", broken.join("\n"));
}

#[test]
fn every_block_of_every_document_is_accounted_for() {
    let workspace = workspace();
    let documents = Document::all(&workspace);
    let faults: Vec<String> =
        documents.iter().flat_map(|document| rules::faults(document, &workspace)).collect();
    assert!(faults.is_empty(), "\n{}\n", faults.join("\n"));
    let mut kinds: BTreeMap<Rule, usize> = BTreeMap::new();
    for block in documents.iter().flat_map(|document| &document.blocks) {
        *kinds.entry(rules::rule(block).unwrap()).or_default() += 1;
    }
    eprintln!("{} documents: {kinds:?}", documents.len());
    assert!(kinds.contains_key(&Rule::Script) && kinds.contains_key(&Rule::Session), "{kinds:?}");
}

#[tokio::test]
#[ignore = "needs Redis, curl, openssl, perl and the libraries of node/tests/clients/install.sh"]
async fn documents_do_what_they_say() {
    let workspace = workspace();
    let mut documents: Vec<Document> = Document::all(&workspace).into_iter().filter(is_followed).collect();
    assert!(!documents.is_empty(), "there is no document to follow");
    // Pages that wait take longest, so they begin first.
    documents.sort_by_key(|document| !document.blocks.iter().any(|block| block.text.contains("sleep ")));
    let followed = documents.iter().map(|document| follow(document, &workspace));
    let faults: Vec<String> =
        stream::iter(followed).buffer_unordered(AT_ONCE).filter_map(future::ready).collect().await;
    assert!(faults.is_empty(), "\n{}\n", faults.join("\n\n"));
}

/// Follows one document; returns what is wrong with it.
async fn follow(document: &Document, workspace: &Path) -> Option<String> {
    let network = Network::find().await;
    let (sandbox, began) = (Sandbox::new(workspace), Instant::now());
    let outcome = Follower::new(document, &sandbox, &network, PATIENCE).follow().await;
    eprintln!("{}: followed in {:.1?}", document.name, began.elapsed());
    for command in sandbox.done_elsewhere() {
        eprintln!("  left to others: {command}");
    }
    outcome.err().map(|Fault(text)| text)
}

/// Whether there is something to type, and nobody asked for another document alone.
fn is_followed(document: &Document) -> bool {
    if env::var(ONE).is_ok_and(|name| name != document.name) {
        return false;
    }
    let read_only = [Rule::Json, Rule::Rust, Rule::Prose];
    document.blocks.iter().any(|block| rules::rule(block).is_ok_and(|rule| !read_only.contains(&rule)))
}

#[tokio::test]
async fn the_tests_of_ci_are_those_of_the_readme() {
    let network = Network::without_ports();
    let sandbox = Sandbox::new(&workspace());
    let ci = workspace().join(".ci/run");
    // Its own function, with a cargo that only notes what it is asked.
    let run = format!(
        "( set -euo pipefail; OUT=$HOME/ci; mkdir $OUT; eval \"$(sed -n '/^fail() {{/,/^}}/p;/^tests() {{/,/^}}/p' {})\"; tests )",
        ci.display()
    );
    let ran = Terminal::open(&sandbox, &network, PATIENCE).run(&run).await;
    assert_eq!(ran.status, Ok(0), "{}", ran.printed);
    let expected = "cargo test --workspace --no-fail-fast -- --include-ignored";
    assert_eq!(sandbox.done_elsewhere(), [expected], "{}", ran.printed);
    let steps = std::fs::read_to_string(ci).unwrap();
    assert!(steps.lines().any(|line| line.trim_start().starts_with("step ") && line.ends_with(" tests")));
    assert!(DONE_ELSEWHERE.iter().any(|(command, _)| *command == "test --workspace"));
}

mod planted {
    //! The checker itself must find what is planted.

    use super::*;
    use std::time::Duration;

    const SOON: Duration = Duration::from_millis(500);

    async fn check(text: &str, expected: &str) {
        check_in(&Network::without_ports(), PATIENCE, text, expected).await;
    }

    /// Follows a document. Its first fault must contain `expected`; an empty one expects none.
    async fn check_in(network: &Network, patience: Duration, text: &str, expected: &str) {
        let document = Document::read("planted.md", text);
        let workspace = workspace();
        let sandbox = Sandbox::new(&workspace);
        let found = rules::faults(&document, &workspace).into_iter().next();
        let outcome = Follower::new(&document, &sandbox, network, patience).follow().await;
        let found = found.or(outcome.err().map(|Fault(text)| text)).unwrap_or_default();
        assert_eq!(found.is_empty(), expected.is_empty(), "{text}\n{found}");
        assert!(found.contains(expected), "{text}\n{expected:?} is not in {found:?}");
    }

    #[tokio::test]
    async fn a_block_that_nothing_checks_is_found() {
        check("```cobol\nADD 1\n```\n", "planted.md:2: nothing checks blocks of the kind 'cobol'").await;
        check("```\nx\n```\n", "planted.md:2: a block says what it is").await;
        check("a\n\n    indented\n", "planted.md:3: a block says what it is").await;
        check("<!-- skip: x -->\n```sh\nfalse\n```\n", "'skip' before a block means nothing").await;
        check("```json\n{\"a\": }\n```\n", "planted.md:2: expected value").await;
        check("```rust\nfn f() {}\n```\n", "planted.md:2: Rust is tested where a crate includes").await;
        check("```console\noutput\n```\n", "planted.md:2: a session begins with a command").await;
    }

    #[test]
    fn a_link_that_leads_nowhere_is_found() {
        let broken = |text| rules::broken_links(&[Document::read("README.md", text)], &workspace());
        assert_eq!(broken("# A b\n\n[a](docs/) [b](#a-b) [b](README.md#a-b) [c](https://d.e)"), [""; 0]);
        assert_eq!(broken("\n[a](NONE.md)"), ["README.md:2: NONE.md leads nowhere"]);
        assert_eq!(broken("![a](none.png)"), ["README.md:1: none.png leads nowhere"]);
        assert_eq!(broken("[b](#a-b)"), ["README.md:1: #a-b leads nowhere"]);
    }

    #[tokio::test]
    async fn a_command_that_fails_is_found_with_its_line_and_what_it_printed() {
        check("```sh\ntrue\nls /nowhere\n```\n", "planted.md:3: it exits with 2\n$ ls /nowhere\n    ls: ")
            .await;
        check("```sh\nexit 0\n```\n", "planted.md:2: it ended the shell").await;
        check("```sh\ncargo publish\n```\n", "cargo publish: not a command that snippets may use").await;
        check("```toml\nbootstrap = true\nreplicas = 0\n```\n", "invalid value '0' for replicas").await;
    }

    #[tokio::test]
    #[ignore = "needs the libraries of node/tests/clients/install.sh"]
    async fn a_program_that_fails_is_found() {
        for (kind, text) in [("python", "assert 1 == 2"), ("js", "throw 1")] {
            check(&format!("```{kind}\n{text}\n```\n"), "planted.md:2: it exits with 1").await;
            check(&format!("```{kind}\n```\n"), "").await;
        }
    }

    #[tokio::test]
    async fn a_command_that_does_not_end_is_found() {
        check_in(
            &Network::without_ports(),
            SOON,
            "```sh\nsleep 600\n```\n",
            "planted.md:2: it had not ended after 500ms",
        )
        .await;
    }

    #[tokio::test]
    #[ignore = "needs network namespaces, or the default ports"]
    async fn a_node_that_does_not_get_ready_is_found() {
        let network = Network::find().await;
        let alone = "target/release/shoal serve --seed 127.0.0.1:7382,127.0.0.1:7482";
        let expected = "planted.md:2: it was not ready after 500ms";
        check_in(&network, SOON, &format!("```sh\n{alone}\n```\n"), expected).await;
        let nothing = "target/release/shoal serve";
        let expected = "planted.md:2: it ended before it was ready";
        check_in(&network, PATIENCE, &format!("```sh\n{nothing}\n```\n"), expected).await;
    }

    #[tokio::test]
    async fn other_output_than_shown_is_found() {
        let expected = "planted.md:2: the document shows\n    2\n$ echo 1\n    1";
        check("```console\n$ echo 1\n2\n```\n", expected).await;
        check("```console\n$ echo 1\n```\n", "planted.md:2: the document shows").await;
        check("```console\n$ echo error: no\nerror: no\n```\n", "shows an error, and it succeeds").await;
    }

    #[tokio::test]
    async fn a_command_is_repeated_only_where_the_document_says_so() {
        let third_time = "```console\n$ echo $((++TRIES))\n3\n```\n";
        check(third_time, "planted.md:2: the document shows").await;
        check(&format!("<!-- eventually -->\n{third_time}"), "").await;
        let never = "<!-- eventually -->\n```sh\nfalse\n```\n";
        check_in(&Network::without_ports(), SOON, never, "planted.md:3: ").await;
    }

    #[tokio::test]
    async fn what_holds_is_not_found() {
        let text = "```sh\nA=1\nsleep 600 &\ncargo test --workspace\n```\n\n<!-- varies: 7 -->\n```console\n$ echo $A 8\n1 7\n```\n";
        check(text, "").await;
        check("```console\n$ (echo error: no; exit 3)\nerror: no\n```\n", "").await;
        check("```toml\nbootstrap = true\n```\n\n```json\n1 [2]\n```\n", "").await;
    }
}
