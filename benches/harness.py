"""What the benchmarks share: servers that they start and end on loopback, a RESP client, and the `shoal` command.

SHOAL names the command, and TURNS the turns of each side. It needs Linux.
"""

import json
import os
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from statistics import median
from typing import Any

SHOAL = os.environ.get("SHOAL", "target/dist/shoal")
TURNS = int(os.environ.get("TURNS", "7"))
MEMORY_MIB = 256
# Those of a node, in the order of their numbers.
PORTS = ["resp", "http", "grpc", "gossip"]

Word = str | int | bytes
Reply = int | bytes | None | list["Reply"]


class Server:
    def __init__(self, stack: ExitStack, port: int, command: list[str], log: Path | None) -> None:
        self.port, self.command, self.log = port, command, log
        self.start()
        stack.callback(lambda: self.stop(kill=True))

    def address(self, protocol: str) -> str:
        return f"127.0.0.1:{self.port + PORTS.index(protocol)}"

    def start(self) -> None:
        self.process = subprocess.Popen(self.command, env={**os.environ, "SHOAL_SECRET": "a secret of this benchmark"})

    def stop(self, kill: bool = False) -> None:
        (self.process.kill if kill else self.process.terminate)()
        self.process.wait()

    def get(self, path: str) -> str:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://127.0.0.1:{self.port + 1}{path}") as answer:
            return str(answer.read().decode())

    def ready(self) -> "Server":
        while self.process.poll() is None:
            try:
                self.get("/health/ready")
                return self
            except OSError:
                time.sleep(0.1)
        sys.exit(f"the node on port {self.port} has ended")

    def metric(self, name: str) -> float:
        lines = (line.rsplit(" ", 1) for line in self.get("/metrics").splitlines())
        return next(float(number) for series, number in lines if series.removeprefix("shoal_") == name)

    def resident_mib(self, field: str = "VmHWM") -> int:
        return int(Path(f"/proc/{self.process.pid}/status").read_text().split(f"{field}:")[1].split()[0]) >> 10


class Machine:
    """Starts servers, and ends them."""

    def __init__(self, stack: ExitStack) -> None:
        self.stack, self.directory = stack, Path(stack.enter_context(tempfile.TemporaryDirectory()))

    def node(self, number: int, flash_mib: int, *flags: str, memory_mib: int = MEMORY_MIB, threads: int = 1) -> Server:
        port, home = 17379 + 10 * number, self.directory / str(number)
        # Fails if the port is taken: whoever listens there must not get the load.
        socket.create_server(("127.0.0.1", port)).close()
        command = [SHOAL, "serve", f"--threads={threads}", "--log=warn", f"--state-dir={home}", f"--max-memory={memory_mib}MiB"]
        command += [f"--{name}=127.0.0.1:{port + n}" for n, name in enumerate(PORTS)]
        command += [f"--flash-dir={home}", f"--flash-size={flash_mib}MiB"] if flash_mib else []
        return Server(self.stack, port, [*command, *flags], home / "node.flash" if flash_mib else None)

    def alone(self, number: int, flash_mib: int, *flags: str, memory_mib: int = MEMORY_MIB) -> Server:
        return self.node(number, flash_mib, "--bootstrap", "--replicas=1", *flags, memory_mib=memory_mib).ready()

    def three(self, flash_mib: int, first: int = 0, threads: int = 1) -> list[Server]:
        numbers = range(first, first + 3)
        nodes = [self.node(n, flash_mib, seeds(numbers), f"--snapshot-dir={self.directory / str(n)}", threads=threads) for n in numbers]
        return [node.ready() for node in nodes]


class Refusal(Exception):
    pass


def encode(words: Sequence[Word]) -> bytes:
    parts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(it), it) for it in parts)


def thread_times(pid: int) -> dict[str, int]:
    """The nanoseconds of processor time of each thread."""
    times = {}
    for thread in Path(f"/proc/{pid}/task").iterdir():
        # A thread may end meanwhile.
        with suppress(FileNotFoundError, ProcessLookupError):
            times[thread.name] = int((thread / "schedstat").read_text().split()[0])
    return times


class Connection:
    def __init__(self, process: subprocess.Popen[bytes], port: int) -> None:
        self.process = process
        self.stream = socket.create_connection(("127.0.0.1", port)).makefile("rwb")

    def ask(self, *words: Word) -> Reply:
        self.stream.write(encode(words))
        self.stream.flush()
        return self.reply()

    def reply(self) -> Reply:
        line = self.stream.readline().rstrip()
        match line[:1], line[1:]:
            case b"$", length:
                return None if length == b"-1" else self.stream.read(int(length) + 2)[:-2]
            case b"*", count:
                return [self.reply() for _ in range(int(count))]
            case b":", number:
                return int(number)
            case b"+", status:
                return status
        raise Refusal(line.decode())

    def milliseconds(self) -> float:
        """The processor time of all its threads."""
        return sum(thread_times(self.process.pid).values()) / 1e6


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


@contextmanager
def started(port: int, log: Path, *command: str) -> Iterator[Connection]:
    with log.open("ab") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            yield connected(process, port)
        finally:
            process.kill()


def connected(process: subprocess.Popen[bytes], port: int) -> Connection:
    deadline = time.monotonic() + 60
    while process.poll() is None and time.monotonic() < deadline:
        try:
            server = Connection(process, port)
            server.ask("DEL", "{harness}key")
            return server
        except (OSError, Refusal):
            time.sleep(0.1)
    sys.exit(f"{process.args!r} does not start")


def seeds(numbers: Iterable[int]) -> str:
    """The flag that makes these nodes of a `Machine` the first members."""
    return "--seed=" + ",".join(f"127.0.0.1:{17382 + 10 * number}" for number in numbers)


def addresses(servers: Iterable[Server], protocol: str) -> str:
    return ",".join(server.address(protocol) for server in servers)


def shoal(*arguments: object) -> Any:
    """What the command prints with `--json`."""
    return json.loads(subprocess.check_output([SHOAL, *map(str, arguments), "--json"]))


def wait_for(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        with suppress(OSError, Refusal):
            if holds():
                return
        time.sleep(0.1)
    sys.exit(f"timed out waiting until {what}")


def spread(numbers: Iterable[float]) -> str:
    ordered = sorted(numbers)
    return f"{median(ordered):.2f} ({ordered[0]:.2f} to {ordered[-1]:.2f})"
