"""redis_py.py WAY: a client of table.py."""

import itertools
import os
import sys
import time
from typing import Any

import redis

HOSTS = os.environ["HOSTS"].split(",")
PASSWORD = os.environ["PASSWORD"]


def connect(way: str) -> Any:
    if way == "sentinel":
        sentinel = redis.Sentinel([(host, 26379) for host in HOSTS], sentinel_kwargs={"socket_timeout": 1, "retry": None})
        return sentinel.master_for("mymaster", password=PASSWORD, socket_timeout=3)
    if way == "cluster":
        return redis.RedisCluster(startup_nodes=[redis.cluster.ClusterNode(host, 7379) for host in HOSTS], password=PASSWORD)
    return redis.Redis(HOSTS[0], 7379, password=PASSWORD)


client = connect(sys.argv[1])
for step in itertools.count():
    key = f"{os.environ['NAME']}:{step}"
    try:
        client.set(key, step)
        print(f"ok {step}" if client.get(key) == b"%d" % step else "another value", flush=True)
    except redis.RedisError as error:
        print(repr(error), flush=True)
    time.sleep(0.1)
