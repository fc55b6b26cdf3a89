"""Starts clusters of Shoal and a Redis 8.8 on loopback, and speaks RESP to them."""

import contextlib
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

TARGET = Path(__file__).resolve().parents[3] / "target"
REDIS_VERSION = "8.8"
# Seconds. No wait of a healthy server comes near it, however busy the machine is.
PATIENCE = 60


class Connection:
    """A reply is bytes for a bulk string, a list that begins with its type for an aggregate, and else its line."""

    def __init__(self, port, protocol=2):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=2 * PATIENCE)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.stream = self.socket.makefile("rb")
        self.ask(["HELLO", str(protocol)])

    def send(self, *commands):
        text = "".join(f"*{len(words)}\r\n" + "".join(f"${len(it)}\r\n{it}\r\n" for it in words) for words in commands)
        self.socket.sendall(text.encode("latin-1"))

    def ask(self, *commands):
        self.send(*commands)
        return [self.reply() for _ in commands]

    def reply(self):
        line = self.stream.readline().decode("latin-1").rstrip()
        if not line:
            raise ConnectionError("the server closed the connection")
        if line[0] not in "$*~%" or line[1:] == "-1":
            return line
        size = int(line[1:]) * (2 if line[0] == "%" else 1)
        return self.stream.read(size + 2)[:-2] if line[0] == "$" else [line[0], *(self.reply() for _ in range(size))]


def free_ports(count):
    with contextlib.ExitStack() as held:
        return [held.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


@contextlib.contextmanager
def started(count, plan, is_ready):
    """Runs the commands that `plan` makes of `count` ports and a folder. Starts anew if another program takes a port first."""
    for _ in range(3):
        with tempfile.TemporaryDirectory() as folder, open(f"{folder}/log", "w") as log, contextlib.ExitStack() as stack:
            ports, processes = free_ports(count), []
            for command in plan(ports, folder):
                processes.append(stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log)))
                stack.callback(processes[-1].kill)
            deadline = time.monotonic() + PATIENCE
            while time.monotonic() < deadline and all(process.poll() is None for process in processes):
                if succeeds(is_ready, ports):
                    yield ports
                    return
                time.sleep(0.2)
            output = Path(log.name).read_text()
    sys.exit(f"error: the servers did not start:\n{output}")


def succeeds(check, ports):
    with contextlib.suppress(OSError):
        return check(ports)


@contextlib.contextmanager
def shoal(nodes, *flags, setup=()):
    """Yields the RESP ports of a new cluster, on which the command `setup` has run."""
    program = os.environ.get("SHOAL", str(TARGET / "debug/shoal"))
    if not shutil.which(program):
        sys.exit(f"error: {program} is missing: build it, or name the program in SHOAL")

    def plan(ports, folder):
        seeds = ",".join(f"127.0.0.1:{port}" for port in ports[3::4])
        patient = [f"--request-timeout={PATIENCE}s", "--gossip-phi=100"]
        for node in range(nodes):
            doors = [f"--{door}=127.0.0.1:{port}" for door, port in zip(["resp", "http", "grpc", "gossip"], ports[4 * node :])]
            yield [program, "serve", f"--seed={seeds}", f"--state-dir={folder}/{node}", *doors, *patient, *flags]

    def is_ready(ports):
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        for port in ports[1::4]:
            direct.open(f"http://127.0.0.1:{port}/health/ready", timeout=PATIENCE).close()
            with direct.open(f"http://127.0.0.1:{port}/metrics", timeout=PATIENCE) as page:
                if not {f"shoal_members_live {nodes}", f"shoal_peers_up {nodes - 1}"} <= set(page.read().decode().splitlines()):
                    return False
        return True

    with started(4 * nodes, plan, is_ready) as ports:
        if setup:
            subprocess.run([program, *setup, f"--node=127.0.0.1:{ports[2]}"], check=True, stdout=subprocess.DEVNULL)
        yield ports[::4]


def has_version(program):
    if not shutil.which(program):
        return False
    version = subprocess.run([program, "--version"], capture_output=True, text=True, check=False).stdout
    return version.startswith(f"Redis server v={REDIS_VERSION}.")


def redis_program():
    """The program in REDIS_SERVER or on the path, if it has the right version. Else one from conda-forge."""
    prefix = TARGET / f"redis-{REDIS_VERSION}"
    installed = str(prefix / "bin/redis-server")
    for program in [os.environ.get("REDIS_SERVER", "redis-server"), installed]:
        if has_version(program):
            return program
    if shutil.which("micromamba"):
        source = ["--override-channels", "--channel", "conda-forge", f"redis-server={REDIS_VERSION}"]
        subprocess.run(["micromamba", "create", "--quiet", "--yes", "--prefix", prefix, *source], check=False)
    if not has_version(installed):
        sys.exit(
            f"error: Redis {REDIS_VERSION} is missing. Install it and name its redis-server in REDIS_SERVER, "
            "or install micromamba, which gets it from conda-forge."
        )
    return installed


@contextlib.contextmanager
def redis():
    """Yields the port of a new server."""
    program = redis_program()

    def plan(ports, folder):
        # A high frequency ends the timeouts of blocking commands on time. The locale decides the order of SORT ALPHA.
        settings = ["--bind", "127.0.0.1", "--dir", folder, "--save", "", "--hz", "500", "--locale-collate", "C"]
        return [[program, "--port", str(ports[0]), *settings]]

    with started(1, plan, lambda ports: Connection(ports[0])) as [port]:
        yield port
