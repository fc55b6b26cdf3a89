//! Pure: a report as lines of text that fit a screen.

use super::report::{Caller, Report};
use crate::{output, status::about};
use shoal_node::diagnosis::traffic::Figures;
use std::{cmp::Reverse, collections::BTreeSet};

/// The most lines of the diagnosis on a screen. `shoal status` has all.
const DIAGNOSIS_LINES: usize = 3;
/// A lower screen has no empty lines between its tables.
const ROOMY: usize = 32;

#[derive(Clone, Copy)]
pub(super) enum Style {
    Plain,
    Heading,
    Good,
    Warning,
    Alarm,
}

pub(super) struct Line {
    pub(super) style: Style,
    pub(super) text: String,
}

struct Table {
    headings: &'static [&'static str],
    rows: Vec<(Style, Vec<String>)>,
}

impl Line {
    pub(super) fn new(style: Style, text: &str) -> Self {
        Self { style, text: harmless(text) }
    }
}

/// The lines for a screen of so many columns and rows, or else all.
pub(super) fn lines(report: &Report, screen: Option<(usize, usize)>) -> Vec<Line> {
    let (width, height) = screen.unwrap_or((usize::MAX, usize::MAX));
    let style = match &*report.diagnosis.verdict {
        "OK" => Style::Good,
        _ if report.diagnosis.is_unavailable() => Style::Alarm,
        _ => Style::Warning,
    };
    let mut lines = Vec::from_iter(report.diagnosis.lines().iter().map(|line| Line::new(style, line)));
    lines.truncate(screen.map_or(usize::MAX, |_| DIAGNOSIS_LINES));
    let (mut tables, has_gaps) = (tables(report), height >= ROOMY);
    let room = height.saturating_sub(lines.len() + tables.len() * (1 + usize::from(has_gaps)));
    let surplus = tables.iter().map(|table| table.rows.len()).sum::<usize>().saturating_sub(room);
    for _ in 0..surplus {
        // The first two tables get twice the room of the others.
        let fullest =
            tables.iter_mut().enumerate().max_by_key(|(at, it)| it.rows.len() << usize::from(*at > 1));
        fullest.into_iter().for_each(|(_, table)| drop(table.rows.pop()));
    }
    for table in tables {
        lines.extend(has_gaps.then(|| Line::new(Style::Plain, "")));
        lines.extend(table.lines((width / 3).max(32)));
    }
    lines
}

impl Table {
    /// Cuts each cell but the last to the `widest`, so that a long key pushes no number off the screen.
    fn lines(&self, widest: usize) -> Vec<Line> {
        let cell = |(column, text): (usize, &String)| {
            let mut text = harmless(text);
            if let Some((end, _)) =
                text.char_indices().nth(widest).filter(|_| column + 1 < self.headings.len())
            {
                text.replace_range(end.., "…");
            }
            text
        };
        let rows =
            Vec::from_iter(self.rows.iter().map(|(_, cells)| cells.iter().enumerate().map(cell).collect()));
        let styles = [Style::Heading].into_iter().chain(self.rows.iter().map(|(style, _)| *style));
        let text = output::format_table(self.headings, &rows, false);
        styles.zip(text.lines()).map(|(style, text)| Line { style, text: text.into() }).collect()
    }
}

fn tables(report: &Report) -> [Table; 6] {
    let mut nodes = Vec::from_iter(&report.nodes);
    // A small screen has room only for the first ones.
    nodes.sort_by_key(|(_, it)| {
        Reverse((it.errors_per_second > 0.0, it.p99_us.and_then(u64::checked_ilog10)))
    });
    let silent = report.silent.iter().map(|node| (Style::Warning, vec![node.clone(), "no answer".into()]));
    let nodes = silent.chain(nodes.into_iter().map(|(name, it)| figures(name, it)));
    let kinds = report.protocols.iter().chain(&report.levels).map(|(name, it)| figures(name, it));
    let callers = report.callers.iter().map(|it| {
        let (bytes, key) = (about(it.big_bytes_per_second as u64), it.key.clone().unwrap_or_default());
        (Style::Plain, vec![caller(&it.caller), rate(it.requests_per_second), bytes, key])
    });
    let hot =
        report.hot_keys.iter().map(|it| (Style::Plain, vec![it.key.clone(), rate(it.requests_per_second)]));
    let big = report.big_keys.iter().map(|it| {
        (
            Style::Plain,
            vec![it.key.clone(), about(it.bytes), rate(it.requests_per_second), caller(&it.caller)],
        )
    });
    // Repeats come last, where a small screen cuts them off.
    let mut seen = BTreeSet::new();
    let (firsts, repeats): (Vec<_>, Vec<_>) = report.slow_requests.iter().partition(|&it| {
        seen.insert((it.caller.group(), &it.command, &it.level, &it.waited_for, it.error.is_some()))
    });
    let slow = firsts.into_iter().chain(repeats).map(|it| {
        let second = it.at_unix_ms / 1_000;
        let cells = vec![
            format!("{} {}", it.command, it.key),
            format!("{:02}:{:02}:{:02}", second / 3_600 % 24, second / 60 % 60, second % 60),
            duration(Some(it.duration_us)),
            it.level.clone().unwrap_or_default(),
            it.waited_for.join(", "),
            caller(&it.caller),
            it.node_id.clone(),
            it.error.clone().unwrap_or_default(),
        ];
        (if it.error.is_some() { Style::Alarm } else { Style::Plain }, cells)
    });
    [
        Table {
            headings: &["node", "requests/s", "errors/s", "p50", "p99"],
            rows: [figures("all", &report.total)].into_iter().chain(nodes).collect(),
        },
        Table {
            headings: &["protocol, level", "requests/s", "errors/s", "p50", "p99"],
            rows: kinds.collect(),
        },
        Table { headings: &["caller", "requests/s", "big values/s", "main key"], rows: callers.collect() },
        Table { headings: &["hot key", "requests/s"], rows: hot.collect() },
        Table { headings: &["big key", "size", "requests/s", "caller"], rows: big.collect() },
        Table {
            headings: &["slow or failed", "UTC", "took", "level", "waited for", "caller", "node", "error"],
            rows: slow.collect(),
        },
    ]
}

fn figures(name: &str, it: &Figures) -> (Style, Vec<String>) {
    let style = if it.errors_per_second > 0.0 { Style::Alarm } else { Style::Plain };
    (
        style,
        vec![
            name.into(),
            rate(it.requests_per_second),
            rate(it.errors_per_second),
            duration(it.p50_us),
            duration(it.p99_us),
        ],
    )
}

fn caller(Caller { protocol, address, user, name }: &Caller) -> String {
    let user = if matches!(&**user, "" | "default") { String::new() } else { format!("{user}@") };
    format!("{name} {user}{address} {protocol}").trim_start().into()
}

fn rate(per_second: f64) -> String {
    format!("{per_second:.*}", usize::from(per_second > 0.0 && per_second < 10.0))
}

fn duration(micros: Option<u64>) -> String {
    match micros {
        None => "-".into(),
        Some(micros @ ..1_000) => format!("{micros} us"),
        Some(micros) => format!("{} ms", rate(micros as f64 / 1e3)),
    }
}

/// Escapes what cannot be seen, moves the cursor or turns a line around.
fn harmless(text: &str) -> String {
    text.chars()
        .map(|c| if c.is_ascii_graphic() { c.to_string() } else { c.escape_debug().to_string() })
        .collect()
}
