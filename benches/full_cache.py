#!/usr/bin/env python3
"""The usual work of a cache, beside Valkey Cluster with replicas and memcached in the same memory.

    cargo build --profile dist --bin shoal --bin shoal-traffic && PEER=valkey-server benches/full_cache.py

Each side has six full servers with one thread. A cluster client sends 95 % reads and 5 % writes on keys of a Zipf distribution, and stores
a value after each miss. All values have a TTL. That write is part of its read's cost, so a side that misses more also pays more.
The sides take turns. Processor time is that of all servers under as much load as they take; p99 counts from when a request is due.
In the last rows Shoal's client sends any key to any node, as through one address, or works at QUORUM. The peers keep their clients.
"""

import getpass
import os
import socket
import subprocess
from contextlib import ExitStack
from typing import NamedTuple

from lib.harness.clusters import SERVERS, Cluster, Shoal, Valkey
from lib.harness.nodes import LOOPBACK, Machine, Server, free_port
from lib.harness.turns import TURNS, spread
from lib.harness.wait import wait_for

TRAFFIC, MEMCACHED = os.environ.get("TRAFFIC", "target/dist/shoal-traffic"), os.environ.get("MEMCACHED", "memcached")
# About a third of the keys fit.
MEMORY_MIB, KEYS, VALUE_BYTES = 32, 1_000_000, 500
LOAD = [f"--keys={KEYS}", f"--value-size={VALUE_BYTES}", "--ttl=3600", "--skewed", "--cache-aside", "--connections=48"]
WARM_UP_REQUESTS, WARM_UP_SECONDS = 3_000_000, 2
# Requests that are sent at once, and requests per second while latency is measured.
RATES = {1: [5_000, 20_000], 16: [100_000]}
# Further flags of Shoal's client. Those through one address come last, because a home checks its misses for ten minutes afterwards.
OTHER_WAYS = {"At QUORUM": ["--level=QUORUM"], "Through one address": ["--share=all"]}
# Fields of the generator's line.
MICROSECONDS, PER_SECOND, P99_OF_HITS, P99_OF_MISSES, MISSES = 0, 1, 5, 8, 14

Turn = list[float]


class Side(NamedTuple):
    servers: list[Server]
    ports: list[int]
    flags: list[str]

    def run(self, *flags: str) -> Turn:
        ports, pids = ",".join(map(str, self.ports)), ",".join(str(it.process.pid) for it in self.servers)
        line = subprocess.check_output([TRAFFIC, f"--ports={ports}", f"--pids={pids}", *LOAD, *self.flags, *flags])
        return [float(field) for field in line.split()]

    def warm_up(self) -> None:
        self.run("--fill", "--pipeline=16")
        self.settle_in(WARM_UP_REQUESTS)

    def settle_in(self, least: int = KEYS) -> None:
        requests = 0.0
        while requests < least:
            requests += WARM_UP_SECONDS * self.run("--pipeline=64", f"--milliseconds={1000 * WARM_UP_SECONDS}")[PER_SECOND]


def by_slots(cluster: Cluster) -> Side:
    wait_for("all slots are served", cluster.routes)
    return Side(cluster.servers, sorted(set(cluster.routes())), ["--share=own"])


def memcached(stack: ExitStack) -> Side:
    def start(port: int) -> Server:
        flags = f"-l {LOOPBACK} -p {port} -t 1 -m {MEMORY_MIB}"
        server = Server(stack, port, [MEMCACHED, "-u", getpass.getuser(), *flags.split()])
        return server.wait_for_start(lambda: socket.create_connection((LOOPBACK, port)))

    servers = [start(free_port()) for _ in range(SERVERS)]
    return Side(servers, [it.port for it in servers], ["--memcached", "--share=part"])


def in_turns(sides: list[Side], *flags: str) -> list[list[Turn]]:
    return [[side.run(*flags) for side in sides] for _ in range(TURNS)]


def print_row(name: str, turns: list[list[Turn]], field: int, unit: int = 1) -> None:
    figures = [spread(turn[side][field] / unit for turn in turns) for side in (0, 1, 2)]
    ratios = [spread(turn[0][field] / turn[peer][field] for turn in turns) for peer in (1, 2)]
    print(f"| {name} | {' | '.join(figures + ratios)} |", flush=True)


def main() -> None:
    with ExitStack() as stack:
        sides = [by_slots(Shoal(Machine(stack), MEMORY_MIB)), by_slots(Valkey(Machine(stack), MEMORY_MIB, 2)), memcached(stack)]
        for side in sides:
            side.warm_up()
        print("| | Shoal | Valkey | memcached | Beside Valkey | Beside memcached |\n|---|---|---|---|---|---|")
        for depth, rates in RATES.items():
            busy = in_turns(sides, f"--pipeline={depth}", "--milliseconds=500")
            print_row(f"{depth} at once: processor time, us", busy, MICROSECONDS)
            for rate in rates:
                paced = in_turns(sides, f"--pipeline={depth}", f"--rate={rate}")
                print_row(f"p99 of hits at {rate:,} requests/s, ms", paced, P99_OF_HITS, 1000)
                print_row("p99 of misses, ms", paced, P99_OF_MISSES, 1000)
        print_row("Misses per 100 requests", busy, MISSES)
        for way, flags in OTHER_WAYS.items():
            others = [sides[0]._replace(flags=sides[0].flags + flags), *sides[1:]]
            others[0].settle_in()
            for depth in RATES:
                busy = in_turns(others, f"--pipeline={depth}", "--milliseconds=500")
                print_row(f"{way}, {depth} at once: processor time, us", busy, MICROSECONDS)
            print_row(f"{way}: misses per 100 requests", busy, MISSES)


if __name__ == "__main__":
    main()
