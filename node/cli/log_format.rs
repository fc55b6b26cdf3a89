//! Writes an event of the log as text or as JSON. The JSON has the layout of `tracing-subscriber`'s, without its further dependencies.

use crate::settings::LogFormat;
use serde_json::{Map, Value, json};
use std::fmt;
use tracing::{
    Event, Level,
    field::{Field, Visit},
};
use tracing_subscriber::{
    Registry,
    fmt::{
        FmtContext, FormatEvent,
        format::{DefaultFields, Format, Writer},
        time::{FormatTime as _, SystemTime},
    },
};

impl FormatEvent<Registry, DefaultFields> for LogFormat {
    fn format_event(
        &self,
        context: &FmtContext<'_, Registry, DefaultFields>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        if *self == Self::Text {
            return Format::default().format_event(context, writer, event);
        }
        let (mut fields, metadata) = (Fields(Map::new()), event.metadata());
        event.record(&mut fields);
        writeln!(writer, "{}", line(*metadata.level(), metadata.target(), &fields.0.into()))
    }
}

/// The line for an error that no filter may hide.
pub(crate) fn json_error(text: &str) -> String {
    line(Level::ERROR, "shoal", &json!({ "message": text }))
}

fn line(level: Level, target: &str, fields: &Value) -> String {
    let mut timestamp = String::new();
    // Writing into a string does not fail.
    let _ = SystemTime.format_time(&mut Writer::new(&mut timestamp));
    format!(
        r#"{{"timestamp":"{timestamp}","level":"{level}","fields":{fields},"target":{}}}"#,
        Value::from(target)
    )
}

struct Fields(Map<String, Value>);

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name().into(), value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.0.insert(field.name().into(), value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.0.insert(field.name().into(), value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.insert(field.name().into(), value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.0.insert(field.name().into(), value.into());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}
