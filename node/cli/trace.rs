//! `--trace` of `shoal get`, `set` and `del`.

use crate::output;
use clap::Args;
use serde::Serialize;
use shoal_node::diagnosis::wire::TraceEvent;

#[derive(Debug, Default, Args)]
pub(crate) struct Trace {
    /// Tell which owners were asked, when each answered, and what was hedged, hinted or repaired
    #[arg(long = "trace")]
    pub(crate) is_wanted: bool,
    #[arg(skip)]
    events: Vec<Event>,
}

#[derive(Debug, Serialize)]
struct Event {
    at_us: u64,
    node_id: String,
    kind: String,
    detail: String,
}

#[derive(Serialize)]
struct WithTrace<'a, T> {
    #[serde(flatten)]
    report: &'a T,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace: Option<&'a [Event]>,
}

impl Trace {
    /// Keeps the events of a request, and returns its result.
    pub(crate) fn keep<T>(&mut self, (events, result): (Vec<TraceEvent>, T)) -> T {
        let event = |TraceEvent { at_us, node_id, kind, detail }| Event { at_us, node_id, kind, detail };
        self.events = events.into_iter().map(event).collect();
        result
    }

    /// Shows the events, unless a report in JSON will. Text goes to standard error, so that the output is still only the value.
    pub(crate) fn show<T>(&self, result: anyhow::Result<T>, is_json: bool) -> anyhow::Result<T> {
        match &result {
            _ if self.events.is_empty() => {}
            Ok(_) if is_json => {}
            Err(error) if is_json => self.json(&serde_json::json!({ "error": output::one_line(error) }))?,
            _ => {
                let width = self.events.iter().map(|event| event.node_id.len()).max().unwrap_or_default();
                for Event { at_us, node_id, kind, detail } in &self.events {
                    let line = format!("{:7.2} ms  {node_id:width$}  {kind:9} {detail}", *at_us as f64 / 1e3);
                    output::note(&output::printable(line.trim_end().as_bytes()));
                }
            }
        }
        result
    }

    /// Writes `report`, with the events if they were asked for.
    pub(crate) fn json(&self, report: &impl Serialize) -> anyhow::Result<()> {
        output::json(&WithTrace { report, trace: self.is_wanted.then_some(&self.events) })
    }
}
