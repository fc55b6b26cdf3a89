//! Puts the calls of a test's clients, and what the test logs, into the journal. `RUST_LOG` shows the log of the nodes.

use crate::journal::Journal;
use std::{
    fmt::{self, Write as _},
    io::stderr,
    sync::{Arc, OnceLock},
};
use tracing::{Event, Level, Subscriber, field::Field, level_filters::LevelFilter, subscriber::DefaultGuard};
use tracing_subscriber::{EnvFilter, Layer, filter::Targets, layer::Context, prelude::*};

/// The beginnings of the targets that are not the test's.
const OTHERS: [&str; 4] = ["shoal_", "madsim", "chitchat", "journal"];

struct Notes(Arc<OnceLock<Arc<Journal>>>);

/// Logs on this thread until the guard is dropped. The journal comes later.
pub(super) fn start(journal: Arc<OnceLock<Arc<Journal>>>) -> DefaultGuard {
    let noted = Targets::new()
        .with_default(Level::INFO)
        .with_targets(OTHERS.map(|target| (target, LevelFilter::OFF)))
        .with_target("shoal_client::calls", Level::TRACE);
    let wanted = EnvFilter::builder().with_default_directive(LevelFilter::OFF.into()).from_env_lossy();
    let shown = tracing_subscriber::fmt::layer().with_writer(stderr).with_ansi(false).with_filter(wanted);
    tracing_subscriber::registry().with(shown).with(Notes(journal).with_filter(noted)).set_default()
}

impl<S: Subscriber> Layer<S> for Notes {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            // Writing to a string cannot fail.
            _ = match field.name() {
                "message" => write!(text, "{value:?} "),
                name => write!(text, "{name}={value:?} "),
            };
        });
        self.0.get().into_iter().for_each(|journal| journal.note(text.trim_end().to_owned()));
    }
}
