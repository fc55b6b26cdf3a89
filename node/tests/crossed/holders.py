"""Who holds each key in a cache that has room again, and so what an event may cost. No eviction changes that any more."""

from dataclasses import dataclass
from typing import Any

from clients import ask_once
from cluster import Cluster
from judge import Key, Look
from lib.harness.resp import as_text
from lib.harness.wait import wait_for


@dataclass(frozen=True)
class Copies:
    """Nodes by their numbers."""

    # The home comes first.
    owners: tuple[int, ...]
    holders: frozenset[int]

    def missed_by(self, away: set[int]) -> Look:
        """The most thorough look that may miss the key without these nodes."""
        if self.holders <= away:
            return Look.ALL
        # The next owner stands in for a home that is away.
        homes = self.owners[: next(place for place, owner in enumerate(self.owners) if owner not in away) + 1]
        return Look.NONE if self.holders.issuperset(homes) else Look.ONE

    def may_be_lost(self, forgetful: set[int], absent: set[int], is_asked_for: bool) -> bool:
        """An absent owner gives up only what it holds alone, and only if a client may have taken that for removed."""
        left = self.holders - forgetful
        return not left or (is_asked_for and len(left) == 1 and left <= absent)


def fields(flat: list[Any]) -> dict[str, Any]:
    return dict(zip(flat[::2], flat[1::2], strict=True))


def count_copies(cluster: Cluster, keys: list[Key]) -> dict[Key, Copies]:
    """SHOAL.EXPLAIN neither repairs a key nor counts as its use."""
    numbers = {node.name: node.number for node in cluster.members}
    found: dict[Key, Copies] = {}

    def has_all() -> bool:
        for key, reply in ask_once(cluster.bystander, [it for it in keys if it not in found], lambda _: "SHOAL.EXPLAIN $k").items():
            owners = [] if isinstance(reply, Exception) else [fields(it) for it in fields(as_text(reply))["owners"]]
            if owners and not any("error" in it for it in owners):
                holders = frozenset(numbers[it["node"]] for it in owners if it["state"] == "value" and it["newest"])
                found[key] = Copies(tuple(numbers[it["node"]] for it in owners), holders)
                key.note(f"of its owners {list(found[key].owners)}, {sorted(holders)} hold it")
        return len(found) == len(keys)

    wait_for("all owners have said what they hold", has_all)
    return found
