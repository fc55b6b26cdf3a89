"""A REPLAY of commands that RedisInsight sends to a cluster. RedisInsight itself does not run."""

from common import TYPES, eventually, expect, fill, primaries

seed = fill()
expect(seed.fields("CLUSTER INFO")["cluster_state"], "ok")
expect(seed("CLUSTER NODES").count(" connected"), 3)
expect(seed("CONFIG GET databases"), ["databases", "16"])
# How it looks for modules once MODULE LIST is refused.
expect(seed("COMMAND INFO json.get ft.info"), [None, None])
nodes = primaries("redisinsight-browser-1")

# The overview.
LIVE = ["instantaneous_ops_per_sec", "instantaneous_input_kbps", "instantaneous_output_kbps", "used_cpu_user", "used_memory"]
for node in nodes:
    eventually(lambda node=node: all(float(node.fields()[field]) > 0 for field in LIVE))
expect(sum(node("DBSIZE") for node in nodes), len(TYPES))

# The browser.
expect(sorted(key for node in nodes for key in node.scan("MATCH * COUNT 500")), sorted(TYPES))
expect([key for node in nodes for key in node.scan("MATCH * COUNT 500 TYPE hash")], ["hash"])
for key, kind in TYPES.items():
    expect((seed(f"TYPE {key}"), seed(f"TTL {key}") > 0), (kind, key == "string"))
    assert seed(f"MEMORY USAGE {key} SAMPLES 0") > 0, key
expect(seed("HSCAN hash 0 MATCH * COUNT 500"), ["0", ["a", "1"]])

# The editor.
edits = ["SET new a NX", "SET new b NX", "SET new c XX", "EXPIRE new 100", "GET new", "DEL new"]
expect([seed(line) for line in edits], ["OK", None, "OK", 1, "c", 1])

# The slow log.
expect(seed("CONFIG GET slowlog*"), ["slowlog-log-slower-than", "10000", "slowlog-max-len", "128"])
expect((seed("SLOWLOG RESET"), seed("SLOWLOG GET 50")), ("OK", []))
