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
import urllib.request
from pathlib import Path

SHOAL = str(Path(os.environ.get("SHOAL", "target/release/shoal")).resolve())
PATIENCE = 180
# Loopback never fragments, so this drops what a link with an MTU of 1,400 would.
RULES = "table inet mtu { chain in { type filter hook input priority 0; meta l4proto udp meta length > 1400 counter drop; }; }"
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Node:
    def __init__(self, number: int, members: int, folder: Path) -> None:
        self.name, self.host = f"shoal-cache-{number}", host(number)
        self.members, self.folder = members, folder / self.name
        self.folder.mkdir()
        self.start()

    def start(self) -> None:
        seeds = ",".join(f"{host(number)}:7382" for number in range(self.members))
        words = [SHOAL, "serve", "--node-id", self.name, "--seed", seeds, "--state-dir", str(self.folder)]
        words += ["--threads", "1", "--max-memory", "64MiB"]
        for flag, port in [("--resp", 7379), ("--http", 7380), ("--grpc", 7381), ("--gossip", 7382)]:
            words += [flag, f"{self.host}:{port}"]
        with (self.folder / "log").open("a") as log:
            self.process = subprocess.Popen(words, stderr=log, env={"SHOAL_SECRET": "a secret of these tests"})

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def sees_alive(self) -> int:
        """How many members it counts as live; none if it does not answer."""
        try:
            with HTTP.open(f"http://{self.host}:7380/metrics", timeout=10) as answer:
                found = re.search(r"^shoal_members_live (\d+)", answer.read().decode(), re.MULTILINE)
        except OSError:
            return 0
        return int(found[1]) if found else 0


def host(number: int) -> str:
    return f"127.0.{1 + number // 250}.{1 + number % 250}"


def crash_loop(node: Node, stop: threading.Event, starts: list[float]) -> None:
    while not stop.wait(1):
        node.kill()
        node.start()
        starts.append(time.monotonic())


def watch(members: list[Node], seconds: float) -> list[str]:
    """What goes wrong within `seconds`. A verdict of gossip lasts a round, so every member is asked twice a second."""
    end, faults = time.monotonic() + seconds, list[str]()
    while time.monotonic() < end and not faults:
        began = time.monotonic()
        for node in members:
            if node.process.poll() is not None:
                faults.append(f"{node.name} has exited")
            elif (alive := node.sees_alive()) != len(members):
                faults.append(f"{node.name} counts {alive} of {len(members)} members as live")
        time.sleep(max(0, began + 0.5 - time.monotonic()))
    return faults


def dropped() -> int:
    rules = subprocess.run(["nft", "list", "ruleset"], check=True, capture_output=True, text=True).stdout
    return sum(map(int, re.findall(r"packets (\d+)", rules)))


def run(count: int, seconds: float, folder: Path) -> list[str]:
    nodes = [Node(number, count, folder) for number in range(count + 1)]
    members, stop, starts = nodes[:count], threading.Event(), list[float]()
    looping = threading.Thread(target=crash_loop, args=(nodes[count], stop, starts))
    looping.start()
    try:
        deadline = time.monotonic() + PATIENCE
        while any(node.sees_alive() != count for node in members):
            if time.monotonic() > deadline:
                return [f"the members did not all see each other within {PATIENCE} s"]
            time.sleep(0.5)
        print(f"{count} members see each other", flush=True)
        return watch(members, seconds)
    finally:
        stop.set()
        looping.join()
        for node in nodes:
            node.kill()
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
    faults = run(options.nodes, options.seconds, folder)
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
