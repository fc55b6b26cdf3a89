"""The two sides of a comparison: a cluster of Shoal that bears a busy machine, and a Redis 8.8."""

import contextlib
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "benches"))
from lib.harness.nodes import Machine, built
from lib.harness.reference import redis_program
from lib.harness.resp import Connection

# Seconds. No request to a healthy cluster comes near it, however busy the machine is.
REQUEST_TIMEOUT = 60


def connect(port, protocol=2):
    connection = Connection(port)
    connection.ask("HELLO", protocol)
    return connection


@contextlib.contextmanager
def shoal(count, *flags, setup=()):
    """Yields the RESP ports of a new cluster, on which the command `setup` has run."""
    with contextlib.ExitStack() as stack:
        machine = Machine(stack, built("debug"))
        nodes = machine.cluster(count, f"--request-timeout={REQUEST_TIMEOUT}s", "--gossip-phi=100", *flags)
        if setup:
            subprocess.check_output([machine.program, *setup, f"--node={nodes[0].address('grpc')}"])
        yield [node.port for node in nodes]


@contextlib.contextmanager
def redis():
    """Yields the port of a new server."""
    with contextlib.ExitStack() as stack:
        # A high frequency ends the timeouts of blocking commands on time. The locale decides the order of SORT ALPHA.
        yield Machine(stack).redis(redis_program(), "--hz", "500", "--locale-collate", "C").port
