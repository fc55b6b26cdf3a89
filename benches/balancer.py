#!/usr/bin/env python3
"""How often a read misses the change just before it, when the two take different connections of a pool.

    cargo build --profile dist --bin shoal && benches/balancer.py 3 6

The arguments are numbers of nodes. A balancer is a pool of 12 connections that are spread evenly over the nodes. Nothing fails, and no
other client calls. It prints the share of old answers among 500 reads, as the median and the range of the turns.
TURNS may be set.
"""

import random
import sys
from contextlib import ExitStack
from statistics import median

from harness import TURNS, Connection, Machine, Reply, Server, Word, seeds

READS, POOL = 500, 12
# Whether the key holds 1 before, the change, the read, and its old answer.
CASES: dict[str, tuple[bool, list[Word], str, Reply]] = {
    "`SET`, `GET`": (True, ["SET", 2], "GET", b"1"),
    "`SET` of a new key, `GET`": (False, ["SET", 2], "GET", None),
    "`DEL`, `GET`": (True, ["DEL"], "GET", b"1"),
    "`EXPIRE`, `TTL`": (True, ["EXPIRE", 500], "TTL", -1),
    "`INCR`, `GET`": (True, ["INCR"], "GET", b"1"),
}


def percent_old(nodes: list[Server], level: str, case: str) -> float:
    exists, (change, *arguments), read, old = CASES[case]
    pool = [Connection(node.process, node.port) for node in (nodes * POOL)[:POOL]]
    keys = [f"key:{random.getrandbits(64)}" for _ in range(READS)]
    for connection in pool if level != "ONE" else []:
        connection.ask("CL", level)
    if exists:
        pool[0].ask("CL", "ALL", "MSET", *(word for key in keys for word in (key, "1")))
    count = 0
    for key in keys:
        writer, reader = random.sample(pool, 2)
        writer.ask(change, key, *arguments)
        count += reader.ask(read, key) == old
    return 100 * count / READS


def main() -> None:
    for size in map(int, sys.argv[1:] or ["3", "6"]):
        with ExitStack() as stack:
            machine = Machine(stack)
            started = [machine.node(number, 0, seeds(range(size))) for number in range(size)]
            nodes = [node.ready() for node in started]
            print(f"\n| {size} nodes | One node, `ONE` | Balancer, `ONE` | Balancer, `QUORUM` |\n|---|---|---|---|")
            routes = (nodes[:1], "ONE"), (nodes, "ONE"), (nodes, "QUORUM")
            for case in CASES:
                columns = [[percent_old(*route, case) for _ in range(TURNS)] for route in routes]
                print(f"| {case} |" + "".join(f" {median(it):.1f} % ({min(it):.1f}–{max(it):.1f}) |" for it in columns), flush=True)


if __name__ == "__main__":
    main()
