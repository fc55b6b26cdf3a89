#!/usr/bin/env python3
"""What ioredis in cluster mode notices when a server dies: at three nodes' cluster ports, and at three primaries with a replica each.

    cargo build --profile dist --bin shoal && benches/failover.py

Each of RUNS runs prints how many requests failed, the longest wait, and for how long some waited more than 100 ms. PEER names
another server than redis-server, and TIMEOUTS its values of cluster-node-timeout. SIGNAL=STOP freezes the server instead: its
connections stay open, as when its machine loses power. IOREDIS may hold the client's options as JSON. The crate redis stalls after some
failovers, which would count against the peer. It needs npm and redis-cli.
"""

import json
import os
import signal
import subprocess
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from lib.harness.nodes import LOOPBACK, Machine, Server, addresses, whole
from lib.harness.wait import wait_for

ROOT = Path(__file__).resolve().parent.parent
PEER, TIMEOUTS = os.environ.get("PEER", "redis-server"), os.environ.get("TIMEOUTS", "15000 1000").split()
RUNS, SIGNAL = int(os.environ.get("RUNS", "3")), signal.Signals["SIG" + os.environ.get("SIGNAL", "KILL")]
# Seconds until the server dies, and after that.
DEATH, AFTER = 5, int(os.environ.get("AFTER", "35"))
# Among the ten ports of a node.
CLUSTER_PORT = 4


def nodes(machine: Machine) -> list[Server]:
    def start(number: int) -> Server:
        flags = [f"--snapshot-dir={machine.home(number)}", f"--cluster-port={machine.ports[number] + CLUSTER_PORT}"]
        return machine.node(number, 0, machine.seeds(range(3)), *flags, threads=2)

    return whole([start(number) for number in range(3)])


def peers(machine: Machine, timeout: str) -> list[Server]:
    flags = ["--cluster-enabled", "yes", "--cluster-node-timeout", timeout, "--repl-diskless-sync-delay", "0"]
    servers = [machine.redis(PEER, *flags) for _ in range(6)]

    def tell(*command: str) -> list[str]:
        return [str(server.connect().ask(*command)) for server in servers]

    create = ["redis-cli", "--cluster", "create", *addresses(servers, "resp").split(","), "--cluster-replicas", "1", "--cluster-yes"]
    subprocess.run(create, check=True, stdout=subprocess.DEVNULL)
    wait_for("they form a cluster", lambda: all("cluster_state:ok" in it for it in tell("CLUSTER", "INFO")))
    wait_for("replicas can be promoted", lambda: sum("link_status:up" in it for it in tell("INFO", "replication")) == 3)
    return servers


def watch_death(name: str, servers: Sequence[Server], port_offset: int = 0) -> None:
    seeds = ",".join(f"{LOOPBACK}:{server.port + port_offset}" for server in servers)
    client = [str(ROOT / "benches/lib/ioredis_client.js"), f"--node={seeds}", "--keys=10000"]
    environment = {**os.environ, "NODE_PATH": str(ROOT / "target/clients/node_modules")}
    subprocess.run([*client, "--read-ratio=0", "--rate=5000", "--duration=6"], env=environment, check=True, capture_output=True)
    client += ["--rate=1000", f"--duration={DEATH + AFTER}"]
    with subprocess.Popen(client, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stderr and process.stderr.readline() == b"started\n"
        time.sleep(DEATH)
        servers[1].process.send_signal(SIGNAL)
        seen = json.loads(process.communicate()[0])
    total, slow = sum(seen[it] for it in ("hits", "misses", "writes", "errors")), sum(wait > 100 for wait in seen["waits_ms"])
    print(f"{name}: {seen['errors']} of {total} failed, longest wait {seen['max_us'] / 1e6:.2f} s, slow for {slow / 10} s", flush=True)


def main() -> None:
    subprocess.run([ROOT / "node/tests/clients/install.sh", "ioredis cluster"], check=True)
    for _ in range(RUNS):
        with ExitStack() as stack:
            watch_death("Shoal", nodes(Machine(stack)), CLUSTER_PORT)
        for timeout in TIMEOUTS:
            with ExitStack() as stack:
                watch_death(f"{Path(PEER).name}, timeout {timeout} ms", peers(Machine(stack), timeout))


if __name__ == "__main__":
    main()
