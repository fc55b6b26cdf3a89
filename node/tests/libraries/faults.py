"""Takes Java and Go applications through faults. build.sh builds them.

Each must work again while the failed host is still away. On Shoal, none may ever get a wrong answer. Those on Redis are only counted,
because it may lose its last writes. The table has the failed requests and the longest time between two answers.
"""

import argparse
import shutil
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "benches"))

from deployments import Deployment, Host, RedisCluster, RedisSentinel, Shoal
from lib.harness.nodes import Machine, built
from lib.harness.reference import redis_program
from programs import BUILT, Programs

LIBRARIES = ["spring", "jedis", "redisson", "go-redis", "rueidis", "asynq"]
LOCK_CLIENTS, LOCK_FAULTS = 8, 20


@dataclass
class Trial:
    title: str
    deployment: Deployment
    programs: Programs

    def kill(self, host: Host) -> None:
        for server in host:
            server.stop(kill=True)
        self.programs.wait_until_working()
        for server in host:
            server.start()

    def freeze(self, host: Host) -> None:
        for server in host:
            server.process.send_signal(signal.SIGSTOP)
        self.programs.wait_until_working()
        for server in host:
            server.process.send_signal(signal.SIGCONT)

    def restart(self, host: Host) -> None:
        for server in host:
            server.stop()
            server.start()

    def survive(self, fault: Callable[[Host], None], host: Host) -> None:
        fault(host)
        self.deployment.wait_until_whole()
        self.programs.wait_until_working()

    @contextmanager
    def row(self, name: str) -> Iterator[None]:
        since = time.monotonic()
        yield
        records = self.programs.records.items()
        cells = (f"{library} {len(it.texts('error', since))}, {it.longest_stall(since):.1f} s" for library, it in records)
        print(f"{self.title}, {name}:".ljust(26), *(cell.ljust(20) for cell in cells), flush=True)

    def check(self) -> None:
        with self.row("checks"):
            self.programs.check(except_for="" if isinstance(self.deployment, Shoal) else "level")

    def libraries(self, quick: bool) -> None:
        if not quick:
            self.check()
        for fault in self.kill, self.freeze:
            with self.row(fault.__name__):
                master = self.deployment.master("default")
                # A client of Sentinel also depends on one sentinel, which may be any.
                for host in [master, *(it for it in self.deployment.hosts if it is not master and not quick)]:
                    self.survive(fault, host)
        with self.row("restart"):
            for host in self.deployment.hosts:
                self.survive(self.restart, host)
        self.check()

    def lock(self) -> None:
        hosts = self.deployment.hosts
        with self.row(f"{LOCK_FAULTS} faults"):
            for number in range(LOCK_FAULTS):
                # Through Sentinel, the node that runs the lock's scripts need not be the master. So each of three fails first.
                host = hosts[number // 2] if number // 2 < 3 else self.deployment.master("lock")
                self.survive(self.freeze if number % 2 else self.kill, host)
        self.check()

    def texts(self, event: str) -> list[str]:
        return [f"{name} {text}" for name, record in self.programs.records.items() for text in record.texts(event)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", choices=["shoal", "redis"])
    parser.add_argument("mode", choices=["sentinel", "cluster", "gateway"])
    parser.add_argument("--quick", action="store_true", help="kill and freeze only a master, and check features only at the end")
    parser.add_argument("--only", nargs="+", choices=LIBRARIES, default=LIBRARIES)
    parser.add_argument("--lock", action="store_true", help=f"instead, {LOCK_CLIENTS} Redisson clients share a lock")
    options = parser.parse_args()
    if (options.server, options.mode) == ("redis", "gateway"):
        parser.error("Redis has no gateways")

    title = f"{options.server} {options.mode}{' lock' * options.lock}"
    logs = BUILT / "logs" / title.replace(" ", "-")
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    with ExitStack() as stack:
        machine = Machine(stack, built("debug"), logs)
        control = RedisCluster if options.mode == "cluster" else RedisSentinel
        deployment = Shoal(machine, options.mode) if options.server == "shoal" else control(machine, redis_program())
        programs = Programs(machine, options.mode, deployment.addresses, ["lock"] * LOCK_CLIENTS if options.lock else options.only)
        trial = Trial(title, deployment, programs)
        try:
            programs.wait_until_working()
            if options.lock:
                trial.lock()
            else:
                trial.libraries(options.quick)
        finally:
            (logs / "errors.log").write_text("\n".join(trial.texts("error")))
            totals = {"ok": "requests", "passed": "checks passed", "wrong": "wrong answers"}
            totals |= {"stuck": "locks stayed locked"} if options.lock else {}
            counts = ", ".join(f"{len(trial.texts(event))} {what}" for event, what in totals.items())
            print(*trial.texts("wrong"), f"{title}: {counts}; logs in {logs}", sep="\n")
        sys.exit(options.server == "shoal" and bool(trial.texts("wrong")))


if __name__ == "__main__":
    main()
