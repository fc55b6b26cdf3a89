#!/usr/bin/env python3
"""Compares ACL decisions with Redis 8.8, and measures quotas on three nodes under load.

    SHOAL=target/release/shoal node/tests/users.py [requests per second]
"""
import contextlib
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "benches"))
from lib.harness.nodes import Machine, built, shoal
from lib.harness.reference import redis_program
from lib.harness.resp import as_text

SHOAL = built("release")
RATE = int(sys.argv[1]) if sys.argv[1:] else 5000
# Shoal asks for all keys for the first three. The others return data, so they need the right to read.
STRICTER = ["flushall", "flushdb", "swapdb", "xclaim", "xautoclaim"]


def ask(client, line):
    return as_text(client.ask(*line.split()))


def ask_all(client, lines):
    """The text of each reply, also of an error."""
    return [it.decode() if isinstance(it, bytes) else it[1:] for it in client.frames(*map(str.split, lines))]


def compare(node, redis):
    ours = set(ask(node, "COMMAND LIST"))
    arities = {it[0]: abs(int(it[1])) for it in ask(redis, "COMMAND") if it[0] in ours and not it[9] and it[0] != "migrate"}
    commands = [" ".join([name, *"121111111"[: arity - 1]]) for name, arity in arities.items()]
    commands = [it.replace("1 2 1", "1 1 2") if "store" in it or "mpop" in it else it for it in commands]
    commands = [it.replace("1 2", "1 1 2") if it.startswith(("eval", "fcall")) else it for it in commands]
    commands += ["config get x", "client list", "client id", "acl whoami", "acl list", "memory usage 1", "script flush"]
    commands += ["object encoding 1", "sort 1 store 2", "georadius 1 0 0 1 m store 2", "georadiusbymember 1 m 1 m storedist 2"]
    commands += ["bitfield 1 get u8 0", "bitfield 1 incrby u8 0 1", "set 1 v get", "pfmerge 1 2", "bitop and 1 2", "mset 1 v 2 v"]
    users = [f"~* &* {sign}@{it}" for it in ask(redis, "ACL CAT") for sign in ("+", "+@all -")]
    users += [f"+@all {it}" for it in ("~1", "~[12] &1", "%R~*", "%W~*", "%R~1 %W~2", "%W~1 %R~2 &?")]
    users += [f"~* &* +@all -{it}" for it in ask(redis, "COMMAND LIST") if it.split("|")[0] not in ours]
    differences = []
    for rules in users:
        lines = [f"ACL SETUSER u reset {rules}"] + [f"ACL DRYRUN u {it}" for it in commands]
        for command, our, their in zip(["acl setuser"] + commands, ask_all(node, lines), ask_all(redis, lines)):
            if (our == "OK") != (their == "OK") and not (our.endswith("' key") and command.split()[0] in STRICTER):
                differences.append(f"{rules}: {command}: {our} / {their}")
    print(f"{len(users) * len(commands)} decisions, {len(differences)} unexpected differences", *differences, sep="\n")
    return not differences


def admitted_per_second(nodes, seconds):
    began, admitted = time.monotonic(), 0
    while time.monotonic() - began < seconds:
        for weight, node in enumerate(nodes, 1):
            admitted += ask_all(node, ["GET rate:k"] * 20 * weight).count("-1")
    return admitted / (time.monotonic() - began)


def quotas(nodes, grpc):
    def quota(line):
        return shoal("quota", *line.split(), "--node", grpc, program=SHOAL)

    quota(f"set rate: --requests {RATE}")
    admitted_per_second(nodes, 4)
    rate = admitted_per_second(nodes, 8)
    limit, written = RATE * 8000, 0
    quota(f"set fill: --memory {limit} --requests {RATE}")
    while written < limit / 500 and not (answer := ask_all(nodes[written % 3], [f"SET fill:{written} {'v' * 1000}"])[0]).startswith("OOM"):
        written += answer == "OK"
    time.sleep(2)
    used = quota("list")[0]["bytes"]
    print(f"admitted {rate:.0f} requests/s of {RATE}; stored {used} bytes of {limit}")
    return 0.85 < rate / RATE < 1.15 and 1 <= used / limit < 1.25


with contextlib.ExitStack() as stack:
    machine = Machine(stack, SHOAL)
    servers = machine.cluster(3)
    nodes = [server.connect() for server in servers]
    sys.exit(not all([compare(nodes[0], machine.redis(redis_program()).connect()), quotas(nodes, servers[0].address("grpc"))]))
