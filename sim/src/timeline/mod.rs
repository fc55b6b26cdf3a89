//! Pure: one run as a page: who called when, what was broken meanwhile, how the nodes were, and what went wrong.
//!
//! `entry` is what it shows, `suspects` chooses the calls at which it opens, and `chart` draws. The page needs no other file.

mod chart;
mod entry;
mod suspects;

pub(crate) use entry::{Entry, Fate, Kind, shown};

use crate::{
    evidence::{Change, Evidence},
    features::label,
    history::SimTime,
    invariants::Violation,
    report::Report,
};
use std::fmt::{self, Write};
use suspects::Suspects;

/// Violations that are told beside the first; they are most often of the same cause.
const SHOWN: usize = 5;

/// The page of a run of which only the evidence is known. `replay` is the command that repeats it.
#[must_use]
pub fn page(report: &Report, evidence: &Evidence, replay: &str) -> String {
    let calls = evidence.history.operations.iter().map(|call| Entry::of(call, call.to_string()));
    let faults = evidence.incidents.iter().map(|it| {
        Entry::fault(it.from, it.to, &format!("{} of nodes {:?}, with its aftermath", it.kind, it.nodes))
    });
    page_of(report, calls.chain(faults).collect(), &evidence.changes, replay)
}

/// The page of a run with these entries, in which the health of nodes has had these changes.
pub(crate) fn page_of(report: &Report, mut entries: Vec<Entry>, changes: &[Change], replay: &str) -> String {
    entries.sort_by_key(|entry| entry.from);
    let mut page = String::new();
    // Writing to a string cannot fail.
    _ = write_page(&mut page, report, &entries, changes, replay);
    page
}

fn write_page(
    to: &mut String,
    report: &Report,
    entries: &[Entry],
    changes: &[Change],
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
    let calls = entries.iter().filter(|entry| entry.is_call()).count();
    writeln!(
        to,
        "<p class=\"dim\">Calls: {calls}{}. Faults: {}. Simulated time: {:.1} s.{} Repeat it: <code>{}</code></p>",
        if report.operations > calls as u64 {
            format!(", the last of {}", report.operations)
        } else {
            String::new()
        },
        entries.iter().filter(|entry| entry.kind == Kind::Fault).count(),
        report.simulated_ms as f64 / 1_000.0,
        report.mutant.iter().map(|name| format!(" Deliberate bug: {}.", escaped(name))).collect::<String>(),
        escaped(replay)
    )?;
    let foremost = Violation::foremost(&report.violations);
    let suspects = foremost.map(|violation| Suspects::of(violation, entries)).unwrap_or_default();
    foremost.map_or(Ok(()), |violation| write_violation(to, violation))?;
    if !suspects.calls.is_empty() {
        let lines = Vec::from_iter(suspects.calls.iter().map(|call| escaped(&call.line()))).join("\n");
        writeln!(to, "<h2>{}</h2>\n<pre><mark>{lines}</mark></pre>", suspects.heading)?;
    }
    to.push_str(CONTROLS);
    let end = entries.iter().map(|entry| entry.to).fold(SimTime(report.simulated_ms * 1_000), SimTime::max);
    chart::write(to, entries, changes, &suspects, foremost.and_then(|it| it.at).map(SimTime), end)?;
    write_log(to, entries, &suspects)?;
    let others = Vec::from_iter(report.violations.iter().filter(|violation| foremost != Some(violation)));
    if !others.is_empty() {
        writeln!(to, "<h2>What else was broken, perhaps by the same cause</h2>")?;
    }
    for violation in others.iter().take(SHOWN) {
        write_violation(to, violation)?;
    }
    if others.len() > SHOWN {
        writeln!(to, "<p class=\"dim\">and {} more</p>", others.len() - SHOWN)?;
    }
    writeln!(to, "<h2>What was drawn</h2>\n<pre>{}</pre>", escaped(&settings(report)))?;
    write!(to, "<script>\n{}</script></body></html>\n", include_str!("page.js"))
}

const CONTROLS: &str = r#"<h2>Timeline</h2>
<p class="legend"><span class="read">read</span><span class="write">write</span><span class="doubt">may have taken effect</span>
<span class="failed">failed without effect</span><span class="fault">fault</span>
<button id="in">Zoom in</button> <button id="out">Zoom out</button> <button id="all">Whole run</button> <button id="failure">Failure</button>
<select id="keys" aria-label="Key"><option value="">All keys</option></select></p>
"#;

fn write_violation(to: &mut String, violation: &Violation) -> fmt::Result {
    let (name, what) = (escaped(&violation.invariant), escaped(&violation.what));
    writeln!(to, "<div class=\"violation\"><pre><b>{name}:</b> {what}</pre></div>")
}

fn write_log(page: &mut String, entries: &[Entry], suspects: &Suspects<'_>) -> fmt::Result {
    page.push_str("<div id=\"log\">");
    for entry @ Entry { from, to, row, .. } in entries {
        let (attributes, line) =
            (suspects.attributes(entry), escaped(&format!("{row:<10} {}", entry.line())));
        write!(page, "<div {attributes} style=\"--from:{from};--to:{to}\">{line}</div>")?;
    }
    writeln!(page, "</div>")
}

fn settings(report: &Report) -> String {
    serde_json::to_string_pretty(&report.options).unwrap_or_default()
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        evidence::{Health, Incident},
        fault::FaultKind,
        history::Operation,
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
        assert_eq!(
            page.matches(" named\"").count(),
            4,
            "the write and the read that missed it, in the chart and in the log"
        );
    }

    #[test]
    fn a_page_needs_no_other_file_and_shows_good_runs_too() {
        let (page, _) = drawn(vec![]);
        assert!(!page.contains("src=") && !page.contains("href=") && !page.contains("http"));
        assert!(page.ends_with("</html>\n"));
    }
}
