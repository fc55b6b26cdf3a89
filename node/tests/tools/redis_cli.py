"""The real redis-cli, in the modes that inspect a server."""

import re
import subprocess

from common import ADDRESSES, fill, running

fill()
CLI = ["redis-cli", "-u", f"redis://{ADDRESSES[0]}"]
for arguments, wanted in [
    (["--bigkeys"], ["Sampled 105 keys", "has 500 bytes", "has 2 items"]),
    (["--memkeys"], ["Sampled 105 keys", "Biggest string"]),
    (["--hotkeys"], ["Sampled 105 keys"]),
    (["--cluster", "check", ADDRESSES[0]], ["All nodes agree", "All 16384 slots covered"]),
]:
    said = subprocess.check_output(CLI + arguments, text=True)
    assert all(part in said for part in wanted), said

with running("stdbuf", "-oL", *CLI, "--stat", "-i", "0.1") as stat:
    row = [stat.stdout.readline() for _ in range(4)][-1]
    # Keys, memory, clients, blocked clients, requests, connections.
    assert re.fullmatch(r"105 +[\d.]+[KM] +\d+ +0 +\d+ \(\+[1-9]\) +\d+\s*", row), row
