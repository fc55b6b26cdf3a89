#!/usr/bin/env python3
"""Lists the commands whose cost grows with their value more than three times as much as on Redis.

    cargo build --profile dist --bin shoal && benches/growth.py [COMMAND]...

It runs the samples of commands.py one at a time, on collections of 10,000 and 100,000 elements and on strings of 200 kB and 2 MB:
through the key's leader, through a node that is no owner, and on Redis. The cost is the processor time of all five nodes. Each turn
has a new copy of the value, and the median counts. Samples without a value that can grow are left out.

SHOAL names the command. It needs Linux, and redis-server on the path.
"""

import argparse
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from statistics import median
from typing import Any

from commands import VALUE, Sample, commands_on_keys, lines, samples_of
from lib.harness.nodes import Machine, Server
from lib.harness.resp import Connection, Refusal, Word

NODES, SIZES, TURNS, BOUND = 5, (10_000, 100_000), 3, 3
# Elements in one command that fills a key, and the bytes of a string that stand for one element.
STEP, STRING_BYTES = 5_000, 20
# Seconds for the other owners to finish what a command has sent them.
SETTLE = 0.01
TAG = "growth"
ADD_ENTRIES = "for id = ARGV[1] + 10, ARGV[2] + 9 do redis.call('XADD', KEYS[1], id, 'f', 'v') end"


def padding(verb: str, key: str, size: int, is_lexical: bool) -> Iterator[list[Word]]:
    """The commands that add `size` elements to a key that `verb` has made. No sample names them, or finds them in its range."""
    if verb in ("SET", "APPEND"):
        yield ["APPEND", key, b"v" * size * STRING_BYTES]
        return
    for first in range(0, size, STEP):
        names = [f"x{number:09}" for number in range(first, first + STEP)]
        words: dict[str, list[Word]] = {
            "HSET": [word for name in names for word in (name, "v")],
            "RPUSH": list(names),
            "SADD": list(names),
            "ZADD": [word for name in names for word in (0 if is_lexical else 100, name)],
            "GEOADD": [word for name in names for word in (-100, 40, name)],
        }
        yield [verb, key, *words[verb]] if verb in words else ["EVAL", ADD_ENTRIES, 1, key, first, first + STEP]


def can_grow(sample: Sample) -> bool:
    verbs = ("SET", "APPEND", "HSET", "RPUSH", "SADD", "ZADD", "GEOADD", "XADD")
    return sample.fixture.split(" ")[0] in verbs and "$" not in sample.line


class Side:
    """Servers, the connection that is measured, and one that prepares its keys."""

    def __init__(self, servers: Sequence[Server], client: Connection, filler: Connection, templates: set[str]) -> None:
        self.servers, self.client, self.filler, self.templates = servers, client, filler, templates

    def words(self, line: str, prefix: str) -> list[Word]:
        meanings: dict[str, Word] = {"K": f"{{{TAG}}}{prefix}k", "L": f"{{{TAG}}}{prefix}l", "V": VALUE}
        return [meanings.get(word, word) for word in line.split()]

    def fill(self, fixture: str, size: int) -> None:
        """Copies the keys of a fixture from templates, which are made once."""
        template, names = f"{fixture}:{size}:", [name for name in "KL" if name in fixture.split()]
        if template not in self.templates:
            self.templates.add(template)
            for line in lines(fixture):
                self.filler.ask(*self.words(line, template))
            for key in self.words(" ".join(names), template):
                for command in padding(fixture.split()[0], str(key), size, " 0 a" in fixture):
                    self.filler.ask(*command)
        self.filler.ask(*self.words("DEL K L", ""))
        for name in names:
            self.filler.ask("COPY", *self.words(name, template), *self.words(name, ""))

    def cost(self, sample: Sample, size: int) -> float:
        """Milliseconds of processor time."""
        costs = []
        for _ in range(TURNS):
            self.fill(sample.fixture, size)
            before = self.milliseconds()
            self.client.ask(*self.words(sample.line, ""))
            costs.append(self.milliseconds() - before)
        return median(costs)

    def milliseconds(self) -> float:
        time.sleep(SETTLE)
        return sum(server.milliseconds() for server in self.servers)


def shoal_sides(machine: Machine) -> list[Side]:
    """Through the leader, and through a node that is no owner."""
    running = [machine.node(number, 0, machine.seeds(range(NODES)), "--request-timeout=20s", memory_mib=2048) for number in range(NODES)]
    nodes = {node.ready().port: node.connect() for node in running}
    filler = running[0].connect()
    filler.ask("CL", "ALL")
    slot: Any = filler.ask("CLUSTER", "KEYSLOT", TAG)
    ranges: Any = filler.ask("CLUSTER", "SLOTS")
    owners = next([owner[1] for owner in row[2:]] for row in ranges if row[0] <= slot <= row[1])
    templates: set[str] = set()
    return [Side(running, nodes[port], filler, templates) for port in (owners[0], min(nodes.keys() - set(owners)))]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commands", nargs="*", type=str.upper, metavar="COMMAND", help="such as hget, or 'xinfo stream'")
    wanted = parser.parse_args().commands
    with ExitStack() as stack:
        machine = Machine(stack)
        peer = machine.redis("redis-server")
        redis = peer.connect()
        near, far = shoal_sides(machine)
        sides = [near, far, Side([peer], redis, redis, set())]
        names: Any = redis.ask("COMMAND", "LIST")
        known = {name.decode().upper() for name in names}
        samples = samples_of(set(commands_on_keys(near.client.ask("COMMAND"))))
        samples = {name: it for name, it in samples.items() if can_grow(it) and name.split()[0] in known}
        if unknown := set(wanted) - samples.keys():
            sys.exit(f"no sample that can grow, and that Redis knows: {', '.join(sorted(unknown))}")
        print(f"{'ms, and growth':24}{'leader':>24}{'no owner':>24}{'Redis':>24}")
        beyond = []
        for name in wanted or samples:
            try:
                costs = [[side.cost(samples[name], size) for size in SIZES] for side in sides]
            except Refusal as refusal:
                sys.exit(f"{name}: {refusal}")
            *ours, theirs = growths = [large / small for small, large in costs]
            print(f"{name:24}" + "".join(f"{a:9.2f}{b:9.2f}{growth:6.1f}" for (a, b), growth in zip(costs, growths, strict=True)), flush=True)
            # Noise may make Redis's larger value the cheaper one.
            beyond += [name] * (max(ours) > BOUND * max(theirs, 1))
    print(f"\n{len(beyond)} of {len(wanted or samples)} commands grow more than three times as much as on Redis: {', '.join(beyond)}")


if __name__ == "__main__":
    main()
