#!/usr/bin/env python3
"""One large node that is really full: its p99 while it evicts and expires, and its stop and start with a snapshot.

    cargo build --profile dist --bin shoal && benches/large_node.py MEMORY_GIB [FLASH_GIB]

The folder for temporary files needs room for both. Values have 1,000 bytes, or 16,000 with flash. RATE may be set.
"""

import itertools
import os
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack

from lib.harness.nodes import Machine, Server, shoal

RATE = os.environ.get("RATE", "5000")
# Seconds: of a measurement, and for the start on a slow disk.
SECONDS, PATIENCE = 20, 1800
# One key in so many is stored for the measurements, and one in so many expires during the second.
USED_PART, EXPIRING_PART = 10, 50


def fill(node: Server, size: int, is_full: Callable[[], bool]) -> None:
    """Stores random bytes. A snapshot would compress the values of `shoal bench` to almost nothing."""
    values, numbers, client = [os.urandom(size) for _ in range((64 << 20) // size)], itertools.count(), node.connect()
    command = b"*4\r\n$5\r\nSETEX\r\n$16\r\nfill:%011d\r\n$5\r\n86400\r\n$%d\r\n%b\r\n"
    while not is_full():
        for first in range(0, len(values), 100):
            client.socket.sendall(b"".join([command % (next(numbers), size, value) for value in values[first : first + 100]]))
        replies = b"+OK\r\n" * len(values)
        if client.stream.read(len(replies)) != replies:
            sys.exit("error: the node has refused a write")


def measure(node: Server, name: str, metric: str, bench: list[str]) -> None:
    before = node.metric(metric)
    report = shoal(*bench, f"--rate={RATE}", f"--duration={SECONDS}s", "--concurrency=16", "--fill")
    failed, count = sum(error["count"] for error in report["errors"].values()), node.metric(metric) - before
    print(f"While it {name} {count:.0f} values: p99 of hits {report['get_hits']['p99_us'] / 1000:.2f} ms, {failed} failed", flush=True)


def restart(node: Server) -> None:
    keys, began = node.metric("store_entries"), time.monotonic()
    node.stop()
    stopped = time.monotonic()
    node.start()
    node.ready(PATIENCE)
    print(f"Stop {stopped - began:.0f} s, start {time.monotonic() - stopped:.0f} s, {node.metric('store_entries'):.0f} of {keys:.0f} keys are back")


def main(memory_gib: int, flash_gib: int = 0) -> None:
    size = 16_000 if flash_gib else 1_000
    keys = ((memory_gib + flash_gib) << 30) // size
    with ExitStack() as stack:
        machine = Machine(stack)
        flags = ["--bootstrap", "--replicas=1", f"--snapshot-dir={machine.home(0)}", *(["--flash-write-rate=1GiB"] if flash_gib else [])]
        node = machine.node(0, flash_gib << 10, *flags, memory_mib=memory_gib << 10, threads=2).ready(PATIENCE)
        bench = ["bench", f"--node={node.address('resp')}", f"--value-size={size}"]
        preload = [*bench, "--preload", "--requests=1", "--concurrency=4", "--pipeline=64"]
        evictions = "flash_evictions_total" if flash_gib else "store_evictions_total"
        fill(node, size, lambda: node.metric(evictions) > keys / EXPIRING_PART)
        print(f"It holds {node.metric('store_entries'):.0f} keys, and takes {node.resident_mib()} MiB", flush=True)
        cache = [*bench, f"--keys={keys}", "--ttl=1d"]
        shoal(*preload, f"--keys={keys // USED_PART}", "--ttl=1d")
        measure(node, "evicts", evictions, cache)
        shoal(*preload, f"--keys={keys // EXPIRING_PART}", f"--ttl={SECONDS // 2}s")
        measure(node, "expires", "store_expirations_total", cache)
        restart(node)


if __name__ == "__main__":
    if len(sys.argv) not in {2, 3}:
        sys.exit(__doc__)
    main(*map(int, sys.argv[1:]))
