//! Imports the users of a Redis ACL file.

use super::{
    acl_file,
    cluster::{Cluster, ClusterOptions, Request},
    connection::Reply,
    report::INCOMPLETE,
};
use crate::{output, settings::text_file};
use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use shoal_node::auth::DEFAULT_USER;
use std::{fs::File, io::Read as _, path::Path, process::ExitCode};

/// Far more than the rules that a cluster holds.
const MAX_BYTES: u64 = 1 << 20;

/// The text of the file, if its name or its first line makes it an ACL file. A pipe cannot be read twice, and counts as RDB.
pub(super) fn read(path: &Path) -> Result<Option<String>> {
    let text = || {
        let mut bytes = Vec::new();
        File::open(path)?.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
        ensure!(bytes.len() as u64 <= MAX_BYTES, "it is larger than {MAX_BYTES} bytes");
        Ok(text_file::decode(bytes)?)
    };
    if !path.is_file() {
        Ok(None)
    } else if path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("acl")) {
        text().map(Some).with_context(|| format!("cannot read the ACL file {}", path.display()))
    } else {
        Ok(text().ok().filter(|text| acl_file::begins_with_user(text)))
    }
}

/// Replaces each user that the file defines, and names the lines that it cannot take.
pub(super) async fn import(text: &str, options: &ClusterOptions) -> Result<ExitCode> {
    let (_, _, mut cluster) = Box::pin(options.connect()).await?;
    let mut lines = acl_file::parse(text);
    ensure!(!lines.is_empty(), "the ACL file has no users");
    // A change of its own user may lock the command out.
    lines.sort_by_key(|(_, line)| line.as_ref().is_ok_and(|(name, _)| *name == options.user));
    let (mut users, mut skipped) = (Vec::new(), Vec::new());
    for (number, line) in lines {
        let refusal = match &line {
            Err(why) => Some((*why).to_owned()),
            Ok((name, _)) if users.contains(name) => Some("an earlier line defines this user".into()),
            Ok((DEFAULT_USER, rules)) if cluster.has_password() && needs_no_password(rules) => {
                Some("it would open the cluster to clients without a password".into())
            }
            Ok((name, rules)) => set_user(&mut cluster, name, rules)
                .await
                .with_context(|| format!("line {number}, after {} users were imported", users.len()))?,
        };
        match refusal {
            Some(why) => skipped.push((number, why)),
            None => users.extend(line.map(|(name, _)| name)),
        }
    }
    if options.target.json {
        let skipped =
            Vec::from_iter(skipped.iter().map(|(line, why)| json!({ "line": line, "reason": why })));
        output::json(&json!({ "users": users, "skipped_lines": skipped }))?;
    } else {
        output::line(format!("imported {} users", users.len()))?;
        for (line, why) in &skipped {
            output::line(format!("skipped line {line}: {}", output::printable(why.as_bytes())))?;
        }
    }
    Ok(if skipped.is_empty() { ExitCode::SUCCESS } else { INCOMPLETE.into() })
}

fn needs_no_password(rules: &[&str]) -> bool {
    ["on", "nopass"].iter().all(|wanted| rules.iter().any(|rule| rule.eq_ignore_ascii_case(wanted)))
}

/// Returns why the cluster refuses the user, if it does.
async fn set_user(cluster: &mut Cluster, name: &str, rules: &[&str]) -> Result<Option<String>> {
    let words = ["ACL", "SETUSER", name, "reset"].into_iter().chain(rules.iter().copied());
    let (request, mut refusal) = (Request::idempotent(&Vec::from_iter(words.map(str::as_bytes))), None);
    let mut keep = |_, reply: Reply| {
        match &reply {
            Reply::Error(why) if why.starts_with("ERR ") => {
                refusal = why.strip_prefix("ERR ").map(str::to_owned)
            }
            _ => _ = reply.checked()?,
        }
        Ok(())
    };
    cluster.run(0, &[&request], &mut keep).await?;
    Ok(refusal)
}
