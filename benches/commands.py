#!/usr/bin/env python3
"""Walks a node's table of commands, and lists those on keys that cost more than twice their class.

    cargo build --profile dist --bin shoal && benches/commands.py [--nodes 3] [COMMAND]...

A read is compared with GET, a plain write with SET, and an atomic operation with INCR. The cost is the processor time of all
nodes per command, with small values in pipelines of 16 through one node. A command and its class take turns, and the median
of their ratios counts.

Exits with 1 if a command on keys is neither in SAMPLES nor in LEFT_OUT, or if a reply is an error or shows that the command
found nothing to do. SHOAL names the command. It needs Linux.
"""

import argparse
import hashlib
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from statistics import median
from typing import Any, NamedTuple

from lib.harness.nodes import Machine, Server
from lib.harness.resp import Connection, Refusal, Reply, Word, encode

PIPELINE, FILL_PIPELINE, CONNECTIONS = 16, 256, 32
# A command is listed if it costs more than so many times its class.
BOUND = 2
# By the number of nodes: the keys of a turn, and the turns of a command. A walk takes about a minute or two.
SIZES = {1: (2048, 5), 3: (1024, 3)}
# A read is so cheap that it goes over the keys several times in a turn.
READ_PASSES = 2
# Seconds for the other owners to finish what a turn has sent them.
SETTLE = 0.005

# In commands, K and L stand for two keys of one slot, V for a value, and $ for the first item in the last reply of the fixture.
# A fixture is the commands that fill the keys.
NOTHING = ""
STRING = "SET K V"
EXPIRING = "SET K V EX 3600"
# Edits get values that an edit has made, as in use: the first edit after a plain write is dearer.
TEXT = "APPEND K V"
COUNTER = "INCRBY K 1000"
HASH = "HSET K a V b V n 1"
EXPIRING_FIELD = f"{HASH}; HEXPIRE K 3600 FIELDS 1 a"
LIST = "RPUSH K a b c d"
SET = "SADD K a b c d"
SETS = f"{SET}; SADD L c d e f"
SORTED = "ZADD K 1 a 2 b 3 c 4 d"
SORTED_TWO = f"{SORTED}; ZADD L 3 c 4 d 5 e 6 f"
LEXICAL = "ZADD K 0 a 0 b 0 c 0 d"
PLACES = "GEOADD K 13.36 38.11 a 15.08 37.50 b"
ESTIMATE = "PFADD K a b c d"
STREAM = "XADD K 1-1 f V; XADD K 2-1 f V"
GROUP = f"{STREAM}; XGROUP CREATE K g 0"
PENDING = f"{GROUP}; XREADGROUP GROUP g c COUNT 1 STREAMS K >"
LOCK = "SHOAL.LOCK K 60000"
LEASE = "SHOAL.LEASE K FOR 60000"

VALUE = b"v" * 20
FAR_SECONDS = int(time.time()) + 86_400
FAR_MILLISECONDS = 1000 * FAR_SECONDS
READ_SCRIPT, EDIT_SCRIPT = "return(redis.call('GET',KEYS[1]))", "return(redis.call('INCR',KEYS[1]))"
READ_SHA, EDIT_SHA = (hashlib.sha1(script.encode()).hexdigest() for script in (READ_SCRIPT, EDIT_SCRIPT))
LIBRARY = """#!lua name=walk
redis.register_function('edit', function(keys) return redis.call('INCR', keys[1]) end)
redis.register_function{function_name='read', flags={'no-writes'}, callback=function(keys) return redis.call('GET', keys[1]) end}
"""

# By class and fixture. The first command of a class is the one that the others are compared with. Keys are filled anew for each
# turn of a write or an edit, so a sample may use up what it finds. Blocking commands find something, and do not block.
SAMPLES = {
    "read": {
        STRING: """GET K; MGET K; EXISTS K; TYPE K; TOUCH K; STRLEN K; GETRANGE K 0 9; SUBSTR K 0 9; DIGEST K; DUMP K;
            GETBIT K 1; BITCOUNT K; BITPOS K 1; BITFIELD_RO K GET u8 0; MEMORY USAGE K; OBJECT ENCODING K; OBJECT REFCOUNT K""",
        EXPIRING: "TTL K; PTTL K; EXPIRETIME K; PEXPIRETIME K",
        HASH: """HGET K a; HMGET K a b; HGETALL K; HKEYS K; HVALS K; HLEN K; HEXISTS K a; HSTRLEN K a; HRANDFIELD K; HSCAN K 0;
            SHOAL.DUMP K""",
        EXPIRING_FIELD: "HTTL K FIELDS 1 a; HPTTL K FIELDS 1 a; HEXPIRETIME K FIELDS 1 a; HPEXPIRETIME K FIELDS 1 a",
        LIST: "LINDEX K 1; LLEN K; LPOS K b; LRANGE K 0 -1; SORT_RO K ALPHA",
        SET: "SCARD K; SISMEMBER K a; SMISMEMBER K a b; SMEMBERS K; SRANDMEMBER K; SSCAN K 0",
        SETS: "SDIFF K L; SINTER K L; SINTERCARD 2 K L; SUNION K L",
        SORTED: """ZCARD K; ZCOUNT K 1 3; ZSCORE K b; ZMSCORE K a b; ZRANK K b; ZREVRANK K b; ZRANDMEMBER K; ZSCAN K 0;
            ZRANGE K 0 -1; ZREVRANGE K 0 -1; ZRANGEBYSCORE K 1 3; ZREVRANGEBYSCORE K 3 1""",
        SORTED_TWO: "ZDIFF 2 K L; ZINTER 2 K L; ZINTERCARD 2 K L; ZUNION 2 K L",
        LEXICAL: "ZLEXCOUNT K [a [c; ZRANGEBYLEX K [a [c; ZREVRANGEBYLEX K [c [a",
        PLACES: """GEODIST K a b; GEOHASH K a; GEOPOS K a; GEOSEARCH K FROMMEMBER a BYRADIUS 200 km; GEORADIUS_RO K 15 37 200 km;
            GEORADIUSBYMEMBER_RO K a 200 km""",
        ESTIMATE: "PFCOUNT K",
        STREAM: "XLEN K; XRANGE K - +; XREVRANGE K + -; XREAD STREAMS K 0; XINFO STREAM K",
        PENDING: "XPENDING K g; XINFO GROUPS K; XINFO CONSUMERS K g",
    },
    "write": {
        STRING: f"""SET K V; SETEX K 3600 V; PSETEX K 3600000 V; MSET K V; MSETEX 1 K V EX 3600; DEL K; UNLINK K; GETEX K EX 3600;
            EXPIRE K 3600; PEXPIRE K 3600000; EXPIREAT K {FAR_SECONDS}; PEXPIREAT K {FAR_MILLISECONDS}""",
        EXPIRING: "PERSIST K",
        f"{STRING}; DUMP K": "RESTORE K 0 $ REPLACE; RESTORE-ASKING K 0 $ REPLACE",
        NOTHING: "SHOAL.LEASE K FOR 100",
        LEASE: "SHOAL.FILL K $ V; SHOAL.EXTEND K $ 100; SHOAL.RELEASE K $",
    },
    "edit": {
        COUNTER: f"""INCR K; DECR K; INCRBY K 2; DECRBY K 2; INCRBYFLOAT K 0.5; INCREX K;
            EVAL {EDIT_SCRIPT} 1 K; EVALSHA {EDIT_SHA} 1 K; FCALL edit 1 K;
            EVAL_RO {READ_SCRIPT} 1 K; EVALSHA_RO {READ_SHA} 1 K; FCALL_RO read 1 K""",
        NOTHING: f"SETNX K V; MSETNX K V; {LOCK}; SHOAL.LIMIT K 1 10",
        TEXT: """APPEND K V; SETRANGE K 5 x; GETSET K x; GETDEL K; DELEX K IFEQ V; DELIFEQ K V; SETBIT K 1 0;
            BITFIELD K INCRBY u8 0 1; BITOP NOT L K; COPY K L; RENAME K L; RENAMENX K L""",
        f"SELECT 1; DEL K; SELECT 0; {TEXT}": "MOVE K 1",
        LOCK: "SHOAL.RENEW K $ 60000; SHOAL.UNLOCK K $",
        HASH: f"""HSET K c V; HMSET K c V; HSETNX K c V; HSETEX K EX 3600 FIELDS 1 c V; HINCRBY K n 1; HINCRBYFLOAT K n 0.5;
            HDEL K a; HGETDEL K FIELDS 1 a; HGETEX K EX 3600 FIELDS 1 a; HEXPIRE K 3600 FIELDS 1 a; HPEXPIRE K 3600000 FIELDS 1 a;
            HEXPIREAT K {FAR_SECONDS} FIELDS 1 a; HPEXPIREAT K {FAR_MILLISECONDS} FIELDS 1 a""",
        EXPIRING_FIELD: "HPERSIST K FIELDS 1 a",
        LIST: """LPUSH K V; RPUSH K V; LPUSHX K V; RPUSHX K V; LINSERT K BEFORE b V; LSET K 1 V; LREM K 1 b; LTRIM K 1 -1;
            LPOP K; RPOP K; LMPOP 1 K LEFT; LMOVE K L LEFT RIGHT; RPOPLPUSH K L; SORT K ALPHA STORE L;
            BLPOP K 1; BRPOP K 1; BLMPOP 1 1 K LEFT; BLMOVE K L LEFT RIGHT 1; BRPOPLPUSH K L 1""",
        SET: "SADD K e; SREM K a; SPOP K; SMOVE K L a",
        SETS: "SDIFFSTORE L K L; SINTERSTORE L K L; SUNIONSTORE L K L",
        SORTED: """ZADD K 5 e; ZINCRBY K 1 a; ZREM K a; ZREMRANGEBYRANK K 0 0; ZREMRANGEBYSCORE K 1 1; ZRANGESTORE L K 0 1;
            ZPOPMIN K; ZPOPMAX K; ZMPOP 1 K MIN; BZPOPMIN K 1; BZPOPMAX K 1; BZMPOP 1 1 K MIN""",
        SORTED_TWO: "ZDIFFSTORE L 2 K L; ZINTERSTORE L 2 K L; ZUNIONSTORE L 2 K L",
        LEXICAL: "ZREMRANGEBYLEX K [a [a",
        PLACES: """GEOADD K 14 38 c; GEOSEARCHSTORE L K FROMMEMBER a BYRADIUS 200 km; GEORADIUS K 15 37 200 km STORE L;
            GEORADIUSBYMEMBER K a 200 km STORE L""",
        ESTIMATE: "PFADD K e; PFMERGE L K",
        STREAM: "XADD K * f V; XDEL K 1-1; XTRIM K MAXLEN 1; XSETID K 999999-1; XGROUP CREATE K g 0",
        GROUP: "XREADGROUP GROUP g c COUNT 1 STREAMS K >; XGROUP CREATECONSUMER K g c; XGROUP SETID K g 1-1; XGROUP DESTROY K g",
        PENDING: "XACK K g 1-1; XCLAIM K g d 0 1-1; XAUTOCLAIM K g d 0 0; XGROUP DELCONSUMER K g c",
    },
}

LEFT_OUT = {
    "CL": "it runs another command",
    "WATCH": "it is a step of a transaction, and piles up on a connection without one",
    "SHOAL.EXPLAIN": "it asks every owner, for an operator",
    "OBJECT FREQ": "it answers only under a policy that counts uses",
    "OBJECT IDLETIME": "it answers 0 for a new key, which does not show that it did its work",
    "SHOAL.ADDPART": "only an import sends it",
    "SHOAL.REPLAY": "only an import sends it",
    "SHOAL.RESTORE": "only an import sends it",
}


class Sample(NamedTuple):
    kind: str
    fixture: str
    line: str


def lines(text: str) -> list[str]:
    return [line.strip() for line in text.split(";") if line]


def commands_on_keys(table: Any) -> Iterator[str]:
    """The names in a reply of COMMAND. A channel of sharded pub/sub has a slot, but is no key."""
    for name, _, flags, first_key, _, _, _, _, _, subcommands in table:
        if (first_key or b"movablekeys" in flags) and b"pubsub" not in flags:
            yield name.decode().upper().replace("|", " ")
        yield from commands_on_keys(subcommands)


def samples_of(names: set[str]) -> dict[str, Sample]:
    """The samples by name. Exits unless they and LEFT_OUT cover exactly `names`."""
    samples = {}
    for kind, fixtures in SAMPLES.items():
        for fixture, text in fixtures.items():
            for line in lines(text):
                first, second = line.split()[:2]
                samples[f"{first} {second}" if f"{first} {second}" in names else first] = Sample(kind, fixture, line)
    known = samples.keys() | LEFT_OUT.keys()
    if missing := names - known:
        sys.exit(f"add to SAMPLES, or with a reason to LEFT_OUT: {', '.join(sorted(missing))}")
    if unknown := known - names:
        sys.exit(f"the node has no such commands on keys: {', '.join(sorted(unknown))}")
    return samples


def first_item(reply: Reply) -> bytes | int | None:
    """The first string or positive number in a reply. Nil, 0 and negative numbers say that a command found nothing to do."""
    if isinstance(reply, list):
        return next((item for item in map(first_item, reply) if item is not None), None)
    return None if isinstance(reply, int) and reply <= 0 else reply


class Walk:
    def __init__(self, nodes: Sequence[Server], keys: int) -> None:
        self.nodes, self.keys = nodes, keys
        self.clients = [nodes[0].connect() for _ in range(CONNECTIONS)]
        # At ALL, so that the node which is asked has every fixture.
        self.filler = nodes[0].connect()
        self.filler.ask("CL", "ALL")
        for script in READ_SCRIPT, EDIT_SCRIPT:
            self.filler.ask("SCRIPT", "LOAD", script)
        self.filler.ask("FUNCTION", "LOAD", LIBRARY)

    def requests(self, line: str, prefix: str) -> list[bytes]:
        """`line` for each key."""
        meanings: dict[str, Word] = {"K": f"{{{prefix}####}}k", "L": f"{{{prefix}####}}l", "V": VALUE}
        request = encode([meanings.get(word, word) for word in line.split()])
        return [request.replace(b"####", b"%04d" % number) for number in range(self.keys)]

    def fill(self, sample: Sample, prefix: str) -> list[bytes]:
        """Puts the sample's keys into the state of its fixture. Returns the pipelines of a turn."""
        replies: list[Reply] = []
        has_two_keys = "L" in f"{sample.fixture} {sample.line}".split()
        for line in ["DEL K L" if has_two_keys else "DEL K", *lines(sample.fixture)]:
            replies = exchange([self.filler], pipelines(self.requests(line, prefix), FILL_PIPELINE), FILL_PIPELINE)
        requests = self.requests(sample.line, prefix)
        if "$" in sample.line:
            items = (encode([first_item(reply) or ""]).removeprefix(b"*1\r\n") for reply in replies)
            requests = [request.replace(b"$1\r\n$\r\n", item) for request, item in zip(requests, items, strict=True)]
        return pipelines(requests, PIPELINE) * (READ_PASSES if sample.kind == "read" else 1)

    def turn(self, sample: Sample, turn: list[bytes]) -> float:
        """The microseconds of processor time per command."""
        before = self.milliseconds()
        replies = exchange(self.clients, turn, PIPELINE)
        spent = self.milliseconds() - before
        for reply in replies:
            if first_item(reply) is None:
                raise Refusal(f"{sample.line} found nothing to do: {reply!r}")
        return 1000 * spent / len(replies)

    def milliseconds(self) -> float:
        time.sleep(SETTLE)
        return sum(node.milliseconds() for node in self.nodes)


def pipelines(requests: Sequence[bytes], length: int) -> list[bytes]:
    return [b"".join(requests[start : start + length]) for start in range(0, len(requests), length)]


def exchange(clients: Sequence[Connection], sent: Sequence[bytes], length: int) -> list[Reply]:
    """Sends pipelines of `length` commands, one on each connection at a time. An error raises `Refusal`."""
    replies: list[Reply] = []
    for start in range(0, len(sent), len(clients)):
        busy = list(zip(clients, sent[start:]))
        for client, pipeline in busy:
            client.socket.sendall(pipeline)
        replies += [client.reply() for client, _ in busy for _ in range(length)]
    return replies


def compare(walk: Walk, sample: Sample, base: Sample, base_turn: list[bytes], turns: int) -> tuple[float, float, float]:
    """The medians of the sample's cost, of its class's, and of their ratio."""
    costs, turn = [], None
    for number in range(turns):
        if turn is None or sample.kind != "read":
            # DEL ends no lease, so each turn with leases needs keys of its own.
            has_leases = "SHOAL.LEASE" in sample.fixture + sample.line
            turn = walk.fill(sample, f"{sample.line.split()[0]}:{number}:" if has_leases else "")
        costs.append((walk.turn(sample, turn), walk.turn(base, base_turn)))
    return median(own for own, _ in costs), median(other for _, other in costs), median(own / other for own, other in costs)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, choices=SIZES, default=1)
    parser.add_argument("commands", nargs="*", type=str.upper, metavar="COMMAND", help="such as hget, or 'xinfo stream'")
    arguments = parser.parse_args()
    keys, turns = SIZES[arguments.nodes]
    with ExitStack() as stack:
        machine = Machine(stack)
        nodes = [machine.alone(0, 0)] if arguments.nodes == 1 else machine.three(0)
        samples = samples_of(set(commands_on_keys(nodes[0].connect().ask("COMMAND"))))
        if unknown := set(arguments.commands) - samples.keys():
            sys.exit("; ".join(f"{name} has no sample: {LEFT_OUT.get(name, 'it is no command on keys')}" for name in sorted(unknown)))
        walk = Walk(nodes, keys)
        bases = {kind: next(it for it in samples.values() if it.kind == kind) for kind in SAMPLES}
        base_turns = {kind: walk.fill(base, kind) for kind, base in bases.items()}
        print(f"{'command':24}{'class':8}{'µs':>8}{'class µs':>10}{'ratio':>8}")
        ratios = {}
        for name in arguments.commands or samples:
            kind = samples[name].kind
            try:
                cost, base_cost, ratios[name] = compare(walk, samples[name], bases[kind], base_turns[kind], turns)
            except Refusal as refusal:
                sys.exit(f"{name}: {refusal}")
            print(f"{name:24}{kind:8}{cost:>8.2f}{base_cost:>10.2f}{ratios[name]:>8.1f}", flush=True)
    dear = sorted((name for name in ratios if ratios[name] > BOUND), key=lambda name: -ratios[name])
    print(f"\n{len(dear)} of {len(ratios)} commands cost more than twice their class")
    for name in dear:
        print(f"{name:24}{samples[name].kind:8}{ratios[name]:>8.1f}")


if __name__ == "__main__":
    main()
