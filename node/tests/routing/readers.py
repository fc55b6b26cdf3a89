"""Sends requests through the libraries, and sees which server gets each.

A reader is a program that takes a kind of reading, and addresses with commas between them. It gives its library nothing but these, and
prints `connected`. For each line `NUMBER KEY...` it then reads those keys, without waiting for earlier lines if its language allows.
It prints `NUMBER VALUE...`, or the number and an error. A key's value is its name; a hash has that in `field`.
"""

import bisect
import itertools
import re
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from subprocess import PIPE
from typing import IO

Address = tuple[str, int]

# Requests of each reader in a second.
RATE = 10
# A reader's keys come again after so many requests.
CYCLE = 200
PIPELINE = 4
# A later answer counts as none.
TIMELY_SECONDS = 2
KEY = re.compile(rb"\r\n(read:\S+)\r\n")
ETH_P_ALL, IPV4, ETHERNET_HEADER = 3, b"\x08\x00", 14


@dataclass
class Request:
    keys: list[str]
    due: float = field(default_factory=time.monotonic)
    answer: str | None = None
    is_timely: bool = False
    # The server to which each key went last, so after any redirects.
    servers: dict[str, Address] = field(default_factory=dict)

    def is_right(self) -> bool:
        return self.answer == " ".join(self.keys)


class Wire:
    """Reads the packets on the clients' bridge. Unlike MONITOR, this changes nothing about how a server treats a request."""

    def __init__(self) -> None:
        # The newest request for each key.
        self.requests: dict[str, Request] = {}
        self.socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 24)
        self.socket.bind(("clients", ETH_P_ALL))
        threading.Thread(target=self.follow, daemon=True).start()

    def follow(self) -> None:
        while True:
            frame, (_, _, direction, *_) = self.socket.recvfrom(1 << 16)
            if direction != socket.PACKET_OUTGOING or frame[ETHERNET_HEADER - 2 : ETHERNET_HEADER] != IPV4:
                continue
            packet = frame[ETHERNET_HEADER:]
            for key in map(bytes.decode, KEY.findall(packet)):
                if request := self.requests.get(key):
                    (port,) = struct.unpack_from("!H", packet, (packet[0] & 15) * 4 + 2)
                    request.servers[key] = socket.inet_ntoa(packet[16:20]), port


def keys_of(library: str, kind: str, in_one_slot: bool) -> list[list[str]]:
    """Those of each request of a cycle."""
    stems = [f"read:{library}:{kind}:{number}" for number in range(CYCLE)]
    if kind != "pipelines":
        return [[stem] for stem in stems]
    return [[f"read:{{{stem}}}:{n}" if in_one_slot else f"{stem}:{n}" for n in range(PIPELINE)] for stem in stems]


class Reader:
    def __init__(self, command: list[str], keys: list[list[str]], wire: Wire, log: IO[str]) -> None:
        self.keys, self.wire = keys, wire
        self.requests: list[Request] = []
        self.is_connected = False
        # Like a server, it gets a share of the processors of its own. Else a JVM may not start for minutes beside a build.
        self.process = subprocess.Popen(command, stdin=PIPE, stdout=PIPE, stderr=log, text=True, start_new_session=True)
        threading.Thread(target=self.follow, args=[self.process.stdout], daemon=True).start()

    def follow(self, lines: Iterable[str]) -> None:
        for line in lines:
            number, _, answer = line.rstrip("\n").partition(" ")
            if number == "connected":
                self.is_connected = True
            elif number.isdigit():
                request = self.requests[int(number)]
                request.answer, request.is_timely = answer, time.monotonic() - request.due < TIMELY_SECONDS

    def begin(self) -> None:
        threading.Thread(target=self.send, daemon=True).start()

    def send(self) -> None:
        """Goes on whether answers come or not, as the users of an application do."""
        with suppress(BrokenPipeError):
            while True:
                number = len(self.requests)
                request = Request(self.keys[number % CYCLE])
                self.requests.append(request)
                self.wire.requests.update(dict.fromkeys(request.keys, request))
                print(number, *request.keys, file=self.process.stdin, flush=True)
                time.sleep(1 / RATE)

    def since(self, start: float) -> list[Request]:
        """The requests from then on, up to the first that may still get a timely answer."""
        overdue = time.monotonic() - TIMELY_SECONDS
        requests = self.requests[bisect.bisect_left(self.requests, start, key=lambda it: it.due) :]
        return list(itertools.takewhile(lambda it: it.answer is not None or it.due < overdue, requests))

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()
