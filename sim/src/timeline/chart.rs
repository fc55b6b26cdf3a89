//! Pure: the picture. Time runs to the right, with a row for the faults, for each node and for each client.
//!
//! A bar carries its times in seconds. `page.css` turns them into pixels, at the scale that `page.js` chooses.

use super::{Entry, Kind, Suspects, escaped};
use crate::{
    evidence::{Change, Health},
    history::SimTime,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{self, Write},
};

/// Beyond so many at once, calls are drawn over each other.
const MOST_LEVELS: usize = 3;

struct Bar {
    from: SimTime,
    to: SimTime,
    attributes: String,
    title: String,
    label: String,
}

/// `entries` are in the order of their beginnings. `moment` is that of the violation.
pub(super) fn write(
    to: &mut String,
    entries: &[Entry],
    changes: &[Change],
    suspects: &Suspects<'_>,
    moment: Option<SimTime>,
    end: SimTime,
) -> fmt::Result {
    let (mut faults, mut rows) = (Vec::new(), BTreeMap::<&str, Vec<Bar>>::new());
    for entry in entries {
        let label = entry.text.split_once("] ").unwrap_or_default().1.trim_start_matches("fault: ");
        let (attributes, label) = (suspects.attributes(entry), format!("{label:.80}"));
        let bars = if entry.kind == Kind::Fault { &mut faults } else { rows.entry(&entry.row).or_default() };
        bars.push(Bar { from: entry.from, to: entry.to, attributes, title: entry.line(), label });
    }
    writeln!(to, "<div id=\"chart\"><div id=\"rows\" style=\"--end:{end}\"><div id=\"axis\"></div>")?;
    write_row(to, "faults", &faults, usize::MAX)?;
    for node in BTreeSet::from_iter(changes.iter().filter(|it| it.to != Health::Down).map(|it| it.node)) {
        write_row(to, &format!("node {node}"), &health(changes, node, end), 1)?;
    }
    for (name, bars) in rows {
        write_row(to, name, &bars, MOST_LEVELS)?;
    }
    if let Some(moment) = moment {
        writeln!(to, "<i class=\"moment\" style=\"--from:{moment};--to:{moment}\"></i>")?;
    }
    writeln!(to, "</div></div>")
}

fn health(changes: &[Change], node: usize, end: SimTime) -> Vec<Bar> {
    let changes = changes.iter().filter(|change| change.node == node);
    let ends = changes.clone().skip(1).map(|next| next.at).chain([end]);
    let bar = |(change, to): (&Change, SimTime)| {
        let (class, label) = match change.to {
            Health::Down => ("down", "down"),
            Health::Rebuilding => ("unready", "not ready"),
            Health::Ready => ("ready", "ready"),
        };
        let (attributes, title) =
            (format!("class=\"{class}\""), format!("[{} {to}] node {node} is {label}", change.at));
        Bar { from: change.at, to, attributes, title, label: label.to_owned() }
    };
    changes.zip(ends).map(bar).collect()
}

/// Puts bars that overlap below each other.
fn write_row(page: &mut String, name: &str, bars: &[Bar], most_levels: usize) -> fmt::Result {
    let (mut ends, mut drawn) = (vec![SimTime(0)], String::new());
    for Bar { from, to, attributes, title, label } in bars {
        let level = ends.iter().position(|end| end <= from).unwrap_or(ends.len()).min(most_levels - 1);
        ends.resize(ends.len().max(level + 1), SimTime(0));
        ends[level] = *to;
        let (title, label) = (escaped(title), escaped(label));
        writeln!(
            drawn,
            "<i {attributes} style=\"--from:{from};--to:{to};--level:{level}\" title=\"{title}\"><span>{label}</span></i>"
        )?;
    }
    writeln!(
        page,
        "<div class=\"row\" style=\"--levels:{}\"><b>{}</b>\n{drawn}</div>",
        ends.len(),
        escaped(name)
    )
}
