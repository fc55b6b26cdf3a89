//! Pure: one run as a page: who called when, what was broken meanwhile, how the nodes were, and what went wrong.
//!
//! `chart` draws, this file tells. The page is a single file that needs nothing else.

mod chart;

use crate::{
    evidence::Evidence,
    features::label,
    history::{Operation, SimTime},
    invariants::Violation,
    report::Report,
};
use std::fmt::{self, Write};

/// Violations that are told beside the first; they are most often of the same cause.
const SHOWN: usize = 5;

/// Something that a test has done or logged, or that a fault has done meanwhile.
#[derive(Debug, Clone)]
pub(crate) struct Note {
    pub(crate) at: SimTime,
    pub(crate) text: String,
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.at, self.text)
    }
}

/// The page of a run. `replay` is the command that repeats it.
#[must_use]
pub fn page(report: &Report, evidence: &Evidence, replay: &str) -> String {
    page_with_notes(report, evidence, &[], replay)
}

/// The same of a test.
pub(crate) fn page_with_notes(report: &Report, evidence: &Evidence, notes: &[Note], replay: &str) -> String {
    let mut page = String::new();
    // Writing to a string cannot fail.
    _ = write_page(&mut page, report, evidence, notes, replay);
    page
}

fn write_page(
    to: &mut String,
    report: &Report,
    evidence: &Evidence,
    notes: &[Note],
    replay: &str,
) -> fmt::Result {
    let options = &report.options;
    let seed = label(options.seed);
    write!(
        to,
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\"><title>Seed {seed}</title>\n<style>\n{}</style></head><body>\n",
        include_str!("page.css")
    )?;
    let verdict = match report.violations.len() {
        0 => "every promise was kept".to_owned(),
        1 => "1 broken promise".to_owned(),
        count => format!("{count} broken promises"),
    };
    writeln!(to, "<h1>Seed {seed}: {verdict}</h1>")?;
    writeln!(
        to,
        "<p class=\"dim\">{} nodes, {} owners per key, {} clients, {} operations, {} s of simulated time{}. Repeat it: <code>{}</code></p>",
        options.nodes,
        options.replicas,
        options.clients,
        report.operations,
        report.simulated_ms / 1_000,
        report.mutant.iter().map(|name| format!(", with the deliberate bug {name}")).collect::<String>(),
        escaped(replay),
    )?;
    let suspects = Suspects::of(report);
    if let Some(violation) = suspects.0 {
        write_violation(to, violation, true)?;
    }
    to.push_str(LEGEND);
    chart::write(to, evidence, notes, &suspects)?;
    if !notes.is_empty() {
        let lines = Vec::from_iter(notes.iter().map(ToString::to_string)).join("\n");
        writeln!(to, "<h2>The test's calls and log</h2>\n<pre>{}</pre>", escaped(&lines))?;
    }
    let others: Vec<&Violation> =
        report.violations.iter().filter(|violation| suspects.0 != Some(violation)).collect();
    if !others.is_empty() {
        writeln!(to, "<h2>What else was broken, perhaps by the same cause</h2>")?;
    }
    for violation in others.iter().take(SHOWN) {
        write_violation(to, violation, false)?;
    }
    if others.len() > SHOWN {
        writeln!(to, "<p class=\"dim\">and {} more</p>", others.len() - SHOWN)?;
    }
    writeln!(to, "<h2>What was drawn</h2>\n<pre>{}</pre>", escaped(&settings(report)))?;
    write!(to, "<script>\n{}</script></body></html>\n", include_str!("page.js"))
}

const LEGEND: &str = "<h2>Timeline</h2>\n<p class=\"legend\"><span><i style=\"background:var(--read)\"></i>read</span>\
<span><i style=\"background:var(--write)\"></i>write</span><span><i style=\"background:var(--delete)\"></i>delete</span>\
<span><i style=\"background:var(--touch)\"></i>change of expiry</span>\
<span><i style=\"background:var(--flush)\"></i>flush</span><span><i style=\"background:var(--failed)\"></i>pale: it failed\
</span><span><i style=\"background:var(--fault)\"></i>fault</span><span><i style=\"background:var(--down)\"></i>down</span>\
<span><i style=\"background:var(--rebuilding)\"></i>rebuilding</span><span><i style=\"background:var(--ready)\"></i>ready\
</span><span><i style=\"border:2px solid var(--wrong)\"></i>named by the first violation (thin: on its key)</span></p>\n\
<p class=\"dim\">Point at anything to be told what it is; click an operation to see those on its key alone.</p>\n";

fn write_violation(to: &mut String, violation: &Violation, open: bool) -> fmt::Result {
    let key = violation.key.iter().map(|key| format!(" on {}", escaped(key))).collect::<String>();
    writeln!(to, "<div class=\"violation\"><p><b>{}</b>{key}</p>", escaped(&violation.invariant))?;
    writeln!(to, "<pre>{}</pre>", escaped(&violation.what))?;
    if !violation.timeline.is_empty() {
        let open = if open { " open" } else { "" };
        writeln!(to, "<details{open}><summary>What happened until then</summary><pre>")?;
        for line in &violation.timeline {
            let (line, is_named) = (escaped(line), violation.what.contains(line.as_str()));
            if is_named { writeln!(to, "<mark>{line}</mark>")? } else { writeln!(to, "{line}")? }
        }
        writeln!(to, "</pre></details>")?;
    }
    writeln!(to, "</div>")
}

fn settings(report: &Report) -> String {
    serde_json::to_string_pretty(&report.options).unwrap_or_default()
}

/// What the first violation points at.
struct Suspects<'a>(Option<&'a Violation>);

impl<'a> Suspects<'a> {
    fn of(report: &'a Report) -> Self {
        // One that concerns a key tells more.
        let on_a_key = report.violations.iter().find(|violation| violation.key.is_some());
        Self(on_a_key.or(report.violations.first()))
    }

    /// Microseconds of simulated time.
    fn moment(&self) -> Option<u64> {
        self.0?.at
    }

    fn names(&self, operation: &Operation) -> bool {
        self.0.is_some_and(|violation| violation.what.contains(&operation.to_string()))
    }

    fn concerns(&self, operation: &Operation) -> bool {
        self.0.is_some_and(|violation| violation.key.as_deref() == Some(operation.key.to_string().as_str()))
    }
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        evidence::{Change, Health, Incident},
        fault::FaultKind,
        history::SimTime,
        invariants::{check_all, testing::*},
        options::{Options, Profile},
    };

    fn drawn(operations: Vec<Operation>) -> (String, Report) {
        let mut evidence = evidence(operations);
        let (from, to) = (SimTime(1_000_000), SimTime(2_000_000));
        evidence.incidents.push(Incident { kind: FaultKind::Pause, nodes: vec![1], from, to });
        evidence.changes.push(Change { at: SimTime(0), node: 0, to: Health::Ready });
        let violations = check_all(&evidence);
        let report = Report::new(Options::draw(7, Profile::Ci), &evidence, violations);
        (page(&report, &evidence, "replay <7>"), report)
    }

    #[test]
    fn a_page_names_what_is_wrong_and_marks_the_operations_of_it() {
        let (page, report) = drawn(vec![write(1, 100..200, 5), hit(1, 300..400, 4), hit(2, 300..400, 4)]);
        assert!(!report.violations.is_empty());
        for part in ["Seed 7", "freshness", "<mark>", "class=\"moment\"", "pause", "replay &lt;7&gt;"] {
            assert!(page.contains(part), "{part}");
        }
        assert_eq!(page.matches(" named\"").count(), 2, "the write and the read that missed it");
    }

    #[test]
    fn a_page_needs_no_other_file_and_shows_good_runs_too() {
        let (page, _) = drawn(vec![]);
        assert!(!page.contains("src=") && !page.contains("href=") && !page.contains("http"));
        assert!(page.ends_with("</html>\n"));
    }
}
