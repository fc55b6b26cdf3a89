#!/usr/bin/env python3
"""Draws the table of single commands in docs/reference/PERFORMANCE.md as docs/images/peers.svg, in bars that begin at 1."""

import math
from html import escape
from itertools import dropwhile, takewhile
from pathlib import Path

DOCS = Path(__file__).resolve().parent.parent / "docs"
SERIES = {"Single": "#2166ac", "Pipelined": "#e08214"}
TICKS = (0.5, 1, 2, 4, 8)
# In pixels: the left end of the axis, a doubling on it, the first row, a row and a bar.
LEFT, DOUBLING, TOP, ROW, BAR = 330, 105, 62, 22, 9
WIDTH = LEFT + DOUBLING * (len(TICKS) - 1) + 40


def table() -> list[dict[str, str]]:
    """Its rows, by the names of the columns."""
    page = (DOCS / "reference/PERFORMANCE.md").read_text()
    lines = dropwhile(lambda line: not line.startswith("| Nodes | Load |"), page.splitlines())
    names, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in takewhile(bool, lines))
    return [dict(zip(names, row, strict=True)) for row in rows]


def place(ratio: float) -> float:
    return LEFT + DOUBLING * math.log2(ratio / TICKS[0])


def text(x: float, y: float, words: str, style: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {style}>{escape(words.replace("`", ""))}</text>'


def bar(y: int, figure: str, colour: str) -> list[str]:
    left, right = sorted((place(1), place(float(figure))))
    return [
        f'<rect x="{left:.1f}" y="{y}" width="{max(right - left, 1):.1f}" height="{BAR}" fill="{colour}"/>',
        text(right + 4, y + BAR - 1, figure, 'font-size="9"'),
    ]


def draw(rows: list[dict[str, str]]) -> str:
    height = TOP + ROW * len(rows) + 10
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="12">',
        f'<rect width="{WIDTH}" height="{height}" fill="white"/>',
        text(10, 22, "Shoal's cost as a multiple of its peer's. Left of 1, Shoal is cheaper.", 'font-weight="bold"'),
    ]
    for number, (name, colour) in enumerate(SERIES.items()):
        parts.append(text(WIDTH - 170 + 70 * number, 22, f"■ {name}", f'fill="{colour}"'))
    for tick in TICKS:
        parts.append(f'<path d="M{place(tick):.0f} {TOP - 6}V{height - 10}" stroke="{"#444" if tick == 1 else "#ddd"}"/>')
        parts.append(text(place(tick), TOP - 12, str(tick), 'text-anchor="middle"'))
    for number, row in enumerate(rows):
        y = TOP + ROW * number
        if row["Nodes"]:
            parts.append(f'<path d="M10 {y - 2}H{WIDTH - 10}" stroke="#ddd"/>')
            parts.append(text(10, y + 13, row["Nodes"], 'font-weight="bold"'))
        parts.append(text(LEFT - 10, y + 13, row["Load"], 'text-anchor="end"'))
        for line, (name, colour) in enumerate(SERIES.items()):
            if row[name]:
                parts += bar(y + BAR * line, row[name].split()[0], colour)
    return "\n".join([*parts, "</svg>\n"])


if __name__ == "__main__":
    (DOCS / "images/peers.svg").write_text(draw(table()))
