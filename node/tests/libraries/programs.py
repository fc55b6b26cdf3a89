"""Runs the Java and Go applications, and follows what they report.

A program takes a mode, addresses with commas between them, and the names of applications likewise. Each application then sends
requests until the input ends. A line of input runs all checks of features, except one that it names. The output has lines
`APPLICATION EVENT TEXT`, with these events:

    connected  the library has started
    ok         a request got the right answer
    passed     a check got the right answers
    checked    all checks are done
    error      a request failed; a start or a check is then repeated, because a busy machine causes timeouts
    wrong      an answer was wrong
    stuck      a lock was still held after its release
"""

import subprocess
import threading
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from lib.harness.nodes import TARGET, Machine
from lib.harness.wait import poll

BUILT = TARGET / "libraries"
JAVA = ("java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
COMMANDS: dict[tuple[str, ...], list[str]] = {
    (*JAVA, "-cp", f"{BUILT}/classes:{BUILT}/jars/*", "Main"): ["spring", "jedis", "redisson", "lock"],
    (f"{BUILT}/applications",): ["go-redis", "rueidis", "asynq"],
}
# An application takes this many keys in turn, so that a cluster client needs every master.
KEYS = 12


@dataclass
class Record:
    """What an application has reported."""

    events: list[tuple[float, str, str]] = field(default_factory=list)

    def texts(self, event: str, since: float = 0) -> list[str]:
        return [text for at, kind, text in self.events if at >= since and kind == event]

    def works(self, since: float) -> bool:
        """The first of the requests may have begun earlier."""
        results = [kind for at, kind, _ in self.events if at >= since and kind in ("ok", "error")]
        return results[-KEYS - 1 :] == ["ok"] * (KEYS + 1)

    def longest_stall(self, since: float) -> float:
        times = [since, *(at for at, kind, _ in self.events if at >= since and kind == "ok")]
        return max(later - earlier for earlier, later in zip(times, [*times[1:], time.monotonic()], strict=True))


class Programs:
    def __init__(self, machine: Machine, mode: str, addresses: str, names: list[str]) -> None:
        self.names, self.records = names, {name: Record() for name in names}
        self.processes: list[subprocess.Popen[str]] = []
        log = machine.stack.enter_context((machine.directory / "applications.log").open("a"))
        for command, known in COMMANDS.items():
            if wanted := [name for name in names if name in known]:
                words = [*command, mode, addresses, ",".join(wanted)]
                process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
                machine.stack.callback(process.wait)
                machine.stack.callback(process.kill)
                self.processes.append(process)
                threading.Thread(target=self.follow, args=[process.stdout], daemon=True).start()
                # A JVM starts slowly beside the load of other programs.
                self.wait_until_each("connect", wanted, lambda name: self.has_reported(name, "connected"))

    def follow(self, lines: Iterable[str]) -> None:
        for line in lines:
            name, event, text = line.split(" ", 2)
            self.records[name].events.append((time.monotonic(), event, text.strip()))

    def has_reported(self, name: str, event: str, since: float = 0) -> bool:
        """Several applications may have one name."""
        return len(self.records[name].texts(event, since)) == self.names.count(name)

    def wait_until_each(self, what: str, names: list[str], holds: Callable[[str], bool]) -> None:
        late = set(names)

        def is_over() -> bool:
            if any(process.poll() is not None for process in self.processes):
                raise RuntimeError("a program has ended")
            late.difference_update([name for name in late if holds(name)])
            return not late

        if not poll(is_over):
            last_errors = {name: self.records[name].texts("error")[-1:] for name in late}
            raise TimeoutError(f"these do not {what}: {last_errors}")

    def wait_until_working(self) -> None:
        since = time.monotonic()
        self.wait_until_each("work", self.names, lambda name: self.records[name].works(since))

    def check(self, except_for: str) -> None:
        since = time.monotonic()
        for process in self.processes:
            print(except_for, file=process.stdin, flush=True)
        self.wait_until_each("finish their checks", self.names, lambda name: self.has_reported(name, "checked", since))
