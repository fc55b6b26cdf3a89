"""What the applications connect to: Shoal, and Redis as the control."""

import subprocess
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any

from lib.harness.nodes import LOOPBACK, Machine, Server, addresses, free_port, whole
from lib.harness.resp import Connection, Word, as_text
from lib.harness.wait import wait_for

# The processes that fail together.
Host = list[Server]
# Among the ten ports of a node.
SENTINEL, STANDALONE, CLUSTER = 4, 5, 6
# Redis suspects a silent server as soon as Shoal's sentinels do.
DOWN_AFTER_MS = 1700
# With these, a replica is soon fit to take over.
REPLICATION = ["repl-diskless-sync-delay 0", "repl-ping-replica-period 1"]


def ask(port: int, *words: Word) -> Any:
    return as_text(Connection(port).ask(*words))


def sentinel_master(port: int) -> int:
    return int(ask(port, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")[1])


def slot_master(port: int, key: str) -> int:
    slot = ask(port, "CLUSTER", "KEYSLOT", key)
    return next(int(master[1]) for first, last, master, *_ in ask(port, "CLUSTER", "SLOTS") if first <= slot <= last)


class Deployment(ABC):
    hosts: list[Host]
    addresses: str

    @abstractmethod
    def master_port(self, key: str) -> int: ...

    @abstractmethod
    def wait_until_whole(self) -> None: ...

    def master(self, key: str) -> Host:
        """The host on which a client depends most for this key."""
        port = wait_for("a master is known", lambda: self.master_port(key))
        return next(host for host in self.hosts if host[0].port == port)


class Shoal(Deployment):
    def __init__(self, machine: Machine, mode: str) -> None:
        def serve(number: int) -> Server:
            port = machine.ports[number]
            ports = [f"--sentinel={LOOPBACK}:{port + SENTINEL}", f"--standalone={LOOPBACK}:{port + STANDALONE}"]
            ports += [f"--cluster-port={port + CLUSTER}"]
            return machine.serve(number, machine.seeds(range(3)), "--threads=1", "--vnodes=64", *ports)

        self.mode, self.nodes = mode, whole([serve(number) for number in range(3)])
        self.hosts = [[node] for node in self.nodes]
        if mode == "gateway":
            self.addresses = f"{LOOPBACK}:{serve(3).ready().port + STANDALONE}"
        else:
            offset = SENTINEL if mode == "sentinel" else CLUSTER
            self.addresses = ",".join(f"{LOOPBACK}:{node.port + offset}" for node in self.nodes)

    def master_port(self, key: str) -> int:
        port = self.nodes[0].port
        return sentinel_master(port + SENTINEL) - STANDALONE if self.mode == "sentinel" else slot_master(port, key)

    def wait_until_whole(self) -> None:
        whole(self.nodes)


def start_redis(machine: Machine, program: str, settings: list[str], *flags: str) -> Server:
    """Its settings are in a file, where it notes a new role for its next start."""
    port = free_port()
    home = machine.home(port)
    home.mkdir()
    (home / "redis.conf").write_text("\n".join([f"bind {LOOPBACK}", f"port {port}", f'dir "{home}"', *settings]))
    server = Server(machine.stack, port, [program, str(home / "redis.conf"), *flags], home.with_suffix(".log"))
    return server.wait_for_start(server.connect)


def linked_replicas(servers: list[Server]) -> int:
    return sum("master_link_status:up" in ask(server.port, "INFO", "replication") for server in servers)


class RedisSentinel(Deployment):
    """A master and two replicas. Each shares its host with a sentinel, as a node of Shoal does."""

    def __init__(self, machine: Machine, program: str) -> None:
        master = start_redis(machine, program, REPLICATION)
        replicas = [start_redis(machine, program, [*REPLICATION, f"replicaof {LOOPBACK} {master.port}"]) for _ in range(2)]
        wait_for("the replicas follow", lambda: linked_replicas(replicas) == 2)
        settings = [
            f"sentinel monitor mymaster {LOOPBACK} {master.port} 2",
            f"sentinel down-after-milliseconds mymaster {DOWN_AFTER_MS}",
            "sentinel failover-timeout mymaster 3000",
        ]
        self.hosts = [[server, start_redis(machine, program, settings, "--sentinel")] for server in [master, *replicas]]
        self.sentinels = [sentinel for _, sentinel in self.hosts]
        self.addresses = addresses(self.sentinels, "resp")
        self.wait_until_whole()

    def master_port(self, key: str) -> int:
        return sentinel_master(self.sentinels[0].port)

    def wait_until_whole(self) -> None:
        def is_whole(sentinel: Server) -> bool:
            master = ask(sentinel_master(sentinel.port), "INFO", "replication")
            state = ask(sentinel.port, "INFO", "sentinel")
            # For 30 s after a freeze, a sentinel is "tilted" and takes no part in a failover.
            is_fit = all(it in state for it in ("sentinels=3", "status=ok", "sentinel_tilt:0"))
            return is_fit and "role:master" in master and master.count("state=online") == 2

        wait_for("the sentinels agree", lambda: all(map(is_whole, self.sentinels)))


class RedisCluster(Deployment):
    """Three masters, each with a replica."""

    def __init__(self, machine: Machine, program: str) -> None:
        settings = [*REPLICATION, "cluster-enabled yes", f"cluster-node-timeout {DOWN_AFTER_MS}"]
        self.servers = [start_redis(machine, program, [*settings, f"cluster-port {free_port()}"]) for _ in range(6)]
        self.hosts = [[server] for server in self.servers]
        self.addresses = addresses(self.servers, "resp")
        create = ["--cluster", "create", *self.addresses.split(","), "--cluster-replicas", "1", "--cluster-yes"]
        subprocess.run([Path(program).with_name("redis-cli"), *create], check=True, stdout=subprocess.DEVNULL)
        self.wait_until_whole()

    def master_port(self, key: str) -> int:
        return slot_master(self.servers[0].port, key)

    def wait_until_whole(self) -> None:
        def is_whole(server: Server) -> bool:
            has_replicas = all(len(shard) == 4 for shard in ask(server.port, "CLUSTER", "SLOTS"))
            return has_replicas and "cluster_state:ok" in ask(server.port, "CLUSTER", "INFO")

        wait_for("the cluster is whole", lambda: linked_replicas(self.servers) == 3 and all(map(is_whole, self.servers)))
