#!/usr/bin/env python3
"""How long changes take between three regions of three nodes, 40 ms apart, also after a cut.

    cargo build --profile dist --bin shoal && benches/regions.py

It exits with 1 if a figure exceeds its limit, or if a region lacks a change. KEYS is the number of writes during the cut.
"""

import os
import random
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack

from lib.harness.nodes import Machine, Server, whole
from lib.harness.relays import Relays
from lib.harness.resp import PATIENCE, Command, Reply
from lib.harness.wait import wait_for

KEYS, VALUE_BYTES, ROUND_TRIP = int(os.environ.get("KEYS", "100000")), 512, 0.08
NODES = {"eu": range(3), "us": range(3, 6), "ap": range(6, 9)}

Region = list[Server]
# Its name, its value and its limit.
Figure = tuple[str, float, float]


def start(machine: Machine, lines_of_us: Relays) -> list[Region]:
    os.environ["SHOAL_REGION_SECRET"] = "a secret of these regions"
    other_lines, regions = Relays(ROUND_TRIP), []
    for name, numbers in NODES.items():
        lines = {other: lines_of_us if "us" in (name, other) else other_lines for other in NODES if other != name}
        others = ",".join(f"{other}=127.0.0.1:{line.open(machine.ports[n] + 2)}" for other, line in lines.items() for n in NODES[other])
        regions.append([machine.serve(n, machine.seeds(numbers), f"--region={name}", f"--regions={others}") for n in numbers])
    nodes = [node for region in regions for node in whole(region)]
    wait_for("the regions are linked", lambda: all(node.metric("region_up") == 2 for node in nodes))
    return regions


def run(region: Region, commands: Sequence[Command]) -> list[Reply]:
    client = region[0].connect()
    client.ask("CL", "QUORUM")
    return [reply for first in range(0, len(commands), 100) for reply in client.pipeline(*commands[first : first + 100])]


def seconds(action: Callable[[], object]) -> float:
    began = time.monotonic()
    action()
    return time.monotonic() - began


def at_rest(regions: list[Region]) -> Iterator[Figure]:
    writer, *readers = (region[0].connect() for region in regions)

    def copy() -> None:
        key, deadline = random.randbytes(8).hex(), time.monotonic() + PATIENCE
        writer.ask("SET", key, 1)
        while not all(reader.ask("GET", key) for reader in readers) and time.monotonic() < deadline:
            time.sleep(0.001)

    yield "ms for the slowest of 100 copies", 1000 * max(seconds(copy) for _ in range(100)), 150
    lag, count = (sum(node.metric(f"region_lag_seconds_{part}") for node in regions[0]) for part in ("sum", "count"))
    yield "ms of mean lag, by the metric", 1000 * lag / count, 150
    yield "ms for a write at EACH_QUORUM", 1000 * seconds(lambda: writer.ask("CL", "EACH_QUORUM", "SET", "everywhere", 1)), 120


def wait_until_compared(regions: list[Region]) -> None:
    """Until each node has compared all that was written so far."""
    began = time.monotonic()
    for node, other in [(node, other) for name, it in zip(NODES, regions, strict=True) for node in it for other in NODES if other != name]:
        while (waited := time.monotonic() - began) < node.metric(f'region_behind_seconds{{region="{other}"}}') + 0.1:
            if waited > PATIENCE:
                sys.exit(f"a node does not catch up with {other}")
            time.sleep(0.2)


def after_cuts(regions: list[Region], lines_of_us: Relays) -> Iterator[Figure]:
    eu, us, _ = regions
    counts = {"old": KEYS // 10, "eu": KEYS, "us": KEYS // 100}
    old, of_eu, of_us = ({f"{name}{n}": random.randbytes(VALUE_BYTES) for n in range(count)} for name, count in counts.items())
    run(eu, [("SET", *it) for it in old.items()])
    wait_until_compared(regions)
    with lines_of_us.cut():
        wait_for("us is cut off", lambda: not any(node.metric("region_up") for node in us))
        run(eu, [("SET", *it) for it in of_eu.items()])
        run(eu, [["DEL", key] for key in old])
        run(us, [("SET", *it) for it in of_us.items()])
        before = lines_of_us.bytes
    yield f"s to catch up on {sum(counts.values()):,} changes", seconds(lambda: wait_until_compared(regions)), 60
    written = of_eu | of_us
    yield "times the lacking bytes have crossed", (lines_of_us.bytes - before) / sum(len(key) + VALUE_BYTES for key in written), 1.3
    expected = written | dict.fromkeys(old)
    if any(run(region, [["GET", key] for key in expected]) != list(expected.values()) for region in regions):
        sys.exit("a region lacks a change")

    with lines_of_us.cut():
        run(eu, [["FLUSHALL"]])
    yield "s for a flush after a cut", seconds(lambda: wait_for("us is flushed", lambda: run(us, [["GET", "eu0"]]) == [None])), 5


def main() -> None:
    with ExitStack() as stack:
        lines_of_us = Relays(ROUND_TRIP)
        regions = start(Machine(stack), lines_of_us)
        figures = [*at_rest(regions), *after_cuts(regions, lines_of_us)]
    for name, value, limit in figures:
        print(f"{value:8.2f} {name} (limit {limit})")
    sys.exit(any(value > limit for _, value, limit in figures))


if __name__ == "__main__":
    main()
