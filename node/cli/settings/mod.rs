//! What a node is told by its operator: one table of defaults, laid over by a file, the environment and flags, read
//! into types, checked, and turned into the configuration a node takes.
//!
//! ```text
//! table -> layers (defaults < file < environment < flags) -> Settings -> rules -> Setup
//! ```

mod cgroup;
mod declare;
mod failover;
mod fault;
mod flags;
mod flash;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod layers;
mod log_targets;
mod regions;
mod rules;
mod secret;
mod setup;
mod spelling;
mod table;
mod text;
pub(crate) mod text_file;
mod tls;
mod tokens;
mod units;

pub(crate) use fault::SettingsError;
pub(crate) use flags::Flags;
pub(crate) use layers::Layers;
pub(crate) use secret::{CLUSTER as CLUSTER_SECRET, PASSWORD, REGION as REGION_SECRET};
pub(crate) use setup::{Files, Setup};
pub(crate) use table::SETTINGS;
pub(crate) use text::read;
pub(crate) use tls::complaint as tls_complaint;
pub(crate) use units::{ByteSize, HostPort, LogFilter, LogFormat};

use std::collections::BTreeMap;
use table::Settings;

/// The variable that holds the token of a command that talks to a cluster. A node does not look at it.
pub(crate) const TOKEN_VARIABLE: &str = "SHOAL_TOKEN";

/// The variables of this process that may be settings.
pub(crate) fn environment() -> BTreeMap<String, String> {
    let variables = std::env::vars_os().filter_map(|(name, value)| {
        let name = name.into_string().ok().filter(|name| name.starts_with("SHOAL_"))?;
        Some((name, value.to_string_lossy().into_owned()))
    });
    variables.collect()
}

/// Names of variables that look like settings but are none. Not an error: Kubernetes makes such variables for any
/// service that is called shoal.
pub(crate) fn unknown_variables(environment: &BTreeMap<String, String>) -> Vec<&str> {
    let is_known = |name: &str| {
        [
            "SHOAL_CONFIG",
            "SHOAL_NODE",
            TOKEN_VARIABLE,
            // For commands that run beside the node, such as the probes of a pod.
            "SHOAL_TLS_CA",
            "SHOAL_TLS_CERT",
            "SHOAL_TLS_KEY",
            "SHOAL_TLS_NAME",
            secret::CLUSTER.variable,
            secret::REGION.variable,
            secret::PASSWORD.variable,
        ]
        .contains(&name)
            || SETTINGS.iter().any(|setting| setting.variable() == name)
    };
    environment.keys().map(String::as_str).filter(|name| !is_known(name)).collect()
}

/// Reads all sources and checks what they say.
///
/// # Errors
/// Everything that is wrong with them.
pub(crate) fn load(flags: &Flags, environment: &BTreeMap<String, String>) -> Result<Setup, SettingsError> {
    let layers = Layers::read(flags, environment)?;
    Setup::new(&layers, environment)
}

#[cfg(test)]
mod tests;
