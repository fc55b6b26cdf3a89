"""Three nodes in network namespaces. Clients and peers have separate networks, so a node can lose its peers and keep its clients."""

import contextlib
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

NODES = range(3)
RESP, HTTP, SENTINEL = 7379, 7380, 26379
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


def create() -> None:
    """Builds both networks. The caller has namespaces of its own for mounts and for the network."""
    subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
    ip("link set lo up", "link add peers up type bridge")
    # Without an address of its own, a bridge takes that of a port.
    ip("link add clients address 02:78:00:00:00:01 up type bridge", "address add 10.78.0.1/24 dev clients")
    for node in NODES:
        ip(f"netns add n{node}", f"-n n{node} link set lo up")
        for bridge, address in [("clients", host(node)), ("peers", peer(node))]:
            ip(f"link add {bridge}{node} up master {bridge} type veth peer name to-{bridge} netns n{node}")
            ip(f"-n n{node} address add {address}/24 dev to-{bridge}", f"-n n{node} link set to-{bridge} up")


def wait(condition: Callable[[], object], patience: float = PATIENCE) -> bool:
    deadline = time.monotonic() + patience
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.05)
    return True


def ask(address: str, port: int, *lines: str) -> list[str]:
    """The words of the replies; none if the port is closed."""
    with contextlib.suppress(OSError), socket.create_connection((address, port), PATIENCE) as connection:
        connection.sendall("".join(f"{line}\r\n" for line in [f"AUTH {PASSWORD}", *lines, "QUIT"]).encode())
        return connection.makefile().read().split()[1:-1]
    return []


def has_quorum(node: int) -> bool:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with contextlib.suppress(OSError), direct.open(f"http://{host(node)}:{HTTP}/health/quorum", timeout=PATIENCE):
        return True
    return False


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

    def serve(self, node: int) -> subprocess.Popen[str]:
        seeds = ",".join(f"{peer(other)}:7382" for other in NODES)
        command = ["ip", "netns", "exec", f"n{node}", os.environ["SHOAL"], "serve", f"--seed={seeds}", *self.flags]
        command += [f"--state-dir={self.folder}/{node}", "--single-slot-databases=0", "--max-memory=256MiB", "--vnodes=64"]
        command += [f"--resp={host(node)}:{RESP}", f"--http={host(node)}:{HTTP}", f"--sentinel={host(node)}:{SENTINEL}"]
        command += [f"--grpc={peer(node)}:7381", f"--gossip={peer(node)}:7382"]
        return self.spawn(command, env={"PATH": os.environ["PATH"], "SHOAL_SECRET": PASSWORD[::-1], "SHOAL_PASSWORD": PASSWORD})

    def whole(self) -> int:
        """Waits until all nodes take clients and agree on the master. Returns that."""
        masters: set[str] = set()

        def is_whole() -> bool:
            masters.clear()
            for node in NODES:
                others = ask(host(node), SENTINEL, "SENTINEL SENTINELS mymaster")
                shards = ask(host(node), RESP, "CLUSTER SHARDS")
                if others[:1] != ["*2"] or not has_quorum(node) or not shards or {"fail", "loading"} & set(shards):
                    return False
                masters.update(ask(host(node), SENTINEL, "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster")[2:3])
            return len(masters) == 1 and ask(host(0), RESP, "SET ready 1") == ["+OK"]

        if not wait(is_whole):
            self.fail("the cluster does not form")
        return next(node for node in NODES if host(node) in masters)

    def strike(self, fault: str, node: int) -> None:
        if fault == "cut":
            ip(f"link set peers{node} nomaster")
        else:
            self.nodes[node].send_signal({"kill": signal.SIGKILL, "freeze": signal.SIGSTOP, "restart": signal.SIGTERM}[fault])
        if fault in ("kill", "restart"):
            self.nodes[node].wait(PATIENCE)

    def mend(self, fault: str, node: int) -> None:
        if fault == "cut":
            ip(f"link set peers{node} master peers")
        elif fault == "freeze":
            self.nodes[node].send_signal(signal.SIGCONT)
        else:
            self.nodes[node] = self.serve(node)

    def fail(self, why: str) -> None:
        sys.exit("\n".join([*(self.folder / "log").read_text().splitlines()[-40:], f"error: {why}"]))


def end(process: subprocess.Popen[str]) -> None:
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)


@contextlib.contextmanager
def cluster(*flags: str) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        yield Cluster(Path(folder), stack, list(flags))
