#!/usr/bin/env python3
"""Answers per second as ever more connections pipeline their commands, and what a modest client sees beside them.

    cargo build --profile dist --bin shoal && PEER=valkey-server benches/overload.py incr set-quorum

The arguments are cases, by default all. Three nodes take the load; `get` reads through a gateway. PEER adds one Redis or Valkey.
Each connection sends DEPTH commands, reads their replies, and begins again until DURATION seconds are over. Three connections about
saturate the nodes. The modest client sends one such command every 10 ms. CONNECTIONS may be set, too.
"""

import os
import selectors
import socket
import sys
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack

from harness import Connection, Machine, Word, encode, free_port, seeds, started

DEPTH, DURATION = int(os.environ.get("DEPTH", "500")), float(os.environ.get("DURATION", "5"))
CONNECTIONS = [int(it) for it in os.environ.get("CONNECTIONS", "3 30 300 900").split()]
# Each has a reply of one line.
CASES: dict[str, Callable[[str], list[Word]]] = {
    "incr": lambda key: ["INCR", f"count:{key}"],
    "set": lambda key: ["SET", key, "x" * 32],
    "set-quorum": lambda key: ["CL", "QUORUM", "SET", key, "x" * 32],
    "del": lambda key: ["DEL", key],
    "get": lambda key: ["GET", f"missing:{key}"],
}


def modest_p99(port: int, request: bytes) -> float:
    """In milliseconds."""
    times, end = [], time.monotonic() + DURATION
    with socket.create_connection(("127.0.0.1", port)) as client:
        while (began := time.monotonic()) < end:
            client.sendall(request)
            client.recv(4096)
            times.append(time.monotonic() - began)
            time.sleep(0.01)
    return 1000 * sorted(times)[len(times) * 99 // 100]


def flood(clients: list[socket.socket], pipelines: list[bytes]) -> tuple[int, int]:
    """Returns how many commands have succeeded, and how many have failed."""
    selector, owed, sent, errors, end = selectors.DefaultSelector(), {}, 0, 0, time.monotonic() + DURATION

    def send(client: socket.socket) -> None:
        nonlocal sent
        client.sendall(pipelines[sent % len(pipelines)])
        owed[client], sent = DEPTH, sent + 1

    last_byte = dict.fromkeys(clients, b"\n")
    for client in clients:
        selector.register(client, selectors.EVENT_READ, client)
        send(client)
    while selector.get_map():
        for key, _ in selector.select():
            client = key.data
            replies = client.recv(1 << 16) or sys.exit("a connection was closed")
            errors += (last_byte[client] + replies).count(b"\n-")
            owed[client], last_byte[client] = owed[client] - replies.count(b"\n"), replies[-1:]
            if not owed[client]:
                (send if time.monotonic() < end else selector.unregister)(client)
    return sent * DEPTH - errors, errors


def measure(name: str, servers: list[Connection], ports: list[int], command: Callable[[str], list[Word]]) -> None:
    pipelines = [b"".join(encode(command(f"{n}:{key}")) for key in range(DEPTH)) for n in range(max(CONNECTIONS))]
    for count in CONNECTIONS:
        with ProcessPoolExecutor(1) as aside, ExitStack() as stack:
            clients = [stack.enter_context(socket.create_connection(("127.0.0.1", ports[n % len(ports)]))) for n in range(count)]
            # Otherwise the modest client would wait behind them to be accepted.
            for client in clients:
                client.sendall(encode(["PING"]))
                client.recv(16)
            p99 = aside.submit(modest_p99, ports[0], encode(command("modest")))
            began, before = time.monotonic(), sum(it.milliseconds() for it in servers)
            done, errors = flood(clients, pipelines)
            took, used = time.monotonic() - began, (sum(it.milliseconds() for it in servers) - before) / 1000
            print(f"| {name} | {count} | {done / took:,.0f} | {done / used:,.0f} | {errors:,} | {p99.result():.0f} ms |", flush=True)


def main() -> None:
    print("| | Connections | Successes a second | Per processor second | Errors | p99 of the modest client |\n" + "|---" * 6 + "|")
    for case in sys.argv[1:] or CASES:
        with ExitStack() as stack:
            machine = Machine(stack)
            members = machine.three(0)
            gateways = [machine.node(3, 0, seeds(range(3))).ready()] if case == "get" else []
            servers = [Connection(it.process, it.port) for it in members + gateways]
            measure(case, servers, [it.port for it in gateways or members], CASES[case])
            if (peer := os.environ.get("PEER")) and case != "set-quorum":
                port = free_port()
                with started(port, machine.directory / "peer.log", peer, "--bind", "127.0.0.1", "--port", str(port), "--save", "") as server:
                    measure(f"{case}, {os.path.basename(peer)}", [server], [port], CASES[case])


if __name__ == "__main__":
    main()
