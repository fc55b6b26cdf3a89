"""The nodes of one pair, and the conditions that it waits for."""

import os
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

import network
from lib.harness.nodes import SECRET, SHOAL, Server, serve_command
from lib.harness.resp import PATIENCE
from lib.harness.wait import wait_for

HTTP, GRPC, GOSSIP, MEMCACHED = range(network.RESP + 1, network.RESP + 5)
# More than any pair writes.
ROOMY_MIB = 128


class Node(Server):
    def __init__(self, cluster: "Cluster", number: int, is_old: bool = False, flags: tuple[str, ...] = ()) -> None:
        self.number, self.is_old, self.home = number, is_old, cluster.folder / "data" / str(number)
        self.name, self.grpc = f"{network.peer(number)}:{GOSSIP}", f"{network.peer(number)}:{GRPC}"
        self.peak_mib = 0
        host, program = network.host(number), os.environ["SHOAL_PREVIOUS"] if is_old else SHOAL
        command = ["ip", "netns", "exec", f"n{number}", *serve_command(program, self.home, network.RESP, host, network.peer(number))]
        command += ["--insecure-bind", f"--memcached={host}:{MEMCACHED}", *(it.format(home=self.home) for it in cluster.flags)]
        command += [*flags, f"--max-memory={cluster.memory_mib}MiB"]
        super().__init__(cluster.stack, network.RESP, command, cluster.folder / f"node-{number}.log", host)

    def __str__(self) -> str:
        return f"node {self.number}"

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs the `shoal` command against this node."""
        command = [SHOAL, *arguments, f"--node={self.grpc}", "--json"]
        variables = os.environ | {"SHOAL_SECRET": SECRET}
        return subprocess.run(command, capture_output=True, text=True, timeout=2 * PATIENCE, env=variables, check=False)

    def note_peak(self) -> None:
        if self.process.poll() is not None:
            raise ChildProcessError(f"{self} has ended by itself with {self.process.returncode}")
        self.peak_mib = max(self.peak_mib, self.resident_mib())

    def wait_for_exit(self, code: int = 0) -> None:
        if self.process.wait(PATIENCE) != code:
            raise ChildProcessError(f"{self} has exited with {self.process.returncode}")

    def wait_until_safe_to_stop(self) -> None:
        wait_for(f"{self} is safe to stop", lambda: self.is_healthy("safe-to-stop"))
        self.note_peak()


class Cluster:
    def __init__(self, stack: ExitStack, folder: Path, count: int, old_nodes: int, replicas: int, memory_mib: int, flags: list[str]) -> None:
        # One more is for a newcomer.
        network.create(range(count + 1))
        self.stack, self.folder, self.replicas, self.memory_mib = stack, folder, replicas, memory_mib
        self.flags = [*flags, f"--replicas={replicas}", "--seed=" + ",".join(f"{network.peer(number)}:{GOSSIP}" for number in range(count))]
        self.nodes = [Node(self, number, is_old=number >= count - old_nodes) for number in range(count)]
        self.members = list(self.nodes)
        # The node that the event is about.
        self.subject = self.nodes[0]
        # A member of today's release, which only the events of all nodes strike.
        self.bystander = self.nodes[1]
        # When the last listing began that a steady client has finished.
        self.listed_at = 0.0
        self.wait_until_whole()

    def add(self, *flags: str) -> None:
        self.subject = Node(self, len(self.nodes), flags=flags)
        self.nodes.append(self.subject)

    def make_room(self) -> None:
        """Raises the limit on memory, also for later starts."""
        self.memory_mib = max(self.memory_mib, ROOMY_MIB)
        for node in self.nodes:
            node.connect().ask("CONFIG", "SET", "maxmemory", self.memory_mib << 20)
            node.command[-1] = f"--max-memory={self.memory_mib}MiB"

    def wait_until_whole(self) -> None:
        for node in self.nodes:
            node.ready()
        count = len(self.members)
        wait_for("all links stand", lambda: all(min(it.metric("members_live"), it.metric("peers_up") + 1) >= count for it in self.members))
        wait_for("all nodes have a quorum", lambda: all(it.is_healthy("quorum") for it in self.nodes))

    def wait_until_settled(self) -> None:
        """Waits until anti-entropy has confirmed that the owners agree on all that was written so far."""
        began = time.monotonic()
        for node in self.members:
            while (waited := time.monotonic() - began) <= (lag := node.metric("settled_lag_seconds")):
                if waited > PATIENCE:
                    raise TimeoutError(f"{node} has settled nothing of the last {lag:.0f} s")
                time.sleep(1)

    def wait_until_replicated(self) -> None:
        # An owner that is full or late gets its copies only from anti-entropy.
        if self.bystander.connect().frames(["WAIT", self.replicas - 1, 3000]) != [f":{self.replicas - 1}"]:
            self.wait_until_settled()
