#!/usr/bin/env python3
"""Sends the same random commands to clusters of Shoal and to Redis 8.8, and prints the shortest sequence on which they differ.

It compares every reply, the keyspace events, and the keys afterwards. The commands come singly, in pipelines, in MULTI and in
scripts, in RESP2 and RESP3, with elements up to 300 kB. They use one connection at the default levels, or all nodes at QUORUM. Of
five nodes, two are no owners of a key. A third cluster has a single-slot database. Without --quick, some sequences begin with a
collection of 20 MB. The sequences take both values of `pipeline_order`.

It starts its own servers. SHOAL names the program, target/debug/shoal by default. REDIS_SERVER names Redis 8.8; without one,
micromamba installs it below target. `random_commands.py` has the commands.
"""

import argparse
import contextlib
import itertools
import math
import random
import re
import sys
import time
from dataclasses import replace

import servers
from random_commands import FAMILIES, KEYS, Author, Step

# Sequences for each cluster and the seed of --quick, and the steps of a sequence.
QUICK_SEQUENCES, QUICK_SEED, STEPS = 33, 1, 12
SHRINK_SECONDS = 30
# One sequence in so many has a huge collection. The number shares no factor with that of the families.
HUGE_EVERY = 37
# These answer with a part of what exceeds an atomic operation.
READS_PARTS, ATOMIC_BYTES = {"XREAD", "XREADGROUP", "XCLAIM", "XAUTOCLAIM"}, 9 << 20
ORDERS = ["connection", "slot"]
SINGLE_SLOT = "--single-slot-databases=0"
# ARGV has each command behind its length.
SCRIPT = """local replies, at = {}, 1
while at <= #ARGV do
    replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, at + ARGV[at]))
    at = at + ARGV[at] + 1
end
return replies"""
READS = {
    "+none": [],
    "+string": ["GET key"],
    "+hash": ["HGETALL key", "HPEXPIRETIME key FIELDS 7 a b c d 1 10 -2"],
    "+set": ["SMEMBERS key"],
    "+zset": ["ZRANGE key 0 -1 WITHSCORES"],
    "+list": ["LRANGE key 0 -1"],
    "+stream": ["XRANGE key - +", "XINFO GROUPS key", "XPENDING key g - + 999"],
}
UNORDERED = re.compile("HGETALL|HKEYS|HVALS|.RAND.*|.SCAN|SMEMBERS|SPOP|SDIFF|SINTER|SUNION")
DOUBLES = re.compile("B?Z|GEO|EVAL")
TIMES = re.compile("H?(P?)(TTL|EXPIRETIME)")
# In seconds. Expiries that a duration has set lie before it.
FIRST_INSTANT = 4_000_000_000


class Difference(Exception):
    pass


class Rounded(Exception):
    """Redis has rounded a sum that Shoal keeps exact, so the keys differ from here on."""


class Limited(Exception):
    """Shoal has refused or cut what exceeds an atomic operation, so the keys may differ from here on."""


def is_error(reply):
    return isinstance(reply, str) and reply.startswith("-")


def is_limited(reply):
    return is_error(reply) and "9 MiB" in reply


def size(reply):
    if isinstance(reply, list):
        return sum(map(size, reply))
    return len(reply) if isinstance(reply, bytes) else 0


def in_order(command, reply):
    """Sorts a reply whose order Redis leaves open, and leaves out idle times."""
    if command[0] == "XPENDING" and len(command) > 3 and isinstance(reply, list):
        return [reply[0], *(entry[:3] + entry[4:] for entry in reply[1:])]
    if not UNORDERED.fullmatch(command[0]) or not isinstance(reply, list):
        return reply
    if command[0].endswith("SCAN"):
        has_pairs = command[0] != "SSCAN" and "NOVALUES" not in command
        return [*reply[:2], sorted_items(reply[2], has_pairs)]
    return sorted_items(reply, command[0] == "HGETALL" or command[-1].startswith("WITH"))


def sorted_items(reply, has_pairs):
    kind, *items = reply
    if has_pairs and all(isinstance(item, bytes) for item in items):
        items = [list(pair) for pair in zip(items[::2], items[1::2])]
    return [kind, *sorted(items)]


def number(reply):
    with contextlib.suppress(ValueError, TypeError):
        return float(reply.lstrip(":,") if isinstance(reply, str) else reply)
    return math.nan


def first_difference(name, ours, theirs):
    """The parts of two replies that differ in more than the manual leaves open."""
    if isinstance(ours, list) and isinstance(theirs, list):
        parts = (first_difference(name, *pair) for pair in zip(ours, theirs))
        return (ours, theirs) if len(ours) != len(theirs) else next(filter(None, parts), None)
    return None if ours == theirs or (type(ours) is type(theirs) and are_close(name, ours, theirs)) else (ours, theirs)


def are_close(name, ours, theirs):
    a, b = number(ours), number(theirs)
    if times := TIMES.fullmatch(name):
        unit = 1000 if times[1] else 1
        return a > 0 and 0 < b < FIRST_INSTANT * unit and abs(a - b) < 10 * servers.REQUEST_TIMEOUT * unit
    if name.endswith(("INCRBYFLOAT", "INCREX")) and math.isclose(a, b, rel_tol=1e-15):
        raise Rounded
    if (ours, theirs) == (f":{2**63 - 1}", f":{-(2**63)}"):
        # In a script, C converts 2^63 to an integer as the processor likes.
        return True
    if name == "ZSCAN":
        # Of a large set, Redis prints 17 digits.
        return a == b
    # Redis keeps a score of -0 in large sets only, and does not always find the fewest digits of a double, or the nearest.
    has_all_digits = len(theirs) > 16 and ("e" in repr(ours)) == ("e" in repr(theirs)) and not (a.is_integer() and abs(a) <= 2**62)
    return a == b and bool(DOUBLES.match(name)) and (a == 0 or has_all_digits)


def check(command, ours, theirs):
    if ours != theirs and (parts := first_difference(command[0], in_order(command, ours), in_order(command, theirs))):
        shown = [short(reply) + f", with {short(part)}" * isinstance(reply, list) for reply, part in zip((ours, theirs), parts)]
        raise Difference(f"{line(command)}\n  Shoal: {shown[0]}\n  Redis: {shown[1]}")


def short(reply):
    return re.sub(r"(x|\\x00){40,}", lambda run: f"{run[1]}*{len(run[0]) // len(run[1])}", repr(reply))[:200]


def line(command):
    words = [word if re.fullmatch(r"[!-~]{1,40}", word) else short(word) for word in command]
    return " ".join(words[:20]) + f" ... ({len(words)} words)" * (len(words) > 20)


class Side:
    """The connections to one of the two, and its keyspace events."""

    def __init__(self, ports):
        self.nodes = {protocol: [servers.connect(port, protocol) for port in ports] for protocol in (2, 3)}
        self.subscriber = servers.connect(ports[-1])
        self.subscriber.frames(["PSUBSCRIBE", "*"])

    def ask_all(self, command, protocol=2):
        for node in self.nodes[protocol]:
            node.send(command)
        for node in self.nodes[protocol]:
            reply = node.frame()
            assert not is_error(reply), reply

    def run(self, protocol, step, keys):
        """The reply to each command. Of a transaction that is discarded, the reply to each when it was queued."""
        node = self.nodes[protocol][step.node % len(self.nodes[protocol])]
        if step.form == "pipeline":
            return node.frames(*step.commands)
        if step.form == "script":
            arguments = [word for command in step.commands for word in [str(len(command)), *command]]
            [replies] = node.frames(["EVAL", SCRIPT, str(len(keys)), *keys, *arguments])
        else:
            _, *queued, replies = node.frames(["MULTI"], *step.commands, ["EXEC"])
            if is_error(replies) and any(map(is_error, queued)):
                return queued
        if is_limited(replies):
            raise Limited
        if not isinstance(replies, list) or len(replies) != len(step.commands) + 1:
            raise Difference(f"{step.form}\n  fails as a whole: {short(replies)}")
        return replies[1:]

    def events(self, keys):
        """The events of each key since the last call. A node's message follows its earlier events."""
        self.ask_all(["PUBLISH", "end", ""])
        events, ends = {f"__keyspace@0__:{key}".encode(): [] for key in keys}, 0
        while ends < len(self.nodes[2]):
            *_, channel, event = self.subscriber.frame()
            ends += channel == b"end"
            events.get(channel, []).append(event.decode())
        return list(events.values())


class Comparison:
    def __init__(self, shoal_ports, redis_port):
        self.shoal, self.redis, self.runs = Side(shoal_ports), Side([redis_port]), itertools.count()
        self.order = ORDERS[0]
        [[_, *names]] = self.redis.nodes[2][0].frames(["ACL", "CAT", "read"])
        self.reading = {name.decode() for name in names}

    def difference(self, sequence):
        """Runs the sequence on new keys, and describes the first difference."""
        run = next(self.runs)
        names = {key: f"{{{sequence.tag}{'' if sequence.has_one_slot else key}}}{run}{key}" for key in KEYS}
        keys = list(names.values())
        self.shoal.ask_all(["CL", "QUORUM" if sequence.is_quorum else "DEFAULT"], sequence.protocol)
        self.shoal.ask_all(["CONFIG", "SET", "pipeline_order", self.order])
        for side in self.shoal, self.redis:
            side.ask_all(["CONFIG", "SET", "notify-keyspace-events", "KA" if sequence.has_events else ""])
        try:
            for step in sequence.steps:
                commands = [[names.get(word, word) for word in command] for command in step.commands]
                self.compare(sequence, replace(step, commands=commands), keys)
            self.compare(sequence, Step("pipeline", sequence.steps[-1].node, self.reads(keys)), keys)
        except Difference as difference:
            return re.sub(r"\{\d+(<.>)?\}\d+", "", str(difference))
        except Rounded:
            pass
        except Limited:
            if not sequence.is_huge:
                return "a limit of 9 MiB, although no value is huge"
        finally:
            for side in self.shoal, self.redis:
                side.nodes[2][0].frames(["DEL", *keys])
        return None

    def reads(self, keys):
        redis, reads = self.redis.nodes[2][0], []
        for key in keys:
            kind, start = redis.frames(["TYPE", key], ["GETRANGE", key, "0", "3"])
            # The bytes of a HyperLogLog differ: Shoal caches no count in them.
            lines = ["TYPE key", "PEXPIRETIME key", *(["PFCOUNT key"] if start == b"HYLL" else READS[kind])]
            reads += [line.replace("key", key).split() for line in lines]
        return reads

    def compare(self, sequence, step, keys):
        ours, theirs = (side.run(sequence.protocol, step, keys) for side in (self.shoal, self.redis))
        for command, own, other in zip(step.commands, ours, theirs):
            # Only a read by itself has no such limit.
            if is_limited(own) and (step.form != "pipeline" or command[0].lower() not in self.reading):
                raise Limited
            if command[0] in READS_PARTS and own != other and size(other) > ATOMIC_BYTES and size(own) > 0:
                raise Limited
            check(command, own, other)
        if sequence.has_events:
            self.compare_events(step, keys)

    def compare_events(self, step, keys):
        names = [command[0] for command in step.commands]
        # Several nodes publish the events of several commands.
        is_ordered = (len(names) == 1 or step.form == "script") and "MSETEX" not in names
        for key, *events in zip(keys, self.shoal.events(keys), self.redis.events(keys)):
            if not any(command[0].startswith("MSET") and command.count(key) > 1 for command in step.commands):
                check(["events", "of", key, "after", *names], *(it if is_ordered else sorted(it) for it in events))

    def shrink(self, sequence, difference):
        """Leaves out what the difference does not need. It tries each sequence three times, because races come and go."""
        deadline = time.monotonic() + SHRINK_SECONDS
        while True:
            for smaller in itertools.takewhile(lambda _: time.monotonic() < deadline, simpler(sequence)):
                if found := next(filter(None, (self.difference(smaller) for _ in range(3))), None):
                    sequence, difference = smaller, found
                    break
            else:
                return sequence, difference


def simpler(sequence):
    steps = sequence.steps
    for size in (len(steps) // 2, 1):
        for at in range(len(steps) - size, -1, -size) if len(steps) > 1 else []:
            yield replace(sequence, steps=steps[:at] + steps[at + size :])
    for at, step in enumerate(steps):
        parts = [replace(step, commands=step.commands[:n] + step.commands[n + 1 :]) for n in range(len(step.commands))]
        for part in [*parts, replace(step, form="pipeline")]:
            if part.commands and part != step:
                yield replace(sequence, steps=[*steps[:at], part, *steps[at + 1 :]])


def describe(sequence, difference):
    level = "QUORUM" if sequence.is_quorum else "default levels"
    print(f"RESP{sequence.protocol}, {level}, {'one slot' if sequence.has_one_slot else 'three slots'}:")
    for step in sequence.steps:
        print(f"  node {step.node}, {step.form}:", "; ".join(map(line, step.commands)))
    print(f"differs at {difference}\n", flush=True)


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="few sequences, and always the same")
    parser.add_argument("--seed", type=int, help="default: a new one")
    parser.add_argument("--sequences", type=int, help="for each cluster; default: 1000")
    parser.add_argument("--first", type=int, default=0, help="the number of the first sequence")
    parser.add_argument("--nodes", type=int, action="append", choices=range(3, 10), help="default: 3, 5, and 4 with --single-slot")
    parser.add_argument("--single-slot", action="store_true", help="the clusters of --nodes have a single-slot database")
    parser.add_argument("--async", dest="is_async", action="store_true", help="all default levels are ONE, also that of edits")
    parser.add_argument("--order", choices=ORDERS, help="the value of pipeline_order; default: drawn for each sequence")
    parser.add_argument("--family", action="append", choices=FAMILIES, help="default: all")
    parser.add_argument("--failures", type=int, default=1, help="stop after so many")
    is_quick = parser.parse_args().quick
    parser.set_defaults(seed=QUICK_SEED if is_quick else random.randrange(10**6), sequences=QUICK_SEQUENCES if is_quick else 1000)
    return parser.parse_args()


def main():
    options = parse_options()
    families, failures = options.family or list(FAMILIES), 0
    print(f"seed {options.seed}", flush=True)
    clusters = [(nodes, options.single_slot) for nodes in options.nodes or []] or [(3, False), (5, False), (4, True)]
    for nodes, is_single_slot in clusters:
        cluster = f"--nodes {nodes}" + " --single-slot" * is_single_slot + " --async" * options.is_async
        setup = ["level", "set", "--database=0", "--async"] * options.is_async
        with servers.redis() as redis, servers.shoal(nodes, *[SINGLE_SLOT] * is_single_slot, setup=setup) as shoal:
            comparison, commands = Comparison(shoal, redis), 0
            for at in range(options.first, options.first + options.sequences):
                family = families[at % len(families)]
                is_huge = at % HUGE_EVERY == HUGE_EVERY - 1
                sequence = Author(random.Random(f"{options.seed} {nodes} {at}"), family, is_single_slot).sequence(nodes, STEPS, is_huge)
                commands += sum(len(step.commands) for step in sequence.steps)
                order = comparison.order = options.order or random.Random(f"order {options.seed} {nodes} {at}").choice(ORDERS)
                if difference := comparison.difference(sequence):
                    print(f"To repeat: --seed {options.seed} {cluster} --order {order} --family {family} --first {at} --sequences 1")
                    describe(*comparison.shrink(sequence, difference))
                    failures += 1
                    if failures == options.failures:
                        sys.exit(1)
        print(f"{cluster}: compared {options.sequences} sequences of {commands} commands", flush=True)
    sys.exit(failures > 0)


if __name__ == "__main__":
    main()
