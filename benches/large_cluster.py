#!/usr/bin/env python3
"""99 full nodes in three zones under a steady load: a zone dies, the cluster is upgraded zone by zone, and nine nodes join.

    cargo build --profile dist --bin shoal && benches/large_cluster.py [PICTURE.svg]

The Rust client uses the cluster as a cache. Beside it, a writer stores keys without an expiry at QUORUM, which nodes may not evict. The
script fails if a request of the Rust client fails, or if an acknowledged write is lost. The nodes take about 7 GB of memory.
NODES and RATE may be set. PREVIOUS names the command that runs before the upgrade; by default that is the same one.
"""

import itertools
import json
import os
import random
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress

from lib.harness.nodes import SHOAL, Machine, Server, addresses, shoal
from lib.harness.resp import Refusal
from lib.harness.wait import wait_for

NODES, RATE = int(os.environ.get("NODES", "99")), os.environ.get("RATE", "200")
ZONES, JOINERS, MEMORY_MIB, VALUE_BYTES = "abc", 9, 16, 16_000
# With three copies each, they would take 1.3 times all memory.
KEYS = int(1.3 * (NODES * MEMORY_MIB << 20) / 3 / VALUE_BYTES)
# Seconds: between two steps, between two writes at QUORUM, and for a step on a small machine.
REST, WRITE_EVERY, PATIENCE = 10, 0.05, 600


class Writer(threading.Thread):
    """Stores new keys at QUORUM through any node. It does not repeat a write whose node has failed."""

    def __init__(self, nodes: Sequence[Server]) -> None:
        super().__init__(daemon=True)
        self.nodes, self.is_over = nodes, threading.Event()
        self.acknowledged: list[bytes] = []

    def run(self) -> None:
        for key in (b"kept:%d" % number for number in itertools.count()):
            if self.is_over.wait(WRITE_EVERY):
                return
            with suppress(OSError, Refusal):
                random.choice(self.nodes).connect(5).ask("CL", "QUORUM", "SET", key, key)
                self.acknowledged.append(key)

    def lost(self) -> int:
        self.is_over.set()
        self.join()
        return sum(not self.finds(key) for key in self.acknowledged)

    def finds(self, key: bytes) -> bool:
        return wait_for("a read is answered", lambda: self.nodes[0].connect().pipeline(["CL", "QUORUM", "GET", key])) == [key]


class Cluster:
    def __init__(self, machine: Machine) -> None:
        self.machine, self.marks = machine, machine.directory / "marks"
        self.nodes: list[Server] = []

    def add(self, count: int) -> list[Server]:
        flags = [self.machine.seeds(range(NODES)), "--threads=1", f"--max-memory={MEMORY_MIB}MiB", "--eviction-policy=volatile-lru"]
        numbers = range(len(self.nodes), len(self.nodes) + count)
        added = [self.machine.serve(number, f"--zone={ZONES[number % len(ZONES)]}", *flags) for number in numbers]
        self.nodes += added
        return [node.ready(PATIENCE) for node in added]

    def zone(self, name: str) -> list[Server]:
        return self.nodes[ZONES.index(name) :: len(ZONES)]

    def await_safety(self, zone: str) -> None:
        wait_for("the zone is safe to stop", lambda: self.zone(zone)[0].get("/health/zone-safe-to-stop"), PATIENCE)

    def stop(self, zone: str, how: signal.Signals) -> None:
        for node in self.zone(zone):
            node.process.send_signal(how)
        for node in self.zone(zone):
            node.process.wait()

    def start(self, zone: str) -> None:
        for node in self.zone(zone):
            node.command[0] = self.machine.program
            node.start()
        for node in self.zone(zone):
            node.ready(PATIENCE)

    def grow(self) -> None:
        joiners, first = self.add(JOINERS), f"--node={self.nodes[0].address('grpc')}"
        plan = ["plan", first, f"--join={addresses(joiners, 'gossip')}"]
        # The members may not reach them yet, and a starved node may answer too late. Each failed attempt prints its error.
        wait_for("they join", lambda: subprocess.call([SHOAL, *plan, "--apply"], stdout=subprocess.DEVNULL) == 0, PATIENCE)
        wait_for("they are members", lambda: all(node.metric("members_live") == len(self.nodes) for node in joiners), PATIENCE)
        self.await_safety("a")

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        with self.marks.open("a") as marks:
            print(name, file=marks)
        began = time.monotonic()
        yield
        print(f"| {name} | {time.monotonic() - began:.0f} s |", flush=True)
        time.sleep(REST)

    def go_through_events(self) -> None:
        with self.step("b dies"):
            self.stop("b", signal.SIGKILL)
        with self.step("b returns"):
            self.start("b")
        self.machine.program = SHOAL
        for zone in ZONES:
            with self.step(f"upgrade {zone}"):
                self.await_safety(zone)
                self.stop(zone, signal.SIGTERM)
                self.start(zone)
        with self.step("nine join"):
            self.grow()


def main() -> None:
    with ExitStack() as stack:
        cluster = Cluster(Machine(stack, os.environ.get("PREVIOUS", SHOAL)))
        print("| Step | Took |\n|---|---|")
        with cluster.step("founding"):
            nodes = cluster.add(NODES)
        bench = ["bench", "--protocol=grpc", f"--node={addresses(nodes[:3], 'grpc')}", f"--keys={KEYS}", f"--value-size={VALUE_BYTES}", "--ttl=1h"]
        with cluster.step("filling"):
            shoal(*bench, "--concurrency=2", "--preload", "--requests=1")
        wait_for("every node evicts", lambda: all(node.metric("store_evictions_total") for node in nodes))
        cluster.await_safety("b")
        cluster.marks.write_text("")
        steady = [f"--rate={RATE}", "--concurrency=1", "--pipeline=1000", "--fill", "--duration=1h", f"--marks={cluster.marks}", "--json"]
        load = subprocess.Popen([SHOAL, *bench, *steady, *(f"--plot={path}" for path in sys.argv[1:])], stdout=subprocess.PIPE)
        stack.callback(load.kill)
        writer = Writer(cluster.nodes)
        writer.start()
        time.sleep(REST)
        cluster.go_through_events()
        load.send_signal(signal.SIGINT)
        report, lost = json.loads(load.communicate()[0]), writer.lost()
    failed = sum(error["count"] for error in report["errors"].values()) + report["corrupt"]
    print(f"Of {report['gets'] + report['sets']} requests, {failed} failed. {100 * report['hit_ratio']:.1f} % of the reads hit.")
    print(f"Of {len(writer.acknowledged)} acknowledged writes at QUORUM, {lost} are lost.")
    if failed or lost or not writer.acknowledged:
        sys.exit(f"error: clients have noticed the events: {report['errors']}")


if __name__ == "__main__":
    main()
