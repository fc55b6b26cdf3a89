"""Prints failed requests and the longest stall of each client, and fails unless all keep their promises. run.sh starts it.

A client is a program that takes a way to connect. Ten times a second it writes the key `NAME:N` and reads it, and prints `ok N` or the
error. Its settings are those of CLIENTS.md. It must go on while the fault lasts and after it, and lose no acknowledged write.
"""

import contextlib
import dataclasses
import fnmatch
import itertools
import os
import re
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

import network
from network import NODES, PASSWORD, RESP, Cluster, ask, host, wait

HERE = Path(__file__).resolve().parent
ALL_FAULTS = ("kill", "freeze", "cut", "restart")
PROGRAMS = {
    "redis-py": [sys.executable, f"{HERE}/redis_py.py"],
    "ioredis": ["node", f"{HERE}/node.js", "ioredis"],
    "node-redis": ["node", f"{HERE}/node.js", "node-redis"],
    "redis-rb": ["ruby", f"{HERE}/redis_rb.rb"],
    "Predis": ["php", f"{HERE}/php.php", "predis"],
    "phpredis": ["php", f"{HERE}/php.php", "phpredis"],
}
# Each case, and the faults that it must work through.
CASES = {
    "redis-py sentinel": ALL_FAULTS,
    "ioredis sentinel": ALL_FAULTS,
    "node-redis sentinel": ("kill", "cut", "restart"),
    "redis-rb sentinel": ALL_FAULTS,
    "Predis sentinel": ALL_FAULTS,
    "phpredis sentinel": ALL_FAULTS,
    "redis-py haproxy": ALL_FAULTS,
    "ioredis haproxy": ALL_FAULTS,
    "node-redis haproxy": ALL_FAULTS,
    "redis-py one": ("restart",),
    "node-redis one": ("restart",),
    "redis-py cluster": ("kill", "restart"),
    "node-redis cluster": ("kill", "restart"),
}
QUICK = ["redis-py sentinel", "ioredis sentinel", "node-redis sentinel"]
# The longest stall in seconds, unless the run is a quick one.
LIMITS = {"kill": 3, "freeze": 8, "cut": 5, "restart": 2}
# A client works if it has done so many steps in a row.
STEPS = 10


@dataclasses.dataclass
class Client:
    name: str
    # Its lines, each with the time of its arrival.
    lines: list[tuple[float, str]] = dataclasses.field(default_factory=list)

    def listen(self, process: subprocess.Popen[str]) -> None:
        # The pipe is closed when the cluster ends.
        with contextlib.suppress(ValueError):
            for line in process.stdout or []:
                self.lines.append((time.monotonic(), line.strip()))

    def works(self, since: float) -> bool:
        last = self.lines[-STEPS:]
        return len(last) == STEPS and all(at > since and line.startswith("ok ") for at, line in last)

    def errors(self, since: float) -> list[str]:
        return [line for at, line in self.lines if at > since and not line.startswith("ok ")]

    def stall(self, since: float) -> float:
        times = [since, *(at for at, line in self.lines if at > since and line.startswith("ok ")), time.monotonic()]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def lost(self, node: int) -> int:
        keys = [f"{self.name.replace(' ', '/')}:{line[3:]}" for _, line in self.lines if line.startswith("ok ")]
        counts: list[int] = []

        def count() -> list[int]:
            counts.append(ask(host(node), RESP, f"EXISTS {' '.join(keys)}"))
            return counts

        return len(keys) - (counts[0] if wait(count) else 0)


def balance(cluster: Cluster, order: list[int]) -> None:
    """Runs HAProxy as the manual has it, but sends all clients to the first node."""
    manual = (HERE.parents[2] / "docs/use/CLIENTS.md").read_text()
    settings = re.findall(r"```text\n(listen shoal\n.*?)  server ", manual, re.DOTALL)[0].replace("leastconn", "first")
    servers = "".join(f"  server n{node} {host(node)}:{RESP}\n" for node in order)
    (cluster.folder / "haproxy.cfg").write_text(f"global\n  maxconn 100\n{settings}{servers}")
    cluster.spawn(["haproxy", "-f", f"{cluster.folder}/haproxy.cfg"])
    if not wait(lambda: ask("127.0.0.1", RESP, "PING")):
        cluster.fail("HAProxy does not start")


def start(cluster: Cluster, name: str, order: list[int]) -> Client:
    (library, way), client = name.split(), Client(name)
    hosts = "127.0.0.1" if way == "haproxy" else ",".join(map(host, order))
    variables = os.environ | {"NAME": f"{library}/{way}", "HOSTS": hosts, "PASSWORD": PASSWORD}
    process = cluster.spawn([*PROGRAMS[library], way], stdout=subprocess.PIPE, env=variables)
    threading.Thread(target=client.listen, args=[process], daemon=True).start()
    return client


def measure(fault: str, names: list[str], limit: float) -> dict[str, tuple[str, bool]]:
    """For each client, its cell of the table and whether it has passed."""
    with network.cluster() as cluster:
        own = cluster.whole()
        # The first sentinel and the first address of each client are those of the node that fails.
        order = sorted(NODES, key=lambda node: node != own)
        if any(name.endswith("haproxy") for name in names):
            balance(cluster, order)
        clients = [start(cluster, name, order) for name in names]

        def stuck(since: float) -> list[str]:
            wait(lambda: all(client.works(since) for client in clients), network.PATIENCE / 2)
            return [client.name for client in clients if not client.works(since)]

        if idle := stuck(0):
            cluster.fail(f"{idle} do not start: {[client.errors(0)[-1:] for client in clients]}")
        began = time.monotonic()
        cluster.strike(fault, own)
        broken = stuck(time.monotonic())
        cluster.mend(fault, own)
        cluster.whole()
        broken += stuck(time.monotonic())
        results = {}
        for client in clients:
            errors, stall, lost = client.errors(began), client.stall(began), client.lost(order[1])
            has_passed = client.name not in broken and not lost and stall <= limit
            if not has_passed:
                print(f"{client.name}, {fault}: {lost} writes lost, errors {sorted(set(errors))[:5]}", file=sys.stderr)
            results[client.name] = f"{len(errors)} / {stall:.1f}{'' if has_passed else ' FAILED'}", has_passed
        return results


def main() -> int:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    is_quick = sys.argv[1:2] == ["--quick"]
    patterns = sys.argv[1 + is_quick :] or (QUICK if is_quick else ["*"])
    names = [name for name in CASES if any(fnmatch.fnmatch(name, pattern) for pattern in patterns)]
    faults = os.environ.get("FAULTS", "kill cut restart" if is_quick else " ".join(ALL_FAULTS)).split()
    network.create()
    columns = {}
    for fault in faults:
        if concerned := [name for name in names if fault in CASES[name]]:
            columns[fault] = measure(fault, concerned, float("inf") if is_quick else LIMITS[fault])
    print(f"{'failed requests / stall, s':<28}" + "".join(f"{fault:>18}" for fault in columns))
    for name in names:
        print(f"{name:<28}" + "".join(f"{column[name][0] if name in column else '':>18}" for column in columns.values()))
    verdicts = [has_passed for column in columns.values() for _, has_passed in column.values()]
    print(f"{sum(verdicts)} of {len(verdicts)} cases work through their fault")
    return int(not verdicts or not all(verdicts))


if __name__ == "__main__":
    sys.exit(main())
