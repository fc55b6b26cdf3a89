"""The real rdb-cli of librdb, which loads an RDB file by commands or by `RESTORE`."""

import subprocess

from common import ADDRESSES
from source import expect_moved, source

host, port = ADDRESSES[0].split(":")
for options in [[], ["--support-restore", "--target-redis-ver", "7.0.0"]]:
    with source() as (redis, folder):
        subprocess.run(["rdb-cli", "dump.rdb", "redis", "-h", host, "-p", port, *options], cwd=folder, check=True)
        expect_moved(redis)
