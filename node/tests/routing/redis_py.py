"""redis_py.py KIND ADDRESSES: a reader, as readers.py describes it."""

import os
import sys
import threading
from typing import Any

import redis

KIND, ADDRESSES = sys.argv[1:]
NODES = [redis.cluster.ClusterNode(host, int(port)) for host, port in (address.split(":") for address in ADDRESSES.split(","))]
client: Any = redis.RedisCluster(startup_nodes=NODES)


def read(keys: list[str]) -> list[bytes | None]:
    if KIND == "strings":
        return [client.get(keys[0])]
    if KIND == "hashes":
        return [client.hgetall(keys[0]).get(b"field")]
    pipeline = client.pipeline()
    for key in keys:
        pipeline.get(key)
    return list(pipeline.execute())


def answer(number: str, *keys: str) -> None:
    try:
        text = b" ".join(value or b"" for value in read(list(keys))).decode()
    except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
        text = repr(error)
    # One call, so that the lines of threads do not mix.
    os.write(1, f"{number} {text}\n".encode())


print("connected", flush=True)
for line in sys.stdin:
    threading.Thread(target=answer, args=line.split(), daemon=True).start()
