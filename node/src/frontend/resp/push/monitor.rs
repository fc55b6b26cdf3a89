//! Clients that watch the commands of all others.

use super::news::News;
use crate::{
    auth::{Auth, Identity, Permissions},
    frontend::resp::{command::has_level, session::Session, wire::request::Request},
    limits,
};
use parking_lot::Mutex;
use shoal_proto::types::UnixMillis;
use std::{
    fmt::Write as _,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

/// All clients that watch.
#[derive(Debug, Default)]
pub(in crate::frontend::resp) struct Monitors {
    /// There is one.
    any: AtomicBool,
    all: Mutex<Vec<(Weak<News>, Identity)>>,
}

impl Monitors {
    /// From now on the client sees the commands that its user may see, as long as anybody but this holds its news.
    pub(in crate::frontend::resp) fn begin(&self, news: &Arc<News>, user: Identity) {
        self.all.lock().push((Arc::downgrade(news), user));
        self.any.store(true, Relaxed);
    }

    /// Whether anybody watches.
    pub(in crate::frontend::resp) fn watch(&self) -> bool {
        self.any.load(Relaxed)
    }

    /// Shows the `line` of a request.
    pub(in crate::frontend::resp) fn show(&self, line: &str, request: &Request, auth: &Auth) {
        let mut all = self.all.lock();
        all.retain_mut(|(news, user)| {
            let Some((news, renewed)) = news.upgrade().zip(auth.renewed(user)) else { return false };
            *user = renewed;
            if user.restrictions().is_none_or(|permissions| may_see(permissions, request)) {
                news.command(line);
            }
            true
        });
        self.any.store(!all.is_empty(), Relaxed);
    }
}

/// Arguments hold values, so a user must be allowed to read all their keys. A command without keys, such as a script, may concern any.
fn may_see(permissions: &Permissions, request: &Request) -> bool {
    if permissions.may_read_all() {
        return true;
    }
    let mut request = request.clone();
    if has_level(&request) {
        request.skip(2);
    }
    let arguments = request.to_vec();
    let mut keys = request.command().into_iter().flat_map(|row| row.keys_in(&arguments)).peekable();
    keys.peek().is_some() && keys.all(|key| permissions.may_read(key))
}

/// A command as Redis shows it: when it came, from whom, and its arguments in quotes; of long ones the beginning.
pub(in crate::frontend::resp) fn line(now: UnixMillis, session: &Session, request: &Request) -> String {
    let mut line =
        format!("{}.{:03}000 [{} {}]", now.0 / 1_000, now.0 % 1_000, session.database, session.peer);
    for argument in request.arguments().take(limits::SHOWN_ARGUMENTS) {
        line.push_str(" \"");
        for byte in argument.iter().take(limits::SHOWN_BYTES) {
            match byte {
                b'"' | b'\\' => line.extend(['\\', char::from(*byte)]),
                b'\n' => line.push_str("\\n"),
                b'\r' => line.push_str("\\r"),
                b'\t' => line.push_str("\\t"),
                b' '..=b'~' => line.push(char::from(*byte)),
                _ => drop(write!(line, "\\x{byte:02x}")),
            }
        }
        line.push('"');
        if argument.len() > limits::SHOWN_BYTES {
            let _ = write!(line, "... ({} more bytes)", argument.len() - limits::SHOWN_BYTES);
        }
    }
    if request.len() > limits::SHOWN_ARGUMENTS {
        let _ = write!(line, " ... ({} more arguments)", request.len() - limits::SHOWN_ARGUMENTS);
    }
    line
}
