//! Clients that watch the commands of all others.

use super::news::News;
use crate::{
    frontend::resp::{session::Session, wire::request::Request},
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
    all: Mutex<Vec<Weak<News>>>,
}

impl Monitors {
    /// From now on the client sees all commands, as long as anybody but this holds its news.
    pub(in crate::frontend::resp) fn begin(&self, news: &Arc<News>) {
        self.all.lock().push(Arc::downgrade(news));
        self.any.store(true, Relaxed);
    }

    /// Whether anybody watches.
    pub(in crate::frontend::resp) fn watch(&self) -> bool {
        self.any.load(Relaxed)
    }

    /// Shows a command.
    pub(in crate::frontend::resp) fn show(&self, line: &str) {
        let mut all = self.all.lock();
        all.retain(|news| {
            news.upgrade().is_some_and(|news| {
                news.command(line);
                true
            })
        });
        self.any.store(!all.is_empty(), Relaxed);
    }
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
