#!/usr/bin/env python3
"""The p99 over time while something happens to another node, beside Valkey. It draws docs/images/latency.svg.

    cargo build --profile dist --bin shoal --bin shoal-traffic && PEER=valkey-server benches/latency.py

Three nodes at ONE stand beside a primary with two replicas. The first server gets 100,000 requests/s in pipelines of 16, with 5 %
misses and 5 % SET. Each event begins one second into a turn, and touches another server. For Valkey that is a replica.

The asked server has the first core, and the generator the last. All other processes get the time that these two leave, as if they had
machines of their own. TURNS, RATE, KEYS, TRAFFIC and PICTURE may be set. It needs Linux and an idle machine.
"""

import math
import os
import signal
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from chart import DOCS, text
from lib.harness.nodes import SHOAL, Machine, Server
from lib.harness.resp import Connection
from lib.harness.turns import TURNS, spread
from lib.harness.wait import wait_for

PEER, TRAFFIC = os.environ.get("PEER", "redis-server"), os.environ.get("TRAFFIC", "target/dist/shoal-traffic")
RATE, KEYS = int(os.environ.get("RATE", "100000")), int(os.environ.get("KEYS", "300000"))
PICTURE = Path(os.environ.get("PICTURE", DOCS / "images/latency.svg"))
TURN_SECONDS, STALL_SECONDS = 4, 1.5
EVENTS = ["rest", "stall", "backup", "refill", "join", "leave"]
COLOURS = ["#2166ac", "#e08214"]
CORES = range(os.cpu_count() or 1)
IDLE = ["taskset", "-c", ",".join(map(str, CORES)), "chrt", "--idle", "0"]
# In pixels: the left end of the axis, an event on it, its height, and a power of ten of microseconds.
LEFT, PANEL, BOTTOM, DECADE = 62, 140, 250, 62


def make_idle(thread: int) -> None:
    os.sched_setscheduler(thread, os.SCHED_IDLE, os.sched_param(0))
    os.sched_setaffinity(thread, CORES)


def demote(server: Server) -> Server:
    """Gives `server` the lowest priority on any core, also in its later starts."""
    for thread in Path(f"/proc/{server.process.pid}/task").iterdir():
        make_idle(int(thread.name))
    server.command = IDLE + server.command
    return server


class Side:
    """Three servers. The method of each event returns when that is over."""

    name: str

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.servers = [self.start(0), demote(self.start(1)), demote(self.start(2))]
        self.wait_until_whole()
        subprocess.run([*self.traffic(), "--fill"], check=True, stdout=subprocess.DEVNULL)

    def start(self, number: int) -> Server:
        raise NotImplementedError

    def wait_until_whole(self) -> None:
        raise NotImplementedError

    def traffic(self) -> list[str]:
        asked = self.servers[0]
        flags = [f"--ports={asked.port}", f"--pids={asked.process.pid}", f"--keys={KEYS}", "--pipeline=16"]
        return ["taskset", "-c", str(CORES[-1]), TRAFFIC, *flags]

    def turn(self, event: Callable[[], None]) -> tuple[float, list[float]]:
        """The p99 of hits in microseconds: of the whole turn, and of each tenth of a second."""
        flags = [f"--rate={RATE}", f"--milliseconds={1000 * TURN_SECONDS}", "--timeline"]
        with subprocess.Popen([*self.traffic(), *flags], stdout=subprocess.PIPE, text=True) as load:
            time.sleep(1)
            event()
            whole, tenths = load.communicate()[0].splitlines()
        time.sleep(1)
        return float(whole.split()[5]), [float(it) for it in tenths.split()]

    def rest(self) -> None:
        """Nothing happens."""

    def stall(self) -> None:
        self.servers[2].process.send_signal(signal.SIGSTOP)
        time.sleep(STALL_SECONDS)
        self.servers[2].process.send_signal(signal.SIGCONT)

    def refill(self) -> None:
        self.servers[2].stop(kill=True)
        self.servers[2].start()
        self.wait_until_whole()

    def join(self) -> None:
        self.servers.append(demote(self.start(3)))
        self.wait_until_whole()

    def leave(self) -> None:
        self.servers.pop().stop(kill=True)


class Shoal(Side):
    name = "Shoal"

    def start(self, number: int) -> Server:
        return self.machine.node(number, 0, self.machine.seeds(range(3)), memory_mib=1024)

    def wait_until_whole(self) -> None:
        for server in self.servers:
            server.ready()

    def run(self, server: Server, *arguments: object) -> None:
        subprocess.run([*IDLE, SHOAL, *map(str, arguments), f"--node={server.address('grpc')}"], check=True, stdout=subprocess.DEVNULL)

    def backup(self) -> None:
        self.run(self.servers[0], "backup", self.machine.directory / "backup.rdb")

    def join(self) -> None:
        super().join()
        self.run(self.servers[3], "join")

    def leave(self) -> None:
        self.run(self.servers[3], "leave")
        super().leave()


class Peer(Side):
    name = Path(PEER).name.removesuffix("-server").capitalize()

    def start(self, number: int) -> Server:
        port = self.machine.ports[number]
        flags = f"--port {port} --bind 127.0.0.1 --logfile {port}.log --dbfilename {port}.rdb --repl-diskless-sync-delay 0"
        replica = f"--replicaof 127.0.0.1 {self.machine.ports[0]} --repl-diskless-load swapdb" if number else ""
        command = [PEER, "--save", "", "--dir", str(self.machine.directory), *flags.split(), *replica.split()]
        return Server(self.machine.stack, port, command)

    def primary(self) -> Connection:
        return wait_for("the primary listens", self.servers[0].connect)

    def wait_for_info(self, line: bytes, count: int) -> None:
        primary = self.primary()
        wait_for(f"the peer tells {line!r}", lambda: isinstance(info := primary.ask("INFO"), bytes) and info.count(line) == count)

    def wait_until_whole(self) -> None:
        self.wait_for_info(b"state=online", len(self.servers) - 1)

    def backup(self) -> None:
        self.primary().ask("BGSAVE")
        pid = self.servers[0].process.pid
        for child in subprocess.run(["pgrep", "-P", str(pid)], check=False, capture_output=True).stdout.split():
            make_idle(int(child))
        self.wait_for_info(b"rdb_bgsave_in_progress:0", 1)


def height(microseconds: float) -> float:
    return BOTTOM - DECADE * math.log10(min(max(microseconds, 100), 100_000) / 100)


def draw(timelines: dict[str, list[list[float]]]) -> str:
    """Takes for each side the timeline of each event."""
    width, top = LEFT + PANEL * len(EVENTS) + 10, height(100_000)
    title = f"p99 of hits at {RATE:,} requests/s, while something happens to another server. Each panel has {TURN_SECONDS} s."
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {BOTTOM + 12}" font-family="sans-serif" font-size="12">',
        f'<rect width="{width}" height="{BOTTOM + 12}" fill="white"/>',
        text(10, 22, title, 'font-weight="bold"'),
    ]
    for tick in 100, 1_000, 10_000, 100_000:
        parts.append(f'<path d="M{LEFT} {height(tick):.0f}H{width - 10}" stroke="#ddd"/>')
        parts.append(text(LEFT - 6, height(tick) + 4, f"{tick / 1000:g} ms", 'text-anchor="end"'))
    for number, event in enumerate(EVENTS):
        parts.append(f'<path d="M{LEFT + PANEL * number} {top:.0f}V{BOTTOM}" stroke="#444"/>')
        parts.append(text(LEFT + PANEL * (number + 0.5), top - 8, event, 'text-anchor="middle"'))
    for line, ((name, events), colour) in enumerate(zip(timelines.items(), COLOURS, strict=True)):
        parts.append(text(width - 140 + 65 * line, 22, f"■ {name}", f'fill="{colour}"'))
        for number, tenths in enumerate(events):
            points = (f"{LEFT + PANEL * (number + (at + 0.5) / len(tenths)):.1f},{height(it):.1f}" for at, it in enumerate(tenths))
            parts.append(f'<polyline points="{" ".join(points)}" fill="none" stroke="{colour}" stroke-width="1.5"/>')
    return "\n".join([*parts, "</svg>\n"])


def main() -> None:
    os.sched_setaffinity(0, {0})
    with ExitStack() as stack:
        sides = Shoal(Machine(stack)), Peer(Machine(stack))
        turns: dict[tuple[str, str], list[tuple[float, list[float]]]] = {(side.name, event): [] for side in sides for event in EVENTS}
        for _ in range(TURNS):
            for event in EVENTS:
                for side in sides:
                    turns[side.name, event].append(side.turn(getattr(side, event)))
    print(f"| p99 of hits, ms | {' | '.join(side.name for side in sides)} | Ratio |\n|---|---|---|---|")
    for event in EVENTS:
        ours, theirs = ([p99 / 1000 for p99, _ in turns[side.name, event]] for side in sides)
        print(f"| {event} | {spread(ours)} | {spread(theirs)} | {spread(a / b for a, b in zip(ours, theirs, strict=True))} |")

    def middle_turn(side: Side, event: str) -> list[float]:
        """A median of each tenth would hide the peaks that come at different times."""
        middle = median(p99 for p99, _ in turns[side.name, event])
        return min(turns[side.name, event], key=lambda turn: abs(turn[0] - middle))[1]

    PICTURE.write_text(draw({side.name: [middle_turn(side, event) for event in EVENTS] for side in sides}))


if __name__ == "__main__":
    main()
