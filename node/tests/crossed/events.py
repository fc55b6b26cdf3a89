"""What happens to the cluster, and what its clients are promised meanwhile."""

import os
import signal
from collections.abc import Callable
from dataclasses import dataclass
from enum import Flag, auto
from pathlib import Path

import network
from cluster import Cluster, Node
from lib.harness.wait import wait_for

Step = Callable[[Cluster, list[Node]], None]
SNAPSHOTS = ("--snapshot-dir={home}",)
# Seconds, on either side of the 1.7 s after which clients are sent to other nodes.
SHORT, LONG = 0.4, 5


class Trait(Flag):
    NONE = 0
    STRIKES_ALL = auto()
    # It lasts until the other nodes have served all changes and observers. Other events run beside those.
    OUTLASTS = auto()
    # Nothing reaches the struck node, and the others go on without it. It must never start what its clients give up meanwhile.
    SILENCES = auto()
    # A node answers all that it has begun. So if it closes a connection, the requests without a reply have not run.
    ANSWERS = auto()
    # No node goes on without another. So no connection is closed, unless its node stops, and no last copy is dropped.
    TOGETHER = auto()
    # The struck node does not finish its transactions, nor send on its last writes at ONE.
    CRASHES = auto()
    LOSES_ALL = auto()


def nothing(_cluster: Cluster, _struck: list[Node]) -> None:
    pass


def send(number: signal.Signals) -> Step:
    def step(_: Cluster, struck: list[Node]) -> None:
        for node in struck:
            node.process.send_signal(number)

    return step


def pause(cluster: Cluster, struck: list[Node]) -> None:
    send(signal.SIGSTOP)(cluster, struck)
    for node in struck:
        os.waitid(os.P_PID, node.process.pid, os.WSTOPPED)


resume, stop = send(signal.SIGCONT), send(signal.SIGTERM)


def exited(_: Cluster, struck: list[Node]) -> None:
    for node in struck:
        node.wait_for_exit()


def kill(cluster: Cluster, _: list[Node]) -> None:
    cluster.subject.stop(kill=True)


def start(_: Cluster, struck: list[Node]) -> None:
    for node in struck:
        node.start()


def restart(cluster: Cluster, struck: list[Node]) -> None:
    exited(cluster, struck)
    start(cluster, struck)


def roll(cluster: Cluster, struck: list[Node]) -> None:
    """Every other node loses its snapshot, and rebuilds."""
    restart(cluster, struck)
    for node in cluster.nodes[1:]:
        cluster.wait_until_whole()
        node.wait_until_safe_to_stop()
        stop(cluster, [node])
        node.wait_for_exit()
        if node.number % 2:
            (node.home / "node.snapshot").unlink()
        node.start()


def cut_from_peers(cluster: Cluster, _: list[Node]) -> None:
    network.cut(cluster.subject.number)


def return_to_peers(cluster: Cluster, _: list[Node]) -> None:
    # It owns some of these keys, and takes deletions even if it is full.
    deletions = [["CL", "ONE", "DEL", f"probe:{number}"] for number in range(30)]
    wait_for("the node that is cut off serves a new connection at ONE", lambda: ":0" in cluster.subject.connect().frames(*deletions))
    network.heal(cluster.subject.number)


def cut(cluster: Cluster, _: list[Node]) -> None:
    for bridge in "peers", "clients":
        network.cut(cluster.subject.number, bridge)


def heal(cluster: Cluster, _: list[Node]) -> None:
    for bridge in "clients", "peers":
        network.heal(cluster.subject.number, bridge)


def wait_for_closed_sockets() -> None:
    """TCP goes on sending what a client has written before it closed its socket, ever more rarely."""
    fin_wait_1 = "04"
    wait_for("closed sockets are empty", lambda: all(it.split()[3] != fin_wait_1 for it in Path("/proc/net/tcp").read_text().splitlines()))


def add(cluster: Cluster, _: list[Node]) -> None:
    cluster.add()


def add_and_wait(cluster: Cluster, _: list[Node]) -> None:
    cluster.add()
    cluster.wait_until_whole()


def change_members(cluster: Cluster, verb: str) -> bool:
    """Returns False if the cluster refuses because the keys that it may not evict would not fit."""
    for _ in range(5):
        # The command gives up on a busy node after some seconds.
        if "no answer within" not in (result := cluster.subject.run(verb)).stderr:
            break
    if result.returncode and not ("--eviction-policy=noeviction" in cluster.flags and "room" in result.stdout + result.stderr):
        raise ChildProcessError(f"shoal {verb} has failed: {result.stdout}{result.stderr}")
    return not result.returncode


def join(cluster: Cluster, _: list[Node]) -> None:
    if change_members(cluster, "join"):
        cluster.members.append(cluster.subject)


def leave(cluster: Cluster, _: list[Node]) -> None:
    """The node goes on as a gateway."""
    if change_members(cluster, "leave"):
        cluster.members.remove(cluster.subject)


@dataclass(frozen=True)
class Event:
    # This returns at once, because requests are in flight.
    strike: Step
    end: Step
    traits: Trait = Trait.NONE
    # The least time between the two.
    seconds: float = 0
    # The changes during the event wait for this.
    take_hold: Step = nothing
    flags: tuple[str, ...] = ()
    further_nodes: int = 0


UNNOTICED = Trait.ANSWERS | Trait.TOGETHER
AWAY = Trait.OUTLASTS | Trait.SILENCES

EVENTS = {
    "none": Event(nothing, nothing, UNNOTICED),
    "short-pause": Event(pause, resume, Trait.ANSWERS, SHORT),
    "long-pause": Event(pause, resume, AWAY | Trait.ANSWERS, LONG),
    "short-pause-of-all": Event(pause, resume, Trait.STRIKES_ALL | UNNOTICED, SHORT),
    "long-pause-of-all": Event(pause, resume, Trait.STRIKES_ALL | UNNOTICED, LONG),
    "cut": Event(cut, heal, AWAY, LONG),
    "cut-from-peers": Event(cut_from_peers, return_to_peers, Trait.OUTLASTS | Trait.ANSWERS, LONG),
    "kill": Event(kill, start, AWAY | Trait.CRASHES),
    "restart": Event(stop, start, AWAY, take_hold=exited),
    "snapshot": Event(stop, start, AWAY, take_hold=exited, flags=SNAPSHOTS),
    "restart-of-all": Event(stop, restart, Trait.STRIKES_ALL | Trait.LOSES_ALL),
    "snapshot-of-all": Event(stop, restart, Trait.STRIKES_ALL | Trait.TOGETHER, flags=SNAPSHOTS),
    "rolling-restart": Event(stop, roll, flags=SNAPSHOTS),
    "join": Event(nothing, join, Trait.ANSWERS, take_hold=add_and_wait),
    "leave": Event(nothing, leave, Trait.ANSWERS, further_nodes=1),
    "gateway": Event(nothing, add, UNNOTICED),
}
