#!/usr/bin/env python3
"""The load that a full cache leaves to its database through failures or changes of members, beside Valkey Cluster in the same memory.

    SHOAL=target/dist/shoal PEER=valkey-server benches/database_load.py [--members] [PICTURE.svg]

An application reads keys of a Zipf distribution through a cluster client, and stores a value after each miss. Each cluster has six
servers. One is killed, and later all restart in turn without snapshots. With --members, a seventh joins instead, and later one of
the first six leaves; `valkey-cli --cluster rebalance` moves Valkey's slots. The application waits while slots move or have no server, so
the figures count lost values and not lost time. They are counts, so the machine may be busy.
"""

import argparse
import random
from binascii import crc_hqx
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import accumulate, pairwise
from pathlib import Path
from statistics import mean

from lib.harness.clusters import SERVERS, SLOTS, Cluster, Shoal, Valkey
from lib.harness.nodes import Machine
from lib.harness.resp import Reply, Word
from lib.harness.wait import wait_for

MEMORY_MIB = 16
KEYS, VALUE = 200_000, random.Random(1).randbytes(2000)
# In reads: one pipeline, and one point of the picture.
PIPELINE, POINT = 250, 2500
# In points: the warm-up, the time at rest, the time after each event, and that between two restarts.
WARM_UP, REST, RECOVERY, BETWEEN = 120, 20, 50, 4
# Shoal, or the copies that Valkey keeps of each key.
CLUSTERS = {"Shoal, three owners": 0, "Valkey without replicas": 1, "Valkey with one replica each": 2}


class Application:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.random = cluster, random.Random(1)
        self.weights = list(accumulate(1 / rank for rank in range(1, KEYS + 1)))

    def connect(self) -> bool:
        self.routes = self.cluster.routes()
        self.connections = {it.port: it.connect() for it in self.cluster.living()}
        return bool(self.routes)

    def send(self, command: str, keys: Sequence[bytes], *rest: Word) -> list[Reply]:
        asked = [self.connections[self.routes[crc_hqx(key, 0) % SLOTS]] for key in keys]
        for connection in self.connections.values():
            connection.send(*([command, key, *rest] for it, key in zip(asked, keys, strict=True) if it is connection))
        return [connection.reply() for connection in asked]

    def pipeline(self) -> int:
        """Returns how many keys it has loaded from the database."""
        keys = [b"key:%d" % n for n in self.random.choices(range(KEYS), cum_weights=self.weights, k=PIPELINE)]
        missed = sorted({key for key, value in zip(keys, self.send("GET", keys), strict=True) if value is None})
        return len(self.send("SET", missed, VALUE))

    def run(self, points: int) -> list[float]:
        """The loads per 100 reads at each point."""
        wait_for("all slots are served", self.connect)
        return [100 * sum(self.pipeline() for _ in range(POINT // PIPELINE)) / POINT for _ in range(points)]


def die(cluster: Cluster) -> None:
    cluster.servers[0].stop(kill=True)
    cluster.after_death(cluster.servers[0])


def restart(number: int) -> Callable[[Cluster], None]:
    return lambda cluster: cluster.restart(cluster.servers[number])


@dataclass(frozen=True)
class Event:
    label: str
    column: str
    steps: list[Callable[[Cluster], None]]
    # The points after each step.
    between: int = 0

    def points(self) -> int:
        return len(self.steps) * self.between + RECOVERY


FAILURES = [
    Event("a server dies", "Peak after a death", [die]),
    Event("all restart in turn", "Peak in an upgrade", [restart(number) for number in range(SERVERS)], BETWEEN),
]
CHANGES = [
    Event("a seventh joins", "Peak after a join", [lambda cluster: cluster.join()]),
    Event("one leaves", "Peak after a leave", [lambda cluster: cluster.leave(cluster.servers[0])]),
]


def measure(cluster: Cluster, events: list[Event]) -> list[float]:
    application = Application(cluster)
    loads = application.run(WARM_UP + REST)[WARM_UP:]
    for event in events:
        for step in event.steps:
            step(cluster)
            loads += application.run(event.between)
        loads += application.run(RECOVERY)
    return loads


def beginnings(events: list[Event]) -> list[int]:
    """The first point of each event, and the end of the last."""
    return list(accumulate((it.points() for it in events), initial=REST))


def draw(series: dict[str, list[float]], events: list[Event]) -> str:
    *firsts, end = beginnings(events)
    top = 10 * (int(max(map(max, series.values()))) // 10 + 1)

    def x(point: float) -> float:
        return round(40 + 740 * point / end, 1)

    def y(load: float) -> float:
        return round(290 - 230 * load / top, 1)

    parts = [
        '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 800 320" font-family="sans-serif" font-size="12">',
        '<rect width="800" height="320" fill="white"/>',
        '<text x="10" y="20" font-weight="bold">Database queries per 100 reads: six full servers with the same memory</text>',
        f'<text x="{x(end)}" y="308" text-anchor="end">{end * POINT:,} reads</text>',
    ]
    for first, event in zip(firsts, events, strict=True):
        points = max(1, event.points() - RECOVERY)
        parts.append(f'<path d="M{x(first - 1)} {y(top)}H{x(first - 1 + points)}V{y(0)}H{x(first - 1)}" fill="#eee"/>')
        parts.append(f'<text x="{x(first - 1 + points / 2)}" y="308" text-anchor="middle">{event.label}</text>')
    for load in range(0, top + 1, 10):
        parts.append(f'<path d="M{x(0)} {y(load)}H{x(end)}" stroke="#ddd"/><text x="34" y="{y(load) + 4}" text-anchor="end">{load}</text>')
    for n, ((name, loads), colour) in enumerate(zip(series.items(), ["#2166ac", "#e08214", "#777"], strict=False)):
        line = " ".join(f"{x(point)},{y(load)}" for point, load in enumerate(loads))
        parts.append(f'<polyline points="{line}" fill="none" stroke="{colour}" stroke-width="2"/>')
        parts.append(f'<text x="{40 + 220 * n}" y="44" fill="{colour}">■ {name}</text>')
    return "\n".join([*parts, "</svg>\n"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--members", action="store_true", help="a join and a leave, in the place of the failures")
    parser.add_argument("picture", nargs="?", type=Path)
    options = parser.parse_args()
    events, series = CHANGES if options.members else FAILURES, {}
    print(f"| Queries per 100 reads | At rest | {' | '.join(it.column for it in events)} |\n|---|---|{'---|' * len(events)}")
    for name, copies in CLUSTERS.items():
        # With replicas, Valkey grows by two servers at a time.
        if options.members and copies > 1:
            continue
        with ExitStack() as stack:
            cluster = Valkey(Machine(stack), MEMORY_MIB, copies) if copies else Shoal(Machine(stack), MEMORY_MIB)
            loads = series[name] = measure(cluster, events)
        figures = [mean(loads[:REST]), *(max(loads[first:end]) for first, end in pairwise(beginnings(events)))]
        print(f"| {name} | {' | '.join(f'{it:.1f}' for it in figures)} |", flush=True)
    if options.picture:
        options.picture.write_text(draw(series, events), encoding="utf-8")


if __name__ == "__main__":
    main()
