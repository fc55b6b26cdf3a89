#!/usr/bin/env python3
"""What it takes to refill one of three nodes after a kill, beside the diskless full sync of a Valkey replica.

    cargo build --profile dist --bin shoal --bin shoal-traffic && PEER=valkey-server benches/refill.py

Keys have 16 bytes and values 100. The processor time is that of all servers and their children. The bytes are all those of loopback,
so keep the machine quiet. TURNS, KEYS and TRAFFIC may be set. It needs Linux.
"""

import os
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from latency import PEER, TRAFFIC
from lib.harness.nodes import LOOPBACK, Machine, Server, loopback_bytes, whole
from lib.harness.turns import TURNS, spread
from lib.harness.wait import wait_for

KEYS = int(os.environ.get("KEYS", "1000000"))
# Anti-entropy settles the keys meanwhile, and does not count towards the refill.
SETTLING_SECONDS = 15


def processor_seconds(servers: list[Server]) -> float:
    fields = (Path(f"/proc/{it.process.pid}/stat").read_text().split()[13:17] for it in servers)
    return sum(int(ticks) for times in fields for ticks in times) / os.sysconf("SC_CLK_TCK")


def turn(servers: list[Server], is_refilled: Callable[[], bool]) -> tuple[float, float, float]:
    *others, last = servers
    last.stop(kill=True)
    began, processor, sent = time.monotonic(), processor_seconds(others), loopback_bytes()
    last.start()
    wait_for("it is refilled", is_refilled)
    took = time.monotonic() - began
    # The time of a child counts once the server has waited for it.
    time.sleep(0.2)
    return took, processor_seconds(servers) - processor, (loopback_bytes() - sent) / 1e6


def main() -> None:
    with ExitStack() as stack:
        machine = Machine(stack)
        nodes = whole([machine.node(n, 0, machine.seeds(range(3)), memory_mib=1024) for n in range(3)])
        # The generator's values would compress far better than real ones.
        primary = machine.redis(PEER, "--repl-diskless-sync-delay", "0", "--rdbcompression", "no")
        replica = machine.redis(PEER, "--replicaof", LOOPBACK, str(primary.port), "--repl-diskless-load", "swapdb")
        for server in nodes[0], primary:
            flags = [f"--ports={server.port}", f"--pids={server.process.pid}", f"--keys={KEYS}", "--pipeline=16", "--fill"]
            subprocess.run([TRAFFIC, *flags], check=True, stdout=subprocess.DEVNULL)
        time.sleep(SETTLING_SECONDS)
        ours, theirs = [], []
        for _ in range(TURNS):
            ours.append(turn(nodes, lambda: nodes[2].is_healthy("ready") and nodes[2].metric("store_shard_entries") == KEYS))
            theirs.append(turn([primary, replica], lambda: replica.connect().ask("DBSIZE") == KEYS))
    print("| | Elapsed, s | Processor, s | Sent, MB |\n|---|---|---|---|")
    for name, turns in ("Shoal", ours), ("Peer", theirs):
        print(f"| {name} | {' | '.join(map(spread, zip(*turns, strict=True)))} |")


if __name__ == "__main__":
    main()
