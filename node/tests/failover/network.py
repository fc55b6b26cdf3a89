"""Three nodes in network namespaces. Clients and peers have separate networks, so a node can lose its peers and keep its clients."""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[3] / "benches"))
from lib.harness.nodes import SHOAL, Server, serve_command
from lib.harness.resp import Connection, as_text
from lib.harness.wait import poll

NODES = range(3)
RESP, SENTINEL = 7379, 26379
PASSWORD = "a-password-of-these-tests"
# Seconds. No wait for a healthy cluster comes near it.
PATIENCE = 60


def host(node: int) -> str:
    """Where clients reach a node."""
    return f"10.78.0.{10 + node}"


def peer(node: int) -> str:
    return f"10.78.1.{10 + node}"


def ip(*commands: str) -> None:
    for command in commands:
        subprocess.run(["ip", *command.split()], check=True)


def create(nodes: range = NODES) -> None:
    """Builds both networks. The caller has namespaces of its own for mounts and for the network."""
    subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
    ip("link set lo up")
    # Without an address of its own, a bridge takes that of a port.
    ip("link add clients address 02:78:00:00:00:01 up type bridge", "address add 10.78.0.1/24 dev clients")
    ip("link add peers address 02:78:00:00:01:01 up type bridge", "address add 10.78.1.1/24 dev peers")
    for node in nodes:
        ip(f"netns add n{node}", f"-n n{node} link set lo up")
        for bridge, address in [("clients", host(node)), ("peers", peer(node))]:
            ip(f"link add {bridge}{node} up master {bridge} type veth peer name to-{bridge} netns n{node}")
            ip(f"-n n{node} address add {address}/24 dev to-{bridge}", f"-n n{node} link set to-{bridge} up")


def cut(node: int, bridge: str = "peers") -> None:
    ip(f"link set {bridge}{node} nomaster")


def heal(node: int, bridge: str = "peers") -> None:
    ip(f"link set {bridge}{node} master {bridge}")


def wait(condition: Callable[[], object], patience: float = PATIENCE) -> bool:
    return bool(poll(condition, patience))


def ask(address: str, port: int, line: str) -> Any:
    return as_text(Connection(port, address).pipeline(["AUTH", PASSWORD], line.split())[1])


class Cluster:
    """Its database 0 has a single slot. Timeouts and gossip have their defaults."""

    def __init__(self, folder: Path, stack: contextlib.ExitStack, flags: list[str]) -> None:
        self.folder, self.stack, self.flags = folder, stack, flags
        self.log = stack.enter_context((folder / "log").open("a"))
        self.nodes = [self.serve(node) for node in NODES]

    def spawn(self, command: list[str], **options: Any) -> subprocess.Popen[str]:
        """Runs a program, and its children, until the cluster ends."""
        options = {"stdout": self.log, "stderr": self.log} | options
        process = self.stack.enter_context(subprocess.Popen(command, text=True, start_new_session=True, **options))
        self.stack.callback(end, process)
        return process

    def serve(self, node: int) -> Server:
        command = ["ip", "netns", "exec", f"n{node}", "env", f"SHOAL_PASSWORD={PASSWORD}"]
        command += serve_command(SHOAL, self.folder / str(node), RESP, host(node), peer(node))
        command += ["--seed=" + ",".join(f"{peer(other)}:7382" for other in NODES), f"--sentinel={host(node)}:{SENTINEL}"]
        command += ["--single-slot-databases=0", "--max-memory=256MiB", "--vnodes=64", *self.flags]
        return Server(self.stack, RESP, command, self.folder / "log", host(node))

    def whole(self) -> int:
        """Waits until all nodes take clients and agree on the master. Returns that."""
        masters: set[str] = set()

        def is_whole() -> bool:
            masters.clear()
            for node in NODES:
                others = ask(host(node), SENTINEL, "SENTINEL SENTINELS mymaster")
                shards = str(ask(host(node), RESP, "CLUSTER SHARDS"))
                if len(others) != 2 or not all(map(self.nodes[node].is_healthy, ["ready", "quorum"])) or "'fail'" in shards:
                    return False
                masters.update((ask(host(node), SENTINEL, "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster") or [])[:1])
            return len(masters) == 1 and ask(host(0), RESP, "SET ready 1") == "OK"

        if not wait(is_whole):
            self.fail("the cluster does not form")
        return next(node for node in NODES if host(node) in masters)

    def strike(self, fault: str, node: int) -> None:
        if fault == "cut":
            cut(node)
        else:
            self.nodes[node].process.send_signal({"kill": signal.SIGKILL, "freeze": signal.SIGSTOP, "restart": signal.SIGTERM}[fault])
        if fault in ("kill", "restart"):
            self.nodes[node].process.wait(PATIENCE)

    def mend(self, fault: str, node: int) -> None:
        if fault == "cut":
            heal(node)
        elif fault == "freeze":
            self.nodes[node].process.send_signal(signal.SIGCONT)
        else:
            self.nodes[node].start()

    def fail(self, why: str) -> None:
        sys.exit("\n".join([*(self.folder / "log").read_text().splitlines()[-40:], f"error: {why}"]))


def end(process: subprocess.Popen[str]) -> None:
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)


@contextlib.contextmanager
def cluster(*flags: str) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        yield Cluster(Path(folder), stack, list(flags))
