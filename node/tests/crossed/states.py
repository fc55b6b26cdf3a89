"""The states in which an event finds the cluster. Each names the only settings that are not the defaults."""

import itertools
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto

from cluster import Cluster
from lib.harness.resp import encode

LARGE = 30_000
FILLERS = itertools.count()


class Evicts(Enum):
    NOTHING = auto()
    KEYS_WITH_EXPIRY = auto()
    ALL_KEYS = auto()


def write(cluster: Cluster, count: int, value_bytes: int, milliseconds: int, name: str = "filler:########") -> None:
    """Writes values that nobody judges."""
    request = encode(["SET", name, "x" * value_bytes, "PX", milliseconds]).replace(b"########", b"%08d")
    with suppress(OSError):
        connection = cluster.bystander.connect()
        while part := min(count, 500, 2**18 // value_bytes):
            connection.socket.sendall(b"".join(request % number for number in itertools.islice(FILLERS, part)))
            for _ in range(part):
                connection.stream.readline()
            # This waits for another owner, which would otherwise fall ever further behind.
            connection.frames(["CL", "QUORUM", "SET", "filler:pace", "x"])
            count -= part


def fill(cluster: Cluster, mib: float) -> None:
    write(cluster, int(mib * 2**20 / LARGE), LARGE, 3_600_000)


def has_room(cluster: Cluster) -> bool:
    return not any(node.metric("store_evictions_total") for node in cluster.members)


def is_evicting(cluster: Cluster) -> bool:
    full = 0.85 * cluster.memory_mib * 2**20
    return all(node.metric("store_evictions_total") and node.metric("store_shard_bytes") >= full for node in cluster.members)


def refuses_writes(cluster: Cluster) -> bool:
    """Also fills the gaps that large values have left."""
    replies = cluster.bystander.connect().frames(*(["SET", f"filler:{next(FILLERS)}", "x" * 600] for _ in range(200)))
    return sum(str(it).startswith("-OOM") for it in replies) > len(replies) / 2


def uses_flash(cluster: Cluster) -> bool:
    return all(node.metric("flash_entries") for node in cluster.members)


@dataclass(frozen=True)
class State:
    is_reached: Callable[[Cluster], bool]
    evicts: Evicts = Evicts.NOTHING
    flags: tuple[str, ...] = ()
    nodes: int = 3
    old_nodes: int = 0
    replicas: int = 3
    memory_mib: int = 16
    # Other values are written among the old keys, so that owners evict different ones of those.
    among_mib: float = 0
    # Further ones follow the fresh keys, and go on during the event.
    behind_mib: float = 0
    during_mib: float = 0
    # Small values that are written during the event, and expire at once.
    short_lived: int = 0
    # The limit on memory rises before the first change. Keys keep their few copies, and none is evicted any more.
    gets_room: bool = False
    # So many small values follow then, which the steady clients list.
    crowd: int = 0
    is_out_of_memory: bool = False

    def top_up(self, cluster: Cluster) -> bool:
        """Writes a little more. Returns whether the cluster is in this state."""
        fill(cluster, 0.5)
        return self.is_reached(cluster)


STATES = {
    "room": State(has_room, memory_mib=1024, among_mib=8),
    "evicting": State(is_evicting, Evicts.ALL_KEYS, among_mib=40, behind_mib=3, during_mib=1),
    # So many small values pass through that the nodes drop eviction records.
    "churning": State(is_evicting, Evicts.ALL_KEYS, among_mib=40, behind_mib=6, short_lived=30_000),
    "room-again": State(is_evicting, Evicts.ALL_KEYS, among_mib=40, gets_room=True),
    # Each node is half of the owners, and has no quorum without the other.
    "two-copies": State(is_evicting, Evicts.ALL_KEYS, nodes=2, replicas=2, among_mib=28, gets_room=True),
    # Whatever a node does for each of its keys takes seconds, and is still going on when the next step of an event comes.
    "many-keys": State(is_evicting, Evicts.ALL_KEYS, among_mib=40, gets_room=True, crowd=600_000),
    "five-nodes": State(is_evicting, Evicts.ALL_KEYS, nodes=5, among_mib=60, gets_room=True),
    "out-of-memory": State(refuses_writes, flags=("--eviction-policy=noeviction",), among_mib=9, is_out_of_memory=True),
    "flash": State(uses_flash, Evicts.ALL_KEYS, ("--flash-dir={home}", "--flash-size=32MiB"), among_mib=40, behind_mib=3, during_mib=1),
    # A node of the last release keeps its faults: towards its own clients, and with values that only it holds. So today's promises hold
    # for the clients of today's nodes, while nothing is evicted. Old nodes own and lead keys, and only reads go through them.
    # They cannot say that they have paused too, so a long pause of all may close connections.
    "two-releases": State(has_room, old_nodes=1, memory_mib=1024),
    # Half of the nodes do not own a given key, and a cache shares them with keys that must stay.
    "six-nodes": State(
        is_evicting, Evicts.KEYS_WITH_EXPIRY, ("--eviction-policy=volatile-lru",), 6, among_mib=52, behind_mib=6, during_mib=1
    ),
}
