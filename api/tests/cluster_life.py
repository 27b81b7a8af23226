#!/usr/bin/env python3
"""Lives a cluster's whole life by the manual's commands, with a recovery drill after each step. Run it under `.ci/isolated --root`.

In a life every server is replaced, every key is rotated, a Secret is shredded, and the archive expires and moves. A seed draws the order.
"""

import argparse
import contextlib
import os
import random
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

from lab.failure import Failure
from lab.machines import require_isolation
from life import drill, machine
from life.cluster import Cluster
from life.steps import NEW_CA, OTHERS, STARTS, STEPS


def draw(order: str, choices: random.Random) -> list[str]:
    """`order` is a seed, or names that are joined by `+`."""
    if not order.isdigit():
        return order.split("+")
    names = [*NEW_CA, *OTHERS, *["replace_server"] * 3]
    choices.shuffle(names)
    phases = iter(NEW_CA)
    return [choices.choice(list(STARTS)), *(next(phases) if name in NEW_CA else name for name in names)]


def live(program: Path, folder: Path, order: str, limit: int | None) -> None:
    choices = random.Random(order)
    names = draw(order, choices)[:limit]
    print(f"order {order}: {' '.join(names)}", flush=True)
    with contextlib.ExitStack() as cleanup:
        machine.prepare(folder, program, cleanup)
        cluster = Cluster(folder, choices, cleanup)
        for number, name in enumerate(names, 1):
            begin = time.monotonic()
            step = STEPS[name]
            step.run(cluster)
            choices.shuffle(cluster.servers)
            cluster.log_in()
            cluster.wait_until_recoverable(cluster.write("journal").revision)
            recoverable = time.monotonic()
            is_full = choices.random() < 0.5 or step.changes_history or number == len(names)
            drill.rehearse(cluster, f"drill-{number}", full_history=is_full)
            print(f"  {name}: {recoverable - begin:.0f} s, and {time.monotonic() - recoverable:.0f} s for its drill", flush=True)


def main() -> str | None:
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"Steps: {', '.join(STEPS)}")
    parser.add_argument("reckon", type=Path)
    parser.add_argument("orders", nargs="+", help="SEED, or STEP+STEP… beginning with an installation")
    parser.add_argument("--steps", type=int, help="stop each order after this many steps")
    arguments = parser.parse_args()
    if unknown := {name for order in arguments.orders if not order.isdigit() for name in order.split("+")} - set(STEPS):
        parser.error(f"unknown steps: {', '.join(unknown)}")
    require_isolation()
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    # Servers that other work keeps from running would hold elections in the middle of the manual's commands.
    with contextlib.suppress(PermissionError):
        os.nice(-10)
    for order in arguments.orders:
        folder = Path(tempfile.mkdtemp(prefix="life"))
        try:
            live(arguments.reckon, folder, order, arguments.steps)
        except Failure as error:
            return f"Order {order} failed: {error}\nIts commands are in {folder}/commands.log, and each machine's logs in {folder}/NAME/home."
        shutil.rmtree(folder)
    print(f"Orders that passed: {len(arguments.orders)}.")
    return None


if __name__ == "__main__":
    sys.exit(main())
