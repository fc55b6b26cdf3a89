#!/usr/bin/env python3
"""What Redis runs in 50 ms runs on a node: scripts of that size, each on both servers.

    cargo build --release && benches/scripts.py [PART OF A NAME]...

Prints the least processor time of three runs on each server, and the steps. Exits with 1 if the node refuses a script or
answers otherwise than Redis. SHOAL names the command, and redis-server comes from PATH. The node has its default settings.
For a build without optimization, set REQUEST_TIMEOUT=100s and RUNS=1: that checks every limit but the time.
"""

import os
import re
import sys
import uuid
from contextlib import ExitStack
from typing import NamedTuple

from lib.harness.nodes import Machine, Server, built
from lib.harness.resp import Connection, Refusal, Reply, Word

RUNS = int(os.environ.get("RUNS", "3"))
KEY = "{scripts}key"




class Workload(NamedTuple):
    name: str
    # The `n` at which Redis 8.8 takes about 50 ms.
    size: int
    # What the key `k` holds at first: see `fill`.
    data: str
    source: str


READ = "local items = redis.call('LRANGE', k, 0, -1) "
ORDER = "{id = i, name = 'customer ' .. i, tags = {'new', 'paid'}, total = i + 0.5, open = true}"
WORKLOADS = [
    Workload("empty loop", 14_000_000, "", "for i = 1, n do end return n"),
    Workload("arithmetic", 2_200_000, "", "local x = 0 for i = 1, n do x = (x * 31 + i) % 1000003 end return x"),
    Workload("function calls", 1_500_000, "",
             "local function f(a, b) return a + b end local x = 0 for i = 1, n do x = f(x, 1) end return x"),
    Workload("math", 420_000, "",
             "local x = 0 for i = 1, n do x = math.max(x, math.floor(i / 3)) math.random(9) end return x"),
    Workload("bit", 470_000, "",
             "local x = 0 for i = 1, n do x = bit.bxor(bit.lshift(x, 5), bit.band(i, 255)) end return x"),
    Workload("array", 1_600_000, "", "local t = {} for i = 1, n do t[i] = i end return #t"),
    Workload("table.insert, remove", 230_000, "",
             "local t = {} for i = 1, n do table.insert(t, i) end for i = 1, n do table.remove(t) end return #t"),
    Workload("queue in a table", 2_400, "",
             "local t = {} for i = 1, n do table.insert(t, 1, i) end for i = 1, n do table.remove(t, 1) end return #t"),
    Workload("short-lived tables", 290_000, "",
             "local x = 0 for i = 1, n do local t = {a = i, b = i, c = i} x = x + t.b end return x"),
    Workload("pairs, unpack", 170_000, "",
             "local t, x = {1, 2, 3}, 0 for i = 1, n do for _, v in pairs(t) do x = x + v + unpack(t) end end return x"),
    Workload("pcall", 510_000, "", "local x = 0 for i = 1, n do x = x + select(2, pcall(math.abs, i)) end return x"),
    Workload("caught errors", 260_000, "", "for i = 1, n do pcall(error, 'no') end return n"),
    Workload("tonumber, tostring", 87_000, "",
             "local x = 0 for i = 1, n do x = x + tonumber(tostring(i)) end return x"),
    Workload("sort ids", 69_000, "list", READ + "table.sort(items) return items[1]"),
    Workload("sort numbers", 140_000, "",
             "local t = {} for i = 1, n do t[i] = i * 7919 % 1000003 end table.sort(t) return t[1]"),
    Workload("sort by a function", 38_000, "",
             "local t = {} for i = 1, n do t[i] = {i * 7919 % 1000003} end "
             "table.sort(t, function(a, b) return a[1] > b[1] end) return t[1]"),
    Workload("append to a string", 2_500, "", "local s = '' for i = 1, n do s = s .. 'item ' .. i end return #s"),
    Workload("table.concat", 52, "",
             "local t, x = {}, 0 for i = 1, 10000 do t[i] = 'item' .. i end "
             "for i = 1, n do x = x + #table.concat(t, ',') end return x"),
    Workload("string.format", 110_000, "",
             "local x = 0 for i = 1, n do x = x + #string.format('%s:%d', 'user', i) end return x"),
    Workload("bytes of 1 MiB", 400_000, "text",
             "local s, x = redis.call('GET', k), 0 for i = 1, n do x = x + s:byte(i) + #s:sub(i, i) end return x"),
    Workload("upper, rep", 340_000, "",
             "local x = 0 for i = 1, n do x = x + #('Name'):upper():rep(3) end return x"),
    Workload("gmatch", 22, "text",
             "local s, x = redis.call('GET', k):sub(1, 1e5), 0 "
             "for i = 1, n do for word in s:gmatch('%a+') do x = x + #word end end return x"),
    Workload("gsub", 5, "text",
             "local s, x = redis.call('GET', k):sub(1, 1e5), 0 "
             "for i = 1, n do x = x + #s:gsub('%s+', '_') + #s:gsub('%d+', tonumber) end return x"),
    Workload("match, find", 120_000, "",
             "local s, x = 'user:1234:cart', 0 "
             "for i = 1, n do x = x + #s:match('^%a+:(%d+):') + s:find(':', 1, true) end return x"),
    Workload("cjson, small", 6_500, "",
             f"local x = 0 for i = 1, n do x = x + cjson.decode(cjson.encode({ORDER})).id end return x"),
    Workload("cjson.encode", 21, "",
             f"local t, x = {{}}, 0 for i = 1, 1000 do t[i] = {ORDER} end "
             "for i = 1, n do x = x + #cjson.encode(t) end return x"),
    Workload("cjson.decode", 34, "",
             f"local t, x = {{}}, 0 for i = 1, 1000 do t[i] = {ORDER} end "
             "local s = cjson.encode(t) for i = 1, n do x = x + #cjson.decode(s) end return x"),
    Workload("cmsgpack", 15_000, "",
             f"local x = 0 for i = 1, n do x = x + cmsgpack.unpack(cmsgpack.pack({ORDER})).id end return x"),
    Workload("struct", 120_000, "",
             "local x = 0 for i = 1, n do x = x + struct.unpack('>Id', struct.pack('>Id', i, i)) end return x"),
    Workload("sha1hex", 69_000, "", "local s = '' for i = 1, n do s = redis.sha1hex(s) end return s"),
    Workload("INCR, GET", 40_000, "",
             "for i = 1, n do redis.call('INCR', k) redis.call('GET', k) end return redis.call('GET', k)"),
    Workload("Bloom filter: GETBIT", 110_000, "text",
             "local x = 0 for i = 1, n do x = x + redis.call('GETBIT', k, i * 13001 % 8e6) end return x"),
    Workload("Bloom filter: SETBIT", 89_000, "text",
             "local x = 0 for i = 1, n do x = x + redis.call('SETBIT', k, i * 13001 % 8e6, 1) end return x"),
    Workload("BITFIELD, GETRANGE", 33_000, "text",
             "for i = 1, n do redis.call('BITFIELD', k, 'INCRBY', 'u8', i * 8, 1) redis.call('GETRANGE', k, i, i + 9) end "
             "return redis.call('GETRANGE', k, 0, 99)"),
    Workload("APPEND, PEXPIRE", 37_000, "text",
             "for i = 1, n do redis.call('APPEND', k, 'line') redis.call('PEXPIRE', k, 1e6) end "
             "return redis.call('STRLEN', k)"),
    Workload("BITCOUNT of 1 MiB", 1_700, "text",
             "local x = 0 for i = 1, n do x = x + redis.call('BITCOUNT', k) end return x"),
    Workload("GET of 1 MiB", 25, "text", "local x = 0 for i = 1, n do x = x + #redis.call('GET', k) end return x"),
    Workload("PFADD", 110_000, "", "for i = 1, n do redis.call('PFADD', k, i) end return redis.call('PFCOUNT', k)"),
    Workload("HSET", 29_000, "", "for i = 1, n do redis.call('HSET', k, 'field' .. i, i) end return redis.call('HLEN', k)"),
    Workload("HGETALL, HINCRBY", 24_000, "hash",
             "local all = redis.call('HGETALL', k) for i = 1, #all, 2 do redis.call('HINCRBY', k, all[i], 1) end return #all"),
    Workload("SADD, SISMEMBER", 21_000, "",
             "local x = 0 for i = 1, n do x = x + redis.call('SADD', k, 'm' .. i) + redis.call('SISMEMBER', k, 'm1') end "
             "return x"),
    Workload("ZADD", 16_000, "",
             "for i = 1, n do redis.call('ZADD', k, i * 7919 % 1000003, 'm' .. i) end return redis.call('ZCARD', k)"),
    Workload("ZRANGE, ZREM", 39_000, "sorted set",
             "local x = 0 for _, m in ipairs(redis.call('ZRANGE', k, 0, -1)) do x = x + redis.call('ZREM', k, m) end return x"),
    Workload("RPUSH", 98_000, "", "for i = 1, n do redis.call('RPUSH', k, 'job') end return redis.call('LLEN', k)"),
    Workload("LPOP", 53_000, "list", "local x = 0 for i = 1, n do x = x + #redis.call('LPOP', k) end return x"),
    Workload("LRANGE, LREM", 25_000, "list",
             READ + "local x = 0 for _, id in ipairs(items) do x = x + redis.call('LREM', k, 1, id) end return x"),
    Workload("sum of a list", 81_000, "list", READ + "local x = 0 for _, id in ipairs(items) do x = x + #id end return x"),
    Workload("return a list", 83_000, "list", READ + "return items"),
]  # fmt: skip


def fill(server: Connection, data: str, size: int) -> None:
    server.ask("DEL", KEY)
    if data == "text":
        server.ask("SET", KEY, (b"the quick fox 1234 jumps " * 50_000)[: 1 << 20])
    elif data:
        ids = [(i, str(uuid.uuid5(uuid.NAMESPACE_OID, str(i)))) for i in range(size)]
        commands: dict[str, tuple[str, list[Word]]] = {
            "list": ("RPUSH", [name for _, name in ids]),
            "hash": ("HSET", [word for i, name in ids for word in (name, i)]),
            "sorted set": ("ZADD", [word for i, name in ids for word in (i, name)]),
        }
        command, words = commands[data]
        for start in range(0, len(words), 10_000):
            server.ask(command, KEY, *words[start : start + 10_000])


def run(server: Server, workload: Workload) -> tuple[float, Reply]:
    """The milliseconds and the answer."""
    client = server.connect()
    fill(client, workload.data, workload.size)
    before = server.milliseconds()
    answer = client.ask("EVAL", f"local k, n = KEYS[1], {workload.size} {workload.source}", 1, KEY)
    return server.milliseconds() - before, answer


def start_node(machine: Machine) -> Server:
    flags = ["--bootstrap", "--log=warn,shoal_node::program=debug"]
    if timeout := os.environ.get("REQUEST_TIMEOUT"):
        flags.append(f"--request-timeout={timeout}")
    return machine.serve(0, *flags).ready()


def compare(workload: Workload, redis: Server, node: Server) -> bool:
    def quickest(server: Server) -> tuple[float, Reply]:
        return min((run(server, workload) for _ in range(RUNS)), key=lambda result: result[0])

    redis_milliseconds, expected = quickest(redis)
    print(f"{workload.name:24}{workload.size:>12,}{redis_milliseconds:>10.0f}", end="")
    try:
        milliseconds, answer = quickest(node)
    except Refusal as refusal:
        print(f"  {refusal}", flush=True)
        return False
    steps = int(["0", *re.findall(r"steps\W+(\d+)", node.output())][-1])
    print(f"{milliseconds:>10.0f}{steps:>14,}" + ("" if answer == expected else "  another answer"), flush=True)
    return answer == expected


def main() -> None:
    chosen = [it for it in WORKLOADS if any(part in it.name for part in sys.argv[1:] or [""])]
    print(f"{'script':24}{'n':>12}{'Redis ms':>10}{'Shoal ms':>10}{'steps':>14}")
    with ExitStack() as stack:
        machine = Machine(stack, built("release"))
        redis, node = machine.redis("redis-server"), start_node(machine)
        passed = sum(compare(workload, redis, node) for workload in chosen)
    print(f"{passed} of {len(chosen)} scripts ran")
    sys.exit(0 if chosen and passed == len(chosen) else 1)


if __name__ == "__main__":
    main()
