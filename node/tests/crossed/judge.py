"""A map from each key to the values that it may have, by what the clients were told. It knows nothing of versions.

It excuses only this, as GUARANTEES.md does:

- A request that has failed may take effect, at any later time.
- A key may be missing while memory is short, if the policy may evict it. That ends once the cache has room again.
- A key may be missing if all its holders have lost their memory. So may one that an absent owner held alone, if a client has changed or
  listed it meanwhile. `holders.py` works these keys out. No such loss excuses an older value.
- A request may miss a key whose holders are absent or late. A read at ONE may also miss one that its home has evicted.
- Until the owners have settled, a read may find what a write below QUORUM has replaced.
"""

import time
from collections import defaultdict
from dataclasses import dataclass, field
from enum import IntEnum

from values import CHANGED, MISSING, PADDING, Effect, Type, Value

# Seconds. An owner that answers within this time is not late.
LATE_FOR_READS, LATE_FOR_EDITS = 0.25, 0.5


class Look(IntEnum):
    """How thoroughly a request looks for a key. Listings and backups ask all owners."""

    NONE = 0
    ONE = 1
    QUORUM = 2
    ALL = 3


def clock(seconds: float) -> str:
    """As in the logs of the nodes."""
    return time.strftime("%H:%M:%S", time.gmtime(seconds)) + f".{int(seconds % 1 * 1000):03}"


def after_any(values: set[Value], effects: list[Effect]) -> set[Value]:
    """What some of the `effects` can make of `values`, each at most once and in any order."""
    results: set[Value] = set()
    layer = {(value, frozenset(range(len(effects)))) for value in values}
    while layer := {(effects[it](value), left - {it}) for value, left in layer for it in left}:
        results |= {value for value, _ in layer}
    return results


@dataclass(eq=False)
class Key:
    name: str
    type: Type
    change: str
    phase: str
    first: Value
    has_expiry: bool
    is_fresh: bool
    # It may be gone for good.
    may_miss: bool = False
    # Whether some of its owners have evicted it, and whether all but one have.
    has_few_copies: bool = False
    has_one_copy: bool = False
    # The most thorough look that may miss it although it exists: at any time, and until the cluster has settled after the event.
    missed_by: Look = Look.NONE
    missed_meanwhile_by: Look = Look.NONE
    values: set[Value] = field(default_factory=lambda: {MISSING})
    # What writes below QUORUM have replaced.
    stale: set[Value] = field(default_factory=set)
    # The effects of failed requests.
    pending: list[Effect] = field(default_factory=list)
    # What a read has found after the owners had settled.
    found: Value = MISSING
    history: list[tuple[float, str]] = field(default_factory=list)

    def note(self, what: str) -> None:
        self.history.append((time.time(), what))

    def allowed(self) -> set[Value]:
        values = self.values | self.stale | ({MISSING} if self.may_miss else set())
        return values | after_any(values, self.pending)

    def may_seem_missing_after(self, seconds: float) -> bool:
        """Whether only a late holder could excuse the miss of a read that has taken so long."""
        return self.has_few_copies and seconds >= LATE_FOR_READS and MISSING not in self.allowed()

    def acknowledge(self, effect: Effect, has_quorum: bool, was_missing: bool | None = None) -> bool:
        """Returns whether the key can have been as the reply says."""
        before = self.allowed()
        fitting = {it for it in before if was_missing in (None, it == MISSING)}
        self.values = set(map(effect, fitting or before))
        self.stale = set() if has_quorum else before
        return bool(fitting)


class Judge:
    def __init__(self) -> None:
        self.keys: list[Key] = []
        # The keys of transactions that must have changed both or neither.
        self.transactions: list[list[Key]] = []
        self.findings: dict[tuple[str, str, str], dict[Key, set[str]]] = defaultdict(lambda: defaultdict(set))
        self.complaints: list[str] = []
        self.observations = 0

    def blame(self, key: Key, observer: str, what: str) -> None:
        self.findings[key.change, key.phase, what][key].add(observer)

    def complain(self, observer: str, what: str) -> None:
        """A finding that is not about one key."""
        self.complaints.append(f"{observer} | {what}")

    def see(self, key: Key, value: Value, observer: str, where: object, look: Look = Look.ALL) -> None:
        self.observations += 1
        if not value and look <= max(key.missed_by, key.missed_meanwhile_by):
            return
        if value not in (allowed := key.allowed()):
            key.note(f"{observer} at {where} finds {value}, and not one of {sorted(allowed)}")
            self.blame(key, observer, "lost" if not value else "wrong value" if any(allowed) else "back after its removal")

    def settle(self) -> None:
        for key in self.keys:
            key.stale.clear()
            key.missed_meanwhile_by = Look.NONE

    def check_transactions(self) -> None:
        for keys in self.transactions:
            if all(key.found for key in keys) and len({CHANGED in key.found for key in keys}) > 1:
                keys[0].note(f"it holds {keys[0].found}, and {keys[1].name} holds {keys[1].found}")
                self.blame(keys[0], "read", "half of a transaction")

    def report(self, pair: str) -> list[str]:
        lines = [f"{pair} | {it}" for it in self.complaints]
        for (change, phase, what), keys in sorted(self.findings.items()):
            observers, sample = sorted(set().union(*keys.values())), next(iter(keys))
            lines.append(f"{pair} | {change} | {phase} | {', '.join(observers)} | {what} | {len(keys)} keys, such as {sample.name}")
            lines += [f"    {clock(at)} {it.replace(PADDING, 'x..x')[:240]}" for at, it in sample.history[:8]]
        return lines
