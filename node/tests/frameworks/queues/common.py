"""What the Python programs share."""

import os
import sys
import time
from collections.abc import Callable
from typing import Any

from kombu.exceptions import OperationalError
from redis import RedisError

URL = os.environ["URL"]


def finish(number: int) -> int:
    """The job. It leaves its trace outside the server."""
    with open(os.environ["DONE"], "a") as done:
        done.write(f"{number}\n")
    return number


def persist(enqueue: Callable[..., Any], *arguments: object) -> Any:
    """Enqueues until the server acknowledges."""
    while True:
        try:
            return enqueue(*arguments)
        except (RedisError, OperationalError) as error:
            print(error, file=sys.stderr)
            time.sleep(0.1)
