"""Benchmarks measure their sides in turns. TURNS says how many."""

import os
from collections.abc import Iterable
from statistics import median

TURNS = int(os.environ.get("TURNS", "7"))


def spread(numbers: Iterable[float]) -> str:
    ordered = sorted(numbers)
    return f"{median(ordered):.2f} ({ordered[0]:.2f} to {ordered[-1]:.2f})"
