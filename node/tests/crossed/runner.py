"""Runs pairs of a state and an event, several at once. Each has a process and a network of its own. Start it with run.sh."""

import argparse
import os
import random
import re
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatch
from itertools import groupby
from pathlib import Path

from events import EVENTS
from lib.harness.nodes import TARGET
from states import STATES, Evicts

HERE = Path(__file__).resolve().parent
# Seconds. A pair takes about one minute.
LONGEST = 900
# By so much the share of answered requests may fall short of the last release's. A busy machine costs some points.
TOLERANCE = 0.15


def some_pairs(seed: int) -> list[str]:
    """One small pair with eviction and one without, because unoptimized nodes take ten times the processor time."""
    chance, small = random.Random(seed), [name for name, state in STATES.items() if state.nodes <= 3 and not state.crowd]
    evicting = [name for name in small if STATES[name].evicts is not Evicts.NOTHING]
    states = chance.choice(evicting), chance.choice([name for name in small if name not in evicting])
    return [f"{state}/{event}" for state, event in zip(states, chance.sample(list(EVENTS), 2), strict=True)]


def is_crowded(pair: str) -> bool:
    """Such a pair keeps a core busy. With less, a node cannot walk all its keys within the time that KEYS has."""
    return STATES[pair.split("/")[0]].crowd > 0


def previous_release() -> str:
    script = HERE.parent / "released/previous.sh"
    subprocess.run([script], check=True)
    [commit] = re.findall(r"COMMIT=(\w{7})", script.read_text())
    return os.environ.get("SHOAL_PREVIOUS") or str(TARGET / f"released/shoal-{commit}")


def run(pair: str, seed: int, folder: Path, shoal: str) -> tuple[bool, str]:
    """Whether the pair has passed, and what it has printed."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    # The namespace for processes ends the nodes, however the pair ends.
    command = ["unshare", "-nmp" if os.geteuid() == 0 else "-rnmp", "--kill-child", "--mount-proc"]
    command += [sys.executable, str(HERE / "pair.py"), *pair.split("/"), str(seed), str(folder)]
    variables = os.environ | {"SHOAL": shoal}
    with (folder / "findings.txt").open("w") as output:
        try:
            has_passed = subprocess.run(command, stdout=output, stderr=output, timeout=LONGEST, env=variables, check=False).returncode == 0
        except subprocess.TimeoutExpired:
            has_passed = False
    shutil.rmtree(folder / "data", ignore_errors=True)
    return has_passed, (folder / "findings.txt").read_text()


def answered_share(report: str) -> float | None:
    """None if the pair has stopped early."""
    counts = re.search(r"(\d+) of (\d+) requests answered", report)
    return int(counts[1]) / max(1, int(counts[2])) if counts else None


def is_clean(pair: str, options: argparse.Namespace) -> bool:
    folder, began = options.logs.resolve() / pair.replace("/", "+"), time.monotonic()
    has_passed, report = run(pair, options.seed, folder, os.environ["SHOAL"])
    share = answered_share(report)
    # No release can be much better than one that answers nearly all.
    if share is not None and (options.compare == "all" or (options.compare == "low" and share < 1 - TOLERANCE)):
        earlier = answered_share(run(pair, options.seed, folder / "previous", os.environ["SHOAL_PREVIOUS"])[1])
        beside = "the last release has stopped early" if earlier is None else f"{earlier:.0%} by the last release"
        report += f"  {share:.0%} were answered, and {beside}\n"
        if earlier is not None and share < earlier - TOLERANCE:
            has_passed = False
            report += f"  {pair} | steady clients | fewer answers than from the last release\n"
    report += "" if has_passed else f"  the logs are in {folder}\n"
    print(f"{'ok' if has_passed else 'FAILED'} {pair} after {time.monotonic() - began:.0f} s\n{report}", end="", flush=True)
    if has_passed:
        shutil.rmtree(folder, ignore_errors=True)
    return has_passed


def main() -> int:
    lists = f"States: {', '.join(STATES)}. Events: {', '.join(EVENTS)}."
    parser = argparse.ArgumentParser(prog="run.sh", epilog=lists)
    parser.add_argument("patterns", nargs="*", metavar="STATE/EVENT", help="may have wildcards")
    parser.add_argument("--quick", action="store_true", help="run two pairs")
    parser.add_argument("--seed", type=int, default=1, help="chooses those pairs, the keys, and the order and nodes of changes")
    parser.add_argument("--jobs", type=int, help="pairs at once; they mostly wait, but those with many keys get a core each")
    parser.add_argument("--logs", type=Path, default=TARGET / "crossed", help="where failed pairs leave their logs")
    parser.add_argument(
        "--compare",
        choices=["all", "low", "none"],
        help="the pairs that the last release runs too, to compare the shares of answered requests; by default low, and none with --quick",
    )
    options = parser.parse_args()
    options.compare = options.compare or ("none" if options.quick else "low")
    pairs = some_pairs(options.seed) if options.quick else [f"{state}/{event}" for event in EVENTS for state in STATES]
    for pattern in options.patterns:
        if not any(fnmatch(pair, pattern) for pair in pairs):
            parser.error(f"no pair matches {pattern}. {lists}")
    pairs = [pair for pair in pairs if any(fnmatch(pair, pattern) for pattern in options.patterns or ["*"])]
    if options.compare != "none" or any(STATES[pair.split("/")[0]].old_nodes for pair in pairs):
        os.environ["SHOAL_PREVIOUS"] = previous_release()
    began = time.monotonic()
    pairs.sort(key=is_crowded)
    cores, verdicts = len(os.sched_getaffinity(0)), list[bool]()
    jobs = options.jobs or 4 * cores
    for crowded, alike in groupby(pairs, is_crowded):
        with ThreadPoolExecutor(min(jobs, cores) if crowded else jobs) as pool:
            verdicts += pool.map(lambda pair: is_clean(pair, options), alike)
    print(
        f"{sum(verdicts)} of {len(pairs)} pairs are clean: {time.monotonic() - began:.0f} s, {sum(os.times()[:4]):.0f} s of processor time"
    )
    if failed := [pair for pair, verdict in zip(pairs, verdicts, strict=True) if not verdict]:
        print(f"To repeat the others: node/tests/crossed/run.sh --seed {options.seed}", *failed)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
