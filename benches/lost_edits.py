#!/usr/bin/env python3
"""Counts the acknowledged increments that a killed leader loses at `--edit one`, beside a Valkey primary with Sentinel.

    PEER=valkey-server benches/lost_edits.py

Clients send pipelines of INCR on one key straight to its leader, or to the primary, which gets SIGKILL after a second. The first
increment that a survivor answers tells how many are lost, and how long the failover took. SHOAL names the command. It needs Linux.
"""

import os
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from typing import Any

from harness import (
    TURNS,
    Connection,
    Machine,
    Refusal,
    Server,
    connected,
    encode,
    free_port,
    shoal,
    spread,
    wait_for,
)

PEER = os.environ.get("PEER", "valkey-server")
CLIENTS, PIPELINE, SECONDS = 4, 16, 1.0
# The default of Sentinel is 30 s.
DOWN_AFTER_MS = 1000

# Increments per second, lost increments, and seconds without an answer.
Turn = tuple[float, float, float]


def count(connection: Connection) -> int:
    """Increments until the server is gone. Returns the last count that it has acknowledged."""
    last: Any = 0
    with suppress(OSError, Refusal, ValueError):
        while True:
            connection.stream.write(encode(["INCR", "counter"]) * PIPELINE)
            connection.stream.flush()
            for _ in range(PIPELINE):
                last = connection.reply()
    return int(last)


def kill(connect: Callable[[], Connection], survivors: list[Connection]) -> Turn:
    clients = [connect() for _ in range(CLIENTS)]
    with ThreadPoolExecutor(CLIENTS) as pool:
        counts = pool.map(count, clients)
        time.sleep(SECONDS)
        clients[0].process.kill()
        killed, acknowledged = time.monotonic(), max(counts)
    while time.monotonic() < killed + 60:
        for survivor in survivors:
            with suppress(Refusal):
                kept: Any = survivor.ask("INCRBY", "counter", 0)
                return acknowledged / SECONDS, max(acknowledged - kept, 0), time.monotonic() - killed
        time.sleep(0.01)
    raise TimeoutError("no survivor takes increments")


def of_shoal(machine: Machine) -> Turn:
    nodes = machine.three(0)
    wait_for("all links stand", lambda: all(node.metric("peers_up") == 2 for node in nodes))
    shoal("level", "set", "--database=0", "--async", "--node", nodes[0].address("grpc"))
    first = connected(nodes[0].process, nodes[0].port)

    def leaders() -> list[Server]:
        first.ask("DECRBY", "counter", 0)
        return [node for node in nodes if node.metric("atomic_in_place_total")]

    wait_for("the leader has its lease", leaders)
    [leader] = leaders()
    return kill(lambda: Connection(leader.process, leader.port), [Connection(it.process, it.port) for it in nodes if it is not leader])


class Reconnecting(Connection):
    """Sentinel closes the connections of the replica that it promotes."""

    def __init__(self, server: Server) -> None:
        self.server = server

    def ask(self, *words: Any) -> Any:
        try:
            return Connection(self.server.process, self.server.port).ask(*words)
        except OSError as error:
            raise Refusal from error


def of_valkey(machine: Machine) -> Turn:
    def serve(settings: str, *flags: str) -> Reconnecting:
        port = free_port()
        file = machine.directory / f"{port}.conf"
        file.write_text(f"port {port}\nbind 127.0.0.1\ndir {machine.directory}\nlogfile {port}.log\ndbfilename {port}.rdb\n{settings}\n")
        return Reconnecting(Server(machine.stack, port, [PEER, str(file), *flags], None))

    primary = serve("repl-diskless-sync-delay 0")
    process, port = primary.server.process, primary.server.port
    replicas: list[Connection] = [serve(f"replicaof 127.0.0.1 {port}") for _ in range(2)]
    wait_for("the replicas follow", lambda: primary.ask("INFO", "replication").count(b"state=online") == 2)
    watch = f"sentinel monitor main 127.0.0.1 {port} 2\nsentinel down-after-milliseconds main {DOWN_AFTER_MS}"
    sentinels = [serve(f"{watch}\nsentinel failover-timeout main 5000", "--sentinel") for _ in range(3)]
    wait_for("the sentinels know each other", lambda: all(b"slaves=2,sentinels=3" in it.ask("INFO", "sentinel") for it in sentinels))
    return kill(lambda: Connection(process, port), replicas)


def main() -> None:
    sides: dict[str, list[Turn]] = {"Shoal": [], "Valkey": []}
    for _ in range(TURNS):
        for turns, run in zip(sides.values(), [of_shoal, of_valkey], strict=True):
            with ExitStack() as stack:
                turns.append(run(Machine(stack)))
    for name, turns in sides.items():
        rates, lost, seconds = map(spread, zip(*turns, strict=True))
        print(f"{name}: {rates} increments/s; lost {lost}; failover {seconds} s")


if __name__ == "__main__":
    main()
