//! Shapes of code that the compiler and clippy do not know.

use crate::source::{tokens, without_tests};

/// Where a build for the simulator may differ from a real one.
const SIMULATED: &[&str] = &[
    "client/src/timeline.rs",
    "membership/src/env/mod.rs",
    "membership/src/env/clock.rs",
    "membership/src/gossip/runtime.rs",
    "membership/src/gossip/tests/",
    "membership/src/hooks/",
    "node/base/src/cores.rs",
    "node/frontend/src/grpc/mod.rs",
    "node/frontend/src/lib.rs",
    "node/frontend/src/fuzzing.rs",
    "node/coordinator/src/testing.rs",
    "node/replica/src/fuzzing.rs",
    "node/replica/src/testing.rs",
    "node/src/api.rs",
    "node/base/src/limits.rs",
    "node/src/listen.rs",
    "node/commands/src/lib.rs",
    "node/commands/src/table/mod.rs",
    "node/peer/src/link/echo.rs",
    "node/store/src/flash/file.rs",
    "node/store/src/limits.rs",
    "node/tests/",
    "proto/src/lib.rs",
    "sim/",
];
/// Where deliberate bugs are switched on.
const HOOKS: &[&str] = &["membership/src/hooks/mutant.rs"];

/// What is wrong with a source.
pub(crate) fn faults(file: &str, text: &str) -> Vec<String> {
    let everything = tokens(text);
    let mut faults = Vec::new();
    let mut fault = |what: &str| faults.push(format!("{file}: {what}"));
    for (at, token) in everything.iter().enumerate() {
        let after = &everything[at + 1..];
        match *token {
            "select" if after.starts_with(&["!"]) && after.get(2) != Some(&"biased") => {
                fault("select! without `biased;` draws its order from a generator nobody seeded");
            }
            "cfg" | "cfg_attr" if after.starts_with(&["("]) || after.starts_with(&["!"]) => {
                let condition = after.iter().take_while(|token| !matches!(**token, "]" | ";" | "{"));
                for name in condition {
                    if *name == "madsim" && !starts(file, SIMULATED) {
                        fault(
                            "only hooks, clocks, sockets, threads, limits and gossip's runtime may tell a simulated build from a real one",
                        );
                    }
                    if *name == "shoal_mutants" && !starts(file, HOOKS) {
                        fault("only hooks may tell a build for the simulation from any other");
                    }
                }
            }
            _ => {}
        }
    }
    let is_excuse = |line: &str| line.starts_with("#[ignore") && !line.starts_with("#[ignore = \"needs ");
    if text.lines().map(str::trim_start).any(is_excuse) {
        fault("a test is ignored only for what a machine may lack: #[ignore = \"needs ...\"]");
    }
    let product = (file.contains("/src/") || file.starts_with("node/cli/"))
        && !file.starts_with("sim/")
        && !file.contains("test")
        && !file.contains("fuzz");
    if product && without_tests(everything).windows(3).any(|window| window == [".", "unwrap", "("]) {
        fault("unwrap: say with expect why it cannot fail, or return the error");
    }
    faults
}

fn starts(file: &str, places: &[&str]) -> bool {
    places.iter().any(|place| file.starts_with(place))
}

#[test]
fn planted_shapes_are_found() {
    for (text, what) in [
        ("tokio::select! { () = a => {} }", "biased"),
        ("select! {\n // biased;\n () = a => {} }", "biased"),
        ("#[test]\n#[ignore = \"slow\"]\nfn f() {}", "ignored"),
        ("#[cfg(all(unix, not(madsim)))] fn f() {}", "simulated"),
        ("fn f() -> bool { cfg!(madsim) }", "simulated"),
        ("#[cfg(shoal_mutants)] fn f() {}", "hooks"),
        ("fn f() { g().unwrap(); }", "unwrap"),
    ] {
        let found = faults("node/replica/src/link.rs", text);
        assert!(found.len() == 1 && found[0].contains(what), "{text}: {found:?}");
    }
}

#[test]
fn sound_shapes_are_not_found() {
    for text in [
        "tokio::select! { biased; () = a => {} }",
        "// select! { #[ignore] cfg(madsim)",
        "#[test]\n#[ignore = \"needs Redis\"]\nfn f() {}",
        "fn f() { g().unwrap_or_default(); }",
        "#[cfg(test)] mod tests { fn f() { g().unwrap(); } }",
        "#[cfg(not(windows))] fn f() { madsim(); }",
    ] {
        assert_eq!(faults("node/replica/src/link.rs", text), Vec::<String>::new(), "{text}");
    }
}
