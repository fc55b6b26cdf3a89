"""The real `redis-cli --cluster import`, which has Redis `MIGRATE` each key."""

import subprocess

from common import ADDRESSES
from source import SOURCE, expect_moved, source

with source() as (redis, _):
    subprocess.check_output(["redis-cli", "--cluster", "import", ADDRESSES[0], "--cluster-from", SOURCE, "--cluster-copy"])
    expect_moved(redis)
