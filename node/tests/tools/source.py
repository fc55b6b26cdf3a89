"""A Redis with keys of every type, for the tools that move them to Shoal."""

import contextlib
import os
import tempfile

from common import TYPES, Node, eventually, expect, fill, running

SOURCE = os.environ["TRY_SPARE"]
READS = {"string": "GET {}", "hash": "HGETALL {}", "list": "LRANGE {} 0 -1", "set": "SMEMBERS {}", "zset": "ZRANGE {} 0 -1 WITHSCORES"}


@contextlib.contextmanager
def source():
    """Yields a client of the Redis, and the folder with its `dump.rdb`. Shoal is empty."""
    fill()("FLUSHALL")
    host, port = SOURCE.split(":")
    with tempfile.TemporaryDirectory() as folder, running(
        "redis-server", "--bind", host, "--port", port, "--dir", folder, "--repl-diskless-sync-delay", "0"
    ):
        redis = eventually(lambda: Node(SOURCE))
        for n in range(200):
            for line in [f"SET user:{n % 100} {n}", f"HSET hash f{n} {n}", f"RPUSH list {n}", f"SADD set m{n}", f"ZADD zset {n}.5 m{n}"]:
                redis(line)
        for line in ["SETEX string 1000 text", "EXPIRE hash 2000", "SAVE"]:
            redis(line)
        expect(redis("DBSIZE"), len(TYPES))
        yield redis, folder


def contents(server):
    """Type, value and TTL of each key. The TTL is in thousands of seconds, since some tools send relative times."""
    found = {}
    for key in server.scan("COUNT 1000"):
        kind = server(f"TYPE {key}")
        if kind != "none":
            value = server(READS[kind].format(key))
            value = dict(zip(value[::2], value[1::2])) if kind == "hash" else set(value) if kind == "set" else value
            found[key] = kind, value, round(server(f"TTL {key}") / 1000)
    return found


def expect_moved(redis):
    with contextlib.suppress(TimeoutError):
        eventually(lambda: contents(Node()) == contents(redis))
    expect(contents(Node()), contents(redis))
