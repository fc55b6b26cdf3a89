#!/usr/bin/env python3
"""Five real nodes stay full under volatile-lru, through pauses, kills, a rolling restart, a restart of all and a leave.

    SHOAL=target/release/shoal node/tests/full_cluster.py [--minutes 15]

A cache, sessions and queues share them. It exits with 1 if a session or a job is lost, if a deleted or popped one returns, if too
few requests succeed, if a node was not full, or if resident memory breaks the rule of OPERATIONS.md. Then the logs stay.
Each fault happens at least once, so a short run takes longer than it is told. It needs Linux.
"""

import argparse
import itertools
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[2] / "benches"))
from lib.harness.nodes import Machine, built
from lib.harness.resp import Command, Connection, Frame, Refusal, as_text, decode
from lib.harness.wait import wait_for

SHOAL = built("release")
MIB = 1 << 20
PATIENCE = 180
# Of the requests to nodes that are meant to serve.
LEAST_SUCCESS = 0.9
# The share of max_memory from which a node counts as full, and the share of its samples in which it must be.
FULL, LEAST_FULL = 0.85, 0.8
SESSIONS, QUEUES, BACKLOG = 3000, 4, 200

faults: list[str] = []


class Unanswered(Exception):
    """The request may or may not take effect."""


def fail(what: str) -> None:
    faults.append(what)
    if len(faults) <= 20:
        say(f"WRONG: {what}")


def say(what: str) -> None:
    print(time.strftime("%H:%M:%S", time.gmtime()), what, flush=True)


class Node:
    """A server, and what is known of it."""

    def __init__(self, machine: Machine, number: int, max_memory: int) -> None:
        self.name, self.snapshots, self.max_memory = f"node {number}", machine.home(number) / "snapshot", max_memory
        self.is_serving = False
        self.peak = 0
        self.was_full: list[bool] = []
        flags = [f"--snapshot-dir={self.snapshots}", f"--max-memory={max_memory}", "--eviction-policy=volatile-lru"]
        self.server = machine.serve(number, machine.seeds(range(5)), *flags)

    @property
    def process(self) -> subprocess.Popen[bytes]:
        return self.server.process

    def start(self) -> None:
        self.server.start()

    def wait_until(self, check: str) -> None:
        wait_for(f"{self.name} is {check}", lambda: self.server.is_healthy(check), PATIENCE)

    def serve(self) -> None:
        self.wait_until("ready")
        self.is_serving = True

    def interrupt(self, how: signal.Signals) -> None:
        self.is_serving = False
        self.note_peak()
        self.process.send_signal(how)

    def wait_for_exit(self, code: int = 0) -> None:
        if self.process.wait(PATIENCE) != code:
            fail(f"{self.name} has exited with {self.process.returncode}")

    def note_peak(self) -> None:
        if self.process.poll() is not None:
            raise ChildProcessError(f"{self.name} has ended by itself with {self.process.returncode}")
        self.peak = max(self.peak, self.server.resident_mib() * MIB)

    def is_full(self) -> bool:
        return self.server.metric("store_shard_bytes") >= FULL * self.max_memory


def outcome(frame: Frame) -> Any:
    try:
        return as_text(decode(frame))
    except Refusal as refusal:
        return Unanswered(str(refusal).split()[0])


class Workload:
    """One client, which takes a step at a fixed rate through any node that serves."""

    steps_per_second = 20

    def __init__(self, nodes: list[Node]) -> None:
        self.nodes, self.name = nodes, type(self).__name__.lower()
        self.connections: dict[subprocess.Popen[bytes], Connection] = {}
        self.outcomes: Counter[str] = Counter()
        self.numbers = itertools.count()

    def step(self) -> None:
        raise NotImplementedError

    def run(self, end: threading.Event) -> None:
        while not end.wait(1 / self.steps_per_second):
            self.step()

    def ask(self, *commands: Command) -> list[Any]:
        while not (serving := [node for node in self.nodes if node.is_serving]):
            time.sleep(0.1)
        node = random.choice(serving)
        process = node.process
        try:
            if process not in self.connections:
                self.connections[process] = node.server.connect(timeout=5)
            replies = [outcome(frame) for frame in self.connections[process].frames(*commands)]
        except OSError as error:
            self.connections.pop(process, None)
            replies = [Unanswered(type(error).__name__)] * len(commands)
        self.outcomes.update(str(reply) if isinstance(reply, Unanswered) else "ok" for reply in replies)
        return replies


class Cache(Workload):
    """Large values keep the nodes full, and small ones expire into tombstones."""

    def step(self) -> None:
        commands: list[Command] = []
        for number in itertools.islice(self.numbers, 5):
            commands += [
                ("SET", f"page:{number}", "p" * random.randrange(1000, 30000), "EX", 3600),
                ("SET", f"token:{number}", "t" * 100, "EX", random.randrange(1, 10)),
                ("GET", f"page:{number - random.randrange(3000)}"),
            ]
        self.ask(*commands)


class Sessions(Workload):
    """Each key is set once, without an expiry, and deleted once. After an unanswered request it is not judged."""

    def __init__(self, nodes: list[Node]) -> None:
        super().__init__(nodes)
        self.live: list[str] = []
        self.deleted: list[str] = []

    def step(self) -> None:
        self.live += self.write("SET", [f"session:{number}" for number in itertools.islice(self.numbers, 4)])
        count = min(len(self.live), 2 if len(self.live) < SESSIONS else 4)
        self.deleted += self.write("DEL", [self.live.pop(random.randrange(len(self.live))) for _ in range(count)])
        for keys, is_live in (self.live, True), (self.deleted, False), (self.deleted[-1000:], False):
            self.check(random.sample(keys, min(len(keys), 3)), is_live)

    def write(self, name: str, keys: list[str]) -> list[str]:
        """Returns the keys whose write was acknowledged."""
        replies = self.ask(*(["CL", "QUORUM", name, key] + [key * 40] * (name == "SET") for key in keys))
        return [key for key, reply in zip(keys, replies, strict=True) if not isinstance(reply, Unanswered)]

    def check(self, keys: list[str], is_live: bool) -> list[str]:
        """Returns the keys that could not be read."""
        unread = []
        for key, reply in zip(keys, self.ask(*(("CL", "QUORUM", "GET", key) for key in keys)), strict=True):
            if isinstance(reply, Unanswered):
                unread.append(key)
            elif reply != (key * 40 if is_live else None):
                fail(f"{key} is lost" if is_live else f"{key} was deleted, and has returned")
        return unread

    def audit(self) -> None:
        deadline = time.monotonic() + PATIENCE
        for keys, is_live in (list(self.live), True), (list(self.deleted), False):
            while keys and time.monotonic() < deadline:
                keys[:200] = self.check(keys[:200], is_live)
            if keys:
                fail(f"{len(keys)} sessions cannot be read")
        say(f"{len(self.live)} live and {len(self.deleted)} deleted sessions checked")


class Queue(Workload):
    """A list of distinct jobs. Each unanswered pop excuses one missing job."""

    steps_per_second = 8

    def __init__(self, nodes: list[Node], number: int) -> None:
        super().__init__(nodes)
        self.name = f"queue:{number}"
        # The first queue is often empty, so that its key is deleted.
        self.backlog = BACKLOG * number
        self.waiting: set[int] = set()
        self.popped: set[int] = set()
        self.unanswered_pops = 0

    def step(self) -> None:
        job = next(self.numbers)
        if not isinstance(self.ask(("RPUSH", self.name, f"{job:>200}"))[0], Unanswered):
            self.waiting.add(job)
        for _ in range(2 if len(self.waiting) > self.backlog else job % 2):
            self.pop()

    def pop(self) -> bool:
        """Returns False if the queue is empty."""
        [reply] = self.ask(("LPOP", self.name))
        if isinstance(reply, Unanswered):
            self.unanswered_pops += 1
        elif reply is not None:
            if int(reply) in self.popped:
                fail(f"job {int(reply)} of {self.name} was popped twice")
            self.popped.add(int(reply))
            self.waiting.discard(int(reply))
        return reply is not None

    def audit(self) -> None:
        wait_for(f"{self.name} is empty", lambda: not all(self.pop() for _ in range(500)), PATIENCE)
        counts = f"{len(self.popped)} popped, {len(self.waiting)} missing, {self.unanswered_pops} pops unanswered"
        (fail if len(self.waiting) > self.unanswered_pops else say)(f"{self.name}: {counts}")


def pause(nodes: list[Node]) -> None:
    node = random.choice(nodes)
    node.interrupt(signal.SIGSTOP)
    time.sleep(random.uniform(2, 15))
    node.process.send_signal(signal.SIGCONT)
    node.serve()


def kill(nodes: list[Node]) -> None:
    node = random.choice(nodes)
    node.wait_until("safe-to-stop")
    node.interrupt(signal.SIGKILL)
    node.wait_for_exit(-signal.SIGKILL)
    time.sleep(random.uniform(0, 10))
    node.start()
    node.serve()


def rolling_restart(nodes: list[Node]) -> None:
    """Every other node loses its snapshot, and rebuilds."""
    for number, node in enumerate(nodes):
        node.wait_until("safe-to-stop")
        node.interrupt(signal.SIGTERM)
        node.wait_for_exit()
        if number % 2:
            shutil.rmtree(node.snapshots)
        node.start()
        node.serve()


def restart_of_all(nodes: list[Node]) -> None:
    for node in nodes:
        node.interrupt(signal.SIGTERM)
    for step in Node.wait_for_exit, Node.start, Node.serve:
        for node in nodes:
            step(node)


def leave(nodes: list[Node]) -> None:
    node = nodes[-1]
    subprocess.run([SHOAL, "leave", f"--node={node.server.address('grpc')}"], check=True, timeout=PATIENCE)
    node.interrupt(signal.SIGTERM)
    node.wait_for_exit()
    nodes.pop()


def disturb(nodes: list[Node], seconds: float) -> None:
    """Spreads the faults over the time, and samples between them whether the nodes are full."""
    small = [pause, kill] * int(seconds / 200)
    plan = [pause, kill, *small, rolling_restart, *small, restart_of_all, *small, leave, *small[:2]]
    began = time.monotonic()
    for done, fault in enumerate(plan, 1):
        say(fault.__name__.replace("_", " "))
        fault(nodes)
        while True:
            time.sleep(2)
            for node in nodes:
                node.note_peak()
                node.was_full.append(node.is_full())
            if time.monotonic() >= began + seconds * done / len(plan):
                break


def soak(nodes: list[Node], seconds: float) -> None:
    for node in nodes:
        node.serve()
    filler = Cache(nodes)

    def fill() -> bool:
        for _ in range(40):
            filler.step()
        return all(node.is_full() and node.server.metric("store_evictions_total") for node in nodes)

    wait_for("all nodes are full", fill, PATIENCE)
    filler.outcomes.clear()
    judged: list[Sessions | Queue] = [Sessions(nodes), *(Queue(nodes, number) for number in range(QUEUES))]
    workloads: list[Workload] = [filler, *judged]
    end = threading.Event()
    threading.excepthook = lambda failure: fail(f"a client has failed: {failure.exc_value!r}")
    threads = [threading.Thread(target=workload.run, args=[end], daemon=True) for workload in workloads]
    for thread in threads:
        thread.start()
    disturb(list(nodes), seconds)
    end.set()
    for thread, workload in zip(threads, workloads, strict=True):
        thread.join()
        # A client that mostly waits has few failures, too.
        least = max(LEAST_SUCCESS * workload.outcomes.total(), seconds * workload.steps_per_second / 2)
        (say if workload.outcomes["ok"] >= least else fail)(f"requests of {workload.name}: {dict(workload.outcomes)}")
    for each in judged:
        each.audit()
    for node in nodes:
        share, limit = sum(node.was_full) / len(node.was_full), node.max_memory * 3 // 2 + 512 * MIB
        (say if share >= LEAST_FULL else fail)(f"{node.name} was full in {share:.0%} of its samples")
        (say if node.peak <= limit else fail)(f"{node.name} took up to {node.peak // MIB} of {limit // MIB} MiB")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=15)
    parser.add_argument("--mebibytes", type=int, default=64, help="max_memory of each node")
    options = parser.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="shoal-full-"))
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    began = time.monotonic()
    try:
        with ExitStack() as stack:
            machine = Machine(stack, SHOAL, folder)
            soak([Node(machine, number, options.mebibytes * MIB) for number in range(5)], options.minutes * 60)
    except (OSError, subprocess.SubprocessError) as error:
        fail(str(error))
    say(f"nodes and clients used {sum(os.times()[:4]) / (time.monotonic() - began):.2f} cores")
    if faults:
        say(f"{len(faults)} faults; the logs are in {folder}")
        return 1
    shutil.rmtree(folder)
    say("all promises were kept")
    return 0


if __name__ == "__main__":
    sys.exit(main())
