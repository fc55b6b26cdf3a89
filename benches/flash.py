#!/usr/bin/env python3
"""Compression and flash, on nodes of 256 MiB with values of 4 KiB.

    cargo build --profile dist --bin shoal --bin shoal-traffic && benches/flash.py [PART]...

| Part        | Measures |
|-------------|----------|
| capacity    | how many times its memory a node holds, reading every value back |
| hits        | processor time of a hit in memory beside a node without flash, and of one on flash beside memcached's extstore |
| latency     | p99 of hits in memory while other clients read flash as fast as they can, beside idle flash |
| compression | how many JSON values fit, by codec. They are the metadata of this workspace's dependencies |
| trace       | the hit ratio of TRACE, a gzip of little-endian 32-bit keys, in 32 MiB with and without flash |
| refill      | the time that a killed node needs for a value if its sources read the device, beside the page cache |
| cluster     | three full nodes through a kill and a restart of all, while clients read and write at QUORUM |

SHOAL, TRAFFIC and MEMCACHED name the commands, TURNS the turns of each side, and FILL_RATE the writes a second.
The files take 12 GB below TMPDIR. It needs Linux, and exits with 1 at the first wrong or missing value.
"""

import array
import gzip
import json
import math
import os
import random
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from statistics import median

from lib.harness.nodes import MEMORY_MIB, SHOAL, Machine, Server, free_port
from lib.harness.resp import Connection
from lib.harness.turns import TURNS, spread
from lib.harness.wait import wait_for

TRAFFIC = os.environ.get("TRAFFIC", "target/dist/shoal-traffic")
MEMCACHED = os.environ.get("MEMCACHED", "memcached")
MIB, VALUE_BYTES = 1 << 20, 4096
# No request waits for flash, so a fill must not outrun the device.
FILL_RATE = int(os.environ.get("FILL_RATE", "15000"))
# Values that fill the memory once, and so few that they stay there.
FULL, HOT = MEMORY_MIB * MIB // VALUE_BYTES, 5_000


def connect(node: Server, level: str = "ONE") -> Connection:
    client = node.connect()
    client.ask("CL", level)
    return client


def memcached(machine: Machine, flash_mib: int) -> Server:
    port, log = free_port(), machine.directory / "extstore"
    options = f"ext_path={log}:{flash_mib}m,ext_threads=4,ext_max_sleep=5000,slab_automove_freeratio=0.1"
    command = [MEMCACHED, "-l", "127.0.0.1", "-p", str(port), "-t", "1", "-m", str(MEMORY_MIB), "-o", options]
    server = Server(machine.stack, port, command + (["-u", "root"] if os.getuid() == 0 else []))
    server.flash = log
    return server.wait_for_start(server.connect)


def traffic(server: Server, keys: int, *options: object) -> list[str]:
    """The generator's command. It fails at a miss."""
    mix = ["--memcached"] if server.command[0] == MEMCACHED else []
    mix += ["--misses=0", "--writes=0", f"--value-size={VALUE_BYTES}", f"--keys={keys}"]
    return [TRAFFIC, f"--ports={server.port}", f"--pids={server.process.pid}", *mix, *map(str, options)]


def turn(server: Server, keys: int, *options: object) -> list[float]:
    return [float(field) for field in subprocess.check_output(traffic(server, keys, *options)).split()]


def fill(server: Server, keys: int, *options: object, rate: int = FILL_RATE) -> None:
    turn(server, keys, "--fill", f"--rate={rate}", "--connections=1", "--pipeline=16", *options)
    if server.flash and server.command[0] == SHOAL and (refused := server.metric("flash_refused_total")):
        sys.exit(f"the disk fell behind the fill, and {refused:.0f} values were evicted: lower FILL_RATE")


def forget_pages(server: Server) -> None:
    """Drops the log from the page cache, so that reads reach the device."""
    if server.flash:
        with server.flash.open("rb") as file:
            os.fsync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def remember_pages(server: Server) -> None:
    """Reads the log into the page cache, which a host may have trimmed."""
    if server.flash:
        with server.flash.open("rb", buffering=0) as file:
            block = bytearray(MIB)
            while file.readinto(block):
                pass


def key(number: int) -> bytes:
    return b"key:%012d" % number


def value(number: int) -> bytes:
    """The generator's value of a key."""
    return (b"%012d" % number).ljust(VALUE_BYTES, b"v")


def pipelines(numbers: Sequence[int], length: int = 32) -> Iterator[Sequence[int]]:
    return (numbers[start : start + length] for start in range(0, len(numbers), length))


def check(client: Connection, numbers: Sequence[int]) -> None:
    for some in pipelines(numbers):
        for number, found in zip(some, client.pipeline(*[(b"GET", key(n)) for n in some]), strict=True):
            if found != value(number):
                sys.exit(f"key {number} is {'missing' if found is None else 'wrong'}")


def top_up(peer: Server, keys: int) -> None:
    """Writes the keys that memcached has evicted during a fill, because its flusher lagged."""
    with socket.create_connection(("127.0.0.1", peer.port)) as connection:
        replies, written = connection.makefile("rb"), 1
        while written:
            written = 0
            for some in pipelines(range(keys), 1_024):
                connection.sendall(b"".join(b"mg %s\r\n" % key(n) for n in some))
                for number in [n for n in some if replies.readline() == b"EN\r\n"]:
                    connection.sendall(b"ms %s %d\r\n%s\r\n" % (key(number), VALUE_BYTES, value(number)))
                    written += len(replies.readline())


def in_turns(what: str, ours: Callable[[], float], theirs: Callable[[], float], turns: int = TURNS) -> None:
    pairs = [(ours(), theirs()) for _ in range(turns)]
    sides = " beside ".join(f"{median(side):.1f}" for side in zip(*pairs, strict=True))
    print(f"{what}: {spread(one / other for one, other in pairs)}, {sides} us", flush=True)


def capacity(machine: Machine) -> None:
    plain, node = machine.alone(0, 0), machine.alone(1, 24 * MEMORY_MIB)
    fill(plain, 2 * FULL)
    fill(node, 20 * FULL)
    check(connect(node), range(20 * FULL))
    print(f"20 times the memory is readable. Peak resident: {node.resident_mib()} MiB, without flash {plain.resident_mib()}")


def hits(machine: Machine) -> None:
    # A skewed load moves values back and forth, and a log that is reused would evict.
    node, plain, peer = machine.alone(0, 16 * MEMORY_MIB), machine.alone(1, 0), memcached(machine, 16 * MEMORY_MIB)
    for server, keys in [(node, 10 * FULL), (peer, 10 * FULL), (plain, 2 * FULL)]:
        fill(server, keys)
    top_up(peer, 10 * FULL)
    for server in [node, plain]:
        fill(server, HOT)
        turn(server, HOT)

    def cost(server: Server, keys: int, options: list[str], prepare: Callable[[Server], None] | None = None) -> Callable[[], float]:
        def measure() -> float:
            if prepare:
                prepare(server)
            return turn(server, keys, *options)[0]

        return measure

    loads = [("uniform", []), ("uniform, by 16", ["--pipeline=16"]), ("skewed", ["--skewed"])]
    for load, options in loads:
        # A difference of a few percent shows only in many short turns.
        short = [*options, "--milliseconds=150"]
        in_turns(f"memory, {load}", cost(node, HOT, short), cost(plain, HOT, short), 12 * TURNS)
    for source, prepare in [("page cache", remember_pages), ("device", forget_pages)]:
        for load, options in loads:
            ours, theirs = (cost(server, 10 * FULL, options, prepare) for server in [node, peer])
            in_turns(f"flash, {source}, {load}", ours, theirs)


def latency(machine: Machine) -> None:
    node = machine.alone(0, 16 * MEMORY_MIB)
    fill(node, 10 * FULL)

    def are_in_memory() -> bool:
        before = node.metric("flash_reads_total")
        check(connect(node), range(HOT))
        return node.metric("flash_reads_total") == before

    def p99(*others: str) -> float:
        wait_for("reads have brought the hot values back from flash", are_in_memory)
        forget_pages(node)
        with subprocess.Popen(traffic(node, 10 * FULL, "--milliseconds=1500", *others), stdout=subprocess.DEVNULL) as load:
            time.sleep(0.2)
            measured = subprocess.check_output([*traffic(node, HOT, "--rate=5000", "--from-send")])
        if load.returncode:
            sys.exit(1)
        return float(measured.split()[5])

    for load, options in [("uniform", []), ("skewed", ["--skewed"])]:
        in_turns(f"p99 beside {load} reads of flash", partial(p99, "--connections=16", *options), partial(p99, "--rate=1"))


def compression(machine: Machine) -> None:
    packages = json.loads(subprocess.check_output(["cargo", "metadata", "--format-version=1", "--locked"]))["packages"]
    text = json.dumps(packages, separators=(",", ":")).encode()
    records = [text[start : start + VALUE_BYTES] for start in range(0, len(text) - VALUE_BYTES, VALUE_BYTES)]
    held = {}
    for number, codec in enumerate(["off", "lz4", "zstd"]):
        node = machine.alone(number, 0, f"--compression={codec}", "--eviction-policy=lru")
        client, count = connect(node), (7 * FULL if number else 2 * FULL)
        for some in pipelines(range(count)):
            client.pipeline(*[(b"SET", key(n), records[n % len(records)]) for n in some])
        held[codec] = int(node.metric("store_entries"))
        before, newest = node.metric("process_cpu_seconds_total"), list(range(count - held[codec] * 9 // 10, count))
        random.shuffle(newest)
        for some in pipelines(newest):
            if client.pipeline(*[(b"GET", key(n)) for n in some]) != [records[n % len(records)] for n in some]:
                sys.exit(f"a value differs with {codec}")
        cost = (node.metric("process_cpu_seconds_total") - before) / len(newest) * 1e6
        print(f"{codec}: {held[codec]} values, {held[codec] / held['off']:.2f} times; {cost:.1f} us a hit; {node.resident_mib()} MiB resident")


def trace(machine: Machine) -> None:
    requests = array.array("I", gzip.decompress(Path(os.environ["TRACE"]).read_bytes()))
    for number, flash_mib in enumerate([0, 320]):
        client, found = connect(machine.alone(number, flash_mib, "--flash-write-rate=1GiB", memory_mib=32)), 0
        for some in pipelines(requests):
            missed = [n for n, it in zip(some, client.pipeline(*[(b"GET", key(n)) for n in some]), strict=True) if it is None]
            client.pipeline(*[(b"SET", key(n), value(n)) for n in missed])
            found += len(some) - len(missed)
        print(f"{flash_mib} MiB of flash: {100 * found / len(requests):.1f} % of {len(requests)} requests hit")


@contextmanager
def under_load(node: Server, keys: int) -> Iterator[None]:
    """Reads and rewrites random keys at QUORUM meanwhile."""
    is_over, counts = threading.Event(), []

    def work() -> None:
        client, count = connect(node, "QUORUM"), 0
        while not is_over.wait(0.01):
            some = random.sample(range(keys), 20)
            check(client, some)
            client.ask("SET", key(some[0]), value(some[0]))
            count += len(some) + 1
        counts.append(count)

    worker = threading.Thread(target=work)
    worker.start()
    try:
        yield
    finally:
        is_over.set()
        worker.join()
    print(f"{counts[0]} requests at QUORUM meanwhile" if counts else sys.exit("a request at QUORUM failed"))


def refill(machine: Machine) -> None:
    keys, nodes = 4 * FULL, machine.three(2_048)
    fill(nodes[0], keys, "--level=ALL", rate=FILL_RATE // 2)

    def cost(prepare: Callable[[Server], None]) -> float:
        nodes[2].stop(kill=True)
        for source in nodes[:2]:
            prepare(source)
        began = time.monotonic()
        nodes[2].start()
        if nodes[2].ready(math.inf).metric("store_entries") != keys:
            sys.exit("the refill has lost values")
        return (time.monotonic() - began) / keys * 1e6

    in_turns("refill", partial(cost, forget_pages), partial(cost, remember_pages))


def cluster(machine: Machine) -> None:
    keys, nodes = 10 * FULL, machine.three(3_600)

    def report(what: str, began: float) -> None:
        held = [f"{node.ready(math.inf).metric('store_entries'):.0f}" for node in nodes]
        print(f"{what} after {time.monotonic() - began:.0f} s: {', '.join(held)} of {keys} values", flush=True)

    began = time.monotonic()
    fill(nodes[0], keys, "--level=ALL", rate=FILL_RATE // 2)
    report("filled", began)
    with under_load(nodes[0], keys):
        nodes[2].stop(kill=True)
        time.sleep(2)
        began = time.monotonic()
        nodes[2].start()
        report("refilled", began)
    began = time.monotonic()
    for act in [Server.stop, Server.start]:
        for node in nodes:
            act(node)
    report("restarted", began)
    check(connect(nodes[2], "QUORUM"), range(keys))
    report("read every value", began)


def main() -> None:
    parts = {part.__name__: part for part in [capacity, hits, latency, compression, trace, refill, cluster]}
    for name in sys.argv[1:] or [name for name in parts if name != "trace" or "TRACE" in os.environ]:
        if name not in parts:
            sys.exit(f"there is no part '{name}': expected {', '.join(parts)}")
        print(f"# {name}", flush=True)
        with ExitStack() as stack:
            parts[name](Machine(stack))


if __name__ == "__main__":
    main()
