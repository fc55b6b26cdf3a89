#!/usr/bin/env python3
"""The load that a full cache leaves to its database through a death and a rolling upgrade, beside Valkey Cluster in the same memory.

    SHOAL=target/dist/shoal PEER=valkey-server benches/database_load.py [PICTURE.svg]

An application reads keys of a Zipf distribution through a cluster client, and stores a value after each miss. Each cluster has six
servers. One is killed, and later all restart in turn without snapshots. The application waits while slots have no server, so the
figures count lost values and not lost time. They are counts, so the machine may be busy.
"""

import random
import sys
from binascii import crc_hqx
from collections.abc import Sequence
from contextlib import ExitStack
from itertools import accumulate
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
# In points: the warm-up, the time at rest, the time after the death or the upgrade, and that between two restarts.
WARM_UP, REST, RECOVERY, BETWEEN = 120, 20, 50, 4
DEATH, UPGRADE = REST, REST + RECOVERY
END = UPGRADE + SERVERS * BETWEEN + RECOVERY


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


def measure(cluster: Cluster) -> list[float]:
    application = Application(cluster)
    loads = application.run(WARM_UP + REST)[WARM_UP:]
    cluster.servers[0].stop(kill=True)
    cluster.after_death(cluster.servers[0])
    loads += application.run(RECOVERY)
    for server in cluster.servers:
        cluster.restart(server)
        loads += application.run(BETWEEN)
    return loads + application.run(RECOVERY)


def draw(series: dict[str, list[float]]) -> str:
    top = 10 * (int(max(map(max, series.values()))) // 10 + 1)

    def x(point: float) -> float:
        return round(40 + 740 * point / END, 1)

    def y(load: float) -> float:
        return round(290 - 230 * load / top, 1)

    parts = [
        '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 800 320" font-family="sans-serif" font-size="12">',
        '<rect width="800" height="320" fill="white"/>',
        '<text x="10" y="20" font-weight="bold">Database queries per 100 reads: six full servers with the same memory</text>',
        f'<text x="{x(END)}" y="308" text-anchor="end">{END * POINT:,} reads</text>',
    ]
    for first, points, event in (DEATH, 1, "a server dies"), (UPGRADE, SERVERS * BETWEEN, "all restart in turn"):
        parts.append(f'<path d="M{x(first - 1)} {y(top)}H{x(first - 1 + points)}V{y(0)}H{x(first - 1)}" fill="#eee"/>')
        parts.append(f'<text x="{x(first - 1 + points / 2)}" y="308" text-anchor="middle">{event}</text>')
    for load in range(0, top + 1, 10):
        parts.append(f'<path d="M{x(0)} {y(load)}H{x(END)}" stroke="#ddd"/><text x="34" y="{y(load) + 4}" text-anchor="end">{load}</text>')
    for n, ((name, loads), colour) in enumerate(zip(series.items(), ["#2166ac", "#e08214", "#777"], strict=True)):
        line = " ".join(f"{x(point)},{y(load)}" for point, load in enumerate(loads))
        parts.append(f'<polyline points="{line}" fill="none" stroke="{colour}" stroke-width="2"/>')
        parts.append(f'<text x="{40 + 220 * n}" y="44" fill="{colour}">■ {name}</text>')
    return "\n".join([*parts, "</svg>\n"])


def main() -> None:
    series = {}
    print("| Queries per 100 reads | At rest | Peak after a death | Peak in an upgrade |\n|---|---|---|---|")
    for name, copies in ("Shoal, three owners", 0), ("Valkey without replicas", 1), ("Valkey with one replica each", 2):
        with ExitStack() as stack:
            loads = series[name] = measure(Valkey(Machine(stack), MEMORY_MIB, copies) if copies else Shoal(Machine(stack), MEMORY_MIB))
        print(f"| {name} | {mean(loads[:DEATH]):.1f} | {max(loads[DEATH:UPGRADE]):.1f} | {max(loads[UPGRADE:]):.1f} |", flush=True)
    for path in sys.argv[1:]:
        Path(path).write_text(draw(series), encoding="utf-8")


if __name__ == "__main__":
    main()
