//! Those who watch every request, with `MONITOR`.

use crate::limits;
use bytes::Bytes;
use parking_lot::Mutex;
use shoal_proto::types::{Database, UnixMillis};
use std::{
    fmt::{self, Write as _},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

/// Takes the line and the keys of a request. Returns whether it still watches.
type Monitor = Box<dyn FnMut(&str, &[&[u8]]) -> bool + Send>;

#[derive(Default)]
pub struct Monitors {
    any: AtomicBool,
    all: Mutex<Vec<Monitor>>,
}

impl Monitors {
    pub fn add(&self, monitor: Monitor) {
        self.all.lock().push(monitor);
        self.any.store(true, Relaxed);
    }

    /// Whether anybody watches.
    #[inline]
    pub fn watch(&self) -> bool {
        self.any.load(Relaxed)
    }

    pub fn show(&self, line: &str, keys: &[&[u8]]) {
        let mut all = self.all.lock();
        all.retain_mut(|monitor| monitor(line, keys));
        self.any.store(!all.is_empty(), Relaxed);
    }
}

impl fmt::Debug for Monitors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Monitors").field("any", &self.any).finish_non_exhaustive()
    }
}

/// A command as Redis shows it: when it came, from whom, and its arguments in quotes; of long ones the beginning.
pub fn monitor_line(now: UnixMillis, database: Database, address: &str, arguments: &[Bytes]) -> String {
    let mut line = format!("{}.{:03}000 [{database} {address}]", now.0 / 1_000, now.0 % 1_000);
    for argument in arguments.iter().take(limits::SHOWN_ARGUMENTS) {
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
    if arguments.len() > limits::SHOWN_ARGUMENTS {
        let _ = write!(line, " ... ({} more arguments)", arguments.len() - limits::SHOWN_ARGUMENTS);
    }
    line
}
