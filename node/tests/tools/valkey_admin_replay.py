"""A REPLAY of commands that Valkey Admin sends to a cluster. Valkey Admin itself does not run."""

from common import TYPES, Node, expect, fill

seed = fill()
# Its library, GLIDE, takes one of the three nodes for the primary of all slots.
node = Node(name="valkey_admin_cluster_client")
node("CLIENT SETINFO LIB-NAME GlideJS")

# Without cpu-usec here it finds hot keys through MONITOR.
[[_, metrics]] = node("CLUSTER SLOT-STATS ORDERBY KEY-COUNT LIMIT 1")
expect(metrics, ["key-count", 1])
monitor = Node()
monitor("MONITOR")
seed("GET user:1")
assert monitor.line().endswith('"GET" "user:1"')

# The browser.
expect(node("DBSIZE"), len(TYPES))
expect(sorted(node.scan("MATCH * COUNT 50")), sorted(TYPES))
assert seed("MEMORY USAGE string SAMPLES 5") > 500
assert isinstance(seed("OBJECT FREQ user:1"), int)

# The collector.
memory = seed.fields("INFO memory")
assert 500 < int(memory["used_memory_dataset"]) < int(memory["used_memory"]), memory
expect(set(seed.fields("INFO cpu")), {"used_cpu_sys", "used_cpu_user"})
expect((seed("COMMANDLOG RESET slow"), seed("COMMANDLOG GET 50 slow")), ("OK", []))
seed(f"SETEX large 100 {'x' * 1_100_000}")
seed("GET large")
for kind, name in [("large-request", "SETEX"), ("large-reply", "GET")]:
    _, _, size, words, _, _ = seed(f"COMMANDLOG GET 50 {kind}")[0]
    expect((size // 1000, words), (1100, [name, "large"]))
