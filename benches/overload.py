#!/usr/bin/env python3
"""Answers per second as the load grows past what three nodes can do, and what a modest client sees beside it.

    cargo build --profile dist --bin shoal && PEER=valkey-server benches/overload.py incr set-quorum

The arguments are cases, by default all; `get` reads through a gateway. PEER adds one Redis or Valkey. A connection sends DEPTH commands,
and reads their replies. Three connections that do so without a pause show the capacity. Then 900 connections are offered multiples of it
(LOADS) for DURATION seconds each. A pipeline that finds no free connection waits, as in an application's pool. The modest client sends one
such command every 10 ms. PICTURE names a file for the curves of the last case.
"""

import math
import os
import selectors
import socket
import sys
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from chart import text
from lib.harness.nodes import Machine, Server
from lib.harness.resp import Connection, Word, encode

DEPTH, DURATION = int(os.environ.get("DEPTH", "500")), float(os.environ.get("DURATION", "5"))
LOADS = [float(it) for it in os.environ.get("LOADS", "0.5 1 2 5 10").split()]
CONNECTIONS = 900
MIDDLE, END = 'text-anchor="middle"', 'text-anchor="end"'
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


def flood(clients: list[socket.socket], pipelines: list[bytes], rate: float) -> tuple[int, int]:
    """Offers so many commands a second. Returns how many have succeeded, and how many have failed."""
    selector, free, owed, sent, errors, began = selectors.DefaultSelector(), list(clients), {}, 0, 0, time.monotonic()
    last_byte = dict.fromkeys(clients, b"\n")
    for client in clients:
        selector.register(client, selectors.EVENT_READ, client)
    while (elapsed := time.monotonic() - began) < DURATION or len(free) < len(clients):
        while free and elapsed < DURATION and sent * DEPTH < elapsed * rate:
            client = free.pop()
            client.sendall(pipelines[sent % len(pipelines)])
            owed[client], sent = DEPTH, sent + 1
        for key, _ in selector.select(0.001):
            client = key.data
            replies = client.recv(1 << 16) or sys.exit("a connection was closed")
            errors += (last_byte[client] + replies).count(b"\n-")
            owed[client], last_byte[client] = owed[client] - replies.count(b"\n"), replies[-1:]
            if not owed[client]:
                free.insert(0, client)
    return sent * DEPTH - errors, errors


def measure(name: str, servers: list[Server], ports: list[int], command: Callable[[str], list[Word]]) -> list[tuple[float, float]]:
    """For each of the loads, the successes a second and the p99 of the modest client."""
    pipelines = [b"".join(encode(command(f"{n}:{key}")) for key in range(DEPTH)) for n in range(CONNECTIONS)]

    def offer(load: str, count: int, rate: float) -> tuple[float, float]:
        with ProcessPoolExecutor(1) as aside, ExitStack() as stack:
            clients = [stack.enter_context(socket.create_connection(("127.0.0.1", ports[n % len(ports)]))) for n in range(count)]
            # Otherwise the modest client would wait behind them to be accepted.
            for client in clients:
                client.sendall(encode(["PING"]))
                client.recv(16)
            p99 = aside.submit(modest_p99, ports[0], encode(command("modest")))
            began, before = time.monotonic(), sum(it.milliseconds() for it in servers)
            done, errors = flood(clients, pipelines, rate)
            ended, used = time.monotonic(), (sum(it.milliseconds() for it in servers) - before) / 1000
            Connection(ports[0]).ask(*command("new"))
            times = f"{p99.result():.0f} ms | {1000 * (time.monotonic() - ended):.0f} ms"
            print(f"| {name} | {load} | {done / (ended - began):,.0f} | {done / used:,.0f} | {errors:,} | {times} |", flush=True)
            return done / (ended - began), p99.result()

    capacity, _ = offer("3 connections", 3, math.inf)
    return [offer(f"{load:g} times", CONNECTIONS, load * capacity) for load in LOADS]


def draw(curves: dict[str, list[tuple[float, float]]]) -> str:
    parts = [
        '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 800 300" font-family="sans-serif" font-size="12">',
        '<rect width="800" height="300" fill="white"/>',
        text(400, 292, "Offered load, as a multiple of each side's capacity", MIDDLE),
    ]
    for panel, title in enumerate(["Answers a second", "p99 of a modest client, in ms"]):
        left, highest = 70 + 400 * panel, max(point[panel] for curve in curves.values() for point in curve)
        step = 10 ** math.floor(math.log10(highest / 4))
        top, xs = 4 * step * math.ceil(highest / 4 / step), [left + 300 * load / max(LOADS) for load in LOADS]
        parts += [text(left, 20, title), *(text(x, 270, f"{load:g}", MIDDLE) for x, load in zip(xs, LOADS, strict=True))]
        for line in range(5):
            parts += [f'<path d="M{left} {255 - 50 * line}h300" stroke="#ddd"/>', text(left - 6, 259 - 50 * line, f"{top * line / 4:,.0f}", END)]
        for n, ((name, curve), colour) in enumerate(zip(curves.items(), ["#2166ac", "#e08214"], strict=False)):
            points = " ".join(f"{x:.0f},{255 - 200 * point[panel] / top:.0f}" for x, point in zip(xs, curve, strict=True))
            parts.append(f'<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="2"/>')
            parts.append(f'<text x="{left + 150 * n}" y="42" fill="{colour}">■ {name}</text>')
    return "\n".join([*parts, "</svg>\n"])


def main() -> None:
    print("| | Load | Successes a second | Per processor second | Errors | p99 of the modest client | A new client afterwards |\n" + "|---" * 7 + "|")
    for case in sys.argv[1:] or CASES:
        with ExitStack() as stack:
            machine = Machine(stack)
            members = machine.three(0)
            gateways = [machine.node(3, 0, machine.seeds(range(3))).ready()] if case == "get" else []
            curves = {"Shoal, three nodes": measure(case, members + gateways, [it.port for it in gateways or members], CASES[case])}
            if (peer := os.environ.get("PEER")) and case != "set-quorum":
                name, server = os.path.basename(peer), machine.redis(peer)
                curves[f"one {name}"] = measure(f"{case}, {name}", [server], [server.port], CASES[case])
    if picture := os.environ.get("PICTURE"):
        Path(picture).write_text(draw(curves))


if __name__ == "__main__":
    main()
