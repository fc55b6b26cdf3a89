"""Clients that go on through the whole event, at every node, and come back as soon as a node listens. Their answers are counted."""

import itertools
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from fnmatch import fnmatchcase

from clients import Resp
from cluster import Cluster
from judge import LATE_FOR_READS, Judge, Key, Look
from lib.harness.resp import Refusal
from observers import GLANCED
from values import MISSING

# Half of the keys that nobody changes are listed, and another half are read. So a quarter meets each combination.
LISTED, READ = "*:never:*[0-7]}", "*:never:*[4-9ab]}"
# The names of values that are listed too, but not judged.
CROWD = "filler:never:{########0}"
READS_AT_ONCE = 8
# None of these keys is judged. $n is new each time.
WRITES = ["SET filler:steady x", "INCR filler:visits", "SET filler:lock:$n x NX EX 60", *["GETEX filler:visitor:$n EX 60"] * 4]
# Seconds.
TIMEOUT, RECONNECT, LONGEST_PAUSE = 3, 0.005, 3


def is_listed(key: Key) -> bool:
    return fnmatchcase(key.name, LISTED)


class SteadyClients:
    def __init__(self, cluster: Cluster, judge: Judge, chance: random.Random) -> None:
        self.cluster, self.judge = cluster, judge
        self.listed = [key for key in judge.keys if is_listed(key)]
        # A read would repair the keys whose listings the observers compare with later reads.
        read = [key for key in judge.keys if fnmatchcase(key.name, READ) and key.change != GLANCED]
        self.unread, self.numbers = itertools.cycle(chance.sample(read, len(read))), itertools.count()
        self.has_ended = threading.Event()
        # The nodes that may not reach an owner although that is not absent.
        self.separated: set[int] = set()
        # For each turn of a client, the requests that were answered and those that were due.
        self.turns: list[tuple[int, float]] = []

    @contextmanager
    def running(self) -> Iterator[None]:
        # One more is for a newcomer.
        clients = list(itertools.product(range(len(self.cluster.nodes) + 1), [(self.scan, 0.5), (self.read, 0.05), (self.write, 0.1)]))
        with ThreadPoolExecutor(len(clients)) as pool:
            futures = [pool.submit(self.run, number, *kind) for number, kind in clients]
            try:
                yield
            finally:
                self.has_ended.set()
        for future in futures:
            future.result()

    def run(self, number: int, turn: Callable[[Resp], None], pause: float) -> None:
        while not self.has_ended.wait(RECONNECT):
            for node in [it for it in self.cluster.nodes if it.number == number and not it.is_old]:
                with suppress(OSError, Refusal), closing(Resp(node, TIMEOUT)) as client:
                    while not self.has_ended.is_set():
                        began = time.monotonic()
                        turn(client)
                        # It leaves most of a slow node's time to the changes.
                        self.has_ended.wait(min(max(pause, 5 * (time.monotonic() - began)), LONGEST_PAUSE))

    def answers(self, client: Resp, requests: list[str]) -> Iterator[tuple[int, object, float]]:
        """The place, the reply and the seconds of each request that succeeds."""
        began, answered = time.monotonic(), 0
        client.prepare(requests)
        client.send()
        try:
            for place, request in enumerate(requests):
                with suppress(Refusal):
                    yield place, client.receive(request), time.monotonic() - began
                    answered += 1
        finally:
            # A client that waits cannot send its next requests. Without counting those, a stall would cost nothing.
            self.turns.append((answered, len(requests) * max(1, (time.monotonic() - began) / LATE_FOR_READS)))

    def read(self, client: Resp) -> None:
        keys = [next(self.unread) for _ in range(READS_AT_ONCE)]
        for place, reply, seconds in self.answers(client, [key.type.read.replace("$k", key.name) for key in keys]):
            key = keys[place]
            may_miss = client.node.number in self.separated or key.may_seem_missing_after(seconds)
            if (value := key.type.value(reply)) or not may_miss:
                self.judge.see(key, value, "steady reader", client.node, Look.ONE)

    def write(self, client: Resp) -> None:
        for _ in self.answers(client, [it.replace("$n", str(next(self.numbers))) for it in WRITES]):
            pass

    def scan(self, client: Resp) -> None:
        """Listings are not counted, because one that cannot be complete is right to fail."""
        began = time.monotonic()
        names = client.scan(LISTED)
        self.cluster.listed_at = max(began, self.cluster.listed_at)
        for key in self.listed:
            if key.name not in names:
                self.judge.see(key, MISSING, "steady SCAN", client.node)

    def counts(self) -> tuple[int, int]:
        """The requests that were answered, and those that were due."""
        return sum(answered for answered, _ in self.turns), round(sum(due for _, due in self.turns))
