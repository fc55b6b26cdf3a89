#!/usr/bin/env python3
"""Thirty real nodes gossip where IP fragments are dropped, beside a gateway in a crash loop.

    SHOAL=target/release/shoal node/tests/large_cluster.py [--nodes 30] [--seconds 120]

It exits with 1 if a member calls a living one down or exits, or if gossip needed a fragment. Then the logs stay.
It runs in a network namespace of its own, and needs Linux, `unshare`, `ip` and `nft`.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "benches"))
from lib.harness.nodes import Machine, Server, built
from lib.harness.resp import Refusal
from lib.harness.wait import poll

PATIENCE = 180
# Loopback never fragments, so this drops what a link with an MTU of 1,400 would.
RULES = "table inet mtu { chain in { type filter hook input priority 0; meta l4proto udp meta length > 1400 counter drop; }; }"


def sees_alive(node: Server) -> int:
    """How many members it counts as live; none if it does not answer."""
    try:
        return int(node.metric("members_live", timeout=10))
    except (OSError, Refusal):
        return 0


def crash_loop(node: Server, stop: threading.Event, starts: list[float]) -> None:
    while not stop.wait(1):
        node.stop(kill=True)
        node.start()
        starts.append(time.monotonic())


def watch(members: list[Server], seconds: float) -> list[str]:
    """What goes wrong within `seconds`. A verdict of gossip lasts a round, so every member is asked twice a second."""
    end, faults = time.monotonic() + seconds, list[str]()
    while time.monotonic() < end and not faults:
        began = time.monotonic()
        for number, node in enumerate(members):
            if node.process.poll() is not None:
                faults.append(f"node {number} has exited")
            elif (alive := sees_alive(node)) != len(members):
                faults.append(f"node {number} counts {alive} of {len(members)} members as live")
        time.sleep(max(0, began + 0.5 - time.monotonic()))
    return faults


def dropped() -> int:
    rules = subprocess.run(["nft", "list", "ruleset"], check=True, capture_output=True, text=True).stdout
    return sum(map(int, re.findall(r"packets (\d+)", rules)))


def run(count: int, seconds: float, machine: Machine) -> list[str]:
    flags = [machine.seeds(range(count)), "--threads=1", "--max-memory=64MiB"]
    nodes = [machine.serve(number, f"--node-id=shoal-cache-{number}", *flags) for number in range(count + 1)]
    members, stop, starts = nodes[:count], threading.Event(), list[float]()
    looping = threading.Thread(target=crash_loop, args=(nodes[count], stop, starts))
    looping.start()
    try:
        if not poll(lambda: all(sees_alive(node) == count for node in members), PATIENCE):
            return [f"the members did not all see each other within {PATIENCE} s"]
        print(f"{count} members see each other", flush=True)
        return watch(members, seconds)
    finally:
        stop.set()
        looping.join()
        print(f"the gateway restarted {len(starts)} times")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=30, help="members")
    parser.add_argument("--seconds", type=float, default=120, help="how long they are watched")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.inside:
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", sys.executable, *sys.argv, "--inside"])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["nft", RULES], check=True)
    folder = Path(tempfile.mkdtemp(prefix="shoal-large-"))
    with ExitStack() as stack:
        faults = run(options.nodes, options.seconds, Machine(stack, built("release"), folder))
    if count := dropped():
        faults.append(f"{count} datagrams were above 1,400 bytes")
    for fault in faults:
        print(f"WRONG: {fault}")
    if faults:
        print(f"the logs are in {folder}")
        return 1
    shutil.rmtree(folder)
    print(f"no living member was called down in {options.seconds:.0f} s")
    return 0


if __name__ == "__main__":
    sys.exit(main())
