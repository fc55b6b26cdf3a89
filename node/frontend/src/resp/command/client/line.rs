//! Clients as `CLIENT LIST` tells of them: the fields that tools of Redis read, and the level.

use crate::resp::{RespFrontend, clients::ClientState, session::Session, transaction::Phase};
use shoal_node_base::auth::{DEFAULT_USER, Identity};
use shoal_proto::types::UnixMillis;
use std::fmt::Write as _;

/// What a connection takes beside what it holds, roughly.
const CONNECTION_BYTES: usize = 4 * 1024;

/// The line of the client that asks.
pub(super) fn of_this(frontend: &RespFrontend, session: &Session) -> String {
    of_all(frontend, session, |other| other.id == session.id)
}

/// The same without the sizes of its buffers, which takes no look at other clients.
pub(in crate::resp::command) fn of_session(frontend: &RespFrontend, session: &Session) -> String {
    let (mut text, now) = (String::new(), frontend.backend.now());
    write(
        &mut text,
        &ClientState { session: session.clone(), holding: Default::default(), active: now },
        false,
        now,
    );
    text.trim_end().to_owned()
}

/// The lines of the clients that are chosen; `session` is the one that asks, as of now.
pub(super) fn of_all(
    frontend: &RespFrontend,
    session: &Session,
    chosen: impl Fn(&Session) -> bool,
) -> String {
    let mut text = String::new();
    for seen in frontend.clients.list().into_iter().filter(|seen| chosen(&seen.session)) {
        let is_this = seen.session.id == session.id;
        let seen = if is_this { ClientState { session: session.clone(), ..seen } } else { seen };
        write(&mut text, &seen, frontend.waiters.is_blocked(seen.session.id), frontend.backend.now());
    }
    text
}

fn write(text: &mut String, seen: &ClientState, is_blocked: bool, now: UnixMillis) {
    let ClientState { session, holding, active } = seen;
    let name = |bytes| String::from_utf8_lossy(bytes).into_owned();
    let user = session.identity.as_ref().map_or(DEFAULT_USER, Identity::name);
    let queued = match session.transaction {
        Phase::Queueing(commands) => commands as i64,
        Phase::None | Phase::Asking | Phase::Running => -1,
    };
    let set = [
        (session.monitors, 'O'),
        (session.subscriptions.is_some(), 'P'),
        (session.transaction != Phase::None, 'x'),
        (is_blocked, 'b'),
        (session.tracking.is_some(), 't'),
        (session.no_evict, 'e'),
        (session.no_touch, 'T'),
    ];
    let flags: String = set.into_iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).collect();
    let flags = if flags.is_empty() { "N" } else { &flags };
    let [channels, patterns, shard_channels] = session.subscriptions.unwrap_or_default();
    let fields: [(&str, &dyn std::fmt::Display); 28] = [
        ("id", &session.id),
        ("addr", &session.peer),
        ("laddr", &session.local),
        ("fd", &-1),
        ("name", &name(&session.name)),
        ("age", &now.saturating_since(session.since).as_secs()),
        ("idle", &now.saturating_since(*active).as_secs()),
        ("flags", &flags),
        ("db", &session.database),
        ("sub", &channels),
        ("psub", &patterns),
        ("ssub", &shard_channels),
        ("multi", &queued),
        ("qbuf", &holding.unread),
        ("qbuf-free", &holding.input.saturating_sub(holding.unread)),
        ("argv-mem", &holding.under_way),
        ("obl", &holding.unsent),
        ("oll", &holding.running),
        ("omem", &holding.output),
        ("tot-mem", &(CONNECTION_BYTES + holding.bytes())),
        ("events", &if holding.unsent > 0 { "rw" } else { "r" }),
        ("cmd", &session.command.to_ascii_lowercase()),
        ("user", &user),
        ("redir", &super::tracking::redirection(session)),
        ("resp", &session.protocol.number()),
        ("lib-name", &name(&session.library)),
        ("lib-ver", &name(&session.library_version)),
        ("consistency", &session.consistency.map_or("DEFAULT", |level| level.name())),
    ];
    let fields = fields.map(|(name, value)| format!("{name}={value}"));
    let _ = writeln!(text, "{}", fields.join(" "));
}
