//! The picture: time runs to the right, one lane per fault under way, per node and per client.

use super::{Note, Suspects, escaped};
use crate::{
    evidence::{Evidence, Health, Incident},
    history::{Action, FIRST_PRESSING, Operation, SimTime},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{self, Write},
};

/// Pixels per second.
const SCALE: f64 = 60.0;
/// Where lanes begin, right of their names.
const LEFT: f64 = 90.0;
const LANE: f64 = 16.0;
const GAP: f64 = 12.0;
/// Whatever is shorter could not be pointed at.
const NARROWEST: f64 = 2.5;
/// Beyond so many at once, things are drawn over each other.
const LANES_MOST: usize = 6;
/// Seconds between two marks on the axis.
const MARKS: u64 = 5;

pub(super) fn write(
    to: &mut String,
    evidence: &Evidence,
    notes: &[Note],
    suspects: &Suspects<'_>,
) -> fmt::Result {
    let operations = &evidence.history.operations;
    let end = operations
        .iter()
        .map(|operation| operation.end)
        .chain(notes.last().map(|it| it.at))
        .chain(suspects.moment().map(SimTime))
        .max()
        .unwrap_or_default();
    let end = end.max(evidence.converged.at).min(SimTime(600_000_000));
    let mut chart = Chart { lanes: String::new(), names: String::new(), y: 24.0, end };
    chart.faults(&evidence.incidents)?;
    chart.nodes(evidence)?;
    chart.notes(notes)?;
    chart.clients(operations, suspects)?;
    let (width, height) = (x(end) + 40.0, chart.y + 6.0);
    writeln!(to, "<div class=\"chart\"><svg width=\"{width:.0}\" height=\"{height:.0}\">")?;
    for second in (0..=end.0 / 1_000_000).step_by(MARKS as usize) {
        let x = x(SimTime(second * 1_000_000));
        writeln!(to, "<line class=\"grid\" x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"18\" y2=\"{height:.0}\"/>")?;
        writeln!(to, "<text class=\"dim\" x=\"{x:.1}\" y=\"13\">{second} s</text>")?;
    }
    to.push_str(&chart.lanes);
    if let Some(moment) = suspects.moment() {
        let x = x(SimTime(moment));
        writeln!(to, "<line class=\"moment\" x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"0\" y2=\"{height:.0}\"/>")?;
    }
    writeln!(to, "<g id=\"names\">{}</g>", chart.names)?;
    writeln!(to, "</svg><div id=\"told\" class=\"dim\"></div></div>")
}

struct Chart {
    lanes: String,
    /// What lanes are called; stays in sight while time is scrolled.
    names: String,
    /// Where the next lane goes.
    y: f64,
    end: SimTime,
}

impl Chart {
    fn faults(&mut self, incidents: &[Incident]) -> fmt::Result {
        let mut incidents: Vec<&Incident> = incidents.iter().collect();
        incidents.sort_by_key(|incident| incident.from);
        self.name("faults", self.y)?;
        let mut lanes = Lanes::default();
        for incident in incidents {
            let y = self.y + lanes.place(incident.from, incident.to) * (LANE + 2.0);
            let nodes: Vec<String> = incident.nodes.iter().map(ToString::to_string).collect();
            let what = format!("{} of {}", incident.kind, nodes.join(" "));
            let title = format!("{what}, from {} to {}", incident.from, incident.to);
            self.bar("fault", incident.from, incident.to, y, None, &title)?;
            let (x, y) = (x(incident.from) + 3.0, y + 12.0);
            writeln!(self.lanes, "<text x=\"{x:.1}\" y=\"{y:.1}\">{}</text>", escaped(&what))?;
        }
        self.y += lanes.count() * (LANE + 2.0) + GAP;
        Ok(())
    }

    fn nodes(&mut self, evidence: &Evidence) -> fmt::Result {
        let nodes: BTreeSet<usize> = evidence.changes.iter().map(|change| change.node).collect();
        for node in nodes {
            let changes: Vec<_> = evidence.changes.iter().filter(|change| change.node == node).collect();
            for (place, change) in changes.iter().enumerate() {
                let until = changes.get(place + 1).map_or(self.end, |next| next.at);
                let class = match change.to {
                    Health::Down => "down",
                    Health::Rebuilding => "rebuilding",
                    Health::Ready => "ready",
                };
                let title = format!("node {node} {class} from {} to {until}", change.at);
                self.bar(class, change.at, until, self.y, None, &title)?;
            }
            self.name(&format!("node {node}"), self.y)?;
            self.y += LANE + 2.0;
        }
        self.y += GAP;
        Ok(())
    }

    fn notes(&mut self, notes: &[Note]) -> fmt::Result {
        for note in notes {
            self.bar("op read", note.at, note.at, self.y, None, &note.to_string())?;
        }
        if !notes.is_empty() {
            self.name("test", self.y)?;
            self.y += LANE + 2.0;
        }
        Ok(())
    }

    fn clients(&mut self, operations: &[Operation], suspects: &Suspects<'_>) -> fmt::Result {
        let mut by_caller: BTreeMap<u16, Vec<&Operation>> = BTreeMap::new();
        for operation in operations {
            by_caller.entry(operation.client.min(FIRST_PRESSING)).or_default().push(operation);
        }
        let has_suspects = operations.iter().any(|operation| suspects.concerns(operation));
        for (caller, mut operations) in by_caller {
            let name =
                if caller < FIRST_PRESSING { format!("client {caller}") } else { "by faults".to_owned() };
            self.name(&name, self.y)?;
            operations.sort_by_key(|operation| operation.start);
            let mut lanes = Lanes::default();
            for operation in operations {
                let y = self.y + lanes.place(operation.start, operation.end) * (LANE + 2.0);
                let class = class(operation, suspects, has_suspects);
                let key = operation.key.to_string();
                let title = operation.to_string();
                self.bar(&class, operation.start, operation.end, y, Some(&key), &title)?;
            }
            self.y += lanes.count() * (LANE + 2.0);
        }
        Ok(())
    }

    fn bar(
        &mut self,
        class: &str,
        from: SimTime,
        to: SimTime,
        y: f64,
        key: Option<&str>,
        title: &str,
    ) -> fmt::Result {
        let (left, width) = (x(from), (x(to.min(self.end)) - x(from)).max(NARROWEST));
        let key = key.map(|key| format!(" data-key=\"{}\"", escaped(key))).unwrap_or_default();
        writeln!(
            self.lanes,
            "<rect class=\"{class}\"{key} x=\"{left:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{LANE}\" rx=\"2\"><title>{}</title></rect>",
            escaped(title)
        )
    }

    fn name(&mut self, name: &str, y: f64) -> fmt::Result {
        writeln!(self.names, "<rect class=\"behind\" x=\"2\" y=\"{y:.1}\" width=\"64\" height=\"{LANE}\"/>")?;
        writeln!(self.names, "<text x=\"6\" y=\"{:.1}\">{name}</text>", y + 12.0)
    }
}

/// Places things that overlap below each other.
#[derive(Default)]
struct Lanes(Vec<SimTime>);

impl Lanes {
    /// In which lane something from `from` to `to` finds room; things come in the order of their beginnings.
    fn place(&mut self, from: SimTime, to: SimTime) -> f64 {
        let free = self.0.iter().position(|until| *until <= from).unwrap_or(self.0.len());
        let lane = free.min(LANES_MOST - 1);
        self.0.resize(self.0.len().max(lane + 1), SimTime(0));
        self.0[lane] = to;
        lane as f64
    }

    fn count(&self) -> f64 {
        self.0.len().max(1) as f64
    }
}

fn class(operation: &Operation, suspects: &Suspects<'_>, has_suspects: bool) -> String {
    let action = match operation.action {
        Action::Read => "op read",
        Action::Write { .. } => "op write",
        Action::Delete => "op delete",
        Action::Touch { .. } => "op touch",
        Action::Flush => "op flush",
    };
    let failed = if operation.reached().is_none() { " failed" } else { "" };
    let part = match (suspects.names(operation), suspects.concerns(operation)) {
        (true, _) => " named",
        (false, true) => " key",
        (false, false) if has_suspects => " aside",
        (false, false) => "",
    };
    format!("{action}{failed}{part}")
}

fn x(at: SimTime) -> f64 {
    LEFT + at.0 as f64 / 1_000_000.0 * SCALE
}
