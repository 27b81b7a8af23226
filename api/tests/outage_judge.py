#!/usr/bin/env python3
"""Does things to a cluster, and judges each by what an application sees: `make test-outages`. Run it under `.ci/isolated --root`.

A round is one operation, or two that overlap. Its seed chooses their targets and the delay between them, and any that are not named.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import itertools
import os
import random
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

from outages import application
from outages.cluster import Cluster
from outages.machines import Failure, shell, until
from outages.operations import OPERATIONS, Operation, Target, table
from outages.record import Allowance, Record, describe, failures, undeclared

# An operation's effects have begun to show by then.
AFTERMATH_S = 6


def draw(word: str) -> tuple[list[Operation], random.Random]:
    """`word` is a seed, or names that are joined by `+`."""
    choices = random.Random(word)
    if not word.isdigit():
        return [OPERATIONS[name] for name in word.split("+")], choices
    pairs = [[one, other] for one, other in itertools.product(OPERATIONS.values(), repeat=2) if one.can_overlap(other)]
    return choices.choice(pairs), choices


def settle(record: Record) -> None:
    until("the application to recover", lambda: record.is_calm() and application.is_rolled_out(record.cluster))


def play(record: Record, word: str) -> bool:
    cluster = record.cluster
    operations, choices = draw(word)
    nodes = choices.sample(cluster.nodes, 2) if all("node" in it.needs for it in operations) else choices.choices(cluster.nodes, k=2)
    moment = cluster.revision()
    steps = [(it, Target(cluster, node, choices.choice(cluster.servers), moment)) for it, node in zip(operations, nodes, strict=False)]
    print(f"{time.strftime('%T')} round {word}: {' with '.join(f'{it.name} ({target.node.name})' for it, target in steps)}")
    allowances = []
    prepared = time.time()
    for operation, target in steps:
        if operation.prepare:
            operation.prepare(target)
            settle(record)
            allowances.append(Allowance("database", prepared, time.time() - 1))
    begin = time.time()
    with concurrent.futures.ThreadPoolExecutor() as threads:
        running = [threads.submit(steps[0][0].run, steps[0][1])]
        for operation, target in steps[1:]:
            concurrent.futures.wait(running, choices.choice([0, 1, 4, 10]))
            running.append(threads.submit(operation.run, target))
    problems = [str(it.exception()) for it in running if it.exception()]
    # The repair of one operation may have to wait for the end of the other.
    end = time.time()
    allowances += [Allowance(part, begin, end + seconds) for it in operations for part, seconds in it.costs.items()]
    time.sleep(AFTERMATH_S)
    try:
        settle(record)
        problems += record.damage()
    finally:
        requests = record.since(prepared)
        problems += describe(undeclared(requests, allowances), begin)
        failed = collections.Counter(it.part for it in failures(record.since(begin)))
        print(f"  {'FAILED' if problems else 'passed'}: {len(requests)} requests; {end - begin:.0f} s from {time.ctime(begin)}; failures: {dict(failed)}")
        print("".join(f"    {problem}\n" for problem in problems), end="")
    record.requests.clear()
    return not problems


def judge(program: Path, folder: Path, rounds: list[str]) -> list[str]:
    """Returns the rounds that failed."""
    with contextlib.ExitStack() as cleanup:
        application.build_images(folder)
        cluster = Cluster(program, folder, cleanup)
        cluster.start()
        try:
            application.deploy(cluster)
            record = Record(cluster)
            until("a success of every client and intruder", lambda: {it.client for it in record.since(0) if it.is_ok} == application.client_names(cluster))
            application.forbid_intruders(cluster)
            settle(record)
            return [word for word in rounds if not play(record, word)]
        finally:
            with contextlib.suppress(Failure):
                shell(f"cd {folder}; kubectl --kubeconfig=admin.kubeconfig --cache-dir=cache --request-timeout=5s get nodes,pods,events -o wide >objects.log")


def main() -> str | None:
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"Operations: {', '.join(OPERATIONS)}")
    parser.add_argument("reckon", type=Path)
    parser.add_argument("rounds", nargs="*", help="SEED, NAME or NAME+NAME [default: each operation alone, and 40 pairs from new seeds]")
    parser.add_argument("--table", action="store_true", help="print the declared costs for the manual")
    arguments = parser.parse_args()
    if arguments.table:
        print(table(), end="")
        return None
    rounds = arguments.rounds or [*OPERATIONS, *map(str, random.sample(range(10**6), 40))]
    if unknown := {name for word in rounds if not word.isdigit() for name in word.split("+")} - set(OPERATIONS):
        parser.error(f"unknown operations: {', '.join(unknown)}")
    if "nowhere" not in shell("ip link"):
        parser.error("run this under .ci/isolated --root")
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    # A client that other work keeps from running would count as stalled.
    with contextlib.suppress(PermissionError):
        os.nice(-10)
    folder = Path(tempfile.mkdtemp(prefix="outages"))
    print(f"The logs are in {folder}, and stay after a failure.")
    try:
        if failed := judge(arguments.reckon, folder, rounds):
            return f"Repeat the failed rounds with: make test-outages ARGS='{' '.join(failed)}'"
    except Failure as error:
        return str(error)
    shutil.rmtree(folder)
    print(f"All {len(rounds)} rounds passed.")
    return None


if __name__ == "__main__":
    sys.exit(main())
