#!/usr/bin/env python3
"""What each node of an idle cluster takes, by the number of nodes.

    cargo build --profile dist --bin shoal && benches/idle.py [NODES]...

The bytes are all those of loopback, so keep the machine quiet. SECONDS_EACH is the length of a measurement.
"""

import os
import sys
import time
from contextlib import ExitStack
from statistics import median

from lib.harness.nodes import Machine, Server, loopback_bytes
from lib.harness.wait import wait_for

SECONDS = int(os.environ.get("SECONDS_EACH", "10"))
# Until the first rounds of anti-entropy are over.
SETTLE = 15


def counters(nodes: list[Server]) -> tuple[int, int]:
    """Nanoseconds of processor time, and bytes."""
    return sum(sum(node.thread_times().values()) for node in nodes), loopback_bytes()


def measure(count: int) -> None:
    with ExitStack() as stack:
        machine = Machine(stack)
        nodes = [machine.node(n, 0, machine.seeds(range(count)), f"--zone={'abc'[n % 3]}", memory_mib=16, threads=2) for n in range(count)]
        wait_for("all nodes are linked", lambda: all(node.ready().metric("peers_up") == count - 1 for node in nodes))
        time.sleep(SETTLE)
        before = counters(nodes)
        time.sleep(SECONDS)
        nanoseconds, sent = ((new - old) / SECONDS / count for new, old in zip(counters(nodes), before, strict=True))
        resident = median(node.resident_mib("VmRSS") for node in nodes)
    print(f"| {count} | {nanoseconds / 1e7:.2f} % | {resident:.0f} MiB | {sent / 1024:.1f} KiB/s |", flush=True)


if __name__ == "__main__":
    print("| Nodes | Of a core | Memory | Sent |\n|---|---|---|---|")
    for size in sys.argv[1:] or ["3", "10", "30"]:
        measure(int(size))
