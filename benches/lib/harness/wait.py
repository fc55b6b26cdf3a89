"""Waiting for conditions."""

import time
from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

from .resp import PATIENCE, Refusal

T = TypeVar("T")


def poll(look: Callable[[], T], seconds: float = PATIENCE) -> T | None:
    """The first true result within `seconds`. A server may be unreachable or refuse meanwhile."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with suppress(OSError, Refusal):
            if found := look():
                return found
        time.sleep(0.1)
    return None


def wait_for(what: str, look: Callable[[], T | None], seconds: float = PATIENCE) -> T:
    if found := poll(look, seconds):
        return found
    raise TimeoutError(f"not within {seconds} s: {what}")
