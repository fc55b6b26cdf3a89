"""The ways to store, edit, expire and remove a key. Each gets keys of its own in every phase of an event."""

import time
from contextlib import closing
from dataclasses import dataclass
from functools import partial

from clients import Client, Grpc, Memcached, Resp, Rest, dialogue
from lib.harness.resp import Refusal
from values import (
    CHANGED,
    COUNTER,
    FIRST,
    HASH,
    LIST,
    MISSING,
    NEWER,
    SET,
    SORTED_SET,
    STRING,
    Effect,
    Type,
    Value,
    becomes,
    gains,
    text,
)

NO_SUCH_REPLY = object()
NEW = text(CHANGED)
stores, adds, removes = becomes(CHANGED), gains(CHANGED), becomes()


@dataclass(frozen=True)
class Change:
    name: str
    client: type[Client]
    # $k is the key. $same is a second key in its slot, and $other one in another slot.
    request: str
    effect: Effect
    type: Type = STRING
    # Whether a read at QUORUM must see its effect as soon as it is acknowledged.
    has_quorum: bool = False
    first: Value = FIRST
    # The first value of the second key, and the effect on it.
    second: tuple[Value, Effect] | None = None
    # The reply that it gives if, and only if, it has found no value.
    if_missing: object = NO_SUCH_REPLY
    # The reply that says that it has done nothing.
    if_declined: object = NO_SUCH_REPLY
    # What a change of several requests leaves if it gets no further than the first.
    halfway: Effect | None = None
    # Whether it leaves a value with an expiry, which a volatile policy may evict.
    sets_expiry: bool = False
    # The share of the pairs that it takes part in. The seed chooses them.
    share: float = 1


def keeps(value: Value) -> Value:
    return value


def pops(value: Value) -> Value:
    return value[1:]


def creates(value: Value) -> Value:
    return value or stores(value)


def if_found(effect: Effect) -> Effect:
    return lambda value: value and effect(value)


def prefix(names: list[str]) -> str:
    """What the keys of one change in one phase begin with."""
    return names[0].split("{")[0]


def clear(client: Resp, names: list[str]) -> str:
    if listed := client.scan(prefix(names) + "*"):
        client.ask("DEL " + " ".join(listed))
    return f"deleted the {len(listed)} of {len(names)} keys that were listed"


def flush(client: Resp, names: list[str]) -> str:
    result = client.node.run("flush", f"--prefix={prefix(names)}", "--yes")
    if result.returncode:
        raise Refusal(result.stdout + result.stderr)
    return "flushed"


def wake_worker(worker: Resp, names: list[str]) -> str:
    with closing(Resp(worker.node, worker.timeout)) as producer:
        for name in names:
            worker.connection.send(["BRPOP", name, 3])
            producer.ask(f"LPUSH {name} {CHANGED}")
            if worker.connection.reply() is None:
                raise Refusal("the worker has timed out")
    return "the worker has the job"


def persist(client: Resp, names: list[str]) -> str:
    """The expiry would come before the last observers."""
    began = time.monotonic()
    client.ask(";".join(f"CL QUORUM EXPIRE {name} 8; PERSIST {name}" for name in names))
    if time.monotonic() - began > 7:
        raise Refusal("PERSIST may have come too late")
    return "persisted"


def script(*words: str) -> str:
    command, *arguments = (f"'{it}'" for it in words)
    return f"EVAL return(redis.call({','.join([command, 'KEYS[1]', *arguments])})) 1 $k"


def by_name(command: str) -> str:
    return f"Commands Run arguments: {command.split()}"


at_quorum = partial(Change, has_quorum=True)
FLUSH = dialogue(flush)

CHANGES = [
    # Storing
    Change("SET", Resp, f"SET $k {NEW}", stores),
    Change("SET of a new key", Resp, f"SET $k {NEW} EX 3600", stores, first=MISSING, sets_expiry=True),
    Change("SET KEEPTTL", Resp, f"SET $k {NEW} KEEPTTL", stores),
    Change("MSET", Resp, f"MSET $k {NEW} $other {NEW}", stores, second=(FIRST, stores)),
    at_quorum("SET at QUORUM", Resp, f"CL QUORUM SET $k {NEW}", stores),
    at_quorum("SET NX", Resp, f"SET $k {NEW} NX", creates, if_missing=b"OK"),
    at_quorum("SET XX", Resp, f"SET $k {NEW} XX", if_found(stores), if_missing=None),
    Change("memcached set", Memcached, f"set $k 0 0 {len(NEW)}; {NEW}", stores),
    Change("memcached set noreply", Memcached, f"set $k 0 0 {len(NEW)} noreply; {NEW}", stores),
    at_quorum("memcached add", Memcached, f"add $k 0 0 {len(NEW)}; {NEW}", creates, if_missing="STORED"),
    Change("REST POST", Rest, f'POST /cache/$k {{"value": "{NEW}"}}', stores),
    Change("gRPC Set", Grpc, f"Kv Set key: '$k' value: '{NEW}'", stores),
    # Editing
    at_quorum("APPEND", Resp, "APPEND $k 2", adds, if_missing=1),
    at_quorum("INCRBY", Resp, "INCRBY $k 100", adds, COUNTER, if_missing=100),
    at_quorum("HSET", Resp, "HSET $k 2 x", adds, HASH),
    at_quorum("RPUSH", Resp, "RPUSH $k 2", adds, LIST, if_missing=1),
    at_quorum("SREM", Resp, "SREM $k 0", pops, SET, if_missing=0),
    at_quorum("LPOP", Resp, "LPOP $k", pops, LIST, if_missing=None),
    at_quorum("BLPOP", Resp, "BLPOP $k 0.05", pops, LIST, if_declined=None),
    at_quorum("BZPOPMIN", Resp, "BZPOPMIN $k 0.05", pops, SORTED_SET, if_declined=None),
    at_quorum("BLMOVE", Resp, "BLMOVE $k $same LEFT LEFT 0.05", pops, LIST, second=(MISSING, becomes(0)), if_declined=None),
    at_quorum("BRPOP that waits", dialogue(wake_worker), "$k", removes, LIST, first=MISSING, halfway=adds),
    at_quorum("script", Resp, script("INCRBY", "100"), adds, COUNTER, if_missing=100),
    at_quorum("MULTI on one slot", Resp, "MULTI; RPUSH $k 2; RPUSH $same 2; EXEC", adds, LIST, second=(FIRST, adds)),
    at_quorum("MULTI on two slots", Resp, "MULTI; INCRBY $k 100; INCRBY $other 100; EXEC", adds, COUNTER, second=(FIRST, adds)),
    at_quorum("WATCH with SELECT", Resp, f"WATCH $k; MULTI; {script('SADD', '2')}; SELECT 0; SCARD $k; EXEC", adds, SET, if_declined=None),
    at_quorum("memcached append", Memcached, "append $k 0 0 1; 2", if_found(adds), if_missing="NOT_STORED"),
    at_quorum("memcached incr", Memcached, "incr $k 100", if_found(adds), COUNTER, if_missing="NOT_FOUND"),
    at_quorum("REST counter", Rest, 'POST /counters/$k {"amount": 100}', adds, COUNTER),
    at_quorum("REST hash", Rest, 'POST /hashes/$k {"set": {"fields": {"2": "x"}}}', adds, HASH),
    at_quorum("gRPC Increment", Grpc, "Atomic Perform key: '$k' increment { amount: 100 }", adds, COUNTER),
    at_quorum("gRPC ZADD", Grpc, by_name("ZADD $k 2 2"), adds, SORTED_SET),
    # Expiring
    Change("EXPIRE", Resp, "EXPIRE $k 1", removes),
    Change("EXPIRE of a hash", Resp, "EXPIRE $k 1", removes, HASH),
    Change("EXPIRE LT", Resp, "EXPIRE $k 1 LT", removes),
    Change("EXPIRE that prolongs", Resp, "EXPIRE $k 7200", keeps, sets_expiry=True),
    Change("GETEX", Resp, "GETEX $k PX 200", removes),
    Change("HPEXPIRE", Resp, "HPEXPIRE $k 200 FIELDS 2 0 1", removes, HASH),
    Change("SET PX", Resp, f"SET $k {text(*FIRST)} PX 200", removes),
    Change("PERSIST", dialogue(persist), "$k", keeps, halfway=removes, sets_expiry=True),
    Change("memcached touch", Memcached, "touch $k 1", removes),
    Change("REST PATCH", Rest, 'PATCH /cache/$k {"ttlSeconds": 1}', removes),
    Change("gRPC Expire", Grpc, "Kv Expire key: '$k' ttl_ms: 200", removes),
    # Removing. A deletion that names no level may fall back to ONE.
    Change("DEL", Resp, "DEL $k", removes),
    at_quorum("UNLINK at QUORUM", Resp, "CL QUORUM UNLINK $k", removes, HASH),
    at_quorum("GETDEL", Resp, "GETDEL $k", removes, if_missing=None),
    at_quorum("HDEL", Resp, "HDEL $k 0 1", removes, HASH, if_missing=0),
    at_quorum("RENAME", Resp, "RENAME $k $same", removes, second=(MISSING, becomes(*FIRST))),
    at_quorum("DEL in a script", Resp, script("DEL"), removes, if_missing=0),
    Change("DEL in MULTI", Resp, "MULTI; DEL $k; DEL $same; EXEC", removes, second=(FIRST, removes)),
    Change("SCAN and DEL", dialogue(clear), "$k", removes),
    # A flush empties the caches of all tracking clients, which hides the invalidations that they have missed.
    Change("shoal flush", FLUSH, "$k", removes, share=0.25),
    Change("memcached delete", Memcached, "delete $k", removes),
    Change("memcached delete noreply", Memcached, "delete $k noreply", removes),
    Change("REST DELETE", Rest, "DELETE /cache/$k", removes),
    Change("gRPC Delete", Grpc, "Kv Delete key: '$k'", removes),
]

# What a client does at another node, after it has given up a change.
OVERWRITE = at_quorum("newer SET", Resp, f"CL QUORUM SET $k {text(NEWER)}", becomes(NEWER))
DELETE = at_quorum("newer DEL", Resp, "CL QUORUM DEL $k", removes)
