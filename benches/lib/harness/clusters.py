"""Six servers of Shoal, or of Valkey Cluster, with the same memory. PEER names Valkey's program, and its `-cli` lies beside it."""

import os
import subprocess
from abc import ABC, abstractmethod
from typing import Any

from .nodes import Machine, Server, whole
from .resp import Word
from .wait import wait_for

PEER = os.environ.get("PEER", "valkey-server")
SERVERS, SLOTS = 6, 16384


def ask(server: Server, *words: Word) -> Any:
    return server.connect().ask(*words)


class Cluster(ABC):
    servers: list[Server]

    @abstractmethod
    def after_death(self, server: Server) -> None:
        """Does what an operator must do so that all slots are served."""

    @abstractmethod
    def restart(self, server: Server) -> None:
        """Restarts a server as gently as the product allows. It may be dead."""

    @abstractmethod
    def join(self) -> None:
        """Adds a server, and waits until it has its share of the keys."""

    @abstractmethod
    def leave(self, server: Server) -> None:
        """Moves the keys of a server to the others, and stops it."""

    def living(self) -> list[Server]:
        return [server for server in self.servers if server.process.poll() is None]

    def routes(self) -> list[int]:
        """The port of each slot; empty unless all living servers name the same living one."""
        maps = [sorted((first, last, node[1]) for first, last, node, *_ in ask(it, "CLUSTER", "SLOTS")) for it in self.living()]
        ports = [port for first, last, port in maps[0] for _ in range(first, last + 1)]
        is_up = all(b"cluster_state:ok" in ask(it, "CLUSTER", "INFO") for it in self.living())
        is_served = len(ports) == SLOTS and set(ports) <= {it.port for it in self.living()}
        return ports if is_up and is_served and all(it == maps[0] for it in maps) else []


class Shoal(Cluster):
    def __init__(self, machine: Machine, memory_mib: int) -> None:
        self.machine, self.memory_mib = machine, memory_mib
        self.servers = [node.ready() for node in [self.start(number) for number in range(SERVERS)]]

    def start(self, number: int) -> Server:
        return self.machine.node(number, 0, self.machine.seeds(range(SERVERS)), f"--zone={number % 3}", memory_mib=self.memory_mib)

    def change(self, verb: str, server: Server) -> None:
        subprocess.check_output([self.machine.program, verb, f"--node={server.address('grpc')}"])

    def join(self) -> None:
        self.servers.append(self.start(len(self.servers)).ready())
        self.change("join", self.servers[-1])
        whole(self.living())

    def leave(self, server: Server) -> None:
        self.change("leave", server)
        server.stop()

    def after_death(self, server: Server) -> None:
        pass

    def restart(self, server: Server) -> None:
        if server in self.living():
            wait_for("the node is safe to stop", lambda: server.get("/health/safe-to-stop"))
        server.stop()
        server.start()
        server.ready()


class Valkey(Cluster):
    def __init__(self, machine: Machine, memory_mib: int, copies: int) -> None:
        self.machine, self.settings = machine, (
            f"--cluster-enabled yes --cluster-node-timeout 2000 --maxmemory {memory_mib}mb --maxmemory-policy allkeys-lfu "
            "--repl-backlog-size 64kb --repl-diskless-sync-delay 0 --repl-diskless-load swapdb"
        ).split()
        self.has_replicas, self.servers = copies > 1, [machine.redis(PEER, *self.settings) for _ in range(SERVERS)]
        primaries = self.servers[: SERVERS // copies]
        for n, server in enumerate(primaries):
            ask(server, "CLUSTER", "ADDSLOTSRANGE", SLOTS * n // len(primaries), SLOTS * (n + 1) // len(primaries) - 1)
        for server in self.servers[1:]:
            ask(server, "CLUSTER", "MEET", "127.0.0.1", primaries[0].port)
        wait_for("the cluster has formed", self.routes)
        for replica, primary in zip(self.servers[len(primaries) :], primaries, strict=False):
            ask(replica, "CLUSTER", "REPLICATE", ask(primary, "CLUSTER", "MYID"))
        wait_for("the replicas are in step", self.is_in_step)

    def is_in_step(self) -> bool:
        in_step = sum(b"master_link_status:up" in ask(it, "INFO", "replication") for it in self.servers)
        known = {ask(it, "CLUSTER", "NODES").count(b"slave ") for it in self.servers}
        return known == {in_step} == {SERVERS // 2 if self.has_replicas else 0}

    def join(self) -> None:
        """The new server is a primary without a replica."""
        newcomer = self.machine.redis(PEER, *self.settings)
        self.servers.append(newcomer)
        ask(newcomer, "CLUSTER", "MEET", "127.0.0.1", self.living()[0].port)
        wait_for("all know the new server", lambda: all(b":%d@" % newcomer.port in ask(it, "CLUSTER", "NODES") for it in self.living()))
        self.rebalance("--cluster-use-empty-masters")

    def leave(self, server: Server) -> None:
        name = ask(server, "CLUSTER", "MYID").decode()
        self.rebalance("--cluster-weight", f"{name}=0")
        server.stop()

    def rebalance(self, *options: str) -> None:
        wait_for("all slots are served", self.routes)
        command = [PEER.removesuffix("-server") + "-cli", "--cluster", "rebalance", self.servers[-1].address("resp")]
        subprocess.run([*command, "--cluster-pipeline", "100", *options], stdout=subprocess.DEVNULL, check=True)
        wait_for("all slots are served", self.routes)

    def after_death(self, server: Server) -> None:
        if not self.has_replicas:
            self.restart(server)

    def restart(self, server: Server) -> None:
        if self.has_replicas and server in self.living() and ask(server, "ROLE")[0] == b"master":
            ask(self.servers[self.servers.index(server) - SERVERS // 2], "CLUSTER", "FAILOVER")
            wait_for("its replica has taken over", lambda: ask(server, "ROLE")[0] == b"slave")
        server.stop()
        server.start()
        wait_for("the server is back", self.is_in_step)
