//! The documented commands share one build only while they turn on the same features of each dependency.

use std::{collections::BTreeSet, process::Command};

/// The packages that a command links, each with its features.
fn packages(selection: &str, edges: &str) -> BTreeSet<String> {
    let mut tree = Command::new(env!("CARGO"));
    tree.args(["tree", "--locked", "--prefix=none", "--format={p} {f}", "--edges=no-proc-macro"]);
    let output = tree.args([selection, "--edges", edges]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().lines().map(|line| line.replace(" (*)", "")).collect()
}

#[test]
fn running_and_testing_share_one_build() {
    let (tested, of_node) = (packages("--workspace", "normal,dev"), packages("-pshoal-node", "normal,dev"));
    let name = |package: &str| package.split(' ').next().unwrap_or_default().to_owned();
    let names = BTreeSet::from_iter(of_node.iter().map(|package| name(package)));
    assert!(names.contains("tokio"), "{names:?}");
    let mut run = packages("--workspace", "normal");
    run.retain(|package| names.contains(&name(package)));
    for (command, packages) in [("cargo run", run), ("cargo test -p shoal-node", of_node)] {
        let differing = Vec::from_iter(packages.difference(&tested));
        assert!(
            differing.is_empty(),
            "`cargo test --workspace` has other features than `{command}`: {differing:#?}"
        );
    }
}
