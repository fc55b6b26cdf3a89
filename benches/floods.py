#!/usr/bin/env python3
"""The peak memory of three full nodes under floods on all protocols at once, while one is killed and refilled.

    cargo build --profile dist --bin shoal && benches/floods.py 256 600

The arguments are `max_memory` in MiB and the seconds, and may be followed by the names of some floods. A flood that is refused or
disconnected begins again. The exit code is 1 if a node ends by itself, or exceeds the manual's 1.2 times `max_memory` plus 384 MiB.
"""

import random
import signal
import socket
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, suppress

from lib.harness.nodes import Machine, Server, whole
from lib.harness.resp import Refusal, encode
from lib.harness.wait import wait_for

LARGE = b"x" * 1_000_000
# Added to a node's port.
RESP, HTTP, GRPC, MEMCACHED = 0, 1, 2, 4
# For so many seconds, a stalled client reads nothing.
STALL = 10


class Clients(ExitStack):
    """The connections of one turn of a flood."""

    def __init__(self, nodes: list[Server]) -> None:
        super().__init__()
        self.nodes = nodes

    def send(self, count: int, protocol: int, request: Callable[[], bytes]) -> list[socket.socket]:
        clients = []
        for _ in range(count):
            with suppress(OSError):
                client = self.enter_context(socket.create_connection(("127.0.0.1", random.choice(self.nodes).port + protocol), STALL))
                client.sendall(request())
                clients.append(client)
        return clients

    def ask(self, count: int, request: Callable[[], bytes]) -> None:
        """Sends over RESP, and reads all replies."""
        for client in self.send(count, RESP, lambda: request() + b"ECHO END\r\n"):
            with suppress(OSError):
                while (replies := client.recv(1 << 20)) and not replies.endswith(b"END\r\n"):
                    pass


def large_key() -> bytes:
    return b"large:%d" % random.randrange(16)


def pipelines(clients: Clients) -> None:
    def request() -> bytes:
        line = random.choice([b"INCR n", b"SET s", b"CL QUORUM SET q", b"DEL s", b"GET s"])
        first, value = random.randrange(1_000_000), b" value" if b"SET" in line else b""
        return b"".join(b"%s%d%s\r\n" % (line, key, value) for key in range(first, first + 500))

    clients.ask(900, request)


def large_writes(clients: Clients) -> None:
    clients.ask(100, lambda: encode(["SET", large_key(), LARGE]) + encode(["SET", random.getrandbits(40), LARGE]))


def idle_after_large_replies(clients: Clients) -> None:
    clients.ask(500, lambda: b"GETRANGE %s 0 200000\r\n" % large_key())
    time.sleep(STALL)


def unread_replies(clients: Clients) -> None:
    clients.send(30, RESP, lambda: b"GET %s\r\n" % large_key() * 50)
    clients.send(100, MEMCACHED, lambda: b"get %s\r\n" % large_key() * 50)
    clients.send(100, HTTP, lambda: b"GET /cache/%s HTTP/1.1\r\nHost: localhost\r\nAccept: application/octet-stream\r\n\r\n" % large_key() * 50)
    clients.send(12, GRPC, grpc_reads)
    time.sleep(STALL)


def grpc_reads() -> bytes:
    """A connection of HTTP/2 with 200 calls, which never opens its window."""

    def frame(kind: int, flags: int, stream: int, body: bytes) -> bytes:
        return len(body).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + body

    def counted(text: bytes) -> bytes:
        return bytes([len(text)]) + text

    fields = {b":method": b"POST", b":scheme": b"http", b":path": b"/shoal.kv.v1.Kv/Get", b"content-type": b"application/grpc"}
    head = b"".join(b"\0" + counted(name) + counted(value) for name, value in fields.items())
    message = bytes(4) + counted(b"\x0a" + counted(large_key()))
    calls = (frame(1, 4, stream, head) + frame(0, 1, stream, message) for stream in range(1, 400, 2))
    return b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, b"") + b"".join(calls)


def unfinished_uploads(clients: Clients) -> None:
    clients.send(100, RESP, lambda: encode(["SET", "upload", LARGE])[:-9])
    clients.send(100, MEMCACHED, lambda: b"set upload 0 0 1000009\r\n" + LARGE)
    head = b"PUT /cache/upload HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/octet-stream\r\nContent-Length: 1000009\r\n\r\n"
    clients.send(100, HTTP, lambda: head + LARGE)
    time.sleep(STALL)


def stalled_subscribers(clients: Clients) -> None:
    clients.send(60, RESP, lambda: b"SUBSCRIBE %d\r\n" % random.randrange(20))
    for _ in range(100):
        clients.ask(1, lambda: b"".join(encode(["PUBLISH", channel, LARGE[:10_000]]) for channel in range(20)) * 20)


def large_sorted_set(clients: Clients) -> None:
    def request() -> bytes:
        return encode(["ZADD", "scores", *(word for n in random.sample(range(150_000), 500) for word in (random.getrandbits(20), f"{n:0300}"))])

    clients.ask(8, request)


FLOODS = [pipelines, large_writes, idle_after_large_replies, unread_replies, unfinished_uploads, stalled_subscribers, large_sorted_set]


def fill(node: Server, memory_mib: int) -> None:
    client = node.connect()
    for key in range(20 * memory_mib):
        with suppress(Refusal):
            client.ask("CL", "ALL", "SET", f"large:{key}" if key < 16 else key, LARGE if key < 16 else LARGE[:55_000])


def main() -> None:
    memory_mib, seconds = int(sys.argv[1]), float(sys.argv[2])
    turns: Counter[str] = Counter()
    is_over = threading.Event()

    def repeat(flood: Callable[[Clients], None]) -> None:
        while not is_over.is_set():
            with Clients(nodes) as clients:
                flood(clients)
            turns[flood.__name__] += 1

    with ExitStack() as stack:
        machine = Machine(stack)
        memcached = [f"--memcached=127.0.0.1:{machine.ports[n] + MEMCACHED}" for n in range(3)]
        nodes = whole([machine.node(n, 0, machine.seeds(range(3)), memcached[n], memory_mib=memory_mib) for n in range(3)])
        fill(nodes[0], memory_mib)
        for flood in FLOODS:
            if flood.__name__ in sys.argv[3:] or not sys.argv[3:]:
                threading.Thread(target=repeat, args=[flood], daemon=True).start()
        time.sleep(seconds / 4)
        nodes[1].process.send_signal(signal.SIGSTOP)
        time.sleep(2)
        nodes[1].process.send_signal(signal.SIGCONT)
        time.sleep(seconds / 8)
        peaks = [nodes[2].resident_mib()]
        nodes[2].stop(kill=True)
        time.sleep(seconds / 8)
        nodes[2].start()
        time.sleep(seconds / 2)
        if any(node.process.poll() is not None for node in nodes):
            sys.exit("a node has ended")
        print(f"refilled beside the floods: {nodes[2].metric('rebuild_vnodes_total'):.0f} of 1024 vnodes", flush=True)
        is_over.set()
        wait_for("the killed node is refilled", lambda: nodes[2].get("/health/ready"))
        peaks += [node.resident_mib() for node in nodes]
        rule = 1.2 * memory_mib + 384
        print(f"turns: {dict(turns)}\npeaks: {peaks} MiB, of {rule:.0f} by the rule")
        sys.exit(max(peaks) > rule)


if __name__ == "__main__":
    main()
