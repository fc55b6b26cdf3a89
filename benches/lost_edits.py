#!/usr/bin/env python3
"""Counts the acknowledged increments that a killed leader loses at `--edit one`, beside a Valkey primary with Sentinel.

    PEER=valkey-server benches/lost_edits.py

Clients send pipelines of INCR on one key straight to its leader, or to the primary, which gets SIGKILL after a second. The first
increment that a survivor answers tells how many are lost, and how long the failover took. SHOAL names the command. It needs Linux.
"""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from typing import Any

from lib.harness.nodes import Machine, Server, free_port, shoal
from lib.harness.resp import Connection, Refusal, encode
from lib.harness.turns import TURNS, spread
from lib.harness.wait import wait_for

PEER = os.environ.get("PEER", "valkey-server")
CLIENTS, PIPELINE, SECONDS = 4, 16, 1.0
# The default of Sentinel is 30 s.
DOWN_AFTER_MS = 1000

# Increments per second, lost increments, and seconds without an answer.
Turn = tuple[float, float, float]


def count(connection: Connection) -> int:
    """Increments until the server is gone. Returns the last count that it has acknowledged."""
    last: Any = 0
    with suppress(OSError, Refusal):
        while True:
            connection.socket.sendall(encode(["INCR", "counter"]) * PIPELINE)
            for _ in range(PIPELINE):
                last = connection.reply()
    return int(last)


def kill(leader: Server, survivors: list[Server]) -> Turn:
    clients = [leader.connect() for _ in range(CLIENTS)]
    with ThreadPoolExecutor(CLIENTS) as pool:
        counts = pool.map(count, clients)
        time.sleep(SECONDS)
        leader.process.kill()
        killed, acknowledged = time.monotonic(), max(counts)
    while time.monotonic() < killed + 60:
        for survivor in survivors:
            # Sentinel closes the connections of the replica that it promotes.
            with suppress(OSError, Refusal):
                kept: Any = survivor.connect().ask("INCRBY", "counter", 0)
                return acknowledged / SECONDS, max(acknowledged - kept, 0), time.monotonic() - killed
        time.sleep(0.01)
    raise TimeoutError("no survivor takes increments")


def of_shoal(machine: Machine) -> Turn:
    nodes = machine.three(0)
    shoal("level", "set", "--database=0", "--async", "--node", nodes[0].address("grpc"))
    first = nodes[0].connect()

    def leaders() -> list[Server]:
        first.ask("DECRBY", "counter", 0)
        return [node for node in nodes if node.metric("atomic_in_place_total")]

    wait_for("the leader has its lease", leaders)
    [leader] = leaders()
    return kill(leader, [node for node in nodes if node is not leader])


def info(server: Server) -> str:
    return str(server.connect().ask("INFO"))


def sentinel(machine: Machine, primary: Server) -> Server:
    port = free_port()
    file = machine.directory / f"{port}.conf"
    watch = [f"monitor main 127.0.0.1 {primary.port} 2", f"down-after-milliseconds main {DOWN_AFTER_MS}", "failover-timeout main 5000"]
    file.write_text(f"port {port}\nbind 127.0.0.1\n" + "".join(f"sentinel {line}\n" for line in watch))
    return Server(machine.stack, port, [PEER, str(file), "--sentinel"], file.with_suffix(".log"))


def of_valkey(machine: Machine) -> Turn:
    primary = machine.redis(PEER, "--repl-diskless-sync-delay", "0")
    replicas = [machine.redis(PEER, "--replicaof", "127.0.0.1", str(primary.port)) for _ in range(2)]
    wait_for("the replicas follow", lambda: info(primary).count("state=online") == 2)
    sentinels = [sentinel(machine, primary) for _ in range(3)]
    wait_for("the sentinels know each other", lambda: all("slaves=2,sentinels=3" in info(it) for it in sentinels))
    return kill(primary, replicas)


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
