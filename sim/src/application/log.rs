//! Puts the calls of a test's clients, and what the test logs, into the journal. `RUST_LOG` shows the log of the nodes.

use super::hosts::Hosts;
use crate::{
    journal::{Journal, Request},
    timeline::Fate,
};
use std::{
    collections::BTreeMap,
    fmt::{self, Write as _},
    io::stderr,
    sync::Arc,
};
use tracing::{
    Event, Level, Subscriber,
    field::{Field, Visit},
    level_filters::LevelFilter,
    span::{Attributes, Id},
    subscriber::DefaultGuard,
};
use tracing_subscriber::{EnvFilter, Layer, filter::Targets, layer::Context, prelude::*};

/// The beginnings of the targets that are not the test's.
const OTHERS: [&str; 4] = ["shoal_", "madsim", "chitchat", "journal"];
/// The client opens a span for each call, and tells its answer by an event.
const CALLS: &str = "shoal_client::timeline";

struct Recorder {
    journal: Arc<Journal>,
    hosts: Arc<Hosts>,
}

#[derive(Default)]
struct Fields(BTreeMap<&'static str, String>);

/// Logs on this thread until the guard is dropped.
pub(super) fn start(journal: Arc<Journal>, hosts: Arc<Hosts>) -> DefaultGuard {
    let noted = Targets::new()
        .with_default(Level::INFO)
        .with_targets(OTHERS.map(|target| (target, LevelFilter::OFF)))
        .with_target(CALLS, Level::TRACE);
    let wanted = EnvFilter::builder().with_default_directive(LevelFilter::OFF.into()).from_env_lossy();
    let shown = tracing_subscriber::fmt::layer().with_writer(stderr).with_ansi(false).with_filter(wanted);
    tracing_subscriber::registry()
        .with(shown)
        .with(Recorder { journal, hosts }.with_filter(noted))
        .set_default()
}

impl<S: Subscriber> Layer<S> for Recorder {
    fn on_new_span(&self, span: &Attributes<'_>, id: &Id, _: Context<'_, S>) {
        // Shoal's own clients run on no host, and record their calls themselves.
        if span.metadata().target() == CALLS
            && let Some(row) = self.hosts.current()
        {
            let mut fields = Fields::default();
            span.record(&mut fields);
            let (key, writes, text) =
                (fields.0.remove("key"), fields.take("writes") == "true", fields.take("request"));
            self.journal
                .begin_call(id.into_u64(), Request { row, from: self.journal.now(), key, writes, text });
        }
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        if let Some(call) = event.parent().filter(|_| event.metadata().target() == CALLS) {
            let fate = fields.take("maybe").parse().map_or(Fate::Done, Fate::of_failure);
            return self.journal.end_call(call.into_u64(), Some((&fields.take("answer"), fate)));
        }
        let mut text = fields.take("message");
        // Writing to a string cannot fail.
        fields.0.iter().for_each(|(name, value)| _ = write!(text, " {name}={value}"));
        self.journal.note(text.trim_start());
    }

    fn on_close(&self, id: Id, _: Context<'_, S>) {
        // The calls that a failure unwinds stay open, lest they pass for the last ones before it.
        if !super::processes::is_unwinding() {
            self.journal.end_call(id.into_u64(), None);
        }
    }
}

impl Fields {
    fn take(&mut self, name: &str) -> String {
        self.0.remove(name).unwrap_or_default()
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.insert(field.name(), format!("{value:?}"));
    }
}
