"""The real redis-rdb-tools, piped into redis-cli. They read no file of Redis 7, so the file is an export of Shoal."""

import os
import subprocess

from common import ADDRESSES, Node
from source import expect_moved, source

with source() as (redis, folder):
    for command, file in [("import", "dump.rdb"), ("export", "export.rdb")]:
        subprocess.check_output([os.environ["SHOAL"], command, f"{folder}/{file}", "--node", os.environ["TRY_GRPC"]])
    Node()("FLUSHALL")
    commands = subprocess.check_output(["rdb", "--command", "protocol", f"{folder}/export.rdb"], stderr=subprocess.DEVNULL)
    assert b"errors: 0" in subprocess.check_output(["redis-cli", "-u", f"redis://{ADDRESSES[0]}", "--pipe"], input=commands)
    expect_moved(redis)
