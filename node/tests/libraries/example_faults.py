"""Takes the four examples for gRPC through faults. It has namespaces of its own for mounts and for the network.

Each must work again while the fault lasts, and return to the node afterwards. The table has the failed rounds, and the time from the
fault to the last of them. A round writes, reads, deletes and reads a key, so it meets every node that the client uses.

--quick takes only a freeze and a cut.
"""

import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parents[2] / "benches"), str(HERE.parent / "failover")]

import network
from lib.harness.nodes import TARGET, Machine, Server, built, serve_command, whole
from lib.harness.resp import PATIENCE
from lib.harness.wait import poll
from network import NODES, RESP, host, peer
from programs import BUILT, JAVA

GRPC = RESP + 2
ADDRESSES = [f"{host(node)}:{GRPC}" for node in NODES]
NAME = "shoal.test"
CLASSES = BUILT / "client/examples/java/target"
EXAMPLES = {
    "python": [f"{TARGET}/clients/venv/bin/python", "-uB", f"{HERE}/repeat.py", *ADDRESSES],
    "node": ["env", f"NODE_PATH={TARGET}/clients/node_modules", "node", f"{HERE}/repeat.js", *ADDRESSES],
    "go": [f"{BUILT}/example", f"{NAME}:{GRPC}", "--repeat"],
    "java": [*JAVA, "-cp", f"{CLASSES}/classes:{CLASSES}/dependency/*", "Cache", f"{NAME}:{GRPC}", "--repeat"],
}
# An example works if so many rounds in a row have succeeded.
ROUNDS = 5
# Seconds. After a minute, some defaults of gRPC would do the work of the examples' settings.
FAULT_PATIENCE = 50


class Example:
    def __init__(self, stack: ExitStack, name: str) -> None:
        self.name = name
        # When each round ended, and its last line.
        self.rounds: list[tuple[float, str]] = []
        process = subprocess.Popen(EXAMPLES[name], stdout=subprocess.PIPE, text=True)
        stack.callback(process.wait)
        stack.callback(process.kill)
        threading.Thread(target=self.follow, args=[process.stdout], daemon=True).start()

    def follow(self, lines: Iterable[str]) -> None:
        for line in lines:
            if line.startswith(("found", "failed")):
                self.rounds.append((time.monotonic(), line.strip()))

    def failures(self, since: float) -> list[float]:
        return [at - since for at, line in self.rounds if at > since and line.startswith("failed")]

    def works(self, since: float) -> bool:
        last = self.rounds[-ROUNDS:]
        return len(last) == ROUNDS and all(at > since and line.startswith("found") for at, line in last)


class Trial:
    def __init__(self, stack: ExitStack) -> None:
        self.machine = Machine(stack, built("debug"))
        hosts = self.machine.directory / "hosts"
        hosts.write_text("".join(f"{host(node)} {NAME}\n" for node in NODES))
        subprocess.run(["mount", "--bind", hosts, "/etc/hosts"], check=True)
        self.nodes = whole([self.serve(node) for node in NODES])
        self.examples = [Example(stack, name) for name in EXAMPLES]

    def serve(self, node: int) -> Server:
        home = self.machine.home(node)
        command = ["ip", "netns", "exec", f"n{node}", *serve_command(self.machine.program, home, RESP, host(node), "0.0.0.0")]
        # Clients and peers share the port for gRPC, but not the network.
        command += [f"--advertise-grpc={peer(node)}:{GRPC}", f"--advertise-gossip={peer(node)}:{GRPC + 1}"]
        command += ["--seed=" + ",".join(f"{peer(other)}:{GRPC + 1}" for other in NODES), "--insecure-bind", "--vnodes=16", "--threads=1"]
        return Server(self.machine.stack, RESP, command, home.with_suffix(".log"), host(node))

    @contextmanager
    def cut(self, node: int) -> Iterator[None]:
        """Clients still reach the node."""
        network.cut(node)
        yield
        network.heal(node)

    @contextmanager
    def drop(self, node: int) -> Iterator[None]:
        """Nobody reaches the node."""
        network.cut(node, "clients")
        with self.cut(node):
            yield
        network.heal(node, "clients")

    @contextmanager
    def freeze(self, node: int) -> Iterator[None]:
        self.nodes[node].process.send_signal(signal.SIGSTOP)
        yield
        self.nodes[node].process.send_signal(signal.SIGCONT)

    @contextmanager
    def kill(self, node: int) -> Iterator[None]:
        self.nodes[node].stop(kill=True)
        yield
        self.nodes[node].start()

    def wait_until_each(self, what: str, holds: Callable[[Example], bool], seconds: float = PATIENCE) -> None:
        late = set(self.examples)

        def is_over() -> bool:
            late.difference_update([example for example in late if holds(example)])
            return not late

        if not poll(is_over, seconds):
            raise TimeoutError(f"these do not {what}: { {example.name: example.rounds[-ROUNDS:] for example in late} }")

    def wait_until_working(self, when: str, seconds: float = PATIENCE) -> None:
        since = time.monotonic()
        self.wait_until_each(f"work {when}", lambda example: example.works(since), seconds)

    def wait_until_used(self, node: int) -> None:
        monitor = self.nodes[node].connect()
        with monitor.socket, monitor.stream:
            monitor.ask("MONITOR")
            seen = bytearray()

            def has_called(example: Example) -> bool:
                with suppress(BlockingIOError):
                    seen.extend(monitor.socket.recv(1 << 16))
                return f"greeting:{example.name}".encode() in seen

            monitor.socket.settimeout(0)
            self.wait_until_each(f"use node {node}", has_called)

    def survive(self, fault: str, node: int) -> None:
        self.wait_until_used(node)
        since = time.monotonic()
        with getattr(self, fault)(node):
            self.wait_until_working(f"during a {fault}", FAULT_PATIENCE)
        failures = {example.name: example.failures(since) for example in self.examples}
        cells = (f"{name} {len(times)}, {max(times, default=0):.1f} s" for name, times in failures.items())
        print(f"gRPC, {fault}:".ljust(26), *(cell.ljust(20) for cell in cells), flush=True)
        whole(self.nodes)


def pings_are_answered(address: str) -> None:
    """gRPC's own servers close a connection that pings more often than every five minutes. A node must not."""
    settings, ping, pong = (bytes([0, 0, length, kind, flags, 0, 0, 0, 0]) for length, kind, flags in [(0, 4, 0), (8, 6, 0), (8, 6, 1)])
    with socket.create_connection((address, GRPC), PATIENCE) as connection, connection.makefile("rb") as answers:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + settings)
        for _ in range(100):
            connection.sendall(ping + bytes(8))
            head = b""
            while head != pong:
                head = answers.read(len(pong))
                assert head, "the node has closed the connection"
                answers.read(int.from_bytes(head[:3], "big"))


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    if "--inside" not in sys.argv:
        os.execvp("unshare", ["unshare", "-nm" if os.geteuid() == 0 else "-rnm", sys.executable, "-B", *sys.argv, "--inside"])
    is_quick = "--quick" in sys.argv
    network.create()
    with ExitStack() as stack:
        trial = Trial(stack)
        pings_are_answered(host(0))
        trial.wait_until_working("before any fault")
        faults = [("freeze", 0), ("cut", 1), ("kill", 2), ("drop", 0)]
        for fault, node in faults[:2] if is_quick else faults:
            trial.survive(fault, node)
        # Node.js returns to a node that was cut off only after some time.
        for node in [0] if is_quick else NODES:
            trial.wait_until_used(node)


if __name__ == "__main__":
    main()
