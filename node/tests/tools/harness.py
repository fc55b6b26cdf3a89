"""What the scripts share: connections that send exactly the given words, and the data that tools look at."""

import contextlib
import os
import socket
import subprocess
import time

ADDRESSES = os.environ["TRY_RESP"].split(",")
TYPES = {f"user:{n}": "string" for n in range(100)} | {name: name for name in ["string", "hash", "list", "set", "zset"]}


class Refused(Exception):
    pass


class Node:
    def __init__(self, address=ADDRESSES[0], name=None):
        self.stream = socket.create_connection(tuple(address.split(":")), timeout=60).makefile("rwb")
        if name:
            self(f"CLIENT SETNAME {name}")

    def __call__(self, line):
        words = line.split(" ")
        self.stream.write((f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode())
        self.stream.flush()
        return self.reply()

    def reply(self):
        line = self.stream.readline().decode().rstrip()
        kind, rest = line[0], line[1:]
        if kind == "-":
            raise Refused(rest)
        if kind in "+:":
            return rest if kind == "+" else int(rest)
        if rest == "-1":
            return None
        return [self.reply() for _ in range(int(rest))] if kind == "*" else self.stream.read(int(rest) + 2)[:-2].decode()

    def fields(self, line="INFO"):
        return dict(row.split(":", 1) for row in self(line).splitlines() if ":" in row)

    def scan(self, options):
        cursor, keys = self(f"SCAN 0 {options}")
        while cursor != "0":
            cursor, more = self(f"SCAN {cursor} {options}")
            keys += more
        return keys


def primaries(name=None, seed=ADDRESSES[0]):
    return [Node(address, name) for address in {f"{row[2][0]}:{row[2][1]}" for row in Node(seed)("CLUSTER SLOTS")}]


def expect(got, wanted):
    assert got == wanted, f"{got} instead of {wanted}"


def eventually(holds):
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if result := holds():
                return result
        time.sleep(0.05)
    raise TimeoutError


@contextlib.contextmanager
def running(*command):
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def fill():
    """Leaves exactly the keys of TYPES on every node."""
    eventually(lambda: all(len(primaries(seed=address)) == len(ADDRESSES) for address in ADDRESSES))
    node = Node()
    for line in ["FLUSHALL", "CL ALL", f"SETEX string 1000 {'x' * 500}", "HSET hash a 1", "RPUSH list a b", "SADD set a", "ZADD zset 1 a"]:
        node(line)
    node("MSET " + " ".join(f"user:{n} v" for n in range(100)))
    eventually(lambda: all(Node(address)("DBSIZE") == len(TYPES) for address in ADDRESSES))
    return node
