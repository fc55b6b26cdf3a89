#!/usr/bin/env python3
"""The round trips and bytes between three zones for each kind of request, at the default levels and with `--async`.

    cargo build --profile dist --bin shoal && benches/zones.py

Each zone has one node. The nodes reach each other through relays, which delay and count the bytes, without the headers of TCP.
A client of the first node sends each request on 30 keys one by one, for the mean round trips, and on 500 keys in pipelines, for the bytes.
"""

import hashlib
import subprocess
import time
from contextlib import ExitStack

from lib.harness.nodes import SHOAL, Machine, whole
from lib.harness.relays import Relays
from lib.harness.resp import Connection, Word

ROUND_TRIP, TIMED, COUNTED, DEPTH = 0.02, 30, 500, 100
SCRIPT = f"return redis.call('INCR', KEYS[1]) -- {'x' * 10_000}"
VALUE = "v" * 100
# A `#` stands for the number of the key. Later requests use the keys of earlier ones.
REQUESTS: dict[str, list[Word]] = {
    "`SET` of 100 bytes": ["SET", "s#", VALUE],
    "`SET` at `QUORUM`": ["CL", "QUORUM", "SET", "s#", VALUE],
    "`GET` that hits": ["GET", "s#"],
    "`GET` at `QUORUM`": ["CL", "QUORUM", "GET", "s#"],
    "`GET` that misses": ["GET", "missing#"],
    "`EXPIRE`": ["EXPIRE", "s#", 3600],
    "`DEL`": ["DEL", "s#"],
    "`INCR`": ["INCR", "n#"],
    "`HSET` of a new hash of 250 bytes": ["HSET", "h#", *(word for n in range(10) for word in (f"name{n}", VALUE[:20]))],
    "`HSET` of 12 bytes in that hash": ["HSET", "h#", "name3", VALUE[:12]],
    "`EVALSHA` of a script of 10 kB": ["EVALSHA", hashlib.sha1(SCRIPT.encode()).hexdigest(), 1, "n#"],
}


def measure(client: Connection, relays: Relays, words: list[Word]) -> str:
    def send(keys: range) -> None:
        client.pipeline(*([str(word).replace("#", str(key)) for word in words] for key in keys))

    trips = 0
    for key in range(COUNTED, COUNTED + TIMED):
        began = time.monotonic()
        send(range(key, key + 1))
        trips += round((time.monotonic() - began) / ROUND_TRIP)
    before = relays.bytes
    for first in range(0, COUNTED, DEPTH):
        send(range(first, first + DEPTH))
    time.sleep(3 * ROUND_TRIP)
    return f"{trips / TIMED:.1f} | {(relays.bytes - before) / COUNTED:.0f}"


def column(relays: Relays, is_async: bool) -> list[str]:
    with ExitStack() as stack:
        machine = Machine(stack)
        relayed = [f"--advertise-grpc=127.0.0.1:{relays.open(machine.ports[n] + 2)}" for n in range(3)]
        first, *_ = whole([machine.node(n, 0, machine.seeds(range(3)), f"--zone={n}", relayed[n]) for n in range(3)])
        if is_async:
            subprocess.check_output([SHOAL, "level", "set", "--database=0", "--async", "--node", first.address("grpc")])
        # The leaders take their leases.
        time.sleep(3)
        client = first.connect()
        client.ask("SCRIPT", "LOAD", SCRIPT)
        return [measure(client, relays, words) for words in REQUESTS.values()]


def main() -> None:
    relays = Relays(ROUND_TRIP)
    print("| Request | Round trips | Bytes | With `--async`: round trips | Bytes |\n" + "|---" * 5 + "|")
    for row in zip(REQUESTS, column(relays, False), column(relays, True), strict=True):
        print("|", " | ".join(row), "|")


if __name__ == "__main__":
    main()
