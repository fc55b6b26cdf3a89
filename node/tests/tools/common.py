"""What the scripts share: connections that take and return text, and the data that tools look at."""

import contextlib
import os
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "benches"))
from lib.harness.resp import Connection, as_text
from lib.harness.wait import wait_for

ADDRESSES = os.environ["TRY_RESP"].split(",")
TYPES = {f"user:{n}": "string" for n in range(100)} | {name: name for name in ["string", "hash", "list", "set", "zset"]}


class Node(Connection):
    def __init__(self, address=ADDRESSES[0], name=None):
        host, port = address.split(":")
        super().__init__(int(port), host)
        if name:
            self(f"CLIENT SETNAME {name}")

    def __call__(self, line):
        return as_text(self.ask(*line.split(" ")))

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
    return wait_for("the condition holds", holds, 60)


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
