//! What is about many keys, or about the members, for operators.

use super::translate::{self, Fault};
use crate::Command;
use shoal_node_coordinator::{
    RequestOptions,
    operations::{KeyFilter, ScanRequest},
};
use shoal_proto::types::{Consistency, Namespace, NamespaceLevels, NodeId, UnknownConsistency};
use shoal_proto::wire::admin::v1 as admin;
use std::time::Duration;

pub(super) fn flush(request: admin::FlushRequest) -> translate::Request {
    let admin::FlushRequest { deadline_ms, wait_for_memory: swept, prefix } = request;
    Ok((Command::Flush { prefix, swept }, within(deadline_ms)))
}

pub(super) fn set_namespace(request: admin::SetNamespaceRequest) -> translate::Request {
    let admin::Levels { read, write, delete } = request.levels.unwrap_or_default();
    let levels = NamespaceLevels {
        read: level("read", &read)?,
        write: level("write", &write)?,
        delete: level("delete", &delete)?,
    };
    Ok((Command::SetNamespace(request.prefix, levels), within(request.deadline_ms)))
}

pub(super) fn add_member(request: admin::AddMemberRequest) -> translate::Request {
    let replaces =
        (!request.replaces.is_empty()).then(|| member("replaces", &request.replaces)).transpose()?;
    let node = member("node_id", &request.node_id)?;
    Ok((Command::AddMember { node, replaces }, within(request.deadline_ms)))
}

pub(super) fn remove_member(request: admin::RemoveMemberRequest) -> translate::Request {
    let (node, accept_loss) = (member("node_id", &request.node_id)?, request.accept_loss);
    Ok((Command::RemoveMember { node, accept_loss }, within(request.deadline_ms)))
}

pub(super) fn set_replicas(request: &admin::SetReplicasRequest) -> translate::Request {
    Ok((Command::SetReplicas(request.replicas), within(request.deadline_ms)))
}

fn member(field: &'static str, node_id: &str) -> Result<NodeId, Fault> {
    NodeId::new(node_id).map_err(|error| Fault { field, why: error.to_string() })
}

fn within(deadline_ms: u32) -> RequestOptions {
    let timeout = (deadline_ms > 0).then(|| Duration::from_millis(deadline_ms.into()));
    RequestOptions { timeout, ..RequestOptions::default() }
}

/// The level of this name; none has an empty one.
fn level(field: &'static str, name: &str) -> Result<Option<Consistency>, Fault> {
    let fault = |error: UnknownConsistency| Fault { field, why: format!("{field}: {error}") };
    if name.is_empty() { Ok(None) } else { name.parse().map(Some).map_err(fault) }
}

pub(super) fn explain(request: admin::ExplainRequest) -> translate::Request {
    Ok((Command::Explain(translate::key(request.key)?), RequestOptions::default()))
}

pub(super) fn scan(request: admin::ScanRequest) -> translate::Request {
    let admin::ScanRequest { cursor, pattern, count } = request;
    let filter = pattern.map_or(KeyFilter::All, KeyFilter::Glob);
    Ok((Command::Scan(ScanRequest { cursor, count, filter }), RequestOptions::default()))
}

pub(super) fn namespace(namespace: Namespace) -> admin::Namespace {
    let name = |level: Option<Consistency>| level.map_or("", Consistency::name).to_owned();
    let NamespaceLevels { read, write, delete } = namespace.levels;
    let levels = Some(admin::Levels { read: name(read), write: name(write), delete: name(delete) });
    admin::Namespace { prefix: namespace.prefix, levels, flush_tag: namespace.flush_tag }
}
