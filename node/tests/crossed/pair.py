"""One cluster in one state goes through one event, with all changes and all observers. runner.py gives it its namespaces."""

import itertools
import os
import random
import signal
import subprocess
import sys
import threading
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from calls import Call, Terms
from changes import CHANGES, DELETE, FLUSH, OVERWRITE, Change
from clients import Grpc, Resp, ask_once
from cluster import Cluster, Node
from events import EVENTS, LONG, Event, Trait, wait_for_closed_sockets
from holders import Copies, count_copies
from judge import Judge, Key, clock
from lib.harness.resp import PATIENCE, Refusal
from lib.harness.wait import wait_for
from observers import GLANCED, OBSERVERS, PREFIX
from states import STATES, Evicts, State, fill, write
from steady import CROWD, SteadyClients, is_listed
from values import COUNTER, FIRST, MISSING, STRING, TYPES, Type, Value, becomes

# The number of keys that each change gets in each phase.
PHASES = {
    "before": 3,
    # The struck node is working on these.
    "in-flight": 6,
    # These are sent to it right afterwards, on older connections. Their clients wait for the replies.
    "waiting": 2,
    # The same, but their clients time out, close their connections, and write newer values through another node.
    "abandoned": 2,
    "during": 10,
    # All at once through another node, at the first answer of the node that returns or is new.
    "catching-up": 2,
    # Then through that node itself, which need not be ready.
    "returning": 3,
    "after": 3,
}
# The phases whose changes may meet an absent owner.
TROUBLED = PHASES.keys() - {"before", "after"}
UNTOUCHED_PER_TYPE = 100
# A cache that has room again gets further strings, because only those are left with one copy. So many keys must have one, and as many two.
COLD_STRINGS, LEAST_COLD = 900, 100
CLIENTS_AT_ONCE = 4
# Seconds.
GIVE_UP = 2
# Of the requests while the cluster is whole, and of those to the other nodes in the first seconds without one.
LEAST_SUCCESS, LEAST_SUCCESS_BESIDE = 0.9, 0.5


class Pair:
    def __init__(self, cluster: Cluster, judge: Judge, state: State, event: Event, chance: random.Random) -> None:
        self.cluster, self.judge, self.state, self.event, self.chance = cluster, judge, state, event, chance
        self.observers = [kind(cluster, judge) for kind in OBSERVERS]
        self.pool = ThreadPoolExecutor(len(PHASES) * len(CHANGES))
        self.has_struck = threading.Event()
        self.calls: dict[str, list[Call]] = {}
        self.changes = [it for it in CHANGES if chance.random() < it.share]
        self.targets = {
            phase: {
                change: [self.new_target(change, phase) for _ in range(count)] for change in chance.sample(self.changes, len(self.changes))
            }
            for phase, count in PHASES.items()
        }
        for kind in [it for it in TYPES for _ in range(UNTOUCHED_PER_TYPE)] + [STRING] * COLD_STRINGS * state.gets_room:
            self.new_key(kind, f"untouched {kind.name}", "never", FIRST)
        self.copies: dict[Key, Copies] = {}
        self.steady = SteadyClients(cluster, judge, chance)
        self.calm = Terms(may_refuse=state.is_out_of_memory)

    def has(self, traits: Trait) -> bool:
        return traits in self.event.traits

    def log(self, what: str) -> None:
        with (self.cluster.folder / "steps.log").open("a") as file:
            print(clock(time.time()), what, file=file)

    def new_key(self, kind: Type, change: str, phase: str, first: Value) -> Key:
        name = f"{PREFIX}{phase}:{change.replace(' ', '-')}:{{{self.chance.getrandbits(40):x}}}"
        is_fresh = self.chance.random() < 0.4 and phase not in ("never", "before") and not self.state.is_out_of_memory
        key = Key(name, kind, change, phase, first, has_expiry=self.chance.random() < 0.5, is_fresh=is_fresh)
        key.may_miss = self.state.evicts is Evicts.ALL_KEYS or self.state.evicts is Evicts.KEYS_WITH_EXPIRY and key.has_expiry
        self.judge.keys.append(key)
        return key

    def new_target(self, change: Change, phase: str) -> list[Key]:
        key = self.new_key(change.type, change.name, phase, change.first)
        key.may_miss |= change.sets_expiry and self.state.evicts is Evicts.KEYS_WITH_EXPIRY
        if not change.second:
            return [key]
        second = self.new_key(change.type, change.name, phase, change.second[0])
        if "$same" in change.request:
            second.name = f"{key.name}:second"
            second.has_expiry, second.is_fresh, second.may_miss = key.has_expiry, key.is_fresh, key.may_miss
        return [key, second]

    def keys(self, *phases: str) -> list[Key]:
        return [key for key in self.judge.keys if key.phase in phases]

    def todays(self) -> list[Node]:
        return [node for node in self.cluster.nodes if not node.is_old]

    def store(self, keys: list[Key]) -> None:
        def request(key: Key) -> str:
            expiry = " EX 3600" if key.type in (STRING, COUNTER) else "; EXPIRE $k 3600"
            return key.type.store_first + expiry * key.has_expiry

        node = self.chance.choice(self.todays())
        for key, reply in ask_once(node, sorted(keys, key=request), request).items():
            key.note(f"stored as {FIRST} at {node}, {'with' if key.has_expiry else 'without'} an expiry: {reply!r}")
            if isinstance(reply, Exception):
                key.pending += [becomes(*FIRST), lambda value: tuple(sorted(value + FIRST))]
                key.values.add(FIRST)
            else:
                key.values = {FIRST}

    def reach_state(self) -> None:
        cluster, state, parts = self.cluster, self.state, 12
        scale = len(cluster.members) / state.nodes
        old = [key for key in self.judge.keys if key.first and not key.is_fresh]
        self.chance.shuffle(old)
        for part in range(parts):
            self.store(old[part::parts])
            fill(cluster, scale * state.among_mib / parts)
        cluster.wait_until_replicated()
        wait_for("the cluster is in its state", lambda: state.top_up(cluster))
        cluster.wait_until_settled()
        if state.gets_room:
            cluster.make_room()
            self.end_evictions(old)
            write(cluster, state.crowd, value_bytes=1, milliseconds=3_600_000, name=CROWD)

    def end_evictions(self, old: list[Key]) -> None:
        """From now on the policy excuses only the keys that it has taken already."""
        self.copies = count_copies(self.cluster, old)
        for key in self.judge.keys:
            key.may_miss = False
        for key, copies in self.copies.items():
            key.may_miss, key.missed_by = not copies.holders, copies.missed_by(set())
            key.has_few_copies, key.has_one_copy = len(copies.holders) < len(copies.owners), len(copies.holders) == 1
        counts = Counter(len(it.holders) for it in self.copies.values())
        print("  old keys by their copies:", ", ".join(f"{counts[it]} with {it}" for it in sorted(counts)))
        if min(counts[1], counts[2]) < LEAST_COLD:
            self.judge.complain("SHOAL.EXPLAIN", f"only {counts[1]} keys have one copy, and {counts[2]} have two")

    def store_fresh_keys(self) -> None:
        """The owners have not yet settled on these when the event strikes."""
        self.store([key for key in self.judge.keys if key.first and key.is_fresh])
        self.cluster.wait_until_replicated()
        fill(self.cluster, self.state.behind_mib)

    def announce(self, *phases: str) -> None:
        """Only the first keys of each change are announced, so that the others stay cold."""
        targets = [it for phase in phases for it in self.targets[phase].values()]
        for observer in self.observers:
            observer.before_change(self.cluster.subject, [key for it in targets for key in it[0]])
            observer.before_change(self.cluster.bystander, [key for it in targets for key in it[1]])

    def change_all(self, phase: str, nodes: list[Node], terms: Terms) -> None:
        def run(number: int, change: Change) -> Call:
            targets, node = self.targets[phase][change], nodes[number % len(nodes)]
            # gRPC has its port in the network of the peers.
            if phase == "during" and change.client in (Grpc, FLUSH):
                node = self.cluster.bystander
            return Call(self.judge, change, targets, node, terms).send().finish()

        self.log(f"changes {phase}")
        with ThreadPoolExecutor(CLIENTS_AT_ONCE) as pool:
            self.calls[phase] = list(pool.map(run, itertools.count(), self.targets[phase]))

    def connect(self, phase: str, node: Node, terms: Terms) -> list[Call]:
        self.calls[phase] = [Call(self.judge, *it, node, terms) for it in self.targets[phase].items()]
        return self.calls[phase]

    def after_strike(self, work: Callable[[], object]) -> Future[object]:
        """Starting all these threads would take longer than a short event lasts."""
        return self.pool.submit(lambda: self.has_struck.wait() and work())

    def go_elsewhere(self, call: Call) -> None:
        call.finish()
        # The order of writes at two nodes is sure only if they are further apart than the clocks, or an expiry that was set.
        time.sleep(1)
        for keys, change in zip(call.targets, [OVERWRITE if call.change.type is STRING else DELETE, DELETE], strict=True):
            Call(self.judge, change, [[key] for key in keys], self.cluster.bystander, self.calm).send().finish()

    def meanwhile(self, running: list[Node], terms: Terms) -> None:
        cluster = self.cluster
        fill(cluster, self.state.during_mib)
        write(cluster, self.state.short_lived, value_bytes=10, milliseconds=50)
        nodes = [node for node in running if not (node is cluster.subject and self.has(Trait.SILENCES))]
        self.change_all("during", nodes, terms)
        if self.has(Trait.OUTLASTS):
            self.log("observers during the event")
            for observer in self.observers:
                observer.glance(cluster.bystander, self.keys("never", "before", "during"), "during the event")

    def expect_loss(self) -> None:
        """Tells the judge what the event may cost."""
        cluster = self.cluster
        forgetful, absent = ({node.number for node in choice(cluster)} for choice in [self.event.forgetful, self.event.absent])
        for key, copies in self.copies.items():
            is_asked_for = key.phase in TROUBLED or key.change == GLANCED or is_listed(key)
            key.may_miss |= copies.may_be_lost(forgetful, absent, is_asked_for)
            key.missed_by = copies.missed_by(forgetful)
            if key.has_few_copies:
                key.missed_meanwhile_by = copies.missed_by(forgetful | absent)
        if self.has(Trait.SEPARATES):
            self.steady.separated = {node.number for node in cluster.nodes if node is cluster.subject or self.has(Trait.SPLITS)}
        for key in self.judge.keys if self.has(Trait.LOSES_ALL) else []:
            if key.phase == "after":
                key.values = {MISSING}
            else:
                key.may_miss = True

    def go_through_event(self, during: ExitStack) -> None:
        cluster, event = self.cluster, self.event
        struck = list(cluster.nodes) if self.has(Trait.STRIKES_ALL) else [cluster.subject]
        is_unnoticed = self.has(Trait.ANSWERS | Trait.TOGETHER) and not (self.state.old_nodes and event.seconds >= LONG)
        closed = (ConnectionError,) if self.has(Trait.ANSWERS) else ()
        troubled = Terms(has_not_run=closed, keeps_connection=is_unnoticed, may_refuse=self.calm.may_refuse or not is_unnoticed)
        # One of two members is half of them, and cannot tell whether it is cut off.
        knows_of_absence = not (self.has(Trait.SEPARATES) and len(cluster.members) == 2)
        given_up = (TimeoutError,) if self.has(Trait.SILENCES) and event.seconds >= LONG and knows_of_absence else ()
        for node in cluster.nodes:
            node.wait_until_safe_to_stop()
        in_flight = self.connect("in-flight", cluster.subject, replace(troubled, may_crash=self.has(Trait.CRASHES)))
        waiting = self.connect("waiting", cluster.subject, troubled)
        abandoned = self.connect("abandoned", cluster.subject, replace(troubled, timeout=GIVE_UP, has_not_run=closed + given_up))
        patient = [self.after_strike(call.finish) for call in in_flight + waiting]
        others = [self.after_strike(partial(self.go_elsewhere, call)) for call in abandoned]
        self.store_fresh_keys()
        self.announce("in-flight", "during")
        self.expect_loss()

        self.log("the event strikes")
        # gRPC is slow to send, and the node would finish the other requests meanwhile.
        for call in sorted(in_flight, key=lambda it: it.change.client is not Grpc):
            call.send()
        time.sleep(0.003)
        event.strike(cluster, struck)
        end = time.monotonic() + event.seconds
        during.enter_context(self.steady.running())
        for call in waiting + abandoned:
            call.send()
        self.has_struck.set()
        event.take_hold(cluster, struck)
        # A node that the end of the event starts may also stop again.
        others.append(self.pool.submit(self.meanwhile, self.todays(), troubled))
        if self.has(Trait.OUTLASTS):
            finish(others)
        time.sleep(max(0, end - time.monotonic()))
        self.end_event(struck)
        finish(others + patient)

    def end_event(self, struck: list[Node]) -> None:
        cluster, terms = self.cluster, Terms(may_refuse=True)
        connect = partial(self.connect, "catching-up", cluster.bystander, terms)
        calls = connect() if self.has(Trait.OUTLASTS) else []
        self.log("the event ends")
        self.event.end(cluster, struck)
        self.wait_for_first_answer()
        self.announce("catching-up")
        for call in [it.send() for it in calls or connect()]:
            call.finish()
        self.announce("returning")
        self.change_all("returning", [cluster.subject], terms)

    def wait_for_first_answer(self) -> None:
        """It asks often, because a small node has soon caught up."""
        deadline = time.monotonic() + PATIENCE
        while time.monotonic() < deadline:
            with suppress(OSError, Refusal):
                self.cluster.subject.connect().ask("GET", "probe")
                return
            time.sleep(0.01)
        raise TimeoutError(f"{self.cluster.subject} does not answer")

    def check_service(self) -> None:
        """An error excuses much, so a cluster that only gave errors would pass without this."""

        def faults(calls: list[Call]) -> list[Exception]:
            expected = ["no such key", *(["oom", "memory"] if self.state.is_out_of_memory else [])]
            return [error for call in calls for error in call.errors if not any(it in str(error).lower() for it in expected)]

        calm = self.calls["before"] + self.calls["after"]
        keeps_quorums = self.has(Trait.OUTLASTS) and not self.has(Trait.SPLITS) and self.state.replicas > 2
        beside = [it for it in self.calls["during"] if keeps_quorums and it.node is not self.cluster.subject]
        for whom, calls, least in ("a whole cluster", calm, LEAST_SUCCESS), ("the other nodes", beside, LEAST_SUCCESS_BESIDE):
            if len(errors := faults(calls)) > (1 - least) * sum(len(call.targets) for call in calls):
                self.judge.complain("clients", f"{len(errors)} requests to {whom} have failed, as with {errors[len(errors) // 2]!r}")
        for change in self.changes:
            if len(errors := faults([it for calls in self.calls.values() for it in calls if it.change is change])) == sum(PHASES.values()):
                self.judge.complain("clients", f"{change.name} has never succeeded: {errors[0]!r}")

    def check_warmth(self, held: set[str]) -> None:
        """Eviction excuses misses, but not that of every key."""
        if len(held) < len(self.judge.keys) / 10:
            self.judge.complain("KEYS", f"the cluster held only {len(held)} of {len(self.judge.keys)} keys before the event")

    def run(self) -> None:
        cluster = self.cluster
        self.event.set_up(cluster, [])
        self.log("filling")
        self.reach_state()
        held = wait_for("KEYS answers", lambda: Resp(cluster.bystander, PATIENCE).keys(f"{PREFIX}*"))
        self.announce("before")
        self.change_all("before", self.todays(), self.calm)
        with ExitStack() as during:
            self.go_through_event(during)
            self.log("observers after the event")
            for observer in self.observers:
                observer.glance(cluster.subject, self.judge.keys, "after the event")
            cluster.wait_until_whole()
        self.announce("after")
        self.change_all("after", self.todays(), self.calm)
        wait_for_closed_sockets()
        self.log("settling")
        cluster.wait_until_settled()
        self.judge.settle()
        for observer in self.observers:
            self.log(f"observer {type(observer).__name__}")
            observer.look()
        for observer in self.observers:
            observer.compare()
        self.judge.check_transactions()
        self.check_service()
        self.check_warmth(held)
        calls = [call for it in self.calls.values() for call in it]
        changes = f"{sum(len(it.acknowledged) for it in calls)} of {sum(len(it.targets) for it in calls)} changes acknowledged"
        print(f"  {len(held)} old keys held, {changes}, {self.judge.observations} values judged")
        answered, due = self.steady.counts()
        print(f"  steady clients: {answered} of {due} requests answered")


def finish(futures: Iterable[Future[object]]) -> None:
    for future in futures:
        future.result()


def main(state_name: str, event_name: str, seed: str, folder: str) -> int:
    name, state, event, judge = f"{state_name}/{event_name}", STATES[state_name], EVENTS[event_name], Judge()
    with ExitStack() as stack:
        try:
            count, flags = state.nodes + event.further_nodes, [*state.flags, *event.flags]
            count += count % 2 if Trait.SPLITS in event.traits else 0
            cluster = Cluster(stack, Path(folder), count, state.old_nodes, state.replicas, state.memory_mib, flags)
            pair = Pair(cluster, judge, state, event, random.Random(f"{name} {seed}"))
            # Otherwise its threads would outlast an early error.
            stack.callback(pair.has_struck.set)
            pair.run()
        except (OSError, Refusal, ValueError, subprocess.SubprocessError) as error:
            judge.complain("the run has stopped", repr(error))
            (Path(folder) / "traceback.txt").write_text(traceback.format_exc())
        findings = judge.report(name)
    for line in findings:
        print(f"  {line}")
    return 1 if findings else 0


if __name__ == "__main__":
    # The first process of a namespace ignores signals without a handler. Its end ends the nodes.
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda *_: os._exit(1))
    sys.exit(main(*sys.argv[1:]))
