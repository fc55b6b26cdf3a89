#!/usr/bin/env python3
"""What clients notice while members change: three nodes with a million keys become five, one is replaced, two leave, and all restart.

    cargo build --profile dist --bin shoal && benches/members.py

Two open loops of `shoal bench` run during each step: the Rust client at QUORUM, and RESP at ONE. A row has their failed requests,
hit ratio and p99, and the copies of slots that have moved, in multiples of the fewest that could. In the end it reads every key.
KEYS and RATE may be set.
"""

import array
import json
import os
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from lib.harness.nodes import SHOAL, Machine, Server, addresses, shoal
from lib.harness.wait import wait_for

KEYS, RATE = int(os.environ.get("KEYS", "1000000")), os.environ.get("RATE", "1000")
SLOTS = 16384


def moved(before: Any, after: Any) -> str:
    def copies(ring: Any) -> set[tuple[str, int]]:
        return {(owner, slot) for it in ring["ranges"] for owner in it["owners"] for slot in range(it["first"], it["last"] + 1)}

    old, new = ({node["node_id"]: node["fair_percent"] for node in ring["nodes"]} for ring in (before, after))
    fewest = sum(max(0, share - old.get(node, 0)) for node, share in new.items()) / 100 * SLOTS * after["replicas"]
    return f"{len(copies(after) - copies(before)) / fewest:.2f}" if fewest >= 1 else ""


def noticed(load: subprocess.Popen[bytes]) -> str:
    load.send_signal(signal.SIGINT)
    report = json.loads(load.communicate()[0])
    failed = sum(error["count"] for error in report["errors"].values())
    return f"{failed} | {100 * report['hit_ratio']:.1f} % | {report['get_hits']['p99_us'] / 1000:.1f} ms"


class Cluster:
    """Nodes 1 and 2 stay members, and take the clients."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.nodes = [self.start(number) for number in range(3)]
        self.grpc, self.resp = (f"--node={addresses((node.ready() for node in self.nodes[1:]), it)}" for it in ("grpc", "resp"))
        self.first = f"--node={self.nodes[1].address('grpc')}"

    def start(self, number: int) -> Server:
        return self.machine.node(number, 0, self.machine.seeds(range(3)), memory_mib=1024, threads=2)

    def join(self, *flags: str) -> None:
        self.nodes.append(node := self.start(len(self.nodes)).ready())
        wait_for("the members know it", lambda: node.address("gossip") in str(shoal("status", self.first)))
        shoal("join", f"--node={node.address('grpc')}", *flags)

    def restart(self, node: Server) -> None:
        wait_for("it is safe to stop", lambda: node.get("/health/safe-to-stop"))
        node.stop()
        node.start()
        node.ready()

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        before = shoal("ring", self.first, "--slots")
        load = [SHOAL, "bench", f"--keys={KEYS}", f"--rate={RATE}", "--distribution=uniform", "--duration=30m", "--json"]
        clients = [[self.grpc, "--protocol=grpc", "--consistency=QUORUM"], [self.resp, "--consistency=ONE"]]
        loads = [subprocess.Popen([*load, "--concurrency=16", *flags], stdout=subprocess.PIPE) for flags in clients]
        for process in loads:
            self.machine.stack.callback(process.kill)
        time.sleep(3)
        began = time.monotonic()
        yield
        took = time.monotonic() - began
        time.sleep(2)
        cells = [name, f"{took:.1f} s", *map(noticed, loads), moved(before, shoal("ring", self.first, "--slots"))]
        print(f"| {' | '.join(cells)} |", flush=True)


def main() -> None:
    with ExitStack() as stack:
        cluster = Cluster(Machine(stack))
        nodes, quorum = cluster.nodes, ["bench", cluster.grpc, "--protocol=grpc", "--consistency=QUORUM"]
        shoal(*quorum, f"--keys={KEYS}", "--preload", "--requests=1000")
        print("| Step | Took | QUORUM: failed | hits | p99 | ONE: failed | hits | p99 | Moved |\n" + "|---" * 9 + "|")
        with cluster.step("nothing changes"):
            time.sleep(4)
        for name in "a fourth node joins", "a fifth joins":
            with cluster.step(name):
                cluster.join()
        with cluster.step("a sixth replaces the first"):
            cluster.join(f"--replace={nodes[0].address('gossip')}")
            nodes[0].stop(kill=True)
        for node in nodes[4], nodes[3]:
            with cluster.step("one leaves, and is killed"):
                shoal("leave", f"--node={node.address('grpc')}")
                node.stop(kill=True)
        with cluster.step("all restart in turn"):
            for node in nodes[1], nodes[2], nodes[5]:
                cluster.restart(node)
        trace = cluster.machine.directory / "every-key"
        trace.write_bytes(array.array("I", range(KEYS)).tobytes())
        report = shoal(*quorum, f"--trace={trace}", "--fill=false")
        print(f"Of {report['gets']} keys, {report['get_misses']['count']} are missing and {report['corrupt']} wrong.")


if __name__ == "__main__":
    main()
