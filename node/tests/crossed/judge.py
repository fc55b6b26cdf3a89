"""A map from each key to the values that it may have, by what the clients were told. It knows nothing of owners or versions.

It excuses only this, as GUARANTEES.md does:

- A request that has failed may take effect, at any later time.
- A key may be missing if the policy may have evicted it, or if the cluster has lost its memory. That never excuses an older value.
- Until the owners have settled, a read may find what a write below QUORUM has replaced.
"""

import time
from collections import defaultdict
from dataclasses import dataclass, field

from values import CHANGED, MISSING, PADDING, Effect, Type, Value


def clock(seconds: float) -> str:
    """As in the logs of the nodes."""
    return time.strftime("%H:%M:%S", time.gmtime(seconds)) + f".{int(seconds % 1 * 1000):03}"


@dataclass(eq=False)
class Key:
    name: str
    type: Type
    change: str
    phase: str
    first: Value
    has_expiry: bool
    is_fresh: bool
    may_miss: bool = False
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
        for effect in self.pending:
            values |= set(map(effect, values))
        return values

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

    def see(self, key: Key, value: Value, observer: str, where: object) -> None:
        self.observations += 1
        if value not in (allowed := key.allowed()):
            key.note(f"{observer} at {where} finds {value}, and not one of {sorted(allowed)}")
            self.blame(key, observer, "lost" if not value else "wrong value" if any(allowed) else "back after its removal")

    def settle(self) -> None:
        for key in self.keys:
            key.stale.clear()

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
