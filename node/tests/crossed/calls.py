"""One client makes one change to some keys, and tells the judge what it was told."""

import time
from dataclasses import dataclass

from changes import NO_SUCH_REPLY, Change
from clients import Client
from cluster import Node
from judge import LATE_FOR_EDITS, Judge, Key
from lib.harness.resp import PATIENCE, Refusal


@dataclass(frozen=True)
class Terms:
    """What a client may conclude from a reply, or from the lack of one."""

    timeout: float = PATIENCE
    # A request that ends with one of these has not run, and never will.
    has_not_run: tuple[type[OSError], ...] = ()
    keeps_connection: bool = False
    # The node may have a reason to refuse, of which `noreply` does not tell.
    may_refuse: bool = False
    may_crash: bool = False


class Call:
    def __init__(self, judge: Judge, change: Change, targets: list[list[Key]], node: Node, terms: Terms) -> None:
        """Connects. Each of the `targets` has the keys of one request."""
        self.judge, self.change, self.targets, self.node, self.terms = judge, change, targets, node, terms
        self.requests = [
            change.request.replace("$k", it[0].name).replace("$same", it[-1].name).replace("$other", it[-1].name) for it in targets
        ]
        self.acknowledged: list[list[Key]] = []
        self.errors: list[Exception] = []
        self.client: Client | None = None
        try:
            self.client = change.client(node, terms.timeout)
            self.client.prepare(self.requests)
        except (OSError, Refusal) as error:
            self.errors = [error] * len(targets)

    def send(self) -> "Call":
        self.sent_at = time.monotonic()
        if self.client:
            self.client.send()
        return self

    def finish(self) -> "Call":
        if not self.client:
            return self
        reply: object = None
        for request, keys in zip(self.requests, self.targets, strict=True):
            if not isinstance(reply, OSError):
                try:
                    reply = self.client.receive(request)
                except (OSError, Refusal) as error:
                    reply = error
            self.record(keys, reply)
        self.client.close()
        return self

    def record(self, keys: list[Key], reply: object) -> None:
        change, terms = self.change, self.terms
        for key in keys:
            key.note(f"{change.name} at {self.node}: {reply!r}")
            # Its leader may have seen the holder absent.
            key.may_miss |= key.has_one_copy and time.monotonic() - self.sent_at >= LATE_FOR_EDITS
        if isinstance(reply, Exception):
            self.errors.append(reply)
        else:
            self.acknowledged.append(keys)
        if isinstance(reply, ConnectionError) and terms.keeps_connection:
            self.judge.blame(keys[0], "its client", "dropped, although no node has gone on without another")
        if change.request.startswith("MULTI") and (
            "$same" in change.request or not (terms.may_crash or isinstance(reply, Refusal | TimeoutError))
        ):
            self.judge.transactions.append(keys)
        # A node owes no reply to `noreply` before it closes the connection.
        is_quiet = " noreply" in change.request
        if isinstance(reply, terms.has_not_run) and not (is_quiet and isinstance(reply, ConnectionError)) or reply == change.if_declined:
            return
        is_unsure = terms.may_refuse and is_quiet or terms.may_crash and not change.has_quorum
        was_missing = None if change.if_missing is NO_SUCH_REPLY else reply == change.if_missing
        for key, effect in zip(keys, [change.effect, change.second[1]] if change.second else [change.effect], strict=True):
            if isinstance(reply, Exception) or is_unsure:
                key.pending += [change.halfway, effect] if change.halfway else [effect]
            elif not key.acknowledge(effect, change.has_quorum, was_missing):
                self.judge.blame(key, "its client", "lost" if was_missing else "back after its removal")
