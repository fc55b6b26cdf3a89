use anyhow::{Context, ensure};
use std::{
    env,
    ffi::OsStr,
    path::{Path, PathBuf},
    process::Command,
};

/// The compiled simulation.
#[derive(Debug, Clone)]
pub struct Simulation {
    pub(super) program: PathBuf,
}

/// They replace the flags of `.cargo/config.toml`, which explains the one for LLVM.
const FLAGS: &str = "--cfg madsim --cfg shoal_mutants -Cllvm-args=-enable-global-analyses=false";
/// Set, it has clippy compile the simulation, which finds more than the compiler does. Any warning is an error then.
const LINT: &str = "SHOAL_SIM_LINT";
/// In this build tokio's `Instant` is std's, which the list of disallowed methods cannot tell apart;
/// `node/tests/architecture` looks for those names in every source.
const LINT_FLAGS: &str = "-D warnings -A clippy::disallowed_methods";

/// Compiles the simulation, in a target folder of its own so that plain builds stay warm.
///
/// # Errors
/// When cargo cannot be run or does not succeed.
pub fn build() -> anyhow::Result<Simulation> {
    Ok(Simulation { program: build_program(&["--bin", "shoal-sim"])? })
}

/// Compiles a program of this package for the simulator: a binary or an example. Returns where it is.
pub(super) fn build_program(what: &[&str]) -> anyhow::Result<PathBuf> {
    let (mut command, target) = cargo("build")?;
    let status = command.args(what).status().with_context(|| format!("cannot run {command:?}"))?;
    ensure!(status.success(), "building the simulation failed ({status})");
    let (kind, name) = (what.first().copied(), what.last().copied().unwrap_or_default());
    let folder = if kind == Some("--example") { target.join("sim/examples") } else { target.join("sim") };
    Ok(folder.join(format!("{name}{}", env::consts::EXE_SUFFIX)))
}

/// A command of cargo on this package, for the simulator, and its target folder.
///
/// # Errors
/// When the package is in no workspace.
#[doc(hidden)]
pub fn cargo(action: &str) -> anyhow::Result<(Command, PathBuf)> {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("the workspace's folder")?;
    let target = target_folder(workspace).join("sim");
    let cargo = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    // What an outer cargo told this process about its own build must not reach the inner one.
    for (name, _) in env::vars_os().filter(|(name, _)| is_of_outer_build(name)) {
        command.env_remove(name);
    }
    let mut flags = FLAGS.to_owned();
    if env::var_os(LINT).is_some() {
        command.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
        flags = format!("{flags} {LINT_FLAGS}");
    }
    command.current_dir(workspace).env("RUSTFLAGS", flags).env("CARGO_TARGET_DIR", &target).args([
        action,
        "--profile",
        "sim",
        "-p",
        "shoal-sim",
    ]);
    Ok((command, target))
}

fn target_folder(workspace: &Path) -> PathBuf {
    env::var_os("CARGO_TARGET_DIR").map_or_else(|| workspace.join("target"), |folder| workspace.join(folder))
}

/// Keeps what a user sets about where cargo finds its registry, and whether it builds for the next time, too.
fn is_of_outer_build(name: &OsStr) -> bool {
    const KEPT: [&str; 6] =
        ["CARGO_HOME", "CARGO_INCREMENTAL", "CARGO_NET_", "CARGO_HTTP_", "CARGO_PROFILE_", "CARGO_REGISTR"];
    const COMPILER: [&str; 5] =
        ["RUSTC", "RUSTC_WRAPPER", "RUSTC_WORKSPACE_WRAPPER", "RUSTFLAGS", "RUSTDOCFLAGS"];
    let name = name.to_string_lossy();
    let of_cargo = name.starts_with("CARGO") && !KEPT.iter().any(|kept| name.starts_with(kept));
    of_cargo || COMPILER.contains(&name.as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_of_an_outer_build_are_dropped_and_those_of_the_user_kept() {
        for dropped in
            ["CARGO", "CARGO_ENCODED_RUSTFLAGS", "CARGO_PKG_NAME", "CARGO_TARGET_DIR", "RUSTC_WRAPPER"]
        {
            assert!(is_of_outer_build(OsStr::new(dropped)), "{dropped}");
        }
        for kept in [
            "CARGO_HOME",
            "CARGO_INCREMENTAL",
            "CARGO_NET_OFFLINE",
            "CARGO_PROFILE_DEV_DEBUG",
            "CARGO_REGISTRIES_X_INDEX",
            "PATH",
            "RUSTUP_HOME",
        ] {
            assert!(!is_of_outer_build(OsStr::new(kept)), "{kept}");
        }
    }
}
