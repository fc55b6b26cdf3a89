#!/usr/bin/env python3
"""How evenly three nodes with eight threads each spread their work.

    cargo build --profile dist --bin shoal && benches/cores.py

For each load it prints the largest share that one thread has of its node's processor time. An even share is 12.5 %. A node
cannot keep more cores busy than 100 % divided by that share. It also prints the processor time of all nodes beside that
with one thread each. Both are medians of the turns, with their range. Two cores suffice for the shares.

redis-benchmark sends pipelines of 16 to all nodes. SHOAL names the command, TURNS the turns, and THREADS another number of
threads. It needs Linux.
"""

import os
import subprocess
from contextlib import ExitStack

from lib.harness.nodes import Machine, Server
from lib.harness.turns import TURNS, spread

THREADS = int(os.environ.get("THREADS", "8"))
KEYS, REQUESTS, CONNECTIONS = 100_000, 100_000, 32
VALUE = "v" * 100
SCRIPT = "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('EXPIRE', KEYS[1], 3600) end return n"
LOADS = {
    "SET": ["SET", "string:__rand_int__", VALUE],
    "GET": ["GET", "string:__rand_int__"],
    "INCR": ["INCR", "count:__rand_int__"],
    "HSET": ["HSET", "hash:__rand_int__", "field", VALUE],
    "EVAL": ["EVAL", SCRIPT, "1", "limit:__rand_int__"],
}


def turn(nodes: list[Server], words: list[str]) -> list[list[int]]:
    """What each thread of each node takes for the load."""
    before = [node.thread_times() for node in nodes]
    options = f"-q -P 16 -c {CONNECTIONS} -n {REQUESTS} -r {KEYS}".split()
    commands = (["redis-benchmark", "-p", str(node.port), *options, *words] for node in nodes)
    for generator in [subprocess.Popen(command, stdout=subprocess.DEVNULL) for command in commands]:
        if generator.wait():
            raise SystemExit(f"{words[0]} has failed")
    after = [node.thread_times() for node in nodes]
    return [[spent - old.get(thread, 0) for thread, spent in new.items()] for new, old in zip(after, before, strict=True)]


def main() -> None:
    with ExitStack() as stack:
        machine = Machine(stack)
        many, one = machine.three(0, threads=THREADS), machine.three(0, first=3)
        print(f"{'load':8}{'busiest thread, %':28}time beside one thread")
        for name, words in LOADS.items():
            # The first turn fills the keys.
            turns = [(turn(many, words), turn(one, words)) for _ in range(1 + TURNS)][1:]
            shares = (max(100 * max(threads) / sum(threads) for threads in nodes) for nodes, _ in turns)
            ratios = (sum(map(sum, ours)) / sum(map(sum, single)) for ours, single in turns)
            print(f"{name:8}{spread(shares):28}{spread(ratios)}", flush=True)


if __name__ == "__main__":
    main()
