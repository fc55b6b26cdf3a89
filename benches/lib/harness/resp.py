"""A RESP client that sends exactly the given words."""

import socket
import ssl
from collections.abc import Sequence
from typing import Any

# Seconds. No wait for a healthy server comes near it, however busy the machine is.
PATIENCE = 120

# Each character of a str is one byte.
Word = str | int | bytes
Command = Sequence[Word]
Reply = int | bytes | None | list["Reply"]
# A reply that keeps its RESP type: bytes for a bulk string, a list that begins with its type for an aggregate, and else its line.
Frame = bytes | str | list["Frame"]


class Refusal(Exception):
    """An error reply."""


def encode(words: Command) -> bytes:
    parts = [word if isinstance(word, bytes) else str(word).encode("latin-1") for word in words]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(it), it) for it in parts)


def decode(frame: Frame) -> Reply:
    if isinstance(frame, bytes):
        return frame
    if isinstance(frame, list):
        return [decode(part) for part in frame[1:]]
    kind, rest = frame[0], frame[1:]
    if kind == "-":
        raise Refusal(rest)
    return int(rest) if kind == ":" else None if kind in "$*_" else rest.encode("latin-1")


def as_text(reply: Reply) -> Any:
    """The reply with str in place of bytes."""
    if isinstance(reply, list):
        return [as_text(part) for part in reply]
    return reply.decode() if isinstance(reply, bytes) else reply


class Connection:
    def __init__(self, port: int, host: str = "127.0.0.1", timeout: float | None = PATIENCE, tls: ssl.SSLContext | None = None) -> None:
        self.socket = socket.create_connection((host, port), timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self.stream = self.socket.makefile("rb", buffering=1 << 16)

    def ask(self, *words: Word) -> Reply:
        self.send(words)
        return self.reply()

    def pipeline(self, *commands: Command) -> list[Reply]:
        return [decode(frame) for frame in self.frames(*commands)]

    def frames(self, *commands: Command) -> list[Frame]:
        """A pipeline in which an error is a reply like any other."""
        self.send(*commands)
        return [self.frame() for _ in commands]

    def send(self, *commands: Command) -> None:
        self.socket.sendall(b"".join(map(encode, commands)))

    def reply(self) -> Reply:
        return decode(self.frame())

    def frame(self) -> Frame:
        line = self.line()
        kind, rest = line[0], line[1:]
        if kind not in "$*~%>" or rest == "-1":
            return line
        if kind != "$":
            return [kind, *(self.frame() for _ in range(int(rest) * (2 if kind == "%" else 1)))]
        value = self.stream.read(int(rest))
        self.line()
        return value

    def line(self) -> str:
        line = self.stream.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the server closed the connection")
        return line.decode("latin-1").rstrip()
