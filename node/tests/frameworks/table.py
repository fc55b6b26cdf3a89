"""table.py EXCEPTIONS LOGS SUITE...: counts results in the logs of unittest, pytest, Minitest, PHPUnit and Node.js."""

import re
import sys
from pathlib import Path

PASSED = r"(?:^|\.\.\. )ok$|^PASSED | s = \.$|^ok \d+ |^ ✔ "
FAILED = r"^(?:FAIL|ERROR): (.+)|^(?:FAILED|ERROR) (tests/\S+)|\d\) (?:Failure|Error):\n(\S+#\S+)|^not ok \d+ - (.+)|^ ✘ (.+)"
FINISHED = r"^Ran \d+ tests|^=.* passed.* in [\d.]+s|^\d+ runs, |^# duration_ms|^Time: "


def judge(suite, log, excepted):
    """Prints the suite's row, and returns what is wrong."""
    passed = len(re.findall(PASSED, log, re.M))
    failed = {"".join(groups) for groups in re.findall(FAILED, log, re.M)}
    print(f"{suite:18} {passed:4} of {passed + len(failed):4} pass")
    faults = [f"fails: {name}" for name in sorted(failed) if not any(re.search(one, name) for one in excepted)]
    faults += [f"no longer fails: {one}" for one in excepted if not any(re.search(one, name) for name in failed)]
    if not passed or not re.search(FINISHED, log, re.M):
        faults.append("did not finish")
    return faults


def main(exceptions, logs, *suites):
    rows = [line.split()[:2] for line in Path(exceptions).read_text().splitlines() if line and line[0] != "#"]
    reports = []
    for suite in suites:
        path = Path(logs, f"{suite}.log")
        log = path.read_text(errors="replace")
        if faults := judge(suite, log, [pattern for name, pattern in rows if name == suite]):
            reports += [f"\n{path} ends:", log[-2000:], *(f"error: {suite} {fault}" for fault in faults)]
    sys.exit("\n".join(reports) or 0)


main(*sys.argv[1:])
