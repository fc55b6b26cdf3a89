"""What the readers connect to: Shoal, and Valkey as the control. Each machine is a network namespace, and has a number."""

import binascii
import functools
import itertools
import re
import signal
import subprocess
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from lib.harness.nodes import SHOAL, Server, serve_command, whole
from lib.harness.resp import Command, Connection, Word, as_text
from lib.harness.wait import wait_for
from network import RESP, host, peer
from readers import Address

SLOTS = 16384
FOUNDERS = range(3)
CLUSTER_PORT, GRPC, GOSSIP = 17379, RESP + 2, RESP + 3


@functools.cache
def slot(key: str) -> int:
    tag = re.search("{(.+?)}", key)
    return binascii.crc_hqx((tag[1] if tag else key).encode(), 0) % SLOTS


def ask(address: Address, *words: Word) -> Any:
    return as_text(Connection(address[1], address[0]).ask(*words))


def homes_at(address: Address) -> list[Address]:
    """The first server of each slot, as this one tells them."""
    ranges = sorted(ask(address, "CLUSTER", "SLOTS"), key=lambda it: it[0])
    return list(itertools.chain.from_iterable([(home[0], home[1])] * (last + 1 - first) for first, last, home, *_ in ranges))


def stop(servers: list[Server]) -> None:
    for server in servers:
        server.process.terminate()
    for server in servers:
        server.process.wait()


class Cluster(ABC):
    def __init__(self, stack: ExitStack, folder: Path, port: int) -> None:
        self.stack, self.folder, self.port = stack, folder, port
        # The servers that should be the homes of keys.
        self.members: dict[int, Server] = {}

    @abstractmethod
    def restart(self, machine: int) -> None:
        """As gently as the product allows. Afterwards it is the home of the same keys."""

    @abstractmethod
    def join(self, machines: range) -> None: ...

    @abstractmethod
    def leave(self, machines: list[int]) -> None:
        """They hand their keys over, and stop at once."""

    def freeze(self, machine: int) -> None:
        self.members.pop(machine).process.send_signal(signal.SIGSTOP)

    def addresses(self) -> list[Address]:
        return [(host(machine), self.port) for machine in self.members]

    def expected_homes(self) -> set[Address]:
        return set(self.addresses())

    def homes(self) -> list[Address]:
        """Waits until all members tell the same map, with the homes that it should have."""

        def agreed() -> list[Address] | None:
            first, *others = map(homes_at, self.addresses())
            return first if len(first) == SLOTS and set(first) == self.expected_homes() and all(it == first for it in others) else None

        return wait_for("the members agree on the homes", agreed)

    def write(self, commands: list[Command]) -> None:
        homes, batches = self.homes(), defaultdict(list)
        for command in commands:
            batches[homes[slot(str(command[1]))]].append(command)
        for (address, port), batch in batches.items():
            connection = Connection(port, address)
            for first in range(0, len(batch), 100):
                connection.pipeline(*batch[first : first + 100])

    def spawn(self, machine: int, port: int, command: list[str]) -> Server:
        # Linux shares processors among process sessions. In one of its own, a server does not freeze while the readers start.
        command = ["setsid", "ip", "netns", "exec", f"n{machine}", *command]
        return Server(self.stack, port, command, self.folder / f"{machine}.log", host(machine))


class Shoal(Cluster):
    def __init__(self, stack: ExitStack, folder: Path, port: int) -> None:
        super().__init__(stack, folder, port)
        self.members = {machine: self.serve(machine, list(FOUNDERS)) for machine in FOUNDERS}
        whole(list(self.members.values()))

    def serve(self, machine: int, seeds: list[int]) -> Server:
        command = serve_command(SHOAL, self.folder / str(machine), RESP, host(machine), peer(machine))
        command += ["--seed=" + ",".join(f"{peer(seed)}:{GOSSIP}" for seed in seeds), "--insecure-bind", "--threads=1", "--vnodes=64"]
        command += ["--max-memory=128MiB", "--cluster-strict" if self.port == RESP else f"--cluster-port={self.port}"]
        return self.spawn(machine, RESP, command)

    def change(self, verb: str, machines: Sequence[int]) -> None:
        stays = next(machine for machine in self.members if machine not in machines)
        changes = [f"--{verb}={peer(machine)}:{GOSSIP}" for machine in machines]
        subprocess.run([SHOAL, "plan", "--apply", *changes, f"--node={peer(stays)}:{GRPC}"], check=True, stdout=subprocess.DEVNULL)

    def restart(self, machine: int) -> None:
        node = self.members[machine]
        wait_for("the node is safe to stop", lambda: node.is_healthy("safe-to-stop"))
        node.stop()
        node.start()
        node.ready()

    def join(self, machines: range) -> None:
        seeds = list(self.members)
        self.members |= {machine: self.serve(machine, seeds) for machine in machines}
        for machine in machines:
            self.members[machine].ready()
        self.change("join", machines)

    def leave(self, machines: list[int]) -> None:
        self.change("leave", machines)
        stop([self.members.pop(machine) for machine in machines])


class Valkey(Cluster):
    """Each machine has a primary and its replica. A freeze strikes only the primary, and is noticed about as soon as in Shoal."""

    REPLICA = RESP + 1
    SETTINGS = (
        "--cluster-enabled yes --cluster-node-timeout 2000 --cluster-allow-replica-migration no --protected-mode no "
        "--repl-diskless-sync-delay 0 --repl-ping-replica-period 1"
    )

    def __init__(self, stack: ExitStack, folder: Path, program: str) -> None:
        super().__init__(stack, folder, RESP)
        self.program = program
        self.replicas: dict[int, Server] = {}
        self.add(FOUNDERS)
        # Backwards, because Predis guesses equal shares in the order of its addresses, and would be right by chance.
        for n, address in enumerate(reversed(self.addresses())):
            ask(address, "CLUSTER", "ADDSLOTSRANGE", SLOTS * n // len(FOUNDERS), SLOTS * (n + 1) // len(FOUNDERS) - 1)
        wait_for("the cluster is up", lambda: all("cluster_state:ok" in ask(it, "CLUSTER", "INFO") for it in self.addresses()))

    def serve(self, machine: int, port: int) -> Server:
        home = self.folder / f"{machine}-{port}"
        home.mkdir()
        own = ["--bind", host(machine), "--port", str(port), "--dir", str(home), "--save", ""]
        server = self.spawn(machine, port, [self.program, *own, *self.SETTINGS.split()])
        return server.wait_for_start(server.connect)

    def add(self, machines: range) -> None:
        self.members |= {machine: self.serve(machine, RESP) for machine in machines}
        self.replicas |= {machine: self.serve(machine, self.REPLICA) for machine in machines}
        everyone = [(it.host, it.port) for it in [*self.members.values(), *self.replicas.values()]]
        names = {ask(it, "CLUSTER", "MYID") for it in everyone}
        for address in everyone[1:]:
            ask(address, "CLUSTER", "MEET", *everyone[0])
        wait_for("all know each other", lambda: all(names <= set(ask(it, "CLUSTER", "NODES").split()) for it in everyone))
        for machine in machines:
            ask((host(machine), self.REPLICA), "CLUSTER", "REPLICATE", ask((host(machine), RESP), "CLUSTER", "MYID"))
        wait_for("the replicas follow", lambda: all(self.follows((host(machine), self.REPLICA)) for machine in machines))

    def follows(self, address: Address) -> bool:
        return "master_link_status:up" in ask(address, "INFO", "replication")

    def promote(self, replica: Address, primary: Address) -> None:
        wait_for("the replica follows", lambda: self.follows(replica))
        ask(replica, "CLUSTER", "FAILOVER")
        wait_for("the replica has taken over", lambda: self.follows(primary))

    def restart(self, machine: int) -> None:
        primary, replica = (host(machine), RESP), (host(machine), self.REPLICA)
        self.promote(replica, primary)
        self.members[machine].stop()
        self.members[machine].start()
        self.promote(primary, replica)

    def shares(self) -> dict[Address, list[int]]:
        homes = homes_at(self.addresses()[0])
        return {address: [number for number, home in enumerate(homes) if home == address] for address in self.addresses()}

    def migrate(self, slots: list[int], source: Address, target: Address) -> None:
        moved = set(slots)
        bounds = sorted([it for it in slots if it - 1 not in moved] + [it for it in slots if it + 1 not in moved])
        ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", *bounds, "NODE", ask(target, "CLUSTER", "MYID"))
        wait_for("the slots have moved", lambda: all(homes_at(it)[slots[0]] == target for it in self.addresses()))

    def join(self, machines: range) -> None:
        self.add(machines)
        for machine in machines:
            source, slots = max(self.shares().items(), key=lambda it: len(it[1]))
            self.migrate(slots[len(slots) // 2 :], source, (host(machine), RESP))

    def leave(self, machines: list[int]) -> None:
        heirs = [machine for machine in self.members if machine not in machines]
        for machine, heir in zip(machines, itertools.cycle(heirs)):
            source = host(machine), RESP
            self.migrate(self.shares()[source], source, (host(heir), RESP))
        servers = [servers.pop(machine) for servers in (self.members, self.replicas) for machine in machines]
        names = [ask((server.host, server.port), "CLUSTER", "MYID") for server in servers]
        stop(servers)
        for name in names:
            ask(self.addresses()[0], "CLUSTER", "FORGET", name)

    def expected_homes(self) -> set[Address]:
        return {(host(machine), RESP if machine in self.members else self.REPLICA) for machine in self.replicas}
