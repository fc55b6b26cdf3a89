"""Does with the Python example what those in Java and Go do with --repeat. The arguments are the nodes."""

import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "client/examples/python"))

import grpc
from cache import Cache, kv

KEY = b"greeting:python"
cache = Cache(sys.argv[1:])
while True:
    try:
        cache.set(KEY, b"hello", ttl=60)
        value, outcome = cache.get(KEY)
        print((value or b"").decode(), "at", kv.Consistency.Name(outcome.reached))
        cache.delete(KEY)
        print("found after the deletion:", str(cache.get(KEY)[0] is not None).lower())
    except grpc.RpcError as error:
        print("failed:", error.code().name, error.details())
    time.sleep(0.2)
