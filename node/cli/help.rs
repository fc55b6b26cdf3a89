//! `shoal --help` lists the commands in groups. Clap has headings only for flags.

use clap::Command;
use std::fmt::Write as _;

const GROUPS: [(&str, &[&str]); 7] = [
    ("Run nodes", &["dev", "serve", "check-config"]),
    ("Read and write keys", &["get", "mget", "set", "del", "ttl", "scan", "flush"]),
    ("Watch a cluster", &["status", "top", "health", "ring", "hotkeys", "explain"]),
    ("Configure a cluster", &["config", "namespace", "level", "database", "quota"]),
    ("Change the members", &["join", "leave", "remove", "replicas", "plan", "recover", "cells"]),
    ("Save and move data", &["backup", "restore", "import", "export"]),
    ("Tools", &["bench", "completions", "man"]),
];

/// Returns `shoal` with a help that has the [`GROUPS`].
pub(crate) fn grouped(shoal: Command) -> Command {
    let (header, literal) = (shoal.get_styles().get_header(), shoal.get_styles().get_literal());
    let width = shoal.get_subcommands().map(|it| it.get_name().len()).max().unwrap_or(0);
    let mut text = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (heading, names) in GROUPS {
        let _ = writeln!(text, "\n{header}{heading}:{header:#}");
        for name in names {
            let about = shoal.find_subcommand(name).and_then(Command::get_about).cloned().unwrap_or_default();
            let _ = writeln!(text, "  {literal}{name:width$}{literal:#}  {about}");
        }
    }
    let _ = write!(text, "\n{header}Options:{header:#}\n{{options}}");
    shoal.help_template(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Cli;
    use clap::CommandFactory as _;

    #[test]
    fn every_command_is_in_one_group() {
        let shoal = Cli::command();
        let mut commands = Vec::from_iter(shoal.get_subcommands().map(Command::get_name));
        let mut listed = GROUPS.map(|(_, names)| names).concat();
        commands.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, commands);
    }
}
