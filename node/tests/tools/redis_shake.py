"""The real RedisShake 4, with each of its readers, writing to one node and to the cluster."""

from pathlib import Path

from common import ADDRESSES, running
from source import SOURCE, expect_moved, source

for reader in ["sync", "scan", "rdb"]:
    for cluster in ["false", "true"]:
        with source() as (redis, folder):
            settings = Path(folder, "shake.toml")
            origin = f'filepath = "{folder}/dump.rdb"' if reader == "rdb" else f'address = "{SOURCE}"'
            settings.write_text(
                f'[{reader}_reader]\n{origin}\n[redis_writer]\naddress = "{ADDRESSES[0]}"\ncluster = {cluster}\n'
                f'[advanced]\ndir = "{folder}/shake"\n'
            )
            with running("redis-shake", settings) as shake:
                if reader == "sync":
                    expect_moved(redis)
                    for line in ["INCR user:1", "LPOP list", "SPOP set", "HINCRBY hash f1 7", "DEL user:2", "EXPIRE zset 3000"]:
                        redis(line)
                else:
                    said = shake.communicate()[0]
                    assert shake.returncode == 0, said
                expect_moved(redis)
