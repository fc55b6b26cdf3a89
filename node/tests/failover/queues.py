"""Job queues finish their jobs through a kill, a pause, a cut and a restart of their own node. `run.sh --queues` starts it.

No worker may exit, and no job may be lost. The nodes have the settings of APPLICATIONS.md.
"""

import os
import signal
import sys
import time
from pathlib import Path

import network
from network import NODES, PASSWORD, RESP, SENTINEL, ask, host, wait

TOP = Path(__file__).resolve().parents[3]
APPS, LIBRARIES = TOP / "node/tests/frameworks/queues", TOP / "target/frameworks"
PROGRAMS = {
    "celery": [f"{LIBRARIES}/venv/bin/python", "-B", f"{APPS}/celery_app.py"],
    "sidekiq": ["ruby", f"{APPS}/sidekiq_app.rb"],
    "bullmq": ["node", f"{APPS}/bullmq_app.js"],
}
JOBS = int(os.environ.get("JOBS", "5000"))
FAULTS = ["kill", "freeze", "cut", "restart"]
PAUSE = 1.5
# Seconds without a finished job. BullMQ takes up to a minute to find a stalled one.
PATIENCE = 120


def own_node() -> int:
    """The node with the most clients from Sentinel."""
    return max(NODES, key=lambda node: ask(host(node), RESP, "CLIENT LIST").count(f"laddr={host(node)}:{SENTINEL + 1000}"))


def run(name: str) -> None:
    with network.cluster("--eviction-policy=volatile-lru", "--redeliver-pops") as cluster:
        cluster.whole()
        done = cluster.folder / "done"
        done.touch()
        variables = os.environ | {"URL": "redis://mymaster", "DONE": str(done), "NODE_PATH": f"{LIBRARIES}/node_modules"}
        variables |= {"SENTINELS": ",".join(map(host, NODES)), "PASSWORD": PASSWORD}
        worker = cluster.spawn([*PROGRAMS[name], "work"], env=variables)
        cluster.spawn([*PROGRAMS[name], "produce", str(JOBS)], env=variables)

        def finished() -> int:
            if worker.poll() is not None:
                cluster.fail(f"the worker of {name} has exited")
            return len(set(done.read_text().split()))

        def reach(count: int) -> None:
            def passes(before: int) -> bool:
                return wait(lambda: finished() > before, PATIENCE)

            while (before := finished()) < min(count, JOBS):
                if not passes(before):
                    cluster.fail(f"{name} has finished {before} of {JOBS} jobs")

        for turn, fault in enumerate(FAULTS, 1):
            reach(JOBS * turn // (len(FAULTS) + 2))
            if finished() == JOBS:
                cluster.fail(f"{name} has finished before the {fault}: raise JOBS")
            own = own_node()
            cluster.strike(fault, own)
            if fault == "freeze":
                time.sleep(PAUSE)
            else:
                reach(finished() + 50)
            cluster.mend(fault, own)
            cluster.whole()
        reach(JOBS)
        print(f"{name}: {JOBS} jobs in {len(done.read_text().split())} runs", flush=True)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    network.create()
    for queue in sys.argv[1:] or PROGRAMS:
        run(queue)
