#!/usr/bin/env python3
"""Has a release store every kind of content that it knows, and packs its files into `data/COMMIT.tar.xz`.

    SHOAL=path/to/that/release node/tests/released/record.py COMMIT

An archive has the state and the snapshots of three nodes, their backup, a node with flash, and two nodes that have evicted.
`it/upgrades/` expects what the functions here write. An archive is recorded once: a new release adds a function to `CONTENTS`.
It runs in a network namespace of its own, because the state names the ports. That needs Linux, `unshare` and `ip`.
"""

import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "benches"))
from lib.harness.nodes import LOOPBACK, SHOAL, Server, serve_command, whole
from lib.harness.resp import Command, as_text
from lib.harness.wait import wait_for

PORTS, MEMCACHED = [7379, 7479, 7579], 11211
EXPIRY = 4_000_000_000
MAX_BYTES = 300_000
# Flash is encrypted, so each value there takes its full size in the archive.
ON_FLASH = 12


def run(line: str) -> None:
    subprocess.check_output([SHOAL, *line.split(), f"--node={LOOPBACK}:{PORTS[0] + 2}"])


def write(node: Server, commands: Iterable[str | Command], database: int = 0, level: str = "ALL") -> None:
    client = node.connect()
    client.pipeline(["CL", level], ["SELECT", database])
    for command in commands:
        client.ask(*(command.split() if isinstance(command, str) else command))


def strings(node: Server) -> None:
    run("namespace set session: --read QUORUM --write QUORUM")
    write(node, ["SET flushed:before 1"])
    run("flush --prefix flushed: --yes")
    write(node, (["SET", f"plain:{n}", f"value {n}"] for n in range(500)))
    write(node, (f"DEL plain:{n}" for n in range(0, 500, 10)))
    write(node, (["SET", f"ttl:{n}", f"expires {n}", "EXAT", EXPIRY] for n in range(100)))
    odd = {b"\0\xff bin \r\n": bytes(range(256)), b"big": b"x" * 300_000, b"empty": b"", "größe".encode(): "ü".encode() * 10}
    write(node, (["SET", key, value] for key, value in odd.items()))
    write(node, ["SET flushed:after 1"])
    with socket.create_connection((LOOPBACK, MEMCACHED)) as client:
        client.sendall(b"set flagged 77 0 2\r\nhi\r\n")
        assert client.makefile().readline() == "STORED\n"


def collections_and_users(node: Server) -> None:
    write(node, [["SET", "plain:1", "in three"], "SWAPDB 3 5"], database=5)
    for n in range(100):
        write(node, [f"SET count:{n} {n} EXAT {EXPIRY}", f"INCR count:{n}", f"SADD set:{n} a {n}", f"RPUSH list:{n} a b {n}"])
        write(node, [f"HSET hash:{n} name n{n} brief x", f"HEXPIREAT hash:{n} {EXPIRY} FIELDS 1 brief", f"ZADD zset:{n} -inf low {n}.5 m"])
    write(node, ["HSET large " + " ".join(f"f{n} " + f"v{n}" * 20 for n in range(3_000)), "HDEL large f0"])
    write(node, ["PFADD hll a b c", "GEOADD geo 13.4 52.5 berlin", "ACL SETUSER shop on >a-long-password-of-the-shop ~shop:* +@all"])
    run("quota set shop: --memory 1MiB")
    run("config set max_clients 777")


def streams_and_long_lists(node: Server) -> None:
    write(node, (f"XADD events {n}-1 n {n}" for n in range(1, 301)))
    write(node, ["XDEL events 300-1", "XGROUP CREATE events workers 0", "XREADGROUP GROUP workers first COUNT 10 STREAMS events >"])
    library = "#!lua name=kept\nredis.register_function('length', function(keys) return redis.call('XLEN', keys[1]) end)"
    write(node, ["XACK events workers 1-1", ["FUNCTION", "LOAD", library]])
    for name, codec in [("report", "zstd"), ("draft", "lz4")]:
        run(f"namespace set {name}: --compression {codec}")
        write(node, (["SET", f"{name}:{n}", f"{name} {n} " * 400] for n in range(100)))
    run("database set 1 --single-slot")
    write(node, ["MSET a 1 b 2"], database=1)
    write(node, (["RPUSH", "long", *(f"{n:010}" * 100 for n in range(first, first + 500))] for first in range(0, 10_000, 500)), database=1)


def compressed_values_and_levels(node: Server) -> None:
    write(node, [["SETRANGE", "patched", 999_990, "0123456789"], "APPEND patched end", "SETBIT patched 7 1"])
    write(node, [["RPUSH", "{r}old", *range(5_000)], "RENAME {r}old {r}new"])
    # Together they exceed the memory. At this pace compression keeps up, and nothing is evicted.
    for n in range(600):
        write(node, [["SET", f"report:page:{n}", f"page {n:06} " * 5_000]])
        time.sleep(0.01)
    for holder in ["--database 2", "--user shop"]:
        run(f"level set {holder} --read QUORUM --write QUORUM")
    write(node, ["SET careful yes"], database=2)


def edits_at_one(node: Server) -> None:
    def is_in_place() -> float:
        write(node, (f"INCRBY views:{n} 0" for n in range(100)), level="DEFAULT")
        return node.metric("atomic_in_place_total")

    run("namespace set views: --edit one")
    run("level set --database 4 --async")
    wait_for("a leader edits in place", is_in_place)
    write(node, [f"INCR views:{n}" for n in range(100)] * 3, level="DEFAULT")
    jobs = [line for n in range(2_000) for line in [f"RPUSH jobs {n}", f"HINCRBY tally {n % 10} 1"]]
    write(node, jobs + ["LPOP jobs"] * 500, database=4, level="DEFAULT")


def locks(node: Server) -> None:
    # The longest lock lasts ten years, and the archive is to last longer.
    write(node, ["SHOAL.LOCK held 900000", f"EXPIREAT held {EXPIRY}", f"SET like-a-lock lock:1798800000000001 NX EXAT {EXPIRY}"])


def order_of_pipelines(_: Server) -> None:
    run("config set pipeline_order slot")


# What each release has added.
CONTENTS = {
    "fefa150": strings,
    "a29bb7a": collections_and_users,
    "25a8092": streams_and_long_lists,
    "0ac8feb": compressed_values_and_levels,
    "6411937": edits_at_one,
    "72656bf": locks,
    "c36f59f": order_of_pipelines,
}


def serve(stack: ExitStack, folder: Path, number: int, *flags: str) -> Server:
    command = serve_command(SHOAL, folder / f"state-{number}", PORTS[number])
    return Server(stack, PORTS[number], [*command, f"--snapshot-dir={folder}/snapshot-{number}", "--request-timeout=20s", "--log=error", *flags])


def stop(nodes: list[Server]) -> None:
    for node in nodes:
        node.process.terminate()
    if any(node.process.wait() for node in nodes):
        sys.exit("error: a node did not stop in order")


def record_cluster(stack: ExitStack, folder: Path, releases: list[str]) -> None:
    flags = ["--seed=" + ",".join(f"{LOOPBACK}:{port + 3}" for port in PORTS), f"--max-memory={32 if '0ac8feb' in releases else 64}MiB"]
    nodes = whole([serve(stack, folder, n, f"--memcached={LOOPBACK}:{MEMCACHED + n}", *flags) for n in range(3)])
    for release in releases:
        CONTENTS[release](nodes[0])
    if "a29bb7a" in releases:
        run(f"backup {folder}/backup.rdb")
    stop(nodes)


def record_flash(stack: ExitStack, folder: Path) -> None:
    node = serve(stack, folder, 0, "--bootstrap", "--max-memory=16MiB", f"--flash-dir={folder}/log", "--flash-size=32MiB").ready()
    client, count = node.connect(), 0
    while count < 3_500 or node.metric("flash_entries") < ON_FLASH:
        client.ask("SET", f"cold:{count}", f"{count:08}" * 512)
        count += 1
    (folder / "count").write_text(str(count))
    stop([node])


def record_doubts(stack: ExitStack, folder: Path) -> None:
    """A client clears a prefix while node 0 is away. Only the snapshot of node 1 then knows that the keys of node 0 must go too."""
    seeds = ",".join(f"{LOOPBACK}:{port + 3}" for port in PORTS[:2])
    flags = [f"--seed={seeds}", "--replicas=2", "--max-memory=16MiB", "--eviction-policy=lru"]
    away, node = whole([serve(stack, folder, n, *flags) for n in range(2)])
    client, names = node.connect(), [f"{prefix}:{n}" for prefix in ["cleared", "kept"] for n in range(100)]
    write(node, (["SET", name, name] for name in names), level="ONE")
    # More than one node holds, and less than both do.
    for n in range(1_100):
        write(node, [["SET", f"filler:{n}", "x" * 20_000]], level="ONE")
        time.sleep(0.01)
    began = time.monotonic()
    wait_for("the owners have settled", lambda: all(it.metric("settled_lag_seconds") < time.monotonic() - began for it in [away, node]))
    run("flush --prefix filler: --yes")
    locks(node)
    if len(as_text(client.ask("KEYS", "*"))) != len(names) + 2:
        sys.exit("error: a key has lost its last copy")
    stop([away])
    listed = as_text(client.ask("KEYS", "cleared:*"))
    if not 0 < len(listed) < 100:
        sys.exit(f"error: one node has {len(listed)} of 100 keys, and each must hold some alone")
    client.ask("DEL", *listed)
    stop([node])


def main() -> None:
    if not sys.argv[1:] or (release := sys.argv[1]) not in CONTENTS or "SHOAL" not in os.environ:
        sys.exit(__doc__)
    if "--inside" not in sys.argv:
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", sys.executable, *sys.argv, "--inside"])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    releases = list(CONTENTS)[: list(CONTENTS).index(release) + 1]
    archive = Path(__file__).with_name("data") / f"{release}.tar.xz"
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        record_cluster(stack, Path(folder), releases)
        if "25a8092" in releases:
            record_flash(stack, Path(folder, "flash"))
        if "c36f59f" in releases:
            record_doubts(stack, Path(folder, "doubts"))
        # The dictionary of this level spans all copies of a value.
        subprocess.run(["tar", "--sort=name", "--use-compress-program=xz -9", "-cf", archive, "-C", folder, "."], check=True)
    if (size := archive.stat().st_size) > MAX_BYTES:
        sys.exit(f"error: {archive} has {size} bytes, and may have {MAX_BYTES}")


if __name__ == "__main__":
    main()
