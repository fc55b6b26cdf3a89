#!/usr/bin/env python3
"""Shrinks a failure of each workload, and looks at timelines in a browser.

    sim/tests/timelines.py [application] [WORKLOAD...]

It needs Chromium, or the browser that CHROMIUM names.
"""

import html
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

TOP = Path(__file__).resolve().parents[2]
# For each workload a deliberate bug, and the seed from which to look for a failure.
BUGS = {
    "plain": ("read_from_one", 1),
    "hot": ("ignore_session", 5),
    "atomic": ("decide_alone", 2),
    "transfers": ("decide_alone", 3),
    "queues": ("deliver_repeated_batch", 4),
    "regions": ("copy_with_new_tag", 1),
    "full": ("missing_key_leaves_no_tombstone", 1),
    "fleet": ("minority_outlives_its_lease", 9),
    "churn": ("cut_off_unasked", 27),
    "mixed": ("read_from_one", 1),
}
# Any change to the node shifts the course of a seed, and a failure that hangs on rare timing shrinks badly. So one of so many has to.
FAILURES = 5
SEEDS, RUNS = 200, 30
# Tells where the browser has put things: as the page opens, and with the whole run in sight.
PROBE = """<script>{
  const boxes = selector => [...document.querySelectorAll(selector)].map(it => ({
    ...it.getBoundingClientRect().toJSON(), text: it.title || it.textContent, fill: getComputedStyle(it).background }));
  const look = () => ({ ticks: boxes('#axis i'), bars: boxes('.row i'), named: boxes('.row .named'), names: boxes('.row b')[0],
    chart: boxes('#chart')[0], log: boxes('#log')[0], lines: boxes('#log .named'), violation: boxes('.violation')[0].text });
  const opened = look();
  document.getElementById('all').click();
  document.body.textContent = JSON.stringify([opened, look()]);
}</script></body>"""


def run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=TOP, capture_output=True, text=True, check=False)


def find(pattern: str, text: str) -> tuple[str, ...]:
    found = re.search(pattern, text)
    assert found, f"no {pattern} in {text}"
    return found.groups()


def browse(page: Path) -> Any:
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder, "page.html")
        copy.write_text(page.read_text().replace("</body>", PROBE))
        flags = ["--headless", "--no-sandbox", "--disable-gpu", "--disable-background-networking", "--window-size=1400,1000"]
        shown = run(os.environ.get("CHROMIUM", "chromium"), *flags, f"--user-data-dir={folder}", "--dump-dom", copy.as_uri())
    return json.loads(html.unescape(find(r"<body>(\[.*\])", shown.stdout or shown.stderr)[0]))


def assert_spans(view: Any, bar: Any, begin: float, end: float) -> None:
    """Reads a bar against the axis, as a person would. It is at least two pixels wide."""
    (first, left), *_, (last, right) = [(float(tick["text"].removesuffix(" s")), tick["left"]) for tick in view["ticks"]]
    for time, edge in (begin, bar["left"]), (end, bar["right"]):
        expected = left + (time - first) * (right - left) / (last - first)
        assert abs(edge - expected) <= 2.5, f"{time} s lies at pixel {expected}, but not that edge of {bar}"


def check_page(opened: Any, whole: Any) -> None:
    assert len(opened["named"]) >= 2, f"it marks only {opened['named']}"
    for bar in opened["named"]:
        assert opened["names"]["right"] <= bar["left"] < bar["right"] <= opened["chart"]["right"], f"{bar} is out of sight"
    assert opened["log"]["top"] <= opened["lines"][-1]["top"] < opened["log"]["bottom"], "the log opens elsewhere"
    for view, bars in (opened, opened["named"]), (whole, whole["bars"]):
        for bar in bars:
            times = find(r"^\[(.*?)\]", bar["text"])[0].split()
            assert_spans(view, bar, float(times[0]), float(times[-1]))


def check_application() -> str:
    """Compares the page of `at_known_times` in application/failures.rs with the times that the test has chosen."""
    tested = run("cargo", "test", "--workspace", "--test=simulation", "--", "--ignored", "other_peoples_code")
    assert tested.returncode == 0, tested.stdout + tested.stderr
    opened, whole = browse(TOP / os.environ.get("CARGO_TARGET_DIR", "target") / "sim/sim/timelines/failures-at_known_times-917.html")
    check_page(opened, whole)

    def bar(words: str) -> Any:
        [found] = [it for it in whole["bars"] if words in it["text"]]
        return found

    zero = float(find(r"\[(.*)\]", bar("zero")["text"])[0])
    times = {"split off": (1, 3), "pause": (4, 6), "increment late": (4, 5), "delete dropped": (5, 5.5), "cut off": (20, 21)}
    for words, (begin, end) in times.items():
        assert_spans(whole, bar(words), zero + begin, zero + end)
    assert [it["text"] for it in opened["named"]] == [bar("increment count")["text"], bar("get count")["text"]]
    assert len({bar(words)["fill"] for words in ("get count", "increment count", "increment late", "increment cart")}) == 4
    return "bars begin and end at the times of the test"


def shrink(workload: str) -> str:
    """Returns what `cargo sim shrink` prints for a seed that shrinks to a tenth of its steps, or to ten."""
    (bug, first), too_large = BUGS[workload], []
    for seed in range(first, first + SEEDS):
        shrunk = run("cargo", "sim", "shrink", str(seed), f"--workload={workload}", "--profile=ci", f"--mutant={bug}", f"--runs={RUNS}")
        if "reports no broken promise" in shrunk.stderr:
            continue
        left, steps = map(int, find(r"shrunk: +(\d+) of (\d+) steps", shrunk.stdout + shrunk.stderr))
        if left <= max(10, steps / 10):
            return shrunk.stdout
        too_large.append(f"{workload}: seed {seed} keeps {left} of {steps} steps")
        print(too_large[-1], flush=True)
        assert len(too_large) < FAILURES, too_large
    raise AssertionError(f"no seed of {workload} fails with {bug} and shrinks")


def check_workload(workload: str) -> str:
    printed = shrink(workload)
    summary, command, page = find(r"shrunk: +(.*)\nreplay: +(.*)\ntimeline: +(.*)", printed)
    with tempfile.NamedTemporaryFile() as again:
        assert run(*shlex.split(command), f"--timeline={again.name}").returncode == 1, f"{command} passes"
        assert again.read() == Path(page).read_bytes(), f"{command} makes another run"
    mended = run(*shlex.split(re.sub(r"--mutant \S+", "", command)))
    assert mended.returncode == 0, f"the shrunk run fails without the bug:\n{mended.stderr}"
    opened, whole = browse(Path(page))
    check_page(opened, whole)
    assert opened["violation"] in printed
    assert any(bar["text"].partition("]")[0] in opened["violation"] for bar in opened["named"]), "the violation is about other calls"
    return f"seed {command.split()[3]}, {opened['violation'].partition(':')[0]}: {summary}"


if __name__ == "__main__":
    for name in sys.argv[1:] or ["application", *BUGS]:
        print(f"{name}: {check_application() if name == 'application' else check_workload(name)}", flush=True)
