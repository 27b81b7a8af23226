#!/usr/bin/env python3
"""Draws ratios as an SVG bar chart on a logarithmic axis. Standard input is a JSON map from each row to the ratios of its runs."""

import html
import json
import math
import statistics
import sys

WIDTH, TOP, ROW = 860, 56, 20
TICKS = (0.5, 1, 2, 5, 10, 20, 50, 100)


def position(ratio: float) -> int:
    return round(310 + 210 * math.log10(ratio))


def text(x: int, y: int, anchor: str, content: str) -> str:
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}">{html.escape(content)}</text>'


def chart(rows: dict[str, list[float]]) -> str:
    bottom = TOP + ROW * len(rows)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {bottom + 10}" font-family="sans-serif" font-size="12">',
        '<rect width="100%" height="100%" fill="white"/>',
        text(position(1), 20, "start", "Times better than Kubernetes: median and range, logarithmic axis"),
    ]
    for tick in TICKS:
        parts.append(f'<path d="M{position(tick)} {TOP - 6}V{bottom}" stroke="{"black" if tick == 1 else "#ddd"}"/>')
        parts.append(text(position(tick), TOP - 12, "middle", str(tick)))
    for number, (row, ratios) in enumerate(rows.items()):
        y, median = TOP + ROW * number + ROW // 2, statistics.median(ratios)
        colour = "#7ba7d9" if median >= 1 else "#e08a6b"
        parts += [
            text(230, y + 4, "end", row),
            f'<path d="M{position(1)} {y}H{position(median)}" stroke="{colour}" stroke-width="13"/>',
            f'<path d="M{position(min(ratios))} {y}H{position(max(ratios))}" stroke="black"/>',
            text(position(max(1, *ratios)) + 6, y + 4, "start", f"{median:.1f}"),
        ]
    return "\n".join([*parts, "</svg>"])


if __name__ == "__main__":
    print(chart(json.load(sys.stdin)))
