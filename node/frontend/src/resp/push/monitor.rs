//! Clients that watch the commands of all others.

use super::news::News;
use crate::resp::{command::has_level, session::Session, wire::request::Request};
use shoal_commands::table;
use shoal_node_base::{
    auth::{Auth, Identity, Permissions},
    request_log::{Monitors, monitor_line},
};
use shoal_proto::types::UnixMillis;
use std::sync::Arc;

/// From now on the client sees the commands that its user may see, as long as anybody but the monitor holds its news.
pub(in crate::resp) fn begin(monitors: &Monitors, news: &Arc<News>, auth: &Arc<Auth>, mut user: Identity) {
    let (news, auth) = (Arc::downgrade(news), Arc::downgrade(auth));
    monitors.add(Box::new(move |line, keys| {
        let renewed = auth.upgrade().and_then(|auth| auth.renewed(&user));
        let renewed = renewed.filter(|user| user.may_run(table::row("MONITOR")));
        let Some((news, renewed)) = news.upgrade().zip(renewed) else { return false };
        user = renewed;
        if user.restrictions().is_none_or(|permissions| may_see(permissions, keys)) {
            news.command(line);
        }
        true
    }));
}

/// Arguments hold values, so a user must be allowed to read all their keys. A command without keys, such as a script, may concern any.
fn may_see(permissions: &Permissions, keys: &[&[u8]]) -> bool {
    permissions.may_read_all() || (!keys.is_empty() && keys.iter().all(|key| permissions.may_read(key)))
}

pub(in crate::resp) fn line(now: UnixMillis, session: &Session, request: &Request) -> String {
    monitor_line(now, session.database, &session.peer, &request.to_vec())
}

/// Shows the `line` of a request.
pub(in crate::resp) fn show(monitors: &Monitors, line: &str, mut request: Request) {
    if has_level(&request) {
        request.skip(2);
    }
    let arguments = request.to_vec();
    let keys = request.command().into_iter().flat_map(|row| row.keys_in(&arguments));
    monitors.show(line, &Vec::from_iter(keys));
}
