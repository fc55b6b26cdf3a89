#!/usr/bin/env python3
"""Builds Shoal for Linux on arm64 in the profile `dev`, and runs it under qemu on Linux on x86-64.

    node/tests/arm64.py [store] [snapshots] [scripts] [cluster]      all parts by default

SHOAL names the command for x86-64; without it, that is built too. The logs of the nodes stay in `target/arm64/nodes`.
It names the tools that are missing. qemu must honour `-p`, as Debian 12's version 7.2 does.

Emulation shows neither the speed of arm64 nor its weaker ordering of memory, and qemu has no io_uring. With pages of 64 KiB, the program
is told that size, but the kernel still has its own.
"""

import os
import platform
import random
import re
import shutil
import ssl
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "benches"))
from lib.harness.nodes import TARGET, Machine, Server, built, serve_command, whole
from lib.harness.resp import Command, Reply

TRIPLE, COMPILER, QEMU = "aarch64-unknown-linux-gnu", "aarch64-linux-gnu-gcc", "qemu-aarch64"
OUT = TARGET / "arm64"
NODES = OUT / "nodes"
LIBRARIES = Path(os.environ.get("QEMU_LD_PREFIX", "/usr/aarch64-linux-gnu"))
LOADER = LIBRARIES / "lib/ld-linux-aarch64.so.1"
PAGES_KIB = [4, 64]
# Emulated nodes are slow, so they get few vnodes and long timeouts.
SETTINGS = ["--threads=2", "--vnodes=16", "--request-timeout=60s", "--gossip-phi=100", "--max-memory=16MiB", "--flash-size=256MiB"]
# Together more than the memory of a node. The size is no multiple of a page.
STRINGS, STRING_BYTES = 360, 60_011
# Enough for each node to lead some of their keys.
SCRIPT_KEYS = 24
# An error unwinds through C and Rust. Bytes above 127 matter because C's char is unsigned on arm64.
SCRIPT = r"""
redis.call('HSET', KEYS[1], 'json', cjson.encode({-1.5, '\200'}))
return {
    redis.call('HINCRBY', KEYS[1], 'runs', 1),
    tostring(pcall(redis.call, 'LPOP', KEYS[1])),
    cjson.decode(redis.call('HGET', KEYS[1], 'json'))[2]:byte(),
    cmsgpack.unpack(cmsgpack.pack(-70000)),
    (struct.unpack('b', '\200')),
    bit.tohex(bit.bxor(-1, 255)),
    string.format('%.3f %d', -7 % 3.25, -2 ^ 40),
    redis.sha1hex(''):sub(1, 8),
}
"""
SCRIPT_REPLY: list[Reply] = [b"false", 200, -70000, -56, b"ffffff00", b"2.750 -1099511627776", b"da39a3ee"]


def emulator(page_kib: int) -> list[str]:
    return [QEMU, "-L", str(LIBRARIES), "-cpu", "neoverse-n1", "-p", str(page_kib << 10)]


def arm64(page_kib: int) -> list[str]:
    return [*emulator(page_kib), str(OUT / TRIPLE / "debug/shoal")]


def x86_64() -> list[str]:
    return [built("debug")]


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        sys.exit(f"error: {what}: expected {expected!r:.200}, found {found!r:.200}")


def has_standard_library() -> bool:
    rustc = shutil.which(os.environ.get("RUSTC", "rustc"))
    if not rustc:
        return False
    folder = subprocess.check_output([rustc, "--print=target-libdir", f"--target={TRIPLE}"], text=True)
    return any(Path(folder.strip()).glob("libstd-*.rlib"))


def check_tools() -> None:
    expect("the machine", (platform.system(), platform.machine()), ("Linux", "x86_64"))
    needs = {
        "cargo: install Rust": shutil.which("cargo"),
        f"Rust's library for arm64: rustup target add {TRIPLE}, or for Debian's rustc-web, "
        "dpkg --add-architecture arm64 && apt update && apt install libstd-rust-web-dev:arm64": has_standard_library(),
        f"{COMPILER}: apt install gcc-aarch64-linux-gnu": shutil.which(COMPILER),
        f"the C library in {LIBRARIES}: apt install libc6-dev-arm64-cross, or set QEMU_LD_PREFIX": (LIBRARIES / "lib/libc.so").exists(),
        f"{QEMU}: apt install qemu-user": shutil.which(QEMU),
        "openssl: apt install openssl": shutil.which("openssl"),
    }
    if missing := [f"error: missing {what}" for what, is_there in needs.items() if not is_there]:
        sys.exit("\n".join(missing))
    # A qemu that ignores `-p` would test one size twice.
    for page_kib in PAGES_KIB:
        told = subprocess.run([*emulator(page_kib), str(LOADER), "--list-diagnostics"], stdout=subprocess.PIPE, text=True, check=False)
        sizes = [int(size, 16) for size in re.findall(r"dl_pagesize=(\w+)", told.stdout)]
        expect(f"the size of a page under `{QEMU} -p`, which works in version 7.2", sizes, [page_kib << 10])


def cargo(*arguments: str) -> None:
    expect(f"the exit code of cargo {arguments[0]}", subprocess.call(["cargo", *arguments, "--locked"], cwd=TARGET.parent), 0)


def cargo_for_arm64(*arguments: str) -> None:
    cargo(*arguments, f"--target={TRIPLE}", f"--target-dir={OUT}", f"--config=target.{TRIPLE}.linker={COMPILER!r}")


def make_certificate() -> None:
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 30"
    for rest in [
        "-subj /CN=ca -keyout ca.key -out ca.pem -addext keyUsage=keyCertSign",
        "-subj /CN=node -keyout node.key -out node.pem -CA ca.pem -CAkey ca.key -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:false",
    ]:
        subprocess.run(f"{new} {rest}".split(), cwd=NODES, check=True)


def prepare_nodes() -> None:
    cargo_for_arm64("build", "-p", "shoal-node", "--bin=shoal")
    if "SHOAL" not in os.environ:
        cargo("build", "--bin=shoal", f"--target-dir={TARGET}")
    shutil.rmtree(NODES, ignore_errors=True)
    NODES.mkdir()
    make_certificate()


def start(machine: Machine, number: int, program: list[str], *flags: str) -> Server:
    """A node with TLS and flash. It is not ready yet."""
    port, home = machine.ports[number], machine.home(number)
    tls = [f"--tls-cert-file={NODES}/node.pem", f"--tls-key-file={NODES}/node.key", f"--tls-ca-file={NODES}/ca.pem"]
    command = [*program[:-1], *serve_command(program[-1], home, port), *SETTINGS, *tls, f"--flash-dir={home}", *flags]
    # Only the strings have a TTL, so only they leave the memory.
    node = Server(machine.stack, port, [*command, "--eviction-policy=volatile-lru"], home.with_suffix(".log"))
    node.tls = ssl.create_default_context(cafile=NODES / "ca.pem")
    return node


def contents(prefix: str, strings: int) -> list[tuple[Command, Command, Reply]]:
    """Writes, each with a read and its reply."""
    key, expiry = f"{prefix}:{{}}".format, 4_000_000_000
    values = {key(n): random.Random(key(n)).randbytes(STRING_BYTES) for n in range(strings)}
    return [
        (["HSET", key("hash"), "a", "\xff"], ["HGETALL", key("hash")], [b"a", b"\xff"]),
        (["SADD", key("set"), *range(300)], ["SMISMEMBER", key("set"), 299, 300], [1, 0]),
        (["ZADD", key("scores"), "-0.1", "a"], ["ZSCORE", key("scores"), "a"], b"-0.1"),
        (["RPUSH", key("list"), "a", "b"], ["LRANGE", key("list"), 0, -1], [b"a", b"b"]),
        (["XADD", key("stream"), "1-1", "a", "b"], ["XRANGE", key("stream"), "-", "+"], [[b"1-1", [b"a", b"b"]]]),
        (["SET", key("expiring"), "a" * 1000, "EXAT", expiry], ["EXPIRETIME", key("expiring")], expiry),
        *((("SET", name, value, "EXAT", expiry), ["GET", name], value) for name, value in values.items()),
    ]


def write(node: Server, prefix: str, strings: int) -> None:
    client = node.connect()
    for command, _, _ in contents(prefix, strings):
        client.ask("CL", "ALL", *command)


def read(node: Server, prefix: str, strings: int, level: str) -> None:
    client = node.connect()
    for _, command, reply in contents(prefix, strings):
        expect(f"{command} at {level}, see {node.log}", client.ask("CL", level, *command), reply)


def check_flash(node: Server) -> None:
    expect(f"whether flash was read, see {node.log}", node.metric("flash_reads_total") > 0, True)
    expect(f"errors of flash, see {node.log}", node.metric("flash_errors_total"), 0)


def store() -> None:
    """The tests of the store, of its pages and of the allocator pass with each size of pages."""
    # These tests fill whole stores, which takes too long if they are both unoptimized and emulated.
    optimized = "--config=profile.dev.package.shoal-store.opt-level=1"
    for page_kib in PAGES_KIB:
        runner = f"--config=target.{TRIPLE}.runner={emulator(page_kib)}"
        cargo_for_arm64("test", "--lib", "--no-fail-fast", "-p", "shoal-store", "-p", "shoal-pages", "-p", "shoal-heap", optimized, runner)


def snapshots() -> None:
    """Each platform opens the snapshot and the flash log of the other."""
    with ExitStack() as stack:
        machine = Machine(stack, directory=NODES)
        for turn, program in enumerate([x86_64(), arm64(64), x86_64()]):
            # It is alone, so that no rebuild can hide a lost snapshot.
            node = start(machine, 0, program, "--bootstrap", "--replicas=1", f"--snapshot-dir={machine.home(0)}").ready()
            for earlier in range(turn):
                read(node, f"turn{earlier}", STRINGS, "ONE")
                check_flash(node)
            write(node, f"turn{turn}", STRINGS)
            node.stop()
            expect(f"the exit code, see {node.log}", node.process.returncode, 0)


def start_cluster(stack: ExitStack, programs: dict[int, list[str]], *flags: str) -> list[Server]:
    machine = Machine(stack, directory=NODES)
    return whole([start(machine, number, program, machine.seeds(programs), *flags) for number, program in programs.items()])


def run_scripts(nodes: list[Server]) -> None:
    for runs, node in enumerate(nodes, 1):
        client = node.connect()
        for key in range(SCRIPT_KEYS):
            reply = client.ask("CL", "ALL", "EVAL", SCRIPT, 1, f"script:{key}")
            expect(f"the script on key {key}, see {node.log}", reply, [runs, *SCRIPT_REPLY])


def scripts() -> None:
    """Each platform runs scripts for the other, with the same results."""
    with ExitStack() as stack:
        # With a second owner, the emulated node would count as slow, and lead nothing.
        nodes = start_cluster(stack, {1: x86_64(), 2: arm64(4)}, "--replicas=1")
        run_scripts(nodes)
        for node in nodes:
            expect(f"whether the node ran a script, see {node.log}", node.metric("atomic_led_total") > 0, True)


def cluster() -> None:
    """Owners on both platforms replicate writes and edits over TLS, and read them from memory and flash."""
    with ExitStack() as stack:
        nodes = start_cluster(stack, {3: x86_64(), 4: x86_64(), 5: arm64(64)})
        run_scripts(nodes)
        share = STRINGS // len(nodes)
        for writer, node in enumerate(nodes):
            write(node, f"writer{writer}", share)
        for node in nodes:
            for writer in range(len(nodes)):
                read(node, f"writer{writer}", share, "ALL")
            check_flash(node)


def main() -> None:
    parts = {part.__name__: part for part in [store, snapshots, scripts, cluster]}
    names = sys.argv[1:] or list(parts)
    if not set(names) <= set(parts):
        sys.exit(__doc__)
    check_tools()
    if names != ["store"]:
        prepare_nodes()
    for name in names:
        parts[name]()
        print(f"ok {name}: {parts[name].__doc__}", flush=True)


if __name__ == "__main__":
    main()
