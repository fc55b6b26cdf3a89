"""The ways to look at the keys. Each must agree with the judge, and so with all others."""

import json
import os
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

import rdb
from calls import Call, Terms
from changes import Change
from clients import Client, Grpc, Memcached, Resp, Rest, ask_once
from cluster import Cluster, Node
from judge import Judge, Key, Look
from lib.harness.resp import PATIENCE, Frame, Refusal, as_text, decode
from lib.harness.wait import poll, wait_for
from values import EDITED, FIRST, LARGE_HASH, STRING, TYPES, Value, gains

# That of all judged keys.
PREFIX = "k:"
# The keys that are listed while the event goes on.
GLANCED = "untouched counter"
# Seconds for what nodes tell each other or their clients at once, or once a second.
NEWS = 20


def ask(node: Node, keys: list[Key], request: Callable[[Key], str], protocol: type[Client] = Resp) -> dict[Key, Any]:
    """Repeats the reads that fail, because a whole cluster must answer each in the end."""
    replies = ask_once(node, keys, request, protocol)

    def failed() -> list[Key]:
        return [key for key in keys if isinstance(replies[key], Exception)]

    def repeat() -> bool:
        replies.update(ask_once(node, failed(), request, protocol))
        return not failed()

    if failed() and not poll(repeat):
        raise TimeoutError(f"{node} cannot read {len(failed())} keys, such as {failed()[0].name}: {replies[failed()[0]]!r}")
    return replies


def pattern(keys: list[Key]) -> str:
    return os.path.commonprefix([key.name for key in keys]) + "*"


class Observer:
    def __init__(self, cluster: Cluster, judge: Judge) -> None:
        self.cluster, self.judge = cluster, judge

    def before_change(self, node: Node, keys: list[Key]) -> None:
        """These keys are about to change."""

    def glance(self, node: Node, keys: list[Key], when: str) -> None:
        """Looks during the event or right after it, when requests may fail. No client is changing these keys."""

    def look(self) -> None:
        """Looks once the cluster is whole and has settled."""

    def compare(self) -> None:
        """Compares what it has seen with what reads have found since."""

    def read(self, name: str, node: Node, keys: list[Key], request: str = "{}", protocol: type[Client] = Resp) -> list[Key]:
        """Returns the keys that it has found. The `request` has braces for the command that reads a key's type."""
        values = {key: key.type.value(it) for key, it in ask(node, keys, lambda key: request.format(key.type.read), protocol).items()}
        for key, value in values.items():
            self.judge.see(key, value, name, node, Look.QUORUM if "QUORUM" in request else Look.ONE)
            key.found = value or key.found
        return [key for key in keys if values[key]]


class Reads(Observer):
    def glance(self, node: Node, keys: list[Key], when: str) -> None:
        # Reads repair keys and make them popular, so most are left alone.
        for key, reply in ask_once(node, keys[::5], lambda key: f"CL QUORUM {key.type.read}").items():
            if not isinstance(reply, Exception):
                self.judge.see(key, key.type.value(reply), f"read at QUORUM {when}", node, Look.QUORUM)

    def look(self) -> None:
        keys, nodes = self.judge.keys, self.cluster.nodes
        for node in nodes:
            self.read("read", node, keys)
        for place, node in enumerate(nodes):
            share = keys[place :: len(nodes)]
            strings = [key for key in share if key.type is STRING]
            self.read("memcached get", node, strings[::10], "get $k", Memcached)
            self.read("REST GET", node, strings[1::10], "GET /cache/$k", Rest)
            self.read("gRPC Get", node, strings[2::20], "Kv Get key: '$k'", Grpc)
            self.read("read at QUORUM", node, share, "CL QUORUM {}")


class ColdReads(Observer):
    """Reads each key that had few copies once, before other observers repair it."""

    def look(self) -> None:
        keys, nodes = [key for key in self.judge.keys if key.has_few_copies and key.phase == "never"], self.cluster.nodes
        for place, node in enumerate(nodes):
            self.read("first read", node, keys[place :: len(nodes)])


class Edit(Observer):
    """An edit works on the value that a read has just found. The nodes get room first, so that no eviction comes between the two."""

    def unconfirmed_misses(self) -> float:
        """How often a leader has stopped waiting for a silent owner. An evictable key then counts as evicted."""
        # The last release lacks the metric.
        with suppress(Refusal):
            return sum(node.metric("atomic_unconfirmed_misses_total") for node in self.cluster.members)
        return 0

    def look(self) -> None:
        self.cluster.make_room()
        left = [key for number, key in enumerate(self.judge.keys) if number % 3 == 0 or key.type is LARGE_HASH]
        for node in (it for it in self.cluster.nodes if not it.is_old):
            found = self.read("read", node, left)
            left = [key for key in left if not key.found and key.may_miss and any(key.values)]
            # A key that is wrong already keeps its history for the other observers.
            found = [key for key in found if key.found in key.allowed()]
            edited, misses = [], self.unconfirmed_misses()
            for each in TYPES:
                change = Change("edit", Resp, each.edit, gains(EDITED), each, has_quorum=True)
                excused = {key: key.may_miss for key in found if key.type is each}
                for key in excused:
                    key.note(f"read at {node} finds {key.found}")
                    key.values, key.may_miss = {key.found}, False
                call = Call(self.judge, change, [[key] for key in excused], node, Terms()).send().finish()
                edited += [key for [key] in call.acknowledged]
                for key, may_miss in excused.items():
                    key.may_miss |= may_miss
            if self.unconfirmed_misses() > misses:
                for key in found:
                    key.values |= {(EDITED,)} if key.may_miss else set()
            self.read("edit", node, edited, "CL QUORUM {}")


class Listing(Observer):
    """A listing that reports no error has each key that a later read finds, unless the key was written in between."""

    name: str

    def __init__(self, cluster: Cluster, judge: Judge) -> None:
        super().__init__(cluster, judge)
        self.early: list[tuple[str, Node, list[Key]]] = []
        self.late: list[tuple[str, Node, list[Key]]] = []

    def names(self, node: Node, keys: list[Key]) -> set[str]:
        raise NotImplementedError

    def nodes(self) -> list[Node]:
        return [self.cluster.subject, self.cluster.bystander]

    def glance(self, node: Node, keys: list[Key], when: str) -> None:
        # An absent owner may drop all that a listing has missed, which would hide what the changes have left on it.
        keys = [key for key in keys if key.change == GLANCED]
        with suppress(OSError, Refusal):
            names = self.names(node, keys)
            self.early.append((f"{self.name} {when}", node, [key for key in keys if key.name not in names]))

    def look(self) -> None:
        for node in self.nodes():
            # The last attempt shows the error.
            names = poll(partial(self.names, node, self.judge.keys)) or self.names(node, self.judge.keys)
            self.late.append((self.name, node, [key for key in self.judge.keys if key.name not in names]))
            for key in self.judge.keys:
                if key.name in names and not any(key.allowed()):
                    key.note(f"{self.name} at {node} lists it")
                    self.judge.blame(key, self.name, "back after its removal")

    def compare(self) -> None:
        for listings, is_early in (self.early, True), (self.late, False):
            for name, node, lacking in listings:
                for key in lacking:
                    has_always_existed = key.first and FIRST[-1] in key.found
                    if key.found and any(key.allowed()) and (has_always_existed or not (is_early or key.pending)):
                        key.note(f"{name} at {node} has lacked it, and a later read finds {key.found}")
                        self.judge.blame(key, name, "not listed")


class Scan(Listing):
    name = "SCAN"

    def names(self, node: Node, keys: list[Key]) -> set[str]:
        return Resp(node, PATIENCE).scan(pattern(keys))


class Keys(Listing):
    name = "KEYS"

    def names(self, node: Node, keys: list[Key]) -> set[str]:
        return Resp(node, PATIENCE).keys(pattern(keys))


class Backup(Listing):
    name = "backup"

    def nodes(self) -> list[Node]:
        return [self.cluster.subject]

    def look(self) -> None:
        # The values that nobody judges would take most of its time.
        self.cluster.bystander.run("flush", "--prefix=filler:", "--yes")
        super().look()

    def glance(self, node: Node, keys: list[Key], when: str) -> None:
        # A backup right after the event would repair every key before the others have looked.
        if node is not self.cluster.subject:
            super().glance(node, keys, when)

    def names(self, node: Node, keys: list[Key]) -> set[str]:
        file = self.cluster.folder / "data/backup.rdb"
        result = node.run("backup", str(file))
        if result.returncode:
            raise Refusal(f"shoal backup exits with {result.returncode}: {result.stdout}{result.stderr}")
        saved = rdb.parse(file.read_bytes())
        for key in keys:
            self.judge.see(key, key.type.value(saved.get(key.name)), self.name, node)
        return set(saved)


class Cache:
    """A client with CLIENT TRACKING. It keeps what it has read until it is told otherwise, or loses its connection."""

    def __init__(self, node: Node) -> None:
        self.connection = node.connect()
        self.connection.pipeline(["HELLO", 3], ["CLIENT", "TRACKING", "ON"])
        # None stands for a read that is under way.
        self.copies: dict[str, Value | None] = {}

    def reply(self) -> Frame:
        while isinstance(frame := self.connection.frame(), list) and frame[0] == ">":
            for name in as_text(decode(frame[2])) or list(self.copies):
                self.copies.pop(name, None)
        return frame

    def load(self, keys: list[Key]) -> None:
        self.connection.send(["PING"], *(key.type.read.replace("$k", key.name).split() for key in keys))
        self.reply()
        self.copies.update(dict.fromkeys(key.name for key in keys))
        for key in keys:
            with suppress(Refusal):
                value = key.type.value(decode(self.reply()))
                # It would keep a miss for longer than the cause of that lasts.
                if not value and key.has_few_copies:
                    self.copies.pop(key.name, None)
                if key.name in self.copies:
                    self.copies[key.name] = value
                    key.note(f"a tracking client keeps {value}")


class Tracking(Observer):
    def __init__(self, cluster: Cluster, judge: Judge) -> None:
        super().__init__(cluster, judge)
        self.caches: dict[Node, Cache] = {}

    def before_change(self, node: Node, keys: list[Key]) -> None:
        # A connection may have ended unnoticed, and the client then makes a new one.
        for _ in range(2):
            try:
                if node not in self.caches:
                    self.caches[node] = Cache(node)
                self.caches[node].load(keys)
                return
            except (OSError, Refusal):
                self.caches.pop(node, None)

    def copies(self) -> list[tuple[Node, Key, Value]]:
        for node in list(self.caches):
            self.before_change(node, [])
        return [
            (node, key, it)
            for node, cache in self.caches.items()
            for key in self.judge.keys
            if (it := cache.copies.get(key.name)) is not None
        ]

    def look(self) -> None:
        poll(lambda: all(value in key.allowed() for _, key, value in self.copies()), NEWS)
        for node, key, value in self.copies():
            self.judge.see(key, value, "tracking client", node)


class Quota(Observer):
    """A quota on memory counts each entry that reads find once, however many copies it has."""

    def look(self) -> None:
        node, prefix = self.cluster.bystander, f"{PREFIX}never:untouched-string:"
        unread, held = [key for key in self.judge.keys if key.name.startswith(prefix)], 0
        # One read may miss a key whose only copy is on a late owner. A read through that owner finds it.
        for reader in node, *self.cluster.members:
            sizes = ask(reader, unread, lambda _: "MEMORY USAGE $k")
            unread, held = [key for key in unread if not sizes[key]], held + sum(it or 0 for it in sizes.values())
        # Of a value on flash, only the stub counts.
        least = held // 20 if any("flash" in it for it in self.cluster.flags) else held * 2 // 3
        wait_for("the quota is set", lambda: not node.run("quota", "set", prefix, f"--memory={max(least, 1)}").returncode)

        def counted() -> int:
            return sum(it["bytes"] for it in json.loads(node.run("quota", "list").stdout or "[]"))

        def refuses() -> bool:
            return str(node.connect().frames(["APPEND", f"{prefix}more", "x"])[0]).startswith("-OOM")

        if held and not poll(refuses, NEWS):
            self.judge.complain("quota", f"one of {least} bytes admits more: it counts {counted()}, and reads find {held}")
        elif not poll(lambda: counted() <= held * 3 // 2 + 2000, NEWS):
            self.judge.complain("quota", f"it counts {counted()} bytes, and reads find {held}")
        wait_for("the quota is removed", lambda: not node.run("quota", "rm", prefix).returncode)


class Memory(Observer):
    """The rule of OPERATIONS.md for resident memory."""

    def look(self) -> None:
        limit = self.cluster.memory_mib * 3 // 2 + 512
        for node in self.cluster.nodes:
            node.note_peak()
            if node.peak_mib > limit:
                self.judge.complain("memory", f"{node} has taken {node.peak_mib} MiB, and may take {limit}")


# They look in this order. Those that leave the copies as they are come first.
OBSERVERS: list[type[Observer]] = [Memory, Tracking, Scan, Keys, ColdReads, Quota, Edit, Backup, Reads]
