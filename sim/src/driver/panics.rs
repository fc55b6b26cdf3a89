//! Turns a panic of a test, a node or the simulator into a message.

use parking_lot::Mutex;
use std::{
    env,
    panic::{self, AssertUnwindSafe},
    sync::Arc,
};

/// What the real tokio says outside of its runtime.
const NO_RUNTIME: &str = "must be called from the context of a Tokio";
const REAL_TOKIO: &str = r#"This code uses the real tokio, which does not run in the simulator. RUST_BACKTRACE=1 shows the crate that calls it.
If that crate is yours, put this line into its Cargo.toml:
    tokio = { package = "madsim-tokio", version = "0.2" }
If it is a dependency, such as a database driver or an HTTP client, replace it in this test with a stand-in that works in memory."#;

/// Runs `work`. If anything in it panics, returns the message, whose first line begins with the place.
pub(super) fn catch<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    let (last, default) = (Arc::new(Mutex::new(String::new())), panic::take_hook());
    let kept = Arc::downgrade(&last);
    panic::set_hook(Box::new(move |panic| {
        let Some(kept) = kept.upgrade() else { return default(panic) };
        let place = panic.location().map(ToString::to_string).unwrap_or_default();
        *kept.lock() = format!("{place}: {}", panic.payload_as_str().unwrap_or("no message"));
        if env::var_os("RUST_BACKTRACE").is_some_and(|wish| wish != "0") {
            default(panic);
        }
    }));
    panic::catch_unwind(AssertUnwindSafe(work)).map_err(|_| match last.lock().clone() {
        message if message.contains(NO_RUNTIME) => format!("{message}\n{REAL_TOKIO}"),
        message => message,
    })
}
