#!/usr/bin/env python3
"""The latency of reads and writes at each level, on three nodes. The levels take turns at one rate.

    cargo build --profile dist --bin shoal && benches/levels.py

It prints medians and ranges in microseconds. TURNS, DURATION and RATE may be set.
"""

import os
from contextlib import ExitStack
from statistics import median

from lib.harness.nodes import Machine, addresses, shoal
from lib.harness.turns import TURNS

DURATION, RATE = os.environ.get("DURATION", "2"), os.environ.get("RATE", "2000")
LEVELS = ("ONE", "QUORUM", "ALL", "LINEARIZABLE")


def main() -> None:
    with ExitStack() as stack:
        nodes = addresses(Machine(stack).three(0, threads=2), "resp")
        load = ["bench", f"--node={nodes}", "--keys=10000", "--read-ratio=0.8", "--value-size=100", "--concurrency=48"]
        shoal(*load, "--preload", "--requests=1000")
        load += [f"--rate={RATE}", "--warmup=1s", f"--duration={DURATION}s"]
        turns = [{level: shoal(*load, f"--consistency={level}") for level in LEVELS} for _ in range(TURNS)]
    print("| Level | Read p50 | p99 | Write p50 | p99 |\n|---|---|---|---|---|")
    for level in LEVELS:
        columns = [[turn[level][kind][rank] for turn in turns] for kind in ("get_hits", "set") for rank in ("p50_us", "p99_us")]
        print(f"| `{level}` |" + "".join(f" {median(it):,.0f} ({min(it):,}–{max(it):,}) |" for it in columns))


if __name__ == "__main__":
    main()
