"""The real redis_exporter: it logs no error, and exports what its dashboard draws."""

import http.client
import os

from common import ADDRESSES, eventually, expect, fill, running

LISTEN = os.environ["TRY_SPARE"]


def scrape():
    connection = http.client.HTTPConnection(LISTEN, timeout=60)
    connection.request("GET", "/metrics")
    rows = [row.rsplit(" ", 1) for row in connection.getresponse().read().decode().splitlines() if row.startswith("redis_")]
    return {name.removeprefix("redis_"): float(value) for name, value in rows}


node = fill()
node("CONFIG RESETSTAT")
for key in ["user:1"] * 7 + ["nobody"] * 3:
    node(f"GET {key}")
with running("prometheus-redis-exporter", "-redis.addr", ADDRESSES[0], "-web.listen-address", LISTEN) as exporter:
    metrics = eventually(scrape)
    exporter.kill()
    expect([line for line in exporter.stdout if "level=info" not in line], [])

wanted = {
    "up": 1,
    "cluster_state": 1,
    "blocked_clients": 0,
    "memory_max_bytes": 256 << 20,
    "keyspace_hits_total": 7,
    "keyspace_misses_total": 3,
    "evicted_keys_total": 0,
    "expired_keys_total": 0,
    'db_keys{db="db0"}': 105,
    'db_keys_expiring{db="db0"}': 1,
    'commands_total{cmd="get"}': 10,
}
expect({name: metrics.get(name) for name in wanted}, wanted)
for name in [
    'commands_duration_seconds_total{cmd="get"}',
    "commands_processed_total",
    "connected_clients",
    "memory_used_bytes",
    "net_input_bytes_total",
    "net_output_bytes_total",
]:
    assert metrics[name] > 0, name
expect({"uptime_in_seconds", "cpu_user_seconds_total", "slowlog_length"} - metrics.keys(), set())
