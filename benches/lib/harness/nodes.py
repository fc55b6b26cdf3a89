"""Starts nodes and other servers, and ends them. SHOAL names the command. Processor time and resident memory need Linux."""

import itertools
import json
import os
import random
import re
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import urllib.request
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, nullcontext, suppress
from pathlib import Path
from typing import Any

from .resp import PATIENCE, Connection, Refusal
from .wait import poll, wait_for

TARGET = Path(__file__).resolve().parents[3] / "target"
LOOPBACK = "127.0.0.1"
MEMORY_MIB = 256
SECRET = "a secret of these scripts"
# Those of a node, in the order of their numbers.
PORTS = ["resp", "http", "grpc", "gossip"]
# Below the ports of outgoing connections, so that none of these takes the port of a server that starts or restarts.
BLOCKS = itertools.count(random.randrange(10_000, 20_000, 10), 10)
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def built(profile: str) -> str:
    """The command that SHOAL names, or else that in this folder of `target`."""
    return os.environ.get("SHOAL", str(TARGET / profile / "shoal"))


SHOAL = built("dist")


def https(tls: ssl.SSLContext) -> urllib.request.OpenerDirector:
    return urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))


def free_port() -> int:
    """The first of ten free ports."""
    while True:
        first = next(BLOCKS)
        with suppress(OSError):
            for port in range(first, first + 10):
                socket.create_server((LOOPBACK, port)).close()
            return first


def loopback_bytes() -> int:
    return int(Path("/proc/net/dev").read_text().split("lo:")[1].split()[0])


def serve_command(program: str, home: Path, port: int, host: str = LOOPBACK, peer_host: str = LOOPBACK) -> list[str]:
    if not shutil.which(program):
        sys.exit(f"error: {program} is missing: build it, or name the command in SHOAL")
    hosts = [host, host, peer_host, peer_host]
    return [program, "serve", f"--state-dir={home}", *(f"--{name}={hosts[n]}:{port + n}" for n, name in enumerate(PORTS))]


class Server:
    """A process that runs until `stack` ends. Without a `log` it prints where the script does."""

    # The file in which it keeps values.
    flash: Path | None = None
    # What its clients trust, if it has a certificate.
    tls: ssl.SSLContext | None = None

    def __init__(self, stack: ExitStack, port: int, command: list[str], log: Path | None = None, host: str = LOOPBACK) -> None:
        self.host, self.port, self.command, self.log = host, port, command, log
        self.start()
        stack.callback(self.stop, kill=True)

    def start(self) -> None:
        variables = os.environ | {"SHOAL_SECRET": SECRET}
        with self.log.open("ab") if self.log else nullcontext() as output:
            self.process = subprocess.Popen(self.command, stdout=output, stderr=output, env=variables)

    def stop(self, kill: bool = False) -> None:
        (self.process.kill if kill else self.process.terminate)()
        self.process.wait()

    def output(self) -> str:
        return self.log.read_text() if self.log else ""

    def wait_for_start(self, has_started: Callable[[], object], seconds: float = PATIENCE) -> "Server":
        if not poll(lambda: self.process.poll() is not None or has_started(), seconds) or self.process.poll() is not None:
            raise ChildProcessError(f"{' '.join(self.command)} does not start\n{self.output()[-4000:]}")
        return self

    def ready(self, seconds: float = PATIENCE) -> "Server":
        return self.wait_for_start(lambda: self.is_healthy("ready"), seconds)

    def address(self, protocol: str) -> str:
        return f"{self.host}:{self.port + PORTS.index(protocol)}"

    def connect(self, timeout: float | None = PATIENCE) -> Connection:
        return Connection(self.port, self.host, timeout, self.tls)

    def get(self, path: str, timeout: float = PATIENCE) -> str:
        scheme, opener = ("https", https(self.tls)) if self.tls else ("http", HTTP)
        with opener.open(f"{scheme}://{self.address('http')}{path}", timeout=timeout) as answer:
            return str(answer.read().decode())

    def is_healthy(self, check: str) -> bool:
        with suppress(OSError):
            self.get(f"/health/{check}")
            return True
        return False

    def metric(self, name: str, timeout: float = PATIENCE) -> float:
        """The sum of its series."""
        numbers = re.findall(rf"^(?:shoal_)?{re.escape(name)}(?:{{.*}})? (\S+)$", self.get("/metrics", timeout), re.MULTILINE)
        if not numbers:
            raise Refusal(f"there is no metric {name}")
        return sum(map(float, numbers))

    def resident_mib(self, field: str = "VmHWM") -> int:
        return int(Path(f"/proc/{self.process.pid}/status").read_text().split(f"{field}:")[1].split()[0]) >> 10

    def thread_times(self) -> dict[str, int]:
        """The nanoseconds of processor time of each thread."""
        times = {}
        for thread in Path(f"/proc/{self.process.pid}/task").iterdir():
            # A thread may end meanwhile.
            with suppress(FileNotFoundError, ProcessLookupError):
                times[thread.name] = int((thread / "schedstat").read_text().split()[0])
        return times

    def milliseconds(self) -> float:
        """The processor time of all its threads."""
        return sum(self.thread_times().values()) / 1e6


class Machine:
    """Servers on free ports of loopback. Nodes have numbers. A `directory` that the caller names outlasts them."""

    def __init__(self, stack: ExitStack, program: str = SHOAL, directory: Path | None = None) -> None:
        self.stack, self.program = stack, program
        self.directory = directory or Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.ports: dict[int, int] = defaultdict(free_port)

    def home(self, number: int) -> Path:
        return self.directory / str(number)

    def seeds(self, numbers: Iterable[int]) -> str:
        """The flag that makes these nodes the first members."""
        return "--seed=" + ",".join(f"{LOOPBACK}:{self.ports[number] + PORTS.index('gossip')}" for number in numbers)

    def serve(self, number: int, *flags: str, has_log: bool = True) -> Server:
        """A node with the default settings. It is not ready yet."""
        port, home = self.ports[number], self.home(number)
        return Server(self.stack, port, [*serve_command(self.program, home, port), *flags], home.with_suffix(".log") if has_log else None)

    def cluster(self, count: int, *flags: str) -> list[Server]:
        return whole([self.serve(number, self.seeds(range(count)), *flags) for number in range(count)])

    def node(self, number: int, flash_mib: int, *flags: str, memory_mib: int = MEMORY_MIB, threads: int = 1) -> Server:
        """A node as benchmarks have it: small, and with its warnings among the results."""
        flash = [f"--flash-dir={self.home(number)}", f"--flash-size={flash_mib}MiB"] if flash_mib else []
        node = self.serve(number, f"--threads={threads}", "--log=warn", f"--max-memory={memory_mib}MiB", *flash, *flags, has_log=False)
        node.flash = self.home(number) / "node.flash" if flash_mib else None
        return node

    def alone(self, number: int, flash_mib: int, *flags: str, memory_mib: int = MEMORY_MIB) -> Server:
        return self.node(number, flash_mib, "--bootstrap", "--replicas=1", *flags, memory_mib=memory_mib).ready()

    def three(self, flash_mib: int, first: int = 0, threads: int = 1) -> list[Server]:
        numbers = range(first, first + 3)
        return whole([self.node(n, flash_mib, self.seeds(numbers), f"--snapshot-dir={self.home(n)}", threads=threads) for n in numbers])

    def redis(self, program: str, *flags: str) -> Server:
        """A Redis or Valkey that listens."""
        port = free_port()
        own = ["--bind", LOOPBACK, "--port", str(port), "--save", "", "--dir", tempfile.mkdtemp(dir=self.directory)]
        server = Server(self.stack, port, [program, *own, *flags], self.directory / f"{port}.log")
        return server.wait_for_start(server.connect)


def whole(nodes: Sequence[Server]) -> list[Server]:
    """Waits until the members of a cluster are ready, and each reaches all others."""
    ready = [node.ready() for node in nodes]
    wait_for("all links stand", lambda: all(it.metric("members_live") == len(nodes) <= it.metric("peers_up") + 1 for it in ready))
    return ready


def addresses(servers: Iterable[Server], protocol: str) -> str:
    return ",".join(server.address(protocol) for server in servers)


def shoal(*arguments: object, program: str = SHOAL) -> Any:
    """What the command prints with `--json`."""
    return json.loads(subprocess.check_output([program, *map(str, arguments), "--json"]))
