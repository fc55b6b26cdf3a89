"""The types of values. Each holds a few marks, which tell the writes that have made it, so one model serves them all."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

# Sorted marks. A missing key has none.
Value = tuple[int, ...]
Effect = Callable[[Value], Value]

MISSING: Value = ()
FIRST: Value = (0, 1)
# The marks of a change, of what a client writes after it has given that up, and of the observer that edits.
CHANGED, NEWER, EDITED = 2, 3, 4
# Long enough for flash.
PADDING = "x" * 520


def text(*marks: int) -> str:
    return PADDING + "".join(map(str, marks))


def marks_of_text(reply: bytes) -> Value:
    return tuple(sorted(map(int, reply.decode().removeprefix(PADDING))))


def marks_of_number(reply: bytes) -> Value:
    """The mark n counts 10 to the power of n."""
    return tuple(mark for mark, digit in enumerate(reversed(reply.decode())) for _ in range(int(digit)))


def marks_of_elements(reply: list[bytes]) -> Value:
    return tuple(sorted(map(int, reply)))


@dataclass(frozen=True)
class Type:
    """Its commands have $k for the key."""

    name: str
    store_first: str
    read: str
    edit: str
    marks: Callable[[Any], Value] = marks_of_elements

    def value(self, reply: Any) -> Value:
        return MISSING if reply is None else self.marks(reply)


STRING = Type("string", f"SET $k {text(*FIRST)}", "GET $k", f"APPEND $k {EDITED}", marks_of_text)
COUNTER = Type("counter", "SET $k 11", "GET $k", f"INCRBY $k {10**EDITED}", marks_of_number)
HASH = Type("hash", f"HSET $k 0 {PADDING} 1 x", "HKEYS $k", f"HSET $k {EDITED} x")
LIST = Type("list", "RPUSH $k 0 1", "LRANGE $k 0 -1", f"RPUSH $k {EDITED}")
SET = Type("set", "SADD $k 0 1", "SMEMBERS $k", f"SADD $k {EDITED}")
SORTED_SET = Type("sorted set", "ZADD $k 0 0 1 1", "ZRANGE $k 0 -1", f"ZADD $k {EDITED} {EDITED}")
# The default policy keeps nearly all small values. Of these, each owner evicts others.
LARGE_HASH = Type("large hash", f"HSET $k 0 {PADDING * 56} 1 x", HASH.read, HASH.edit)
TYPES = [STRING, COUNTER, HASH, LARGE_HASH, LIST, SET, SORTED_SET]


def becomes(*marks: int) -> Effect:
    return lambda _: marks


def gains(mark: int) -> Effect:
    return lambda value: tuple(sorted((*value, mark)))
